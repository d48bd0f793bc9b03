/**
 * Where a shard is, and how callers reach its records.
 *
 *   resident   in memory, and on disk behind the write-behind queue
 *   cold       only in the store; some metadata about it is in memory
 *   absent     nothing was ever written to the shard on this node
 *
 * "Not in memory" must never be mistaken for "empty": a handover that took a cold shard for an
 * empty one would drop its last copy (SPEC S5). So ShardSet returns one of the three states, and
 * its callers switch over them. The lint rule for switches and the return types reject a missing
 * case.
 *
 * A shard is cold after it was spilled (spilling/), and between the steps of a long merge
 * (long-merges.ts).
 */
import type { StateVector } from '../engine/base/state-vector.js'
import type { ScannedRecords } from '../engine/cold/partial-shard.js'
import { MillpondError, UnavailableError } from '../engine/errors.js'
import type { Limits } from '../engine/limits.js'
import type { MergeResult, UpdateOrRuns } from '../engine/merge.js'
import type { Shard } from '../engine/shard.js'
import type { Steps } from '../engine/time-slices.js'
import type { HorizonBounds } from '../engine/tombstones/horizon.js'
import type { CollectOptions, Retention } from '../engine/tombstones/purge-rules.js'
import type { CompactionOptions } from '../engine/write/operation-compaction.js'
import type { Write } from '../engine/write/write.js'

export type Residency =
  | { readonly state: 'resident', readonly shard: Shard }
  | { readonly state: 'cold', readonly facts: ColdShard }
  | { readonly state: 'absent' }

/** A shard that something was written to. */
export type Present = Exclude<Residency, { readonly state: 'absent' }>

export interface ShardCounts {
  readonly records: number
  readonly liveEntries: number
  readonly deadEntries: number
}

/** The records that an operation needs from a shard. */
export type RecordsNeeded =
  /**
   * With `isChange`, later reads and deltas wait for the operation even once the shard is resident.
   */
  | { readonly kind: 'keys', readonly keys: readonly string[], readonly isChange?: true }
  /** Like `keys`, for records that a pass over the blocks has already read. */
  | {
    readonly kind: 'gathered',
    readonly keys: readonly string[],
    readonly gathered: ScannedRecords,
    readonly isChange: true
  }
  /** The first `most` records (default: all) that have an entry above `since`. See selectAbove. */
  | {
    readonly kind: 'above',
    readonly since: StateVector,
    readonly most?: number,
    readonly isForPeer?: true
  }
  /** The first `most` records in key order, including deleted ones. */
  | { readonly kind: 'page', readonly after: string | null, readonly most: number }
  | { readonly kind: 'whole', readonly isChange?: true }

/** How many keys of a large shard are read at a time. Each needs a key page and a block. */
export function keysPerColdRead ({ maxBlockLooksPerPage }: Limits): number {
  return Math.ceil(maxBlockLooksPerPage / 2)
}

export const WHOLE_SHARD: RecordsNeeded = { kind: 'whole' }

/** The arguments are those of a Selection. Both are undefined if the whole shard is in memory. */
export type ShardCallback<T> = (until?: StateVector, next?: string | null) => T

/** What is known of a cold shard without reading it. */
export interface ColdShard {
  readonly shard: number
  /** Everything this replica has seen, without retired incarnations. Same as Shard.stateVector. */
  readonly stateVector: StateVector
  /** Everything this replica has seen, including retired incarnations. Same as Shard.known. */
  readonly known: StateVector
  /** The digest of `known`. Same as Shard.digest. */
  readonly digest: string
  readonly horizon: HorizonBounds
  readonly counts: ShardCounts
  /** The greatest version of an entry, as a version-time; 0 when there is none. */
  readonly newestVersion: number
  /** When the oldest tombstone was written, as a version-time; Infinity when there is none. */
  readonly oldestTombstone: number
  /** When the next field expires, as a version-time; Infinity when none does. */
  readonly nextExpiry: number
}

/**
 * The records of a cold shard were accessed outside a cold read. Nothing changed. Another replica
 * may have the shard in memory.
 */
export class ColdShardError extends MillpondError {
  constructor (readonly shard: number) {
    super('STORE', `shard ${shard} is not in memory, and its records were not loaded. Try again`, {
      changed: 'no',
      retryable: true
    })
  }
}

/** Work that began before a split has reached a parent that is gone. Nothing changed. */
export class SplitShardError extends UnavailableError {
  constructor (shard: number) {
    super(`shard ${shard} was split or merged during the call. Try again`)
  }
}

/** A cold read did not run, because the store is slow or failing. Nothing changed. */
export class UnreadShardError extends UnavailableError {
  constructor (shard: number, why: string, cause?: unknown) {
    super(`shard ${shard} is not in memory, and ${why}`, cause)
  }
}

/**
 * Returns the shard if it is in memory. Use it for buffered writes and indexes, which only resident
 * shards have. Undefined does not mean that the shard is empty.
 */
export function onlyIfResident (residency: Residency): Shard | undefined {
  switch (residency.state) {
    case 'resident':
      return residency.shard
    case 'cold':
    case 'absent':
      return undefined
  }
}

/**
 * The entries that the store had of each shard at startup. Thousands of shards share a function.
 */
export type KnownByShard = Map<number, (shard: number) => StateVector>

export function* countsOf (residency: Present): Steps<ShardCounts> {
  switch (residency.state) {
    case 'resident': {
      const { liveEntries, deadEntries } = residency.shard
      return { records: yield* residency.shard.counting(), liveEntries, deadEntries }
    }
    case 'cold':
      return residency.facts.counts
  }
}

/*
 * ShardAccess is how callers reach records that may be only on disk (SPEC S5). They use these
 * methods with every kind of store. The defaults here never wait, because no shard is ever spilled.
 * SpillingShardSet overrides each of them.
 */

/**
 * A split or a merge is `asked` while it can still be refused. After that, materializing its child
 * shards is `due`, and then `begun`.
 */
export type MaterializationStage = 'asked' | 'due' | 'begun'

export interface ColdReadOptions<T> {
  /** Default: intervals.coldWaitMs. */
  readonly timeoutMs?: number
  /** Called instead of the work if the read fails, before any later cold read completes. */
  readonly instead?: (() => T) | undefined
  /**
   * Called instead of the work if the pass for a page takes too long. The caller has to ask again.
   */
  readonly unfinished?: (() => T) | undefined
}

/** The cold reads that make up one reply. Each callback gets an index into `shards`. */
export interface ColdReadSeries<T> {
  readonly shards: readonly number[]
  /** Returns null if the shard's metadata is enough. Default: the whole shard. */
  readonly needOf?: (place: number) => RecordsNeeded | null
  /** @returns whether to continue */
  readonly work: (place: number, until?: StateVector) => boolean
  /** Called instead of `work` for a shard that cannot be read. Default: the series fails. */
  readonly unread?: (place: number) => void
  /**
   * Lets as many shards be read concurrently as fit into the reply. `work` is then called in any
   * order, and possibly for some more shards after it has returned false.
   * @returns the estimated share of the reply that a cold shard takes, where 1 is all of it
   */
  readonly shareOf?: (place: number) => number
  /** @param visited how many shards were processed; at least 1 unless `shards` is empty */
  readonly end: (visited: number) => T
}

export interface ColdGcRequest {
  /** Same as CollectOptions.before. */
  readonly before: number
  readonly retention: Retention
  /** Called as late as possible. `retirable` and `inUse` are the arguments of Shard.retire. */
  readonly terms: () => {
    readonly options: CollectOptions,
    readonly retirable: StateVector,
    readonly inUse: ReadonlySet<number>
  }
  readonly isWanted: () => boolean
}

export abstract class ShardAccess {
  abstract merge (shard: number, update: UpdateOrRuns): MergeResult

  /** Whether reading the shard's records needs a cold read. */
  mustWait (_shard: number): boolean {
    return false
  }

  /**
   * @throws UnavailableError if these shards and their child shards do not fit in memory together
   */
  assertCapacityForChildren (
    _parents: readonly number[],
    _stage: MaterializationStage = 'due'
  ): void {}

  /** Replaces the estimated size of a resident shard by a measured one. */
  *measuring (_shard: number): Steps {}

  /** The memory that these shards and their children need together; 0 if memory is not measured. */
  bytesWithChildren (_parents: readonly number[]): number {
    return 0
  }

  /** Whether cold reads are queued for the shard. */
  isAwaited (_shard: number): boolean {
    return false
  }

  /**
   * Whether a shard is cold, and too large to be loaded whole for one operation (SPEC S24).
   * @param _isForPeer whether the operation is a diff. A peer does not wait for a long hydration
   */
  isOversize (_shard: number, _isForPeer?: boolean): boolean {
    return false
  }

  /** The stored size of a spilled shard, in bytes. */
  storedBytes (_shard: number): number {
    return 0
  }

  /**
   * Whether maintenance has to skip a shard. While the store fails, a temporary shard could not be
   * spilled again.
   */
  isDeferred (_shard: number): boolean {
    return false
  }

  /** Whether the write can be applied without a cold read. */
  takesAtOnce (_shard: number, _write: Write): boolean {
    return true
  }

  /** Whether the update can be merged without a cold read. */
  mergesAtOnce (_shard: number, _update: Uint8Array): boolean {
    return true
  }

  /**
   * Calls `work` once the needed records are in memory, after the changes already queued for the
   * shard. Until it returns, `work` may use these records as if the shard were resident, but no
   * others.
   * @throws what `work` throws; BusyError or UnreadShardError if it was not called
   */
  withShard<T> (
    _shard: number,
    _need: RecordsNeeded,
    work: ShardCallback<T>,
    _terms?: ColdReadOptions<T>
  ): T | Promise<T> {
    return work()
  }

  /**
   * Runs the series on each shard in order, or concurrently if it has `shareOf`. It ends early
   * after waiting for intervals.coldReplyMs.
   */
  withEachShard<T> ({ shards, work, end }: ColdReadSeries<T>): T | Promise<T> {
    let visited = 0
    while (visited < shards.length && work(visited++));
    return end(visited)
  }

  /**
   * Merges a live delta, within a cold read if it needs one. If that fails, the outcome is `gap`.
   */
  mergeSoon (shard: number, delta: Uint8Array): MergeResult | Promise<MergeResult> {
    return this.merge(shard, delta)
  }

  /**
   * Keeps the whole shard in memory during long-running work, without making it hot.
   * @throws what `work` throws; StoreError if it was not called
   */
  during<T> (_shard: number, work: () => Promise<T>): Promise<T> {
    return work()
  }

  /**
   * Purges tombstones and retires incarnations of an oversize shard, working from its blocks.
   * @returns false if that needs the whole shard in memory
   * @throws StoreError
   */
  async collectCold (_shard: number, _order: ColdGcRequest): Promise<boolean> {
    return false
  }

  /**
   * Compacts the operations of an oversize shard, working from its blocks.
   * @returns false if that needs the whole shard in memory
   * @throws StoreError
   */
  async compactColdOperations (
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

  /** Set while memory is short, and resolves once enough shards were spilled. It never rejects. */
  get pressure (): Promise<void> | undefined {
    return undefined
  }

  /** @throws BusyError while memory is exhausted and the store accepts no commits */
  assertCapacity (): void {}
}
