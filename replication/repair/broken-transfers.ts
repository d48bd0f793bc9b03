/**
 * Transfers that were interrupted, or that the previous incarnation of the node did not finish. The
 * next fetch of the shard resumes one, from any replica (SPEC R31).
 *
 * Each is kept for intervals.brokenTransferMs, and for as long as its fetch is queued. At most
 * limits.maxBrokenTransfers are kept.
 */
import { covers, type StateVector } from '../../engine/base/state-vector.js'
import type { Timer } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import type { ResumableTransfer, TransfersContext } from './kept-transfer.js'

export class InterruptedTransfers {
  readonly #context: TransfersContext
  readonly #isAwaited: (shard: number) => boolean
  /** The oldest first. */
  readonly #timers = new Map<ResumableTransfer, Timer>()

  constructor (context: TransfersContext, isAwaited: (shard: number) => boolean = () => false) {
    this.#isAwaited = isAwaited
    this.#context = context
  }

  keep (kept: ResumableTransfer): void {
    const { limits, ports: { timers } } = this.#context
    const expire = (): void =>
      this.#isAwaited(kept.shard) ? this.keep(kept) : this.#take(kept).end()
    this.#timers.set(kept, timers.after(intervals.brokenTransferMs, expire))
    const [oldest = kept] = this.#timers.keys()
    if (this.#timers.size > limits.maxBrokenTransfers) this.#take(oldest).end()
  }

  /**
   * Removes and returns the most advanced transfer of a shard. It first discards those that no
   * longer fit, because the shard may have been dropped since.
   */
  take (shard: number, known: StateVector): ResumableTransfer | undefined {
    this.forget(each => each.shard === shard && !covers(known, each.incoming.since))
    const [kept] = [...this.#timers.keys()].filter(each => each.shard === shard)
      .sort((a, b) => b.incoming.blockBytes - a.incoming.blockBytes)
    return kept && this.#take(kept)
  }

  forget (matches: (kept: ResumableTransfer) => boolean): void {
    for (const kept of this.#timers.keys()) if (matches(kept)) this.#take(kept).end()
  }

  #take (kept: ResumableTransfer): ResumableTransfer {
    this.#timers.get(kept)?.cancel()
    this.#timers.delete(kept)
    return kept
  }

  /** Keeps their journals, for the next incarnation. */
  close (): void {
    for (const kept of this.#timers.keys()) this.#take(kept)
  }
}
