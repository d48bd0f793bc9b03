/** Which shards are in memory, and what a start reads. */
import test from 'ava'
import { CACHE } from '../../support/cluster.js'
import type { Cache } from '../../../node/cache/cache.js'
import { ColdCluster, keyAt, startCold } from './cold-cluster.js'
import { ConfigError } from '../../../engine/errors.js'
import { HydrationQueue } from '../../../storage/spilling/hydration.js'
import { defaultBudgetBytes } from '../../../node/system.js'
import { limits, limitsWith } from '../../../engine/limits.js'
import { NO_HORIZON, horizonBoundsOf } from '../../../engine/tombstones/horizon.js'
import { openNode } from '../../../node/open-node.js'
import { pause } from '../../../engine/async/timers.js'

const BUDGET = 300_000
const MANY = { shards: 200, groups: 4, replicas: 2 }

async function withHotKeys (cluster: ColdCluster): Promise<() => Promise<number>> {
  await cluster.up('a', BUDGET)
  await cluster.load(10_000)
  const misses = async (): Promise<number> => {
    const before = cluster.residency().misses
    await cluster.time.wait(cluster.cache('a').getMany([1, 2, 3, 4, 5, 6].map(keyAt)))
    return cluster.residency().misses - before
  }
  for (let round = 0; round < 200; round++) await misses().then(() => cluster.time.advance(30))
  return misses
}

test('a scan, a consumer and a bootstrap push out nothing hot (SPEC S17, S18)', async t => {
  const cluster = new ColdCluster(t, MANY)
  const misses = await withHotKeys(cluster)
  t.is((await cluster.scan(cluster.cache('a'))).size, 10_000)
  await cluster.changes('g')
  await cluster.up('b', BUDGET)
  await cluster.time.advance(3000)
  t.is(await misses(), 0)
  for (const name of ['a', 'b']) t.true(cluster.residency(name).bytes <= BUDGET)
})

test('a start reads no block and no cursor, and then the hot set (SPEC S19)', async t => {
  const cluster = new ColdCluster(t, MANY)
  const misses = await withHotKeys(cluster)
  await cluster.changes('g')
  await cluster.time.advance(3000)
  const roots = () => cluster.node('a').status().caches[CACHE]?.held.map(({ root }) => root)
  const before = roots()
  cluster.kill('a')
  cluster.reads.length = 0
  await cluster.up('a', BUDGET)
  t.deepEqual([...new Set(cluster.reads)].slice(0, 3), ['rows', 'bytes', 'hotSet'])
  t.is(cluster.residency().unreadCursorGroups, 4)
  t.deepEqual(roots(), before)
  t.deepEqual(await cluster.changes('g'), [])
  t.is(await misses(), 0)
})

test('an idle shard is spilled, and comes back when it is asked for (SPEC S15)', async t => {
  const cluster = new ColdCluster(t, { timing: { shardIdleMs: 5000 } })
  const cache = await cluster.up('a', BUDGET)
  await cluster.load(10)
  await cluster.time.advance(4000)
  t.is(cluster.residency().resident, 1)
  await cluster.cool()
  for (let i = 0; i < 10; i++) await cluster.time.wait(cache.get('k1'))
  await cluster.time.until(() => cluster.residency().resident === 1, 'the shard', 1000)
})

test('a cold delta log stays short, and no put is lost in its compactions (SPEC S15)', async t => {
  const { cluster, cache, time } = await startCold(t, 1)
  cluster.beforeRead = () => pause(time.ports('disk').timers, 30)
  for (let i = 0; i < 600; i++) {
    await time.wait(cache.put(keyAt(i), { n: i })).then(() => time.advance(10))
  }
  await time.advance(2000)
  t.true(cluster.residency().tailDeltas < limits.maxColdDeltas)
  t.is((await cluster.scan(cache)).size, 600)
})

test('a slow store slows writers down before memory grows (SPEC S17)', async t => {
  const cluster = new ColdCluster(t, {
    shards: 2000,
    limits: limitsWith({ minPressureBytes: 30_000 })
  })
  const cache = await cluster.up('a', BUDGET)
  cluster.commitMs = 500
  let most = 0
  for (let i = 0; i < 600; i++) {
    await cluster.time.wait(cache.put(keyAt(i), { n: i })).then(() => cluster.time.advance(1))
    most = Math.max(most, cluster.residency().bytes)
  }
  t.true(most < 1.5 * BUDGET, `${most} bytes`)
})

test('with a full disk reads go on, and writes until memory is used up (SPEC S17)', async t => {
  const { cluster, cache, time } = await startCold(t, 50, {
    limits: limitsWith({ minPressureBytes: 2000 }),
    expect: ['store-commit-failed']
  })
  cluster.isFull = true
  let taken = 0
  await t.throwsAsync(async () => {
    for (; taken < 1000; taken++) {
      await time.wait(cache.put('k1', { taken }, { ack: 'buffered' })).then(() => time.advance(1))
    }
  }, { code: 'TOO_BUSY', message: /memoryBudgetBytes/ })
  t.deepEqual(await time.wait(cache.get('k1')), { n: 1, taken: taken - 1 })
  cluster.isFull = false
  await time.until(() => !cluster.residency().isPressed, 'the store to recover')
  await time.wait(cache.put('k1', { n: 2 }, { ack: 'durable' }))
})

test('a budget is refused where shards have no place but memory', async t => {
  await t.throwsAsync(openNode({ cluster: 'c', caches: { c: {} }, memoryBudgetBytes: BUDGET }), {
    instanceOf: ConfigError,
    message: /Give the node a dataDir/
  })
})

test('the default budget is half of the least limit that there is', t => {
  t.deepEqual(
    [[100, 800, 400], [0, 800, 400], [2 ** 64, 200, 400]].map(each => defaultBudgetBytes(each)),
    [50, 200, 100]
  )
})

test('shards are hydrated once, some at a time, and awaited ones first (SPEC S18)', async t => {
  const begun: number[] = []
  const queue = new HydrationQueue({
    limits: { ...limits, maxHydrations: 2 },
    hydrate: async shard => void begun.push(shard),
    bytesOf: () => 1,
    isPressed: () => false
  })
  const all = [...[1, 2, 3].map(shard => queue.add(shard, false)),
    ...[4, 3, 1].map(shard => queue.add(shard, true))]
  t.deepEqual(begun, [1, 4])
  await Promise.all(all)
  t.deepEqual(begun, [1, 4, 3, 2])
})

test('while the store fails, a collection brings no shard into memory (SPEC S16)', async t => {
  const timing = { tombstoneMinAgeMs: 5000, collectIntervalMs: 1000 }
  const { cluster, cache, time } = await startCold(t, 100, {
    shards: 8,
    timing,
    expect: ['store-commit-failed']
  })
  await time.wait(
    Promise.all(Array.from({ length: 30 }, (_, i) => cache.delete(keyAt(i), { ack: 'buffered' })))
  )
  cluster.isFull = true
  await time.advance(20_000)
  t.is(cluster.residency().resident, 0)
  cluster.isFull = false
  await time.until(
    () => cluster.node('a').status().caches[CACHE]?.liveEntries === 70,
    'the collections'
  )
})

test('compacted tombstones of a cold shard take no memory, and still hold (SPEC S15)', async t => {
  const timing = { tombstoneMinAgeMs: 1000, collectIntervalMs: 1000 }
  const { cluster, cache, time } = await startCold(t, 500, { timing, replicas: 2 })
  await time.wait(Promise.all(Array.from({ length: 500 }, (_, i) => cache.delete(keyAt(i)))))
  await time.until(() => cluster.eventsOf('tombstones-collected').length > 0, 'a collection')
  await cluster.cool()
  t.true(cluster.residency().bytes < 300)
  await cluster.close('a')
  const staysDeleted = async (at: Cache, key: string): Promise<void> => {
    await time.wait(at.put(key, { n: 1 }, { at: 1000 }))
    t.is(await time.wait(at.get(key)), undefined)
  }
  await staysDeleted(await cluster.up(), 'k1')
  const other = await cluster.up('b')
  await cluster.close('a')
  await staysDeleted(other, 'k2')
})

test('a start leaves a shard cold whose last run purged tombstones (SPEC S19)', async t => {
  const timing = { tombstoneMinAgeMs: 1000, collectIntervalMs: 1000 }
  const cluster = new ColdCluster(t, { timing, limits: limitsWith({ maxCheckedStoreBytes: 1024 }) })
  const { time } = cluster
  const horizon = () =>
    horizonBoundsOf(
      cluster.insides.get('a')?.replicas.get(CACHE)?.replicator.shards.horizon(0) ?? NO_HORIZON
    )
  const cache = await cluster.up('a', 1e9)
  await cluster.load(3000)
  await time.wait(cache.delete('k1'))
  await time.until(() => cluster.eventsOf('tombstones-collected').length > 0, 'a collection')
  await time.wait(cache.put('k2', { n: -2 }, { ack: 'durable' }))
  const before = horizon()
  cluster.kill('a')
  cluster.reads.length = 0
  const again = await cluster.up('a', 1024, { timing: {} })
  t.deepEqual([cluster.reads.includes('block'), horizon().below], [false, before.below])
  await time.wait(again.put('k1', { n: 1 }, { at: 1000 }))
  t.deepEqual(await time.wait(again.getMany(['k1', 'k2'])), [undefined, { n: -2 }])
  await cluster.cool()
  t.deepEqual([cluster.residency().hydrated.shards, horizon()], [1, before])
})
