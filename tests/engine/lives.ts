/** Shards that many processes have written to, and the upkeep that a node does on them. */
import { takeOver } from '../../engine/blocks/takeover.js'
import { changesSince } from '../../engine/changes.js'
import { decodeCursor, encodeCursor, type Cursor } from '../../engine/cursor.js'
import { limits as usual, limitsWith } from '../../engine/limits.js'
import { nextEra } from '../../engine/merge/closing-eras.js'
import type { Shard } from '../../engine/shard.js'
import type { Write } from '../../engine/write/write.js'
import { NO_ROW } from '../../engine/row/row.js'
import { openShardWithClock, type TestShard } from './shards.js'

export const FEW_LIVES = limitsWith({ maxEndedIncarnations: 1, membersPerEra: 2, maxEras: 8 })

export function openWithFewLives (incarnation: number): TestShard {
  return openShardWithClock(incarnation, () => 0, FEW_LIVES)
}

export function plus (key: string, version: number, by: number): Write {
  const operations = [{ kind: 'increment', field: 'n', by }] as const
  return { key, version, stamp: version, row: NO_ROW, operations }
}

/** A process that makes these writes, of which these shards hear. */
export function lifeOf (id: number, writes: readonly Write[], ...hearing: Shard[]): TestShard {
  const life = openWithFewLives(id)
  for (const write of writes) life.write(write)
  for (const shard of hearing) shard.merge(life.encode())
  return life
}

/** @returns the deltas, which the shard has merged */
export function inherit (shard: Shard, draw: () => number, limits = FEW_LIVES): Uint8Array[] {
  const options = { drawIncarnation: draw, limits }
  return Array.from(takeOver(shard, shard.known, options), ({ delta }) => merged(shard, delta))
}

/** Retires all that own nothing. @returns the deltas of the eras, which the shard has merged */
export function closeEras (shard: Shard, limits = FEW_LIVES): Uint8Array[] {
  shard.retire(shard.known, new Set())
  const era = nextEra(shard.floor, shard.stateVector, limits)
  return era === null ? [] : [merged(shard, era), ...closeEras(shard, limits)]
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
