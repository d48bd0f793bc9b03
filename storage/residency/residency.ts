/**
 * Where a shard is:
 *
 *   resident   in memory, and on disk behind the write-behind queue
 *   cold       in the store only; a few facts about it are in memory
 *   absent     nothing was ever written to the shard here
 *
 * "Not in memory" must never pass for "empty": a hand-over that took a cold shard for an empty one
 * would drop its last copy (SPEC S5). So ShardSet answers with one of the three, and its callers
 * switch over them; the lint rule for switches and the return types refuse a case that is left out.
 *
 * A shard is cold where it was spilled (spilling/), and between the steps of a long merge
 * (long-merges.ts).
 */
import { MillpondError, UnavailableError } from '../../engine/errors.js'
import type { FloorMarks } from '../../engine/garbage/floor.js'
import type { Gathered } from '../../engine/cold/passes.js'
import type { Shard } from '../../engine/shard.js'
import type { StateVector } from '../../engine/base/state-vector.js'
import type { Limits } from '../../engine/limits.js'
import type { Steps } from '../../engine/steps.js'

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

/** The records that a piece of work needs of a shard. */
export type Need =
  /** With `isChange`, later reads and deltas wait for it also once the shard is resident. */
  | { readonly kind: 'keys', readonly keys: readonly string[], readonly isChange?: true }
  /** The same, for records that a pass has read. */
  | {
    readonly kind: 'gathered',
    readonly keys: readonly string[],
    readonly gathered: Gathered,
    readonly isChange: true
  }
  /** The first `most` that have an entry above a vector. Default: all. As selectAbove. */
  | {
    readonly kind: 'above',
    readonly since: StateVector,
    readonly most?: number,
    readonly isForPeer?: true
  }
  /** The first `most` in the order of the keys, deleted ones included. */
  | { readonly kind: 'page', readonly after: string | null, readonly most: number }
  | { readonly kind: 'whole', readonly isChange?: true }

/** So many keys of a large shard are read at a time: each takes a key page and a block. */
export function keysPerVisit ({ maxBlockLooksPerPage }: Limits): number {
  return Math.ceil(maxBlockLooksPerPage / 2)
}

export const WHOLE_SHARD: Need = { kind: 'whole' }

/** Both are as in Selection, and undefined where the whole shard is in memory. */
export type Visitor<T> = (until?: StateVector, next?: string | null) => T

/** The answers of a cold shard that do not need it read back. */
export interface ColdShard {
  readonly shard: number
  /** Everything this replica has seen, without retired incarnations: as Shard.stateVector. */
  readonly stateVector: StateVector
  /** Everything this replica has seen, retired incarnations included: as Shard.known. */
  readonly known: StateVector
  /** Of `known`: as Shard.digest. */
  readonly digest: string
  readonly floor: FloorMarks
  readonly counts: ShardCounts
  /** The greatest version of an entry, as a version-time; 0 when there is none. */
  readonly newestVersion: number
  /** When the oldest tombstone was written, as a version-time; Infinity when there is none. */
  readonly oldestTombstone: number
  /** When the next field expires, as a version-time; Infinity when none does. */
  readonly nextExpiry: number
}

/**
 * The records of a cold shard were needed, without a visit. Nothing changed; another holder of
 * the shard may have it in memory.
 */
export class ColdShardError extends MillpondError {
  constructor (readonly shard: number) {
    super('STORE', `shard ${shard} is not in memory, and its records were not loaded. Try again`, {
      changed: 'no',
      retryable: true
    })
  }
}

/** Work that began before a split has come to a parent that is gone. Nothing changed. */
export class SplitShardError extends UnavailableError {
  constructor (shard: number) {
    super(`shard ${shard} was split or merged during the call. Try again`)
  }
}

/** A visit was not done: the store is slow or fails. Nothing changed. */
export class UnreadShardError extends UnavailableError {
  constructor (shard: number, why: string, cause?: unknown) {
    super(`shard ${shard} is not in memory, and ${why}`, cause)
  }
}

/**
 * The shard if it is in memory: for buffered writes and indexes, which no other shard has.
 * Undefined does not mean that nothing was written to the shard.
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

/** The entries that a store had of each shard at a start. Thousands of shards share a function. */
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
