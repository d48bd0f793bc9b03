/**
 * Applies writes and deltas to cold shards. A change reaches a cold shard in the first of these
 * ways that is sufficient:
 *
 *   blind change    the metadata shows that no record is needed (engine/cold/shard-metadata.ts)
 *   partial shard   a cold read loads the needed records, and ShardSet treats them as a shard
 *   hydration       the whole shard is loaded temporarily
 *
 * A live delta that needs records waits for them here (SPEC S16), as does one for an unmaterialized
 * shard (SPEC R61). A delta that cannot wait is treated as a gap, so a repair fetches it later.
 *
 * Invariants:
 * - A cold shard buffers nothing beyond one call.
 * - No delta is queued while MAX_COLD_WAIT_BYTES of others are waiting.
 */
import { BlindWrites, freshRuns, isBlindMerge, plainParts, plainRuns,
  type ColdMetadata } from '../../engine/cold/shard-metadata.js'
import { entriesIn, type Run } from '../../engine/log/update.js'
import type { MergeResult, UpdateOrRuns } from '../../engine/merge.js'
import type { Write } from '../../engine/write/write.js'
import type { ChangeRecorder } from '../change-recorder.js'
import { GAP, type RecordsNeeded } from '../residency.js'
import type { ShardTable } from '../shard-table.js'
import type { ColdAccess } from './cold-access.js'
import type { ColdShards } from './cold-shards.js'

const WHOLE_CHANGE: RecordsNeeded = { kind: 'whole', isChange: true }

export interface ColdChangeParts {
  readonly access: ColdAccess
  readonly recorder: ChangeRecorder
  /** Merges a delta once its records are in memory. */
  readonly merge: (shard: number, delta: Uint8Array) => MergeResult
}

/**
 * Bytes of replicated deltas that wait for cold shards. Further ones are dropped and repaired
 * later.
 */
const MAX_COLD_WAIT_BYTES = 16 * 1024 * 1024

export class ColdChanges {
  readonly #parts: ColdChangeParts
  readonly #cold: ColdShards
  readonly #table: ShardTable
  /** Within `together`, the blind writes to each cold shard that are not logged yet. */
  #batch: Map<number, BlindWrites> | undefined
  #waitingBytes = 0

  constructor (parts: ColdChangeParts) {
    this.#parts = parts
    this.#cold = parts.access.cold
    this.#table = this.#cold.context.table
  }

  /** Returns the metadata of a cold shard that can accept writes without reading its records. */
  #writableMetadata (shard: number): ColdMetadata | undefined {
    const isOpen = this.#table.isSpilled(shard) && this.#cold.partialShardOf(shard) === undefined &&
      !this.#cold.needsWhole(shard, true)
    return isOpen ? this.#table.coldMetadata.get(shard) : undefined
  }

  /** Whether the shard is cold, and the write needs none of its records. */
  isBlind (shard: number, write: Write): boolean {
    const metadata = this.#writableMetadata(shard)
    return metadata !== undefined &&
      (this.#batch?.get(shard) ?? new BlindWrites(metadata)).takes(write, this.#cold.context.limits)
  }

  /** See ShardSet.takesAtOnce. */
  takesAtOnce (shard: number, write: Write): boolean {
    const { access } = this.#parts
    if (this.#cold.coldReads.queueOf(shard)?.names(write.key) === true) return false
    if (access.awaitsParent(shard)) return false
    return !this.#table.isSpilled(shard) || !access.mustWait(shard) || this.isBlind(shard, write)
  }

  /** @returns false if the write needs its record. Nothing has changed then */
  writeBlind (shard: number, write: Write): boolean {
    if (!this.isBlind(shard, write)) return false
    const writes = this.#batch?.get(shard) ?? new BlindWrites(this.#table.coldMetadata.get(shard))
    writes.add(write)
    // Trace context is attached to the delta that is made during the write, so log it now.
    if (this.#batch === undefined || write.traceparent !== undefined) this.#log(shard, writes)
    else this.#batch.set(shard, writes)
    return true
  }

  /** See ShardSet.together. */
  together<T> (writeAll: () => T): T {
    const batch = this.#batch = new Map<number, BlindWrites>()
    try {
      return writeAll()
    } finally {
      this.#batch = undefined
      for (const [shard, writes] of batch) this.#log(shard, writes)
    }
  }

  #log (shard: number, writes: BlindWrites): void {
    const [metadata, incarnation] = [this.#table.coldMetadata.get(shard),
      this.#table.incarnationOf(shard)]
    this.#batch?.delete(shard)
    for (const delta of writes.deltas(metadata, incarnation, this.#cold.context.limits)) {
      this.#parts.recorder.ownDelta(shard, delta)
    }
  }

  /**
   * @returns the new runs; null if there is a gap; undefined if the metadata alone is not enough
   */
  #blindRuns (shard: number, update: UpdateOrRuns): Run[] | null | undefined {
    const { limits } = this.#cold.context
    const metadata = this.#writableMetadata(shard)
    if (metadata === undefined || Array.isArray(update)) return undefined
    const runs = plainRuns(metadata.horizon, update, limits)
    if (runs === null) return undefined
    const fresh = freshRuns(metadata, runs)
    const incarnation = this.#table.incarnationOf(shard)
    return fresh === null || isBlindMerge(metadata, fresh, { limits, incarnation })
      ? fresh
      : undefined
  }

  /** See ShardSet.mergesAtOnce. */
  mergesAtOnce (shard: number, update: Uint8Array): boolean {
    return !this.#table.isSpilled(shard) || this.#blindRuns(shard, update) !== undefined
  }

  /** @returns undefined if the update needs its records. Nothing has changed then */
  mergeBlind (shard: number, update: UpdateOrRuns): MergeResult | undefined {
    const fresh = this.#blindRuns(shard, update)
    if (fresh === undefined || Array.isArray(update)) return undefined
    if (fresh === null || fresh.length === 0) return fresh === null ? GAP : { outcome: 'known' }
    const entries = entriesIn(fresh)
    const maxStamp = entries.reduce((most, { writtenAt }) => Math.max(most, writtenAt), 0)
    this.#parts.recorder.store(shard, update)
    this.#parts.recorder.merged(shard, maxStamp)
    return { outcome: 'merged', entries: entries.length, maxStamp }
  }

  /**
   * Takes a live delta for a shard whose records are not in memory.
   * @returns the outcome of a blind merge, `gap` if too many deltas wait, or else a promise that
   *   never rejects
   */
  mergeSoon (shard: number, delta: Uint8Array): MergeResult | Promise<MergeResult> {
    const { access } = this.#parts
    const { dependency, update } = plainParts(delta, this.#cold.context.limits)
    const mayBeBlind = !access.hasQueuedChanges(shard) && this.#table.hasSeen(shard, dependency)
    const blind = mayBeBlind ? this.mergeBlind(shard, update) : undefined
    const merged = blind ?? this.#enqueue(shard, delta, update)
    access.hurryMaterialization(shard)
    return merged
  }

  /** @param update the delta without its causal dependency */
  #enqueue (
    shard: number,
    delta: Uint8Array,
    update: Uint8Array
  ): MergeResult | Promise<MergeResult> {
    const { table, limits } = this.#cold.context
    if (this.#waitingBytes >= MAX_COLD_WAIT_BYTES) return GAP
    const runs = table.isSpilled(shard)
      ? plainRuns(table.summary(shard).horizon, update, limits)
      : null
    const keys = runs && entriesIn(runs).map(({ key }) => key)
    const need: RecordsNeeded = keys === null
      ? WHOLE_CHANGE
      : { kind: 'keys', keys, isChange: true }
    const own = new Uint8Array(delta) // a view would keep the whole message alive
    this.#waitingBytes += own.length
    // The placement group may be dropped while the delta waits for a child shard.
    const merge = () => table.at(shard).state === 'absent' ? GAP : this.#parts.merge(shard, own)
    return Promise.resolve(this.#parts.access.withShard(shard, need, merge))
      .catch(() => GAP).finally(() => this.#waitingBytes -= own.length)
  }
}
