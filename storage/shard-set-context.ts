/** Everything a ShardSet is given, and the listener that it tells of changes. */
import { Shard } from '../engine/shard.js'
import type { ShardOptions } from '../engine/shard-state.js'
import type { HybridClock } from '../engine/base/hlc.js'
import type { EngineEvent } from '../engine/events.js'
import type { Limits } from '../engine/limits.js'
import type { IndexDeclaration } from '../engine/query/query.js'
import type { Topology } from '../engine/topology/topology.js'
import type { Store } from './store.js'
import type { Persister } from './write-behind/persister.js'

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
  /** The id of this process life, under which its shards write. */
  readonly incarnation: number
  /** Another unused id, for shards whose log this life has begun before and given up. */
  readonly drawIncarnation: () => number
  /** The fields queries can ask for. Default: none, and then indexes cost nothing. */
  readonly indexes?: IndexDeclaration
  /** As in ShardOptions. */
  readonly tombstoneMinAgeMs?: number
  /** Default: compacted tombstones stay in memory, and `purge` only compacts the shards. */
  readonly store?: Pick<Store, 'readBlock' | 'readBlockSync' | 'erase' | 'getMeta' | 'setMeta'>
  readonly onEvent: (event: ShardSetEvent) => void
}

export interface ShardSetListener {
  /** A delta of own writes, to be published. */
  readonly onDelta: (shard: number, delta: Uint8Array) => void
  /** The shard has news for a poll: a buffered write, or more in its log. */
  readonly onChange: (shard: number) => void
  /** A write is buffered, or a shard is to be stored anew: flush() within the flush interval. */
  readonly onPending: () => void
  /** A cold shard was damaged, and has less now than this node has said. */
  readonly onLoss?: (shard: number) => void
}

/** The options that all shards of a cache have in common. */
export type SharedShardOptions = Omit<ShardOptions, 'shard' | 'incarnation'>

/** Without a spread, for which V8 would make hidden classes anew with each excerpt. */
export function makeShard (
  shared: SharedShardOptions,
  shard: number,
  incarnation: number,
  own: Partial<SharedShardOptions>
): Shard {
  return new Shard(Object.assign({ shard, incarnation }, shared, own))
}
