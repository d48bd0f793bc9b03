/**
 * Transfers that broke off, or that the last life of the node had not finished. The next fetch of
 * the shard goes on with one, from whichever holder (SPEC R31).
 *
 *   invariants   each is kept for intervals.brokenTransferMs; limits.maxBrokenTransfers at most
 */
import type { Timer } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import type { KeptTransfer, TransfersContext } from './kept-transfer.js'

export class BrokenTransfers {
  readonly #context: TransfersContext
  /** The oldest first. */
  readonly #timers = new Map<KeptTransfer, Timer>()

  constructor (context: TransfersContext) {
    this.#context = context
  }

  keep (kept: KeptTransfer): void {
    const { limits, ports: { timers } } = this.#context
    this.#timers.set(kept, timers.after(intervals.brokenTransferMs, () => this.#take(kept).end()))
    const [oldest = kept] = this.#timers.keys()
    if (this.#timers.size > limits.maxBrokenTransfers) this.#take(oldest).end()
  }

  /** Takes out the one of a shard that has come furthest. */
  take (shard: number): KeptTransfer | undefined {
    const [kept] = [...this.#timers.keys()].filter(each => each.shard === shard)
      .sort((a, b) => b.incoming.blockBytes - a.incoming.blockBytes)
    return kept && this.#take(kept)
  }

  /** These shards have come in another way. */
  forget (isMeant: (shard: number) => boolean): void {
    for (const kept of this.#timers.keys()) if (isMeant(kept.shard)) this.#take(kept).end()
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
