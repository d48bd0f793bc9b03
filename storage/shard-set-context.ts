/** The dependencies of a ShardSet, its events, and the listener that it notifies of changes. */
import { Shard } from '../engine/shard.js'
import type { ShardOptions } from '../engine/shard-state.js'
import type { HybridClock } from '../engine/base/hlc.js'
import type { EngineEvent } from '../engine/events.js'
import type { Limits } from '../engine/limits.js'
import type { IndexDeclaration } from '../engine/query/query.js'
import type { Topology } from '../engine/topology/topology.js'
import type { Store } from './store.js'
import type { Persister } from './write-behind.js'

/**
 * A shard was evicted from memory (spilled) or loaded (hydrated). For a spill, `tookMs` counts from
 * the decision to evict.
 */
interface ShardMove<Type> {
  readonly type: Type
  readonly shard: number
  readonly entries: number
  readonly tookMs: number
}

export type ShardSetEvent =
  | EngineEvent
  /**
   * `blobs` blobs of a stored shard were damaged or missing. Later deltas are quarantined with
   * them, but not counted.
   */
  | { readonly type: 'shard-damaged', readonly shard: number, readonly blobs: number }
  /** A page of compacted tombstones is damaged. They are fetched again from another replica. */
  | { readonly type: 'tombstones-damaged', readonly shard: number }
  | ShardMove<'shard-spilled'>
  | ShardMove<'shard-hydrated'>
  /**
   * Work on shards that are only on disk failed, and will be retried. Reported at most once a
   * second.
   */
  | { readonly type: 'cold-work-failed', readonly error: unknown }

export interface ShardSetContext {
  readonly topology: Topology
  readonly limits: Limits
  readonly clock: HybridClock
  readonly persister: Persister
  /** The id of this incarnation, under which its shards write. */
  readonly incarnation: number
  /** Draws another unused id, for a shard whose log this process has begun before and dropped. */
  readonly drawIncarnation: () => number
  /** The fields that can be queried. Default: none, and then indexes cost nothing. */
  readonly indexes?: IndexDeclaration
  /** Same as in ShardOptions. */
  readonly tombstoneMinAgeMs?: number
  /** Default: compacted tombstones stay in memory, and `purge` only compacts the shards. */
  readonly store?: Pick<Store, 'readBlock' | 'readBlockSync' | 'erase' | 'getMeta' | 'setMeta'>
  readonly onEvent: (event: ShardSetEvent) => void
}

export interface ShardSetListener {
  /** Receives each delta of local writes, to be published. */
  readonly onDelta: (shard: number, delta: Uint8Array) => void
  /** Called when the shard has something new for a poll: a buffered write, or more in its log. */
  readonly onChange: (shard: number) => void
  /** Requests a flush() within the flush interval, for a buffered write or a compaction. */
  readonly onPending: () => void
  /** Called when a cold shard was damaged, and now has less than this node has announced. */
  readonly onLoss?: (shard: number) => void
}

/** The options that all shards of a cache have in common. */
export type SharedShardOptions = Omit<ShardOptions, 'shard' | 'incarnation'>

/** Avoids object spread, for which V8 would create new hidden classes with each partial shard. */
export function makeShard (
  shared: SharedShardOptions,
  shard: number,
  incarnation: number,
  own: Partial<SharedShardOptions>
): Shard {
  return new Shard(Object.assign({ shard, incarnation }, shared, own))
}
