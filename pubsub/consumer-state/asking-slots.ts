/**
 * A semaphore that spreads out the requests of many consumers of one process and cache (SPEC C20).
 * Without it, one hint or a restored connection would make all of them send at once.
 *
 * - Consumers get their slots in order of arrival.
 * - A slot is a lease that expires after intervals.askingSlotMs. It is renewed while all nodes with
 *   open requests keep answering, because more requests would only slow them down.
 * - No consumer waits if the process has at most limits.maxAskingConsumers consumers.
 */
import { onAbort } from '../../engine/calls/on-abort.js'
import { abortedBy } from '../../engine/calls/call.js'
import type { Limits } from '../../engine/limits.js'
import { intervals } from '../../engine/timing.js'
import { timeSlicerOf, type SlicerPorts } from '../../engine/turns.js'
import type { AwaitedNodes } from '../requests/ask/awaited-nodes.js'

export interface RequestSlotsOptions {
  readonly ports: SlicerPorts
  readonly limits: Limits
  readonly requests: {
    readonly farthestRoundTripMs: number,
    readonly awaited: Pick<AwaitedNodes, 'areAllAnswering'>
  }
  readonly consumers: { readonly size: number }
}

export class RequestSlots {
  readonly #options: RequestSlotsOptions
  /**
   * Each consumer has at most two waiters, plus one for each replica that it compares digests with.
   */
  readonly #waiting = new Set<() => void>()
  #taken = 0

  constructor (options: RequestSlotsOptions) {
    this.#options = options
  }

  /** Whether the process has more consumers than slots. */
  get areMany (): boolean {
    return this.#options.consumers.size > this.#options.limits.maxAskingConsumers
  }

  /** Grows with the round-trip time, because a request in transit puts no load on a node. */
  get #slots (): number {
    const { requests, limits } = this.#options
    const times = Math.max(1, Math.floor(requests.farthestRoundTripMs / intervals.nearTripMs))
    return Math.min(limits.maxAskingConsumers * times, limits.maxFarAskingConsumers)
  }

  /** How long a consumer waits before it retries, if no replica could answer. */
  get retryMs (): number {
    const { consumers, limits } = this.#options
    const rounds = Math.max(1, consumers.size / limits.maxAskingConsumers)
    return Math.min(Math.ceil(intervals.consumerRetryMs * rounds), intervals.maxConsumerRetryMs)
  }

  /** @throws AbortedError if the consumer ends before it gets a slot; the errors of `ask` */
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
      if (isHeld) this.#release()
      isHeld = false
    }
    const checkLease = (): void => {
      if (!awaited.areAllAnswering(intervals.askingSlotMs)) free()
      else lease = ports.timers.after(intervals.askingSlotMs, checkLease)
    }
    let lease = ports.timers.after(intervals.askingSlotMs, checkLease)
    try {
      return await timeSlicerOf(ports).run(ask)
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

  #release (): void {
    this.#taken--
    for (const give of this.#waiting) {
      if (this.#taken >= this.#slots) return
      this.#taken++
      this.#waiting.delete(give)
      give()
    }
  }
}
