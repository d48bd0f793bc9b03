/**
 * Expires, purges, compacts and repairs cold shards. These work from the blocks of a shard
 * (oversize.ts), and report it if they need the whole shard in memory instead.
 */
import type { EngineEvent } from '../../engine/events.js'
import type { RecordRepair } from '../../engine/scrub.js'
import type { Shard } from '../../engine/shard.js'
import { finish } from '../../engine/time-slices.js'
import type { CompactionOptions } from '../../engine/write/operation-compaction.js'
import type { ColdGcRequest } from '../residency.js'
import type { ColdShards } from './cold-shards.js'
import { BlockWork, compactColdOperations, compactColdShard, compactRepaired, scheduleExpiry,
  type ColdCompactionParts } from './oversize.js'

export interface ColdMaintenanceParts {
  /** Creates an empty shard without indexes. */
  readonly begin: (shard: number, onEvent: (event: EngineEvent) => void) => Shard
  /** Unsets the expired fields of the records that are in memory. @returns how many */
  readonly expire: (shard: number) => number
  readonly onCompacted: (shard: number) => void
}

export class ColdMaintenance {
  readonly #cold: ColdShards
  readonly #parts: ColdMaintenanceParts

  constructor (cold: ColdShards, parts: ColdMaintenanceParts) {
    this.#cold = cold
    this.#parts = parts
  }

  /** Schedules a background task, if a field of the spilled shard has expired. */
  expireSoon (shard: number, isInCharge?: (shard: number) => boolean): void {
    const { table, isRunning } = this.#cold.context
    if (table.coldMetadata.nextExpiry(shard) === Infinity) return
    const isWanted = (): boolean => isRunning() && isInCharge?.(shard) !== false
    const step = (): boolean => {
      const expired = isWanted() ? this.#parts.expire(shard) : 0
      this.#cold.partialShardOf(shard)?.flush()
      return expired > 0
    }
    scheduleExpiry(this.#cold, shard, isWanted, step)
  }

  /** See ShardSet.collectCold. Without `order`, it only compacts the delta log. */
  compact (shard: number, order?: ColdGcRequest): Promise<boolean> {
    const compaction = (work: BlockWork) =>
      compactColdShard(work, this.#compactionParts(shard), order)
    return BlockWork.run(this.#cold, shard, order?.isWanted ?? (() => true), compaction)
  }

  /** See ShardSet.compactColdOperations. */
  compactOperations (
    shard: number,
    options: CompactionOptions,
    isWanted: () => boolean
  ): Promise<boolean> {
    const { table } = this.#cold.context
    const compact = (): void => {
      const found = table.isInSplit(shard) ? undefined : table.withRecords(shard)
      if (found !== undefined) finish(found.compacting(options))
    }
    return BlockWork.run(this.#cold, shard, isWanted, work => compactColdOperations(work, compact))
  }

  /** @returns whether an oversize shard was repaired; undefined if that needs the whole shard */
  async repair (shard: number, repairing: RecordRepair): Promise<boolean | undefined> {
    let isRepaired = false
    const parts = this.#compactionParts(shard, () => isRepaired = true)
    const compaction = (work: BlockWork) => compactRepaired(work, parts, repairing)
    return await BlockWork.run(this.#cold, shard, () => true, compaction) ? isRepaired : undefined
  }

  #compactionParts (shard: number, onCompacted?: () => void): ColdCompactionParts {
    return {
      begin: onEvent => this.#parts.begin(shard, onEvent),
      onCompacted: () => {
        this.#parts.onCompacted(shard)
        onCompacted?.()
      }
    }
  }
}
