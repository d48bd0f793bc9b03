/** Inspect: reports what takes the space in a store, without reading blocks or deltas. */
import { statSync } from 'node:fs'
import type { Limits } from '../../../engine/limits.js'
import { forEachDescriptor, intactDescriptors } from '../commits/commit-row.js'
import { bytesOfLog } from '../sqlite-file.js'
import type { BeginStep } from './copy-files.js'
import { bytesOrNone, namedBlocks, readSnapshotSeqs, rowsOfQuery } from './stored-rows.js'
import { withAdvice, pragmaNumber, withUnchangedStore, type ToolFile } from './tool-file.js'

export interface StoredAmount {
  count: number
  bytes: number
}

export const STORE_PARTS = ['snapshots', 'blocks', 'tails', 'cursors', 'quarantine', 'deadBlocks',
  'deadDeltas', 'freePages'] as const

/** docs/backup.md explains each value. */
export interface StoreSizes extends Record<typeof STORE_PARTS[number], StoredAmount> {
  readonly schemaVersion: number
  readonly fileBytes: number
  readonly walBytes: number
  readonly longestTails: ReadonlyArray<StoredAmount & { readonly shard: number }>
}

/** @throws StoreError */
export function inspectStore (path: string, limits: Limits, begin?: BeginStep): StoreSizes {
  const sizesOf = (file: ToolFile): StoreSizes => {
    begin?.('weighing')
    const free = pragmaNumber(file.db, 'freelist_count')
    return {
      schemaVersion: pragmaNumber(file.db, 'user_version'),
      fileBytes: statSync(path).size,
      walBytes: bytesOfLog(path),
      freePages: { count: free, bytes: free * pragmaNumber(file.db, 'page_size') },
      snapshots: amountIn(file, 'snapshots WHERE data IS NOT NULL'),
      cursors: amountIn(file, 'cursors'),
      quarantine: amountIn(file, 'quarantine'),
      ...measureBlocks(file),
      ...measureDeltas(file, limits)
    }
  }
  return withAdvice(
    `inspect the store ${path}`,
    () => withUnchangedStore(path, limits, sizesOf, begin)
  )
}

function amountIn ({ db }: ToolFile, rows: string): StoredAmount {
  const sql = `SELECT COUNT(*) AS count, TOTAL(LENGTH(data)) AS bytes FROM ${rows}`
  return db.prepare(sql).get() as StoredAmount
}

function addOne (amount: StoredAmount, bytes: number): void {
  amount.count++
  amount.bytes += bytes
}

function measureBlocks (file: ToolFile): Pick<StoreSizes, 'blocks' | 'deadBlocks'> {
  const length = file.db.prepare<[number], number>('SELECT LENGTH(data) FROM blocks WHERE id = ?')
    .pluck()
  const blocks = { count: 0, bytes: 0 }
  for (const [, ids = []] of namedBlocks(file)) {
    for (const id of ids) {
      const bytes = length.get(id)
      if (bytes !== undefined) addOne(blocks, bytes)
    }
  }
  const { count, bytes } = amountIn(file, 'blocks')
  return { blocks, deadBlocks: { count: count - blocks.count, bytes: bytes - blocks.bytes } }
}

function measureDeltas (
  file: ToolFile,
  { maxStoreReportItems }: Limits
): Pick<StoreSizes, 'tails' | 'deadDeltas' | 'longestTails'> {
  const folded = readSnapshotSeqs(file)
  const [tails, deadDeltas] = [{ count: 0, bytes: 0 }, { count: 0, bytes: 0 }]
  const byShard = new Map<number, StoreSizes['longestTails'][number]>()
  for (const [places] of rowsOfQuery(file, 'SELECT places FROM commits')) {
    forEachDescriptor(intactDescriptors(bytesOrNone(places)), (shard, seq, bytes) => {
      if (seq <= (folded.get(shard) ?? 0)) return addOne(deadDeltas, bytes)
      const deltaLog = byShard.get(shard) ?? { shard, count: 0, bytes: 0 }
      byShard.set(shard, deltaLog)
      addOne(deltaLog, bytes)
      addOne(tails, bytes)
    })
  }
  const longest = [...byShard.values()].sort((a, b) => b.bytes - a.bytes || a.shard - b.shard)
  return { tails, deadDeltas, longestTails: longest.slice(0, maxStoreReportItems) }
}
