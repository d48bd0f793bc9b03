/** Work on all records of a cold shard that is too large to be loaded whole (SPEC S24). */
import test, { type ExecutionContext } from 'ava'
import { CACHE, type ClusterOptions } from '../../support/cluster.js'
import { keyAt, startCold, type ColdCluster } from '../spilling/cold-cluster.js'
import { limitsWith } from '../../../engine/limits.js'
import type { ShardSet } from '../../../storage/shard-set.js'
import { Shard } from '../../../engine/shard.js'
import { rowOf } from '../../../engine/row/row.js'
import { pause } from '../../../engine/async/timers.js'

const RECORDS = 600
const limits = limitsWith({
  minGuestBytes: 32 * 1024,
  maxBlockBytes: 2048,
  maxExcerptItems: 50,
  maxMergedAtOnceBytes: 512,
  maxCompactAheadBytes: 2048
})
const COLLECTING = { tombstoneMinAgeMs: 1000, collectIntervalMs: 1000 }

function start (t: ExecutionContext, options: ClusterOptions = {}) {
  return startCold(t, RECORDS, { limits, ...options })
}

const hydrations = (cluster: ColdCluster): number => cluster.residency().hydrated.shards
const statusOf = (cluster: ColdCluster) => cluster.node('a').status().caches[CACHE]

test('a scan and an export give each record once, also from deltas (SPEC S24)', async t => {
  const { cluster, cache, time } = await start(t)
  await time.wait(
    Promise.all([cache.put('k5', { m: 1 }), cache.delete('k6'), cache.put('a', { n: 0 })])
  )
  const [scanned, exported]: [string[], string[]] = [[], []]
  await time.wait((async () => {
    for await (const { key } of cache.scan()) scanned.push(key)
    for await (const item of cache.export()) if ('key' in item) exported.push(item.key)
  })())
  const all = ['a', ...Array.from({ length: RECORDS }, (_, i) => keyAt(i))].sort()
  t.deepEqual(scanned, all.filter(key => key !== 'k6'))
  t.deepEqual(exported, [...all, 'k5'].sort(), 'k5 has two entries')
  t.deepEqual((await cluster.scan(cache)).get('k5'), { n: 5, m: 1 })
  t.is(hydrations(cluster), 0)
})

test('a scan that shares the window of another finds what was put since (SPEC S24)', async t => {
  const { cluster, cache, time } = await start(t)
  const first = cache.scan()[Symbol.asyncIterator]()
  await time.wait(first.next())
  await time.wait(cache.put('k0a', { n: 0 }))
  t.is((await cluster.scan(cache)).size, RECORDS + 1)
  await time.wait(Promise.resolve(first.return?.()))
  t.is(hydrations(cluster), 0)
})

test('bootstrap, repair and hand-over leave both shards cold (SPEC S24)', async t => {
  const { cluster, cache, time } = await start(t, { replicas: 2 })
  await time.wait(cache.put('k5', { m: 1 }))
  await cluster.up('b')
  await cluster.cool()
  cluster.kill('b')
  await time.wait(Promise.all(Array.from({ length: 70 }, (_, i) => cache.put(`new${i}`, { n: i }))))
  const other = await cluster.up('b')
  await cluster.close('a')
  const all = await cluster.scan(other)
  t.deepEqual([all.size, all.get('k5')], [RECORDS + 70, { n: 5, m: 1 }])
  t.deepEqual(cluster.eventsOf('shard-hydrated'), [])
})

test('fields expire, each at its time, and a consumer sees it (SPEC C10, S24)', async t => {
  const { cluster, cache, time } = await start(t)
  await time.wait(cache.put('k1', { sale: true }, { ttlMs: 20_000 }))
  await time.wait(cache.put('later', { n: 1 }, { ttlMs: 40_000 }))
  await cluster.changes('g')
  await time.advance(25_000)
  t.like(await cluster.changes('g'), [{ key: 'k1', fields: { n: 1 }, changed: ['sale'] }])
  cluster.reads.length = 0
  await time.advance(5000)
  t.deepEqual(cluster.reads, [], 'the row has the next time')
  await time.advance(15_000)
  t.like(await cluster.changes('g'), [{ key: 'later', deleted: true }])
  t.is(hydrations(cluster), 0)
})

test('a long delta log is compacted, and the row is exact again (SPEC S15, S24)', async t => {
  const { cluster, cache, time } = await start(t)
  await time.wait(cache.delete('k0'))
  for (let i = 1; i < limits.maxColdDeltas; i++) await time.wait(cache.put(keyAt(i), { m: i }))
  await time.advance(100)
  t.like(statusOf(cluster), {
    records: RECORDS - 1,
    residency: { areCountsExact: true, tailDeltas: 0 }
  })
  for (let i = 0; i < limits.maxColdDeltas; i++) await time.wait(cache.put(`new${i}`, { n: i }))
  await time.advance(100)
  t.like(statusOf(cluster), {
    records: RECORDS + 31,
    residency: { areCountsExact: true, tailDeltas: 0 }
  })
  t.deepEqual(await time.wait(cache.getMany(['k0', 'k1', 'k99'])), [undefined, { n: 1, m: 1 }, {
    n: 99
  }])
  t.is(hydrations(cluster), 0)
})

test('tombstones are collected, and stay so after a restart (SPEC S24)', async t => {
  const { cluster, cache, time } = await start(t, { timing: COLLECTING })
  await time.wait(Promise.all([1, 2, 3].map(i => cache.delete(keyAt(i)))))
  await time.until(() => cluster.eventsOf('tombstones-collected').length > 0, 'a collection')
  t.like(statusOf(cluster), { liveEntries: RECORDS - 3, residency: { hydrated: { shards: 0 } } })
  await cluster.close('a')
  const again = await cluster.up()
  await time.wait(again.put('k1', { n: 1 }, { at: 1000 }))
  t.is((await cluster.scan(again)).size, RECORDS - 3)
})

test('a late event that comes during a collection revives nothing (SPEC S24)', async t => {
  const { cluster, cache, time } = await start(t, { timing: COLLECTING })
  const deltas: Uint8Array[] = []
  const peer = new Shard({
    limits,
    shard: 0,
    incarnation: 7,
    now: () => 0,
    onDelta: (_, delta) => deltas.push(delta),
    onEvent: () => {}
  })
  peer.write({ key: 'k1', version: 5, stamp: 5, row: rowOf({ n: -1 }) })
  peer.flush()
  await time.wait(cache.delete('k1'))
  const shards = cluster.insides.get('a')?.replicas.get(CACHE)?.replicator.shards
  cluster.beforeRead = () => pause(time.ports('disk').timers, 5)
  cluster.onBlocks = () => deltas.splice(0).forEach(delta => void shards?.mergeSoon(0, delta))
  await time.until(
    () => cluster.eventsOf('tombstones-collected').length > 0,
    'a collection',
    120_000
  )
  t.deepEqual([deltas.length, await time.wait(cache.get('k1'))], [0, undefined])
})

test('a busy record keeps no other tombstone from being collected (SPEC S24)', async t => {
  const { cluster, cache, time } = await start(t, { timing: COLLECTING })
  await time.wait(
    Promise.all([cache.unset('k1', ['n'], { ack: 'buffered' }),
      cache.delete('k2', { ack: 'buffered' })])
  )
  cluster.beforeRead = () => pause(time.ports('disk').timers, 20)
  for (let i = 0; i < 20 && cluster.eventsOf('tombstones-collected').length === 0; i++) {
    await time.wait(cache.increment('k1', 'sold', 1, { ack: 'buffered' }))
    await time.advance(200)
  }
  t.like(cluster.eventsOf('tombstones-collected'), [{ dropped: 1 }])
  t.is(hydrations(cluster), 0)
})

test('a cold read is refused if the GC horizon has risen meanwhile (SPEC S24)', async t => {
  const { cluster, cache, time } = await start(t, { timing: COLLECTING })
  const shards = cluster.insides.get('a')?.replicas.get(CACHE)?.replicator.shards as ShardSet
  await time.wait(cache.delete('k1'))
  cluster.beforeRead = () => pause(time.ports('disk').timers, 5)
  const outcomes = new Set<string>()
  const visitor = async (): Promise<void> => {
    while (shards.horizon(0).below.size === 0) {
      const need = { kind: 'above', since: new Map(), most: 1 } as const
      const withShard = shards.withShard(
        0,
        need,
        () => `GC horizon of ${shards.horizon(0).below.size}`
      )
      outcomes.add(await Promise.resolve(withShard).catch(() => 'refused'))
    }
  }
  await time.wait(Promise.all([visitor(), visitor(), visitor()]))
  t.deepEqual([...outcomes], ['GC horizon of 0', 'refused'])
})

test('a scan outlasts passes that are longer than a request, but no read that hangs', async t => {
  const { cluster, cache, time } = await start(t)
  cluster.beforeRead = () => pause(time.ports('disk').timers, 700)
  t.is((await cluster.scan(cache)).size, RECORDS)
  await time.advance(2000)
  cluster.beforeRead = () => pause(time.ports('disk').timers, 60_000)
  await t.throwsAsync(cluster.scan(cache), { code: 'UNAVAILABLE' })
  t.is(hydrations(cluster), 0)
})
