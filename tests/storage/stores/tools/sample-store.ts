/** A small store with live and dead rows of every kind, and ways to look at one. */
import { createHash, randomBytes } from 'node:crypto'
import { readdirSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { limits } from '../../../../engine/limits.js'
import type { StoreBatch } from '../../../../storage/store.js'
import { openSqliteStore } from '../../../../storage/stores/sqlite-store.js'
import { execInFile } from '../drivers/bare-file.js'

export const EMPTY_BATCH: StoreBatch = {
  deltas: [],
  blocks: [],
  snapshots: [],
  cursors: [],
  drops: []
}

/**
 * Shard 0 is compacted and has one delta more, 1 has three deltas, 2 is dropped, 3 is half
 * compacted.
 */
export async function sampleStore (folder: string, bytes = 100): Promise<string> {
  const path = join(folder, 'offers.sqlite')
  const store = openSqliteStore({ path, limits })
  const commit = (batch: Partial<StoreBatch>) => store.commit({ ...EMPTY_BATCH, ...batch })
  const delta = (shard: number) => ({ shard, delta: new Uint8Array(bytes).fill(200 + shard) })
  const block = (shard: number, index: number) => ({ shard, index, block: randomBytes(bytes) })
  store.setMeta('cache', 'offers')
  for (let i = 0; i < 3; i++) await commit({ deltas: [0, 1, 2].map(delta) })
  await commit({
    blocks: [block(0, 0), block(0, 1), block(3, 0)],
    snapshots: [{ shard: 0, snapshot: Uint8Array.of(1, 2, 3) }],
    cursors: ['a', 'b'].map(consumerGroup => ({
      shard: 0,
      consumerGroup,
      cursor: Uint8Array.of(7)
    }))
  })
  await commit({ deltas: [delta(2)] })
  await commit({ deltas: [delta(0)], drops: [2] })
  await store.close()
  return path
}

export function changeBySql (path: string, sql: string): void {
  execInFile(path, sql)
}

/** All that a node reads, as a hash. */
export async function readAsNode (path: string): Promise<{ hash: string, damaged: number }> {
  const store = openSqliteStore({ path, limits })
  const hash = createHash('sha1')
  let damaged = 0
  try {
    hash.update(store.getMeta('cache') ?? '')
    for (const stored of store.shards()) {
      if (stored === null) continue
      const { shard, snapshot, blocks, deltas, cursors } = stored
      hash.update(JSON.stringify([shard, cursors, blocks.length, deltas.length]))
      for (const blob of [snapshot ?? '', ...blocks, ...deltas]) hash.update(blob)
      damaged += stored.damaged
    }
  } finally {
    await store.close()
  }
  return { hash: hash.digest('hex'), damaged }
}

/** Each file in the folder of a store, with a hash. */
export function filesBeside (path: string): string[] {
  return readdirSync(dirname(path)).map(name =>
    `${name} ${createHash('sha1').update(readFileSync(join(dirname(path), name))).digest('hex')}`
  )
}
