/**
 * Events inside a shard that are worth counting, logging or acting on. The engine reports them to a
 * callback. Metrics and logs are listeners, so the logic calls neither.
 */
import type { NewerForm } from './errors.js'

export type EngineEvent =
  /** Overwritten entries were removed from the log of a shard. */
  | {
    readonly type: 'compacted',
    readonly shard: number,
    readonly live: number,
    readonly dropped: number
  }
  /** An update or a committed cursor was refused; the shard is unchanged. */
  | {
    readonly type: 'update-refused',
    readonly shard: number,
    readonly reason: string,
    readonly detail: string
  }
  /**
   * Updates were refused because a newer release wrote an entry that this one cannot read. The
   * shard does not advance until this node is upgraded. Reported at once, and then once a minute
   * for each code. `updates` counts the refusals since the last report.
   */
  | NewerForm & {
    readonly type: 'newer-release',
    readonly shard: number,
    readonly detail: string,
    readonly updates: number
  }
  /**
   * Another node has entries under this process's incarnation id that this process never wrote, so
   * two processes use the same id.
   */
  | { readonly type: 'own-incarnation', readonly shard: number, readonly incarnation: number }
  /** Entries were merged whose timestamps are more than `limits.maxFutureMs` in the future. */
  | { readonly type: 'clock-ahead', readonly shard: number, readonly stamp: number }
  /**
   * The shard is too large, so the cache needs more shards. Reported above
   * `limits.warnRecordsPerShard` records, and again at each doubling.
   */
  | { readonly type: 'shard-large', readonly shard: number, readonly records: number }
  /** Writers used one field as different kinds. All replicas discard the same one of these uses. */
  | {
    readonly type: 'field-kind-conflict',
    readonly shard: number,
    readonly key: string,
    readonly field: string
  }
  /**
   * Tombstones were purged. `forced` counts those purged because of their age, before every replica
   * and consumer group had seen them.
   */
  | {
    readonly type: 'tombstones-collected',
    readonly shard: number,
    readonly dropped: number,
    readonly forced: number
  }
  /** Operations on counters, maxima or minima were replaced by one summary. */
  | { readonly type: 'operations-compacted', readonly shard: number }
  /**
   * This replica had missed purged tombstones, so it did a full resync from another node. It
   * removed `dropped` entries that the other node no longer had.
   */
  | { readonly type: 'shard-reset', readonly shard: number, readonly dropped: number }
  /** Ended node processes that have no live entries were removed from the shard's state vector. */
  | { readonly type: 'incarnations-retired', readonly shard: number, readonly count: number }
  /** Some retired writers were summarized in one element of the shard's state vector. */
  | { readonly type: 'era-closed', readonly shard: number }
