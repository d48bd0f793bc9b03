/**
 * Readiness waits until a node has all the data that it should hold. A supervisor that stopped the
 * next node before then could take down the last good copies (SPEC R24).
 */
import { abortedBy, checkCallOptions, type CallOptions } from '../../engine/calls/call.js'
import { onAbort } from '../../engine/calls/on-abort.js'
import { ClosedError, TimeoutError } from '../../engine/errors.js'
import type { Timer, Timers } from '../../engine/ports.js'
import { timeSlicerOf, type SlicerPorts, type TimeSlicer } from '../../engine/turns.js'

interface ReadyWaiter {
  readonly resolve: () => void
  readonly reject: (error: Error) => void
}

export class Readiness {
  readonly #timers: Timers
  readonly #turns: TimeSlicer
  readonly #waitsFor: () => string | undefined
  readonly #waiting = new Set<ReadyWaiter>()
  #timer: Timer | undefined
  #closed = false

  /** @param waitsFor what the node waits for, in words; undefined when it is ready */
  constructor (ports: SlicerPorts, waitsFor: () => string | undefined) {
    this.#timers = ports.timers
    this.#turns = timeSlicerOf(ports)
    this.#waitsFor = waitsFor
  }

  /**
   * Call it whenever readiness may have changed. Waiters are resolved only if the node is still
   * ready in the next turn of the event loop: when a member leaves, one cache may look complete
   * while the next is about to get more placement groups.
   */
  look (): void {
    if (this.#waiting.size === 0 || this.#waitsFor() !== undefined) return
    this.#timer ??= this.#timers.after(0, () => {
      this.#timer = undefined
      if (this.#waitsFor() !== undefined) return
      for (const { resolve } of [...this.#waiting]) resolve()
    })
  }

  /**
   * Resolves in the same turn of the event loop in which the node was found ready. It yields before
   * the check and not after it, because a replica may have reappeared a turn later.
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
    await Promise.resolve() // an event listener may call this in the middle of a state change
    if (this.#closed) throw new ClosedError('node')
    if (signal?.aborted === true) throw abortedBy(signal, 'no')
    if (this.#waitsFor() === undefined && !this.#turns.isOver()) return
    let end = (): void => {}
    try {
      await new Promise<void>((resolve, reject) => {
        const waiting = { resolve, reject }
        this.#waiting.add(waiting)
        this.look()
        const timer = timeoutMs === undefined ? undefined : this.#timers.after(
          timeoutMs,
          () => {
            const waitsFor = this.#waitsFor()
            if (waitsFor === undefined) resolve()
            else {
              reject(
                new TimeoutError(`waiting for the node to be ready (${waitsFor})`, timeoutMs, {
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
