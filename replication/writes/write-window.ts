/**
 * The write window limits how many writes of this process are in flight (SPEC K15). Further writes
 * wait in the process, where they coalesce. Writes that only wait behind an earlier one of their
 * key do not count, or one stuck key would block all others.
 *
 * A replica reports when a batch had to queue behind other writes. The window then shrinks in
 * proportion, and otherwise grows, as in TCP. This keeps the queues of overloaded nodes far shorter
 * than a timeout. Latency is not used as a signal, because large batches are the best response to a
 * slow disk, a missing replica or a node that is busy with a repair.
 */
import type { Limits } from '../../engine/limits.js'
import { intervals } from '../../engine/timing.js'
import type { OutgoingWrite } from './outgoing-write.js'

/** Fractions of the largest window. It starts small, because many writers may start at once. */
const INITIAL_SHARE = 1 / 16
const MIN_SHARE = 1 / 128
/** Smaller batches would cost their replica more than they save it. */
const MIN_WINDOW_WRITES = 128
const MIN_SHRINK_FACTOR = 1 / 8
/** Growth for each write that is answered without queueing. */
const GROWTH = 1 / 16

export class WriteWindow {
  size: number
  /** Writes that are due or sent. An abandoned write counts until its batch is answered. */
  used = 0
  /** Changes when the window shrinks. Batches that were sent before that do not shrink it again. */
  generation = 0
  readonly #max: number
  readonly #min: number

  constructor ({ maxWritesInFlight }: Pick<Limits, 'maxWritesInFlight'>) {
    this.#max = maxWritesInFlight
    this.#min = Math.min(maxWritesInFlight, Math.max(MIN_WINDOW_WRITES, maxWritesInFlight * MIN_SHARE))
    this.size = Math.max(this.#min, maxWritesInFlight * INITIAL_SHARE)
  }

  /** How many more writes may follow others of their key. A full window must not stop them. */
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
   * @param generation the generation when the batch was sent
   * @param queuedMs how long the batch waited at its replica before it was processed
   */
  answered (generation: number, writes: number, queuedMs: number): void {
    const share = intervals.writeQueueTargetMs / queuedMs
    if (share >= 1) this.size = Math.min(this.#max, this.size + writes * GROWTH)
    else if (generation === this.generation) {
      this.generation++
      this.size = Math.max(this.#min, this.size * Math.max(MIN_SHRINK_FACTOR, share * 0.75))
    }
  }
}
