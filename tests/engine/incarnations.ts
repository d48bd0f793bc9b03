/** Shards that many processes have written to, and the maintenance that a node does on them. */
import { compactWriters } from '../../engine/blocks/writer-compaction.js'
import { changesSince } from '../../engine/changes.js'
import { decodeCursor, encodeCursor, type Cursor } from '../../engine/cursor.js'
import { limits as usual, limitsWith } from '../../engine/limits.js'
import { nextWriterSummary } from '../../engine/tombstone-gc.js'
import type { Shard } from '../../engine/shard.js'
import type { Write } from '../../engine/write/write.js'
import { NO_ROW } from '../../engine/row/row.js'
import { openShardWithClock, type TestShard } from './shards.js'

export const FEW_INCARNATIONS = limitsWith({
  maxEndedIncarnations: 1,
  membersPerEra: 2,
  maxEras: 8
})

export function openWithFewIncarnations (incarnation: number): TestShard {
  return openShardWithClock(incarnation, () => 0, FEW_INCARNATIONS)
}

export function plus (key: string, version: number, by: number): Write {
  const operations = [{ kind: 'increment', field: 'n', by }] as const
  return { key, version, stamp: version, row: NO_ROW, operations }
}

/** A process that makes these writes, of which these shards learn. */
export function incarnationOf (
  id: number,
  writes: readonly Write[],
  ...hearing: Shard[]
): TestShard {
  const incarnation = openWithFewIncarnations(id)
  for (const write of writes) incarnation.write(write)
  for (const shard of hearing) shard.merge(incarnation.encode())
  return incarnation
}

/** @returns the deltas, which the shard has merged */
export function inherit (
  shard: Shard,
  draw: () => number,
  limits = FEW_INCARNATIONS
): Uint8Array[] {
  const options = { drawIncarnation: draw, limits }
  return Array.from(
    compactWriters(shard, shard.known, options),
    ({ delta }) => merged(shard, delta)
  )
}

/**
 * Retires all that own nothing. @returns the deltas of the writer summaries, which the shard has
 * merged
 */
export function closeWriterSummaries (shard: Shard, limits = FEW_INCARNATIONS): Uint8Array[] {
  shard.retire(shard.known, new Set())
  const writerSummary = nextWriterSummary(shard.horizon, shard.stateVector, limits)
  return writerSummary === null
    ? []
    : [merged(shard, writerSummary), ...closeWriterSummaries(shard, limits)]
}

function merged (shard: Shard, delta: Uint8Array): Uint8Array {
  const { outcome } = shard.merge(delta)
  if (outcome !== 'merged') throw new Error(`a delta of the shard's own upkeep: ${outcome}`)
  return delta
}

/** One page, with a cursor that has travelled. @throws Error where there is none */
export function pageOf (shard: Shard, cursor: Cursor, limit = Infinity) {
  const page = changesSince(shard, cursor, limit)
  if (page.outcome !== 'changes') throw new Error(page.outcome)
  const keys = page.changes.map(({ key }) => key)
  return { keys, cursor: decodeCursor(encodeCursor(page.cursor), 0, usual) }
}
