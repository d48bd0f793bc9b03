/**
 * Which shards a consumer has read to their end (SPEC C17).
 *
 *   loading --a proven holder has nothing more--> caught up, told with the next batch
 *      ^                                               |
 *      +------------- named in `resets` ---------------+
 */
import type { PollPage } from '../requests/request-protocol.js'
import type { ConsumerScope } from './scope.js'
import { ShardBits } from './shard-bits.js'
import { hintCheckIntervalMs } from '../../engine/timing.js'
import { LazySet } from '../../engine/lazy-collections.js'

/** The shards whose pages of one poll were their last. */
export interface ShardEnds {
  readonly proven: readonly number[]
  /** Their holder may lack records. */
  readonly unproven: readonly number[]
}

export function endsOf (pages: readonly PollPage[]): ShardEnds {
  const last = pages.filter(({ behind, reset, more }) => !behind && !reset && !more)
  return {
    proven: last.filter(page => page.unproven !== true).map(({ shard }) => shard),
    unproven: last.filter(page => page.unproven === true).map(({ shard }) => shard)
  }
}

export class CaughtUp {
  readonly #done = new ShardBits()
  readonly #untold = new LazySet<number>()
  readonly #unsure = new LazySet<number>()
  /** As the last batch has said. */
  #wasWhole = false
  /** When `takeUnsure` gave them last. */
  #askedMs = -Infinity

  constructor (private readonly scope: Pick<ConsumerScope, 'shardCount' | 'share'>) {}

  get #isWhole (): boolean {
    const { share, shardCount } = this.scope
    return this.#done.size === shardCount && (share === undefined || share.isStable && !share.isDue)
  }

  /** A member is caught up also by losing the shards that were not. */
  get hasNews (): boolean {
    return this.#untold.size > 0 || (!this.#wasWhole && this.#done.size > 0 && this.#isWhole)
  }

  get isUnsure (): boolean {
    return this.#unsure.size > 0
  }

  /** @param resets of the same reading: its pages came after them */
  note (resets: readonly number[], { proven, unproven }: ShardEnds): void {
    for (const shard of resets) {
      this.#done.delete(shard)
      this.#untold.delete(shard)
    }
    for (const shard of proven) {
      if (!this.#done.has(shard)) this.#untold.add(shard)
      this.#done.add(shard)
    }
    for (const shard of unproven) if (!this.#done.has(shard)) this.#unsure.add(shard)
  }

  /** Another member reads the shard from now on. */
  forget (shard: number): void {
    for (const shards of [this.#done, this.#untold, this.#unsure]) shards.delete(shard)
  }

  /** For a batch. */
  tell (): { readonly caughtUp: number[], readonly isCaughtUp: boolean } {
    return { caughtUp: taken(this.#untold), isCaughtUp: this.#wasWhole = this.#isWhole }
  }

  /**
   * Shards to ask for again: no hint says that their holder is proven by now. Each hint ends the
   * wait for that. So many shards are given only once for each look, or their polls had no pause.
   */
  takeUnsure ({ limits, pace, ports }: ConsumerScope['context']): number[] {
    const nowMs = ports.clock.monotonicMs()
    const isEarly = nowMs - this.#askedMs < hintCheckIntervalMs(pace())
    if (isEarly && this.#unsure.size > limits.maxUnsureAtHint) return []
    this.#askedMs = nowMs
    return taken(this.#unsure)
  }
}

function taken (shards: LazySet<number>): number[] {
  const all = [...shards]
  shards.clear()
  return all
}
