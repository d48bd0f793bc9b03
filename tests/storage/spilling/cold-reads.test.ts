/** Calls, consumers and peers that meet a cold shard. */
import test from 'ava'
import { CACHE } from '../../support/cluster.js'
import { ColdCluster, startCold, keyAt } from './cold-cluster.js'
import { KindError } from '../../../engine/errors.js'
import type { ShardSet } from '../../../storage/shard-set.js'
import { pause } from '../../../engine/async/timers.js'
import { limitsOf } from '../../../verification/sim/plan.js'

test('a put reads nothing, and a get reads a key page and a block (SPEC S16)', async t => {
  const { cluster, cache, time } = await startCold(t, 5000)
  await time.wait(cache.put('k7', { m: 1 }, { ack: 'durable' }))
  await time.wait(cache.delete('k8'))
  t.deepEqual(cluster.reads, [])
  t.deepEqual(await time.wait(cache.get('k7')), { n: 7, m: 1 })
  t.deepEqual(cluster.reads.toSorted(), ['block', 'block', 'tail', 'tail'])
  t.deepEqual(await time.wait(cache.getMany(['k8', 'k9', 'none'])), [undefined, { n: 9 },
    undefined])
  t.like(cluster.residency(), { cold: 1, hydrated: { shards: 0 } })
})

test('the row counts exactly until its delta log grows, and says so (SPEC S15)', async t => {
  const { cluster, cache, time } = await startCold(t, 50)
  const status = () => cluster.node('a').status().caches[CACHE]
  t.like(status(), { records: 50, residency: { areCountsExact: true } })
  await time.wait(cache.delete('k1'))
  t.like(status(), { records: 50, residency: { areCountsExact: false } })
  await cluster.scan(cache)
  await cluster.cool()
  t.like(status(), { records: 49, residency: { areCountsExact: true } })
})

test('late events, operations and wrong kinds are judged by their record (SPEC S16)', async t => {
  const { cluster, cache, time } = await startCold(t, 50)
  await time.wait(cache.put('k1', { n: -1, old: true }, { at: 1000 }))
  for (const by of [2, 3]) await time.wait(cache.increment('k1', 'sold', by))
  await time.advance(700_000) // no longer a recent operation
  await t.throwsAsync(time.wait(cache.put('k1', { sold: 0 })), { instanceOf: KindError })
  t.deepEqual(await time.wait(cache.get('k1')), { n: 1, old: true, sold: 5 })
  t.is(cluster.residency().hydrated.shards, 0)
})

test('calls that are not awaited keep their order behind a slow read (SPEC S16)', async t => {
  const { cluster, cache, time } = await startCold(t, 5000)
  let waitMs = 200
  cluster.beforeRead = () => pause(time.ports('disk').timers, Math.ceil(waitMs /= 2))
  void cache.addToSet('k1', 'tags', ['x', 'y'])
  void cache.removeFromSet('k1', 'tags', ['x'])
  void cache.put('k1', { n: 9 })
  t.deepEqual(await time.wait(cache.get('k1')), { n: 9, tags: ['y'] })
})

test('a write that was aborted or timed out while it waited is never taken (SPEC S16)', async t => {
  const { cluster, cache, time } = await startCold(t, 50)
  cluster.beforeRead = () => pause(time.ports('disk').timers, 1000)
  const abort = new AbortController()
  const calls = [{ signal: abort.signal }, { timeoutMs: 400 }].map(options =>
    t.throwsAsync(cache.increment('k1', 'sold', 1, options))
  )
  abort.abort()
  t.like(await time.wait(Promise.all(calls)), [{ changed: 'no' }, { changed: 'no' }])
  cluster.beforeRead = () => {}
  await time.advance(5000)
  t.deepEqual(await time.wait(cache.get('k1')), { n: 1 })
})

test('a shard that cannot be read is an error, or is read elsewhere (SPEC S5, S16)', async t => {
  const { cluster, cache, time } = await startCold(t, 50, { replicas: 2 })
  const failing = (_: string, node: string) =>
    node === 'a' ? Promise.reject(new Error('EIO')) : null
  cluster.beforeRead = failing
  await t.throwsAsync(time.wait(cache.get('k1')), { code: 'UNAVAILABLE', message: /EIO/ })
  cluster.beforeRead = () => {}
  await cluster.up('b')
  await cluster.cool()
  cluster.beforeRead = failing
  await time.wait(cache.increment('k1', 'sold'))
  t.deepEqual(await time.wait(cache.get('k1')), { n: 1, sold: 1 })
  cluster.beforeRead = () => {}
})

test('a consumer reads a cold shard page by page, each record whole (SPEC S16)', async t => {
  const { cluster, cache, time } = await startCold(t, 5000)
  await time.wait(cache.put('k7', { n: -7 }))
  const all = await cluster.changes('g')
  t.is(new Set(all.map(({ key }) => key)).size, 5000)
  t.true(all.every(({ key, fields }) => key !== 'k7' || fields['n'] === -7))
  await time.wait(cache.put('k9', { m: 1 }))
  t.like(await cluster.changes('g'), [{ key: 'k9', fields: { n: 9, m: 1 }, changed: ['m'] }])
  t.is(cluster.residency().hydrated.shards, 0)
})

test('bootstrap, deltas, repair and hand-over need no hydration (SPEC S16)', async t => {
  const { cluster, cache, time } = await startCold(t, 200, { shards: 4, replicas: 2 })
  await cluster.up('b')
  await cluster.cool()
  await time.wait(cache.increment('k1', 'sold', 1, { ack: { durable: 2 } }))
  cluster.kill('b')
  await time.wait(cache.put('k2', { n: 0 }))
  const other = await cluster.up('b')
  await cluster.close('a')
  t.deepEqual(cluster.eventsOf('shard-hydrated'), [])
  t.deepEqual(await time.wait(other.getMany(['k1', 'k2'])), [{ n: 1, sold: 1 }, { n: 0 }])
  t.is((await cluster.scan(other)).size, 200)
})

test('fields of a cold shard expire, and its tombstones are collected (SPEC S16)', async t => {
  const { cluster, cache, time } = await startCold(t, 5, {
    timing: { tombstoneMinAgeMs: 1000, collectIntervalMs: 1000 }
  })
  await time.wait(cache.put('short', { n: 1 }, { ttlMs: 10_000 }))
  await cluster.changes('g')
  t.is(cluster.residency().hydrated.shards, 0)
  await time.advance(60_000)
  t.true(cluster.residency().hydrated.shards < 10, 'the group holds the tombstone back')
  t.like(await cluster.changes('g'), [{ key: 'short', deleted: true }])
  await time.until(() => cluster.eventsOf('tombstones-collected').length > 0, 'a collection')
  await cluster.cool()
  t.is(cluster.node('a').status().caches[CACHE]?.liveEntries, 5)
})

test('a query finds what a cold shard took into its delta log (SPEC S16)', async t => {
  const cluster = new ColdCluster(t)
  const cache = await cluster.up('a', 1024, {
    caches: { [CACHE]: { shards: 4, replicas: 1, indexes: { n: 'range' } } }
  })
  await cluster.load(5000)
  await cluster.cool()
  void cache.put('k4000', { n: 0 })
  const keys: string[] = []
  await cluster.time.wait((async () => {
    for await (const { key } of cache.query({ n: { lt: 2 } })) keys.push(key)
  })())
  t.deepEqual(keys.sort(), ['k0', 'k1', 'k4000'])
})

function disturbOnce (cluster: ColdCluster, fault: string): void {
  cluster.beforeRead = async () => {
    cluster.beforeRead = () => {}
    await pause(cluster.time.ports('disk').timers, fault === 'slow' ? 3300 : 500)
    if (fault === 'failed') throw new Error('EIO')
  }
}

for (const where of ['node', 'client']) {
  for (const fault of ['slow', 'failed']) {
    test(`no removal of a ${where} passes its add behind a ${fault} read (SPEC S16)`, async t => {
      const { cluster, cache: own, time } = await startCold(t, 50)
      const cache = where === 'node' ? own : await cluster.client('c')
      disturbOnce(cluster, fault)
      const add = cache.addToSet('k1', 'tags', ['x']).catch(() => {})
      await time.advance(400)
      await time.wait(Promise.all([add, cache.removeFromSet('k1', 'tags', ['x'])]))
      t.false(await time.wait(cache.hasElement('k1', 'tags', 'x')))
    })

    test(`no increment of a ${where} passes an unset behind a ${fault} read`, async t => {
      const { cluster, cache: own, time } = await startCold(t, 50)
      const cache = where === 'node' ? own : await cluster.client('c')
      await time.wait(cache.increment('k1', 'sold', 100))
      disturbOnce(cluster, fault)
      const unset = cache.unset('k1', ['sold']).then(() => 0, () => 100)
      await time.advance(400)
      const [left] = await time.wait(Promise.all([unset, cache.increment('k1', 'sold')]))
      t.is((await time.wait(cache.get('k1')))?.['sold'], left + 1)
    })
  }
}

test('a get does not see the delete that was called after it (SPEC S16)', async t => {
  const { cache, time } = await startCold(t, 50)
  t.deepEqual(await time.wait(Promise.all([cache.get('k1'), cache.delete('k1')])), [{ n: 1 },
    undefined])
})

test('the keys of a burst share their reads, and hydrate nothing (SPEC S16)', async t => {
  const { cluster, cache, time } = await startCold(t, 5000)
  await time.wait(cache.getMany(Array.from({ length: 250 }, (_, i) => keyAt(i * 20))))
  t.true(cluster.reads.length < 20, cluster.reads.join())
  t.is(cluster.residency().hydrated.shards, 0)
})

test('a replica with slow reads costs a consumer one wait, not one for each shard', async t => {
  const { cluster, time } = await startCold(t, 500, { shards: 64, replicas: 2 })
  await cluster.up('b')
  await cluster.cool()
  cluster.beforeRead = (_, node) => node === 'a' && pause(time.ports('disk').timers, 2500)
  const fromMs = time.nowMs
  t.is((await cluster.changes('g')).length, 500)
  t.true(time.nowMs - fromMs < 10_000)
})

test('puts that read nothing cannot make a record too large (SPEC B7, S16)', async t => {
  const { cluster, cache, time } = await startCold(t, 1, { limits: limitsOf('small') })
  await t.throwsAsync(async () => {
    for (let i = 0; i < 400; i++) {
      await time.wait(cache.put('k0', { [`f${i}`]: 'x'.repeat(2000) }))
      if (i > 240) await cluster.cool()
    }
  }, { message: /would have more than/ })
})

test('peers read and take the diffs of cold shards side by side (SPEC S16)', async t => {
  const [shards, readMs] = [48, 200]
  const { cluster, cache, time } = await startCold(t, 2000, { shards, replicas: 2 })
  await cluster.up('b')
  await time.wait(cluster.node('b').close())
  await time.wait(
    Promise.all(Array.from({ length: 500 }, (_, i) => cache.increment(keyAt(i), 'sold', 1)))
  )
  await cluster.cool()
  const waits = { now: 0, inRow: 0 }
  cluster.beforeRead = async what => {
    if (what !== 'tail') return
    if (waits.now++ === 0) waits.inRow++
    await pause(time.ports('disk').timers, readMs)
    waits.now--
  }
  const again = await cluster.up('b')
  t.true(waits.inRow < shards / 3, `${waits.inRow} waits in a row`)
  t.deepEqual(await time.wait(again.get('k499')), { n: 499, sold: 1 })
})

test('a peer does not wait behind the calls of a cold shard (SPEC S16)', async t => {
  const { cluster, time } = await startCold(t, 500)
  const shards = cluster.insides.get('a')?.replicas.get(CACHE)?.replicator.shards as ShardSet
  const served: string[] = []
  const since = new Map<number, number>()
  const visits = [1, 2, 3].map(most =>
    shards.withShard(0, { kind: 'above', since, most }, () => served.push('poll'))
  )
  visits.push(
    shards.withShard(0, { kind: 'above', since, isForPeer: true }, () => served.push('peer'))
  )
  await time.wait(Promise.all(visits.map(withShard => Promise.resolve(withShard))))
  t.true(served.indexOf('peer') < 2, served.join())
})

test('a getMany reads no further shard once its reply is full (SPEC S16)', async t => {
  const { cluster, cache, time } = await startCold(t, 0, { shards: 256 })
  const keys = Array.from({ length: 512 }, (_, i) => keyAt(i))
  const text = 'x'.repeat(16 * 1024)
  await time.wait(cache.putMany(keys.map(key => [key, { text }] as const)))
  await cluster.cool()
  const records = await time.wait(cache.getMany(keys))
  t.is(records.filter(record => record?.['text'] === text).length, keys.length)
  const deltaLogs = cluster.reads.filter(what => what === 'tail').length
  t.true(deltaLogs < 2 * keys.length, `${deltaLogs} reads`)
})
