/**
 * Tracks which shards a consumer has read to their end (SPEC C17).
 *
 *   loading --an in-sync replica has nothing more--> caught up, reported with the next batch
 *      ^                                                 |
 *      +------------- listed in `resets` ----------------+
 */
import type { PollPage } from '../requests/request-protocol.js'
import type { ConsumerScope } from './scope.js'
import { ShardBits } from './shard-bits.js'
import { hintCheckIntervalMs } from '../../engine/timing.js'
import { LazySet } from '../../engine/lazy-collections.js'

/** The shards that one poll read to their end. */
export interface ShardEnds {
  readonly proven: readonly number[]
  /** Read to the end at a replica that is not in sync, and so may be missing records. */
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
  readonly #unreported = new LazySet<number>()
  readonly #unsure = new LazySet<number>()
  /** The `isCaughtUp` of the last batch. */
  #wasCaughtUp = false
  /** When `takeUnsure` last returned the shards. */
  #askedMs = -Infinity

  constructor (private readonly scope: Pick<ConsumerScope, 'shardCount' | 'share'>) {}

  get #isCaughtUp (): boolean {
    const { share, shardCount } = this.scope
    return this.#done.size === shardCount && (share === undefined || share.isStable && !share.isDue)
  }

  /**
   * Whether there is progress to report. A member also catches up by losing its unfinished shards.
   */
  get hasUnreported (): boolean {
    return this.#unreported.size > 0 || (!this.#wasCaughtUp && this.#done.size > 0 && this.#isCaughtUp)
  }

  get isUnsure (): boolean {
    return this.#unsure.size > 0
  }

  /** @param resets the resets of the same poll, which apply before its pages */
  note (resets: readonly number[], { proven, unproven }: ShardEnds): void {
    for (const shard of resets) {
      this.#done.delete(shard)
      this.#unreported.delete(shard)
    }
    for (const shard of proven) {
      if (!this.#done.has(shard)) this.#unreported.add(shard)
      this.#done.add(shard)
    }
    for (const shard of unproven) if (!this.#done.has(shard)) this.#unsure.add(shard)
  }

  /** Another member reads the shard from now on. */
  forget (shard: number): void {
    for (const shards of [this.#done, this.#unreported, this.#unsure]) shards.delete(shard)
  }

  /** Returns the fields for a batch, and marks the shards as reported. */
  tell (): { readonly caughtUp: number[], readonly isCaughtUp: boolean } {
    return { caughtUp: drained(this.#unreported), isCaughtUp: this.#wasCaughtUp = this.#isCaughtUp }
  }

  /**
   * Returns the shards to poll again, because no hint announces that their replica is now in sync.
   * The consumer calls this after every hint. A large set is therefore returned only once per check
   * interval, or it would be polled without pause.
   */
  takeUnsure ({ limits, pace, ports }: ConsumerScope['context']): number[] {
    const nowMs = ports.clock.monotonicMs()
    const isEarly = nowMs - this.#askedMs < hintCheckIntervalMs(pace())
    if (isEarly && this.#unsure.size > limits.maxUnsureAtHint) return []
    this.#askedMs = nowMs
    return drained(this.#unsure)
  }
}

function drained (shards: LazySet<number>): number[] {
  const all = [...shards]
  shards.clear()
  return all
}
