/**
 * How work comes to records that may be on disk only (SPEC S5). Callers go through these methods
 * whatever their store is. Here no shard is ever spilled, so nothing waits: spilling-shard-set.ts
 * overrides each of them.
 */
import type { CollectOptions, Retention } from '../../engine/garbage/garbage.js'
import type { MergeResult, UpdateOrRuns } from '../../engine/merge/merging.js'
import type { Need, Visitor } from './residency.js'
import type { StateVector } from '../../engine/base/state-vector.js'
import type { Steps } from '../../engine/steps.js'
import type { CompactionOptions } from '../../engine/write/compacting.js'
import type { Write } from '../../engine/write/write.js'

/** A split or a merge is `asked` while it can be refused. Then its heirs are `due`, or `begun`. */
export type BirthStage = 'asked' | 'due' | 'begun'

export interface VisitTerms<T> {
  /** Default: intervals.coldWaitMs. */
  readonly timeoutMs?: number
  /** Is called in the place of the work where the read fails, before any later visit ends. */
  readonly instead?: (() => T) | undefined
  /** The same where a pass for a page is not over in time: the caller has to ask again. */
  readonly unfinished?: (() => T) | undefined
}

/** The visits that make one reply. Each callback is given a place in `shards`. */
export interface VisitSeries<T> {
  readonly shards: readonly number[]
  /** Null where the row will do. Default: the whole shard. */
  readonly needOf?: (place: number) => Need | null
  /** @returns whether to go on */
  readonly work: (place: number, until?: StateVector) => boolean
  /** Takes the place of `work` for a shard that cannot be read. Default: the series fails. */
  readonly unread?: (place: number) => void
  /**
   * Lets shards be visited side by side, as many as their part of the reply leaves room for. `work`
   * is then called in any order, and also for some after it has returned false.
   * @returns about how much of the reply a cold shard takes, where 1 is all of it
   */
  readonly shareOf?: (place: number) => number
  /** @param visited one at least, where there is a shard */
  readonly end: (visited: number) => T
}

export interface TidyOrder {
  /** As CollectOptions.before. */
  readonly before: number
  readonly retention: Retention
  /** Is asked as late as can be. `retirable` and `inUse` are as for Shard.retire. */
  readonly terms: () => {
    readonly options: CollectOptions,
    readonly retirable: StateVector,
    readonly inUse: ReadonlySet<number>
  }
  readonly isWanted: () => boolean
}

export abstract class ShardAccess {
  abstract merge (shard: number, update: UpdateOrRuns): MergeResult

  /** Whether a read of the shard's records needs a visit. */
  mustWait (_shard: number): boolean {
    return false
  }

  /** @throws UnavailableError where memory has no room for these shards beside their heirs */
  assertRoomForHeirs (_parents: readonly number[], _stage: BirthStage = 'due'): void {}

  /** Puts the weight of a resident shard in the place of its guess. */
  *weighing (_shard: number): Steps {}

  /** The memory that they take together; 0 where nothing is weighed. */
  bytesWithHeirs (_parents: readonly number[]): number {
    return 0
  }

  /** Whether visits of the shard wait. */
  isAwaited (_shard: number): boolean {
    return false
  }

  /**
   * Whether a shard is cold, and too large to be read whole for one piece of work (SPEC S24).
   * @param _isForPeer whether that is a diff: a peer does not wait for a long hydration
   */
  isOversize (_shard: number, _isForPeer?: boolean): boolean {
    return false
  }

  /** The bytes that the store has of a shard that was spilled. */
  storedBytes (_shard: number): number {
    return 0
  }

  /** Whether upkeep has to leave a shard alone: a guest could not leave while the store fails. */
  isPutOff (_shard: number): boolean {
    return false
  }

  /** Whether the write needs none. */
  takesAtOnce (_shard: number, _write: Write): boolean {
    return true
  }

  /** Whether `merge` of the update needs none. */
  mergesAtOnce (_shard: number, _update: Uint8Array): boolean {
    return true
  }

  /**
   * Calls `work` once the records are at hand, behind the changes of the shard that wait. Until it
   * returns, it may use these records as those of a resident shard, and no others.
   * @throws what `work` throws; BusyError or UnreadShardError where it was not called
   */
  visit<T> (_shard: number, _need: Need, work: Visitor<T>, _terms?: VisitTerms<T>): T | Promise<T> {
    return work()
  }

  /**
   * Visits shards in their order, unless the series has `shareOf`. It ends early after
   * intervals.coldReplyMs of waiting.
   */
  visitEach<T> ({ shards, work, end }: VisitSeries<T>): T | Promise<T> {
    let visited = 0
    while (visited < shards.length && work(visited++));
    return end(visited)
  }

  /** Merges a live delta, in a visit where it needs one. Where that fails, the outcome is `gap`. */
  mergeSoon (shard: number, delta: Uint8Array): MergeResult | Promise<MergeResult> {
    return this.merge(shard, delta)
  }

  /**
   * Has the whole shard in memory for a work of many turns, without making it hot.
   * @throws what `work` throws; StoreError where it was not called
   */
  during<T> (_shard: number, work: () => Promise<T>): Promise<T> {
    return work()
  }

  /**
   * Collects tombstones and retires incarnations of an oversize shard, from its blocks.
   * @returns false where that takes the whole shard. @throws StoreError
   */
  async tidyCold (_shard: number, _order: TidyOrder): Promise<boolean> {
    return false
  }

  /**
   * Compacts the operations of an oversize shard, from its blocks.
   * @returns false where that takes the whole shard. @throws StoreError
   */
  async compactCold (
    _shard: number,
    _options: CompactionOptions,
    _isWanted: () => boolean
  ): Promise<boolean> {
    return false
  }

  /**
   * Calls `work` once the committed cursors of these placement groups were read from the store.
   * @throws what `work` throws; StoreError
   */
  withCursors<T> (_groups: readonly number[], work: () => T | Promise<T>): T | Promise<T> {
    return work()
  }

  /** While memory is short: resolves once enough shards were spilled. It never rejects. */
  get pressure (): Promise<void> | undefined {
    return undefined
  }

  /** @throws BusyError while memory has run out, and the store takes nothing */
  assertRoom (): void {}
}
