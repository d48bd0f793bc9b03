/**
 * Spreads the questions of many consumers of one process and cache (SPEC C20). One hint, or a
 * connection that is back, wakes all of them at once. This is a semaphore whose slots are leases.
 *
 *   invariants   consumers get their slots in the order in which they came
 *                a slot is free again after intervals.askingSlotMs, unless all nodes that are asked
 *                keep answering: more questions would only make them slower
 *                no consumer waits in a process that has limits.maxAskingConsumers or fewer
 */
import { onAbort } from '../../engine/calls/on-abort.js'
import { abortedBy } from '../../engine/calls/call.js'
import type { Limits } from '../../engine/limits.js'
import { intervals } from '../../engine/timing.js'
import { turnsOf, type TurnPorts } from '../../engine/turns.js'
import type { AwaitedNodes } from '../requests/ask/awaited-nodes.js'

export interface AskingSlotsOptions {
  readonly ports: TurnPorts
  readonly limits: Limits
  readonly requests: {
    readonly farthestTripMs: number,
    readonly awaited: Pick<AwaitedNodes, 'areAllAnswering'>
  }
  readonly consumers: { readonly size: number }
}

export class AskingSlots {
  readonly #options: AskingSlotsOptions
  /** Two for each consumer at most, and one for each holder that it compares digests with. */
  readonly #waiting = new Set<() => void>()
  #taken = 0

  constructor (options: AskingSlotsOptions) {
    this.#options = options
  }

  /** Whether the process has more consumers than slots. */
  get areMany (): boolean {
    return this.#options.consumers.size > this.#options.limits.maxAskingConsumers
  }

  /** Questions that are on a long way keep no node busy. */
  get #slots (): number {
    const { requests, limits } = this.#options
    const times = Math.max(1, Math.floor(requests.farthestTripMs / intervals.nearTripMs))
    return Math.min(limits.maxAskingConsumers * times, limits.maxFarAskingConsumers)
  }

  /** The pause of a consumer that no holder could answer. */
  get retryMs (): number {
    const { consumers, limits } = this.#options
    const rounds = Math.max(1, consumers.size / limits.maxAskingConsumers)
    return Math.min(Math.ceil(intervals.consumerRetryMs * rounds), intervals.maxConsumerRetryMs)
  }

  /** @throws AbortedError where the consumer ends before it has a slot; what `ask` throws */
  run<T> (ending: AbortSignal, ask: () => Promise<T>): Promise<T> {
    return this.areMany ? this.#inSlot(ending, ask) : ask()
  }

  async #inSlot<T> (ending: AbortSignal, ask: () => Promise<T>): Promise<T> {
    const { ports, requests: { awaited } } = this.#options
    if (ending.aborted) throw abortedBy(ending, 'no')
    if (this.#waiting.size === 0 && this.#taken < this.#slots) this.#taken++
    else await this.#wait(ending)
    let isHeld = true
    const free = (): void => {
      if (isHeld) this.#handOn()
      isHeld = false
    }
    const look = (): void => {
      if (!awaited.areAllAnswering(intervals.askingSlotMs)) free()
      else lease = ports.timers.after(intervals.askingSlotMs, look)
    }
    let lease = ports.timers.after(intervals.askingSlotMs, look)
    try {
      return await turnsOf(ports).run(ask)
    } finally {
      lease.cancel()
      free()
    }
  }

  #wait (ending: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      const give = (): void => {
        stop()
        resolve()
      }
      const stop = onAbort(ending, () => {
        this.#waiting.delete(give)
        reject(abortedBy(ending, 'no'))
      })
      this.#waiting.add(give)
    })
  }

  #handOn (): void {
    this.#taken--
    for (const give of this.#waiting) {
      if (this.#taken >= this.#slots) return
      this.#taken++
      this.#waiting.delete(give)
      give()
    }
  }
}
