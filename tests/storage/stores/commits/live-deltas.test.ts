/** Deltas that are compacted leave a SQLite file: soon enough, and none that is still needed. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import type { ExecutionContext } from 'ava'
import { limitsWith } from '../../../../engine/limits.js'
import { openMemoryStore } from '../../../../storage/stores/memory-store.js'
import { openSqliteStore } from '../../../../storage/stores/sqlite-store.js'
import { SimRandom } from '../../../../verification/sim/random.js'
import { batch, readAll } from '../../../../verification/testing/support.js'
import { openShard, put } from '../../../engine/shards.js'
import { describeSeed, pickSeed } from '../../../support/ports.js'
import { openBare } from '../drivers/bare-file.js'

const limits = limitsWith({ minDeadDeltaBytes: 2000 })

function createPath (t: ExecutionContext): string {
  const directory = mkdtempSync(join(tmpdir(), 'millpond-rows-'))
  t.teardown(() => rmSync(directory, { recursive: true, force: true }))
  return join(directory, 'prices.db')
}

function storedBytes (path: string): number {
  const db = openBare(path)
  const bytes = db.prepare<[], number>('SELECT SUM(LENGTH(data)) FROM commits').pluck().get() ?? 0
  db.close()
  return bytes
}

test('a store with any history, opened again now and then, reads as one in memory', async t => {
  const seed = pickSeed()
  t.log(describeSeed(seed))
  const random = new SimRandom(seed)
  const chance = (share: number): boolean => random.int(0, 99) < share * 100
  const path = createPath(t)
  const memory = openMemoryStore()
  let store = openSqliteStore({ path, limits })
  const shards = (most: number): number[] => [
    ...new Set(Array.from({ length: random.int(0, most) }, () => random.int(0, 7)))
  ]
  const blob = (most: number): Uint8Array =>
    Uint8Array.from({ length: random.int(0, most) }, () => random.int(0, 255))
  for (let step = 0; step < 400; step++) {
    const next = batch({
      deltas: [...shards(8), ...shards(8)].map(shard => ({ shard, delta: blob(200) })),
      snapshots: chance(0.2) ? shards(2).map(shard => ({ shard, snapshot: blob(500) })) : [],
      cursors: shards(1).map(shard => ({ shard, consumerGroup: 'etl', cursor: blob(9) })),
      drops: chance(0.05) ? shards(2) : []
    })
    await Promise.all([memory.commit(next), store.commit(next)])
    if (chance(0.05)) {
      await store.close()
      store = openSqliteStore({ path, limits })
    }
    if (chance(0.1)) t.deepEqual(readAll(store), readAll(memory), `after step ${step}`)
  }
  t.deepEqual(readAll(store), readAll(memory))
  await store.close()
})

test('a shard that is never compacted keeps no dead deltas of others (SPEC S3)', async t => {
  const path = createPath(t)
  const store = openSqliteStore({ path, limits })
  const delta = new Uint8Array(100)
  for (let i = 0; i < 200; i++) {
    await store.commit(batch({
      deltas: [0, 1, 2, 3, 4, 5].flatMap(shard =>
        shard === 0 && i % 10 > 0 ? [] : [{ shard, delta }]
      )
    }))
    await store.commit(batch({
      snapshots: [1, 2, 3, 4, 5].map(shard => ({ shard, snapshot: delta }))
    }))
  }
  t.is(readAll(store)[0]?.deltas.length, 20)
  await store.close()
  const bytes = storedBytes(path)
  t.true(bytes < 20 * 100 + limits.minDeadDeltaBytes + 1000, `${bytes} bytes`)
})

test('a busy shard beside quiet ones leaves no more behind than is live (SPEC S3)', async t => {
  const path = createPath(t)
  const store = openSqliteStore({ path, limits })
  const quiet = new Uint8Array(20)
  const busy = new Uint8Array(2000)
  for (let i = 0; i < 400; i++) {
    await store.commit(batch({
      deltas: [{ shard: 0, delta: busy }, { shard: 1 + i % 100, delta: quiet }]
    }))
    if (i % 5 === 4) await store.commit(batch({ snapshots: [{ shard: 0, snapshot: quiet }] }))
  }
  t.is(readAll(store).reduce((sum, { deltas }) => sum + deltas.length, 0), 400)
  await store.close()
  const bytes = storedBytes(path)
  t.true(bytes < 2 * 400 * 20 + limits.minDeadDeltaBytes + 6 * 2000, `${bytes} bytes`)
})

test('what was copied is not copied again and again (SPEC S3)', async t => {
  const path = createPath(t)
  const store = openSqliteStore({ path, limits })
  const delta = new Uint8Array(20)
  for (let i = 0; i < 1000; i++) {
    const live = 10 + i
    await store.commit(batch({
      deltas: [...Array.from({ length: 9 }, (_, shard) => shard), live].map(shard => ({
        shard,
        delta
      }))
    }))
    if (i % 5 < 4) continue
    await store.commit(batch({
      snapshots: Array.from({ length: 9 }, (_, shard) => ({ shard, snapshot: delta }))
    }))
  }
  await store.close()
  const bytes = storedBytes(path)
  t.true(bytes < 2 * 1000 * 20 + limits.minDeadDeltaBytes + 6 * 200, `${bytes} bytes`)
  const db = openBare(path)
  const rows = db.prepare<[], number>('SELECT COUNT(*) FROM commits').pluck().get() ?? 0
  const last = db.prepare<[], number>('SELECT MAX(id) FROM commits').pluck().get() ?? 0
  db.close()
  t.true(rows < 200, `${rows} rows are left`)
  t.true(last < 1200, `${last - 1000} rows were copies`)
})

test('the shapes of compacted deltas count as dead bytes (SPEC S3, E27)', async t => {
  const path = createPath(t)
  const store = openSqliteStore({ path, limits })
  const wide = openShard(1)
  wide.write(put('k', 1, { ['x'.repeat(120)]: true, ['y'.repeat(120)]: true }))
  const quiet = new Uint8Array(20)
  for (let shard = 1; shard <= 200; shard++) {
    const deltas = [{ shard: 0, delta: wide.encode() }, { shard, delta: quiet }]
    await store.commit(batch({ deltas }))
    await store.commit(batch({ snapshots: [{ shard: 0, snapshot: quiet }] }))
  }
  await store.close()
  const bytes = storedBytes(path)
  t.true(bytes < 3 * 200 * 20 + 1000, `${bytes} bytes`)
})

test('a full file frees the rows that are mostly dead (SPEC S3)', async t => {
  const store = openSqliteStore({ path: createPath(t), limits, maxFileBytes: 2 ** 21 })
  const commit = (shard: number): Promise<void> =>
    store.commit(batch({
      deltas: [{ shard: 0, delta: new Uint8Array(9000) }, { shard, delta: new Uint8Array(1000) }]
    }))
  await t.throwsAsync(async () => {
    for (let shard = 1; shard < 1000; shard++) await commit(shard)
  }, { code: 'STORE' })
  await store.commit(batch({ snapshots: [{ shard: 0, snapshot: new Uint8Array(1) }] }))
  for (let shard = 1; shard <= 150; shard++) await t.notThrowsAsync(commit(shard))
  await store.close()
})
