/**
 * How many writes of this process may be under way (SPEC K15). Further ones wait in the process,
 * where they coalesce. Writes that only wait behind an earlier one of their key do not count, or
 * one stuck key would hold up all others.
 *
 * A replica says when a batch had to queue behind other writes. The window then shrinks in
 * proportion, and otherwise grows, as in TCP. So the queues of overloaded nodes stay far shorter
 * than a timeout. The time of an answer is no such sign: a slow disk, a missing replica or a node
 * that is busy with a repair is best met with large batches.
 */
import type { Limits } from '../../engine/limits.js'
import { intervals } from '../../engine/timing.js'
import type { OutgoingWrite } from './outgoing-write.js'

/** Shares of the largest window. The first is small, because many writers may start at once. */
const FIRST = 1 / 16
const LEAST = 1 / 128
/** Smaller batches would cost their replica more than they spare it. */
const FEW_WRITES = 128
const MOST_SHRINKING = 1 / 8
/** For each write that is answered without queueing. */
const GROWTH = 1 / 16

export class WriteWindow {
  size: number
  /** Writes that are due or sent. One that was given up counts until its batch is answered. */
  used = 0
  /** Changes when the window shrinks. Batches that left before tell nothing new. */
  generation = 0
  readonly #most: number
  readonly #least: number

  constructor ({ maxWritesInFlight }: Pick<Limits, 'maxWritesInFlight'>) {
    this.#most = maxWritesInFlight
    this.#least = Math.min(maxWritesInFlight, Math.max(FEW_WRITES, maxWritesInFlight * LEAST))
    this.size = Math.max(this.#least, maxWritesInFlight * FIRST)
  }

  /** How many writes may yet follow others of their key. A full window must not stop them. */
  get spare (): number {
    return this.size * 2 - this.used
  }

  enter (outgoing: OutgoingWrite): void {
    if (!outgoing.isInWindow) this.used++
    outgoing.isInWindow = true
  }

  leave (outgoing: OutgoingWrite): void {
    if (outgoing.isInWindow) this.used--
    outgoing.isInWindow = false
  }

  /**
   * @param generation when the batch left
   * @param queuedMs how long it waited at its replica before that looked at it
   */
  answered (generation: number, writes: number, queuedMs: number): void {
    const share = intervals.writeQueueTargetMs / queuedMs
    if (share >= 1) this.size = Math.min(this.#most, this.size + writes * GROWTH)
    else if (generation === this.generation) {
      this.generation++
      this.size = Math.max(this.#least, this.size * Math.max(MOST_SHRINKING, share * 0.75))
    }
  }
}
