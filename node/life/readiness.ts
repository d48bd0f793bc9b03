/**
 * Tells whether a node has all that it should hold, and waits until it has. A supervisor that goes
 * on to the next node before that would have the last good copies stopped (SPEC R24).
 */
import { abortedBy, checkCallOptions, type CallOptions } from '../../engine/calls/call.js'
import { onAbort } from '../../engine/calls/on-abort.js'
import { ClosedError, TimeoutError } from '../../engine/errors.js'
import type { Timer, Timers } from '../../engine/ports.js'
import { turnsOf, type TurnPorts, type Turns } from '../../engine/turns.js'

interface ReadyWaiter {
  readonly resolve: () => void
  readonly reject: (error: Error) => void
}

export class Readiness {
  readonly #timers: Timers
  readonly #turns: Turns
  readonly #lack: () => string | undefined
  readonly #waiting = new Set<ReadyWaiter>()
  #timer: Timer | undefined
  #closed = false

  /** @param lack what the node waits for, in words; undefined when it is ready */
  constructor (ports: TurnPorts, lack: () => string | undefined) {
    this.#timers = ports.timers
    this.#turns = turnsOf(ports)
    this.#lack = lack
  }

  /**
   * Call it whenever what the node lacks may have changed. It counts in the next turn: as a member
   * leaves, one cache may lack nothing, and the next one is about to get more placement groups.
   */
  look (): void {
    if (this.#waiting.size === 0 || this.#lack() !== undefined) return
    this.#timer ??= this.#timers.after(0, () => {
      this.#timer = undefined
      if (this.#lack() !== undefined) return
      for (const { resolve } of [...this.#waiting]) resolve()
    })
  }

  /**
   * Resolves in the turn in which the node was found ready. So it gives way before it looks, and
   * not after: a turn later a holder may have been met again.
   * @throws TypeError; rejects with TimeoutError, AbortedError, ClosedError
   */
  when (options: CallOptions): Promise<void> {
    checkCallOptions(options, 'whenReady')
    return this.#when(options).catch(async (error: unknown) => {
      await this.#turns.giveWay(0)
      throw error
    })
  }

  async #when ({ timeoutMs, signal }: CallOptions): Promise<void> {
    await Promise.resolve() // a listener of events calls from the middle of a change
    if (this.#closed) throw new ClosedError('node')
    if (signal?.aborted === true) throw abortedBy(signal, 'no')
    if (this.#lack() === undefined && !this.#turns.isOver()) return
    let end = (): void => {}
    try {
      await new Promise<void>((resolve, reject) => {
        const waiting = { resolve, reject }
        this.#waiting.add(waiting)
        this.look()
        const timer = timeoutMs === undefined ? undefined : this.#timers.after(
          timeoutMs,
          () => {
            const lack = this.#lack()
            if (lack === undefined) resolve()
            else {
              reject(
                new TimeoutError(`waiting for the node to be ready (${lack})`, timeoutMs, {
                  changed: 'no'
                })
              )
            }
          }
        )
        const stop = signal === undefined
          ? undefined
          : onAbort(signal, () => reject(abortedBy(signal, 'no')))
        end = () => {
          this.#waiting.delete(waiting)
          timer?.cancel()
          stop?.()
        }
      })
    } finally {
      end()
    }
  }

  close (): void {
    this.#closed = true
    this.#timer?.cancel()
    for (const { reject } of [...this.#waiting]) reject(new ClosedError('node'))
  }
}
