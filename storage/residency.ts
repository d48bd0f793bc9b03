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
import type { MergeResult } from '../engine/merge.js'
import type { Shard } from '../engine/shard.js'
import type { Steps } from '../engine/time-slices.js'
import type { HorizonBounds } from '../engine/tombstones/horizon.js'
import type { CollectOptions, Retention } from '../engine/tombstones/purge-rules.js'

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
export function keysPerColdRead ({ maxBlockReadsPerPage }: Limits): number {
  return Math.ceil(maxBlockReadsPerPage / 2)
}

export const WHOLE_SHARD: RecordsNeeded = { kind: 'whole' }

/** The outcome for an update that cannot be merged now. A repair fetches it later. */
export const GAP: MergeResult = { outcome: 'gap' }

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
