/**
 * Transfers that broke off, or that the last life of the node had not finished. The next fetch of
 * the shard goes on with one, from whichever holder (SPEC R31).
 *
 *   invariants   each is kept for intervals.brokenTransferMs, and while its fetch waits for its
 *                turn; limits.maxBrokenTransfers at most
 */
import { covers, type StateVector } from '../../engine/base/state-vector.js'
import type { Timer } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import type { KeptTransfer, TransfersContext } from './kept-transfer.js'

export class BrokenTransfers {
  readonly #context: TransfersContext
  readonly #isAwaited: (shard: number) => boolean
  /** The oldest first. */
  readonly #timers = new Map<KeptTransfer, Timer>()

  constructor (context: TransfersContext, isAwaited: (shard: number) => boolean = () => false) {
    this.#isAwaited = isAwaited
    this.#context = context
  }

  keep (kept: KeptTransfer): void {
    const { limits, ports: { timers } } = this.#context
    const expire = (): void =>
      this.#isAwaited(kept.shard) ? this.keep(kept) : this.#take(kept).end()
    this.#timers.set(kept, timers.after(intervals.brokenTransferMs, expire))
    const [oldest = kept] = this.#timers.keys()
    if (this.#timers.size > limits.maxBrokenTransfers) this.#take(oldest).end()
  }

  /** Takes out the one of a shard that has come furthest. The shard may have been dropped since. */
  take (shard: number, known: StateVector): KeptTransfer | undefined {
    this.forget(each => each.shard === shard && !covers(known, each.incoming.since))
    const [kept] = [...this.#timers.keys()].filter(each => each.shard === shard)
      .sort((a, b) => b.incoming.blockBytes - a.incoming.blockBytes)
    return kept && this.#take(kept)
  }

  forget (isMeant: (kept: KeptTransfer) => boolean): void {
    for (const kept of this.#timers.keys()) if (isMeant(kept)) this.#take(kept).end()
  }

  #take (kept: KeptTransfer): KeptTransfer {
    this.#timers.get(kept)?.cancel()
    this.#timers.delete(kept)
    return kept
  }

  /** Their journals stay, for the next life. */
  close (): void {
    for (const kept of this.#timers.keys()) this.#take(kept)
  }
}
