/**
 * Compactions that take many flushes, and all that can happen to a shard and its store meanwhile.
 */
import { randomBytes } from 'node:crypto'
import { statSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { limits, limitsWith } from '../../engine/limits.js'
import { rowOf } from '../../engine/row/row.js'
import { finish } from '../../engine/time-slices.js'
import type { Store } from '../../storage/store.js'
import { MemoryDisk } from '../../storage/stores/memory-store.js'
import { openSqliteStore } from '../../storage/stores/sqlite-store.js'
import { batch, readAll } from '../../verification/testing/support.js'
import { loadAll, openShardSet } from '../support/open-shard-set.js'
import { temporaryFolder } from './stores/temporary-folder.js'

const SMALL = limitsWith({
  maxBlockBytes: 1024,
  maxCommitBytes: 2048,
  maxCompactAheadBytes: 2 ** 24,
  minGrowingTailBytes: 1
})
const ONE = { shards: 1, groups: 1, limits: SMALL }
const RECORDS = 400
const ALL_OLD = { stable: new Map(), before: Infinity, forcedBefore: Infinity }

/** A node whose first compaction has made some of its blocks. No store can compress its records. */
function compacting (store: Store = new MemoryDisk().open()) {
  const node = openShardSet(1, { ...ONE, store })
  const putAll = (length: number): void => {
    for (let i = 0; i < RECORDS; i++) node.put(`k${i}`, { noise: randomBytes(length) })
    node.shards.flush()
  }
  putAll(100)
  return {
    ...node,
    putAll,
    sync: () => node.time.wait(node.persister.synced()),
    /** @returns after how many flushes the compaction has ended; 1,000 where it has not */
    finish (meanwhile = (): void => {}): number {
      let flushes = 0
      for (; node.persister.wantsSnapshot(0) && flushes < 1000; flushes++) {
        meanwhile()
        node.shards.flush(() => true)
      }
      return flushes
    }
  }
}

function readBack (store: Pick<Store, 'shards'>, incarnation = 2) {
  const again = openShardSet(incarnation, ONE)
  loadAll(again.shards, store)
  return again.shards.open(0)
}

const openFile = (path: string, maxFileBytes = 2 ** 30): Store =>
  openSqliteStore({ path, maxFileBytes, limits: SMALL, pace: async chunk => chunk() })

test('after each commit of a compaction the store has the whole shard (SPEC S9)', async t => {
  const node = compacting()
  let flushes = 0
  for (; node.persister.wantsSnapshot(0); flushes++) {
    node.put(`k${flushes}`, null)
    node.put(`k${RECORDS - 1 - flushes}`, { stock: flushes })
    node.shards.flush()
    await node.sync()
    t.deepEqual(readBack(node.store).encode(), node.shards.open(0).encode())
  }
  t.true(flushes > 10)
  t.deepEqual(readAll(node.store)[0]?.deltas, [])
})

test('a compaction overtakes a writer that leaves it no time in any flush (SPEC S3)', t => {
  const node = compacting()
  let puts = 0
  const flushes = node.finish(() => {
    for (let i = 0; i < 50; i++) node.put(`new${puts++}`, { text: 'x'.repeat(100) })
  })
  t.true(flushes > 1 && puts < RECORDS * 2.5, `${puts} puts`)
})

test('a compaction waits for a store that is behind', t => {
  const node = openShardSet(1, { ...ONE, limits: { ...SMALL, maxCompactAheadBytes: 60_000 } })
  for (let i = 0; i < RECORDS; i++) node.put(`k${i}`, { text: 'x'.repeat(100) })
  for (let i = 0; i < 100; i++) node.shards.flush()
  t.true(node.persister.wantsSnapshot(0))
  t.true(node.persister.unstoredBytes < 60_000 + SMALL.maxBlockBytes)
})

test('a delete is not collected while a block of its record waits (SPEC S9)', async t => {
  const node = compacting()
  node.put('k0', null)
  node.shards.collect(0, ALL_OLD)
  node.finish()
  await node.sync()
  t.is(readBack(node.store).get('k0'), undefined)
  t.is(node.shards.collect(0, ALL_OLD), 1)
})

for (const what of ['reset', 'dropped'] as const) {
  test(`a shard that is ${what} in its compaction keeps no block of that (SPEC S9)`, async t => {
    const node = compacting()
    await node.sync()
    const peer = readBack(node.store, 3)
    peer.write({ key: 'k0', version: 2 ** 52, stamp: 1, row: node.shards.rowAt(0, undefined) })
    peer.collect(ALL_OLD)
    if (what === 'reset') node.shards.reset(0, peer.encode(), peer.horizon)
    else {
      node.shards.drop(0)
      node.shards.merge(0, peer.encode())
    }
    for (let i = 0; i < 100; i++) node.shards.flush()
    await node.sync()
    t.deepEqual(readBack(node.store).encode(), peer.encode())
  })
}

test('a store that gives other blocks than it got ends the start', async t => {
  const node = compacting()
  node.finish()
  await node.sync()
  const shards = () => readAll(node.store).map(each => ({ ...each, blocks: each.blocks.slice(1) }))
  t.throws(() => readBack({ shards }), { code: 'STORE', message: /did not return block 0/ })
})

test('a snapshot from before blocks ends the start with one line', async t => {
  const store = new MemoryDisk().open()
  const hex = '050100000000e2010101057072696365e807010700010304016b000003f94100'
  await store.commit(batch({ snapshots: [{ shard: 0, snapshot: Buffer.from(hex, 'hex') }] }))
  t.throws(() => readBack(store), {
    message: /^.*a format that this release cannot read; nothing was changed.*$/
  })
})

test('a file without room for two snapshots takes the next in the place of the last', async t => {
  const node = compacting(openFile(join(temporaryFolder(t), 'a'), 450_000))
  for (const length of [700, 701, 702]) {
    do node.putAll(length)
    while (!node.persister.wantsSnapshot(0))
    node.shards.compactions.now(node.shards.open(0))
    await node.sync()
    t.deepEqual(readBack(node.store).encode(), node.shards.open(0).encode())
  }
  await node.close()
})

test('blocks of old and of unfinished compactions make room for new ones (SPEC S3)', async t => {
  const path = join(temporaryFolder(t), 'a')
  const block = randomBytes(limits.maxBlockBytes)
  for (let incarnation = 0; incarnation < 20; incarnation++) {
    const store = openFile(path)
    for (let index = 0; index < 10; index++) {
      await store.commit(batch({ blocks: [{ shard: 0, index, block }] }))
    }
    const snapshots = incarnation % 2 === 0 ? [{ shard: 0, snapshot: new Uint8Array(1) }] : []
    await store.commit(batch({ snapshots }))
    await store.close()
  }
  t.true(statSync(path).size < 23 * block.length)
})

test('blocks that repeat themselves take little of a file, and come back as they were', async t => {
  const store = openFile(join(temporaryFolder(t), 'a'), 200_000)
  const blocks = Array.from(
    { length: 20 },
    (_, index) => ({ shard: 0, index, block: new Uint8Array(index * 5000).fill(index) })
  )
  await store.commit(batch({ blocks, snapshots: [{ shard: 0, snapshot: new Uint8Array(1) }] }))
  t.deepEqual(readAll(store)[0]?.blocks, blocks.map(({ block }) => block))
  t.deepEqual(await store.readBlock(0, 19), blocks[19]?.block)
  await store.close()
})

test('blocks of an unfinished compaction leave a full file to deltas (SPEC S3)', async t => {
  const store = openFile(join(temporaryFolder(t), 'a'), 450_000)
  const blocks = Array.from(
    { length: 35 },
    (_, index) => ({ shard: 0, index, block: Uint8Array.from(randomBytes(10_000)) })
  )
  const snapshots = [{ shard: 0, snapshot: new Uint8Array(1) }]
  await store.commit(batch({ blocks }))
  await store.commit(batch({ deltas: [{ shard: 1, delta: new Uint8Array(300_000) }] }))
  await t.throwsAsync(store.commit(batch({ snapshots })), { message: /no space left/ })
  await store.commit(batch({ drops: [1] }))
  await store.commit(batch({ snapshots }))
  t.deepEqual(readAll(store)[0]?.blocks, blocks.map(({ block }) => block))
  await store.close()
})

test('a store with too many incarnations, which were retired since, is read back', t => {
  const deltas = [3, 4, 5, 6].flatMap(incarnation => {
    const writer = openShardSet(incarnation, ONE)
    writer.put(`k${incarnation}`, { incarnation })
    writer.shards.flush()
    return writer.deltas.map(([, delta]) => delta)
  })
  const { shards } = openShardSet(1, { ...ONE, limits: { ...SMALL, maxIncarnationsPerShard: 3 } })
  const stored = { shard: 0, snapshot: null, blocks: [], deltas, cursors: [], damaged: 0 }
  loadAll(shards, { shards: () => [stored] })
  t.is(finish(shards.counts(limits)).records, 4)
})

test('among many shards a small one waits for the compaction of a neighbour (SPEC S3)', async t => {
  const node = openShardSet(1, { shards: 256, groups: 1 })
  let version = 0
  const put = (shard: number, shares: number): void => {
    const row = rowOf({ text: 'x'.repeat(limits.minStoredDeltaBytes * shares) })
    node.shards.write(shard, { key: 'k', version: ++version, stamp: version, row }, false)
    node.shards.flush()
  }
  const compacted = async (): Promise<number[]> => {
    await node.time.wait(node.persister.synced())
    return readAll(node.store).filter(({ snapshot }) => snapshot !== null).map(({ shard }) => shard)
  }
  for (let shard = 0; shard < 256; shard++) put(shard, 0)
  for (const shard of [1, 2, 200]) put(shard, 1)
  t.deepEqual(await compacted(), [])
  put(2, 1)
  t.deepEqual(await compacted(), [1, 2])
})

for (
  const [what, puts, keys, perFlush, isCompacted] of [
    ['only grows', 2000, 2000, 50, false],
    ['grows beyond the bound', 6000, 6000, 50, true],
    ['grows by small deltas', 200, 200, 1, true],
    ['is overwritten', 2000, 1500, 50, true]
  ] as const
) {
  test(`a shard that ${what} is ${isCompacted ? '' : 'not '}compacted (SPEC S3)`, async t => {
    const node = openShardSet(1, { shards: 1, groups: 1 })
    for (let i = 1; i <= puts; i++) {
      node.put(`k${i % keys}`, { text: 'x'.repeat(100) })
      if (i % perFlush !== 0) continue
      node.shards.flush()
      await node.time.wait(node.persister.synced())
    }
    t.is(readAll(node.store)[0]?.snapshot !== null, isCompacted)
    t.deepEqual(readBack(node.store).encode(), node.shards.open(0).encode())
  })
}
