/** Watches, and the near cache that stands on one. */
import test from 'ava'
import type { WatchOptions } from '../../../pubsub/consumer/watch.js'
import { startCluster } from '../../support/cluster.js'
import { fill } from '../cursors/reading.js'

test('a watch is given its keys only, and leaves no group behind (SPEC C31)', async t => {
  const cluster = await startCluster(t, ['a', 'b'])
  const [cache, { time }, stop] = [await cluster.client('w'), cluster, new AbortController()]
  await fill(cluster, cache, 'old', 3)
  await time.advance(10)
  const watch = async (options: WatchOptions): Promise<string[]> => {
    const seen: string[] = []
    for await (const { changes } of cache.watch({ ...options, signal: stop.signal })) {
      seen.push(...changes.map(({ key, deleted }) => deleted ? `-${key}` : key))
    }
    return seen.sort()
  }
  const all = Promise.all(
    [{ key: 'k1' }, { prefix: 'k9' }, { prefix: 'old', from: 'earliest' as const }].map(watch)
  )
  await fill(cluster, cache, 'k', 92)
  await time.advance(1000)
  t.deepEqual(cluster.clients.get('w')?.consumers.map(({ shards }) => shards), [2, 16, 16])
  cluster.kill(cluster.replicas(cache.shardOf('k1') % 8)[0] as string)
  await time.wait(cache.delete('k1', { ack: 1, timeoutMs: 20_000 }))
  await time.advance(10_000)
  t.deepEqual(await time.wait(cache.consumerGroups()), [])
  stop.abort()
  t.deepEqual(await time.wait(all), [['-k1', 'k1'], ['k9', 'k90', 'k91'], ['old0', 'old1', 'old2']])
  t.throws(() => cache.watch({ key: 'a', prefix: 'b' }), { message: /both/ })
})

test('a return ends a watch that waits (SPEC C31, K9)', async t => {
  const cluster = await startCluster(t, ['a'])
  const batches = cluster.cache('a').watch()
  const waiting = batches.next()
  await cluster.time.advance(1000)
  await cluster.time.wait(batches.return())
  t.deepEqual([(await waiting).done, cluster.node('a').status().consumers], [true, []])
})

test('a near cache answers by itself until a record changes (SPEC C34)', async t => {
  const cluster = await startCluster(t, ['a', 'b'])
  const [cache, { time }] = [await cluster.client('w'), cluster]
  const near = cache.near({ prefix: 'k', maxRecords: 2, maxAgeMs: 5000 })
  const hits = async (...keys: string[]): Promise<number> => {
    const { hits: before } = near.counts
    for (const key of keys) {
      t.deepEqual(await time.wait(near.get(key)), await time.wait(cluster.cache('a').get(key)))
    }
    return near.counts.hits - before
  }
  await time.advance(1000)
  t.is(await hits('k0', 'k0', 'other', 'other'), 1)
  await fill(cluster, cluster.cache('b'), 'k', 3)
  await time.advance(200)
  t.is(await hits('k0', 'k1', 'k0', 'k2', 'k0', 'k1'), 2)
  await time.advance(5000)
  t.is(await hits('k1'), 0)
  await time.wait(near.close())
  await t.throwsAsync(near.get('k1'), { code: 'CLOSED' })
  t.deepEqual(cluster.clients.get('w')?.consumers, [])
})

test('a near cache keeps no state whose change it was told (SPEC C34)', async t => {
  const faults = { delayMs: [1, 40] as [number, number] }
  const cluster = await startCluster(t, ['a', 'b', 'c'], { replicas: 3, faults })
  const [near, { time }] = [(await cluster.client('w')).near(), cluster]
  const keys = Array.from({ length: 20 }, (_, i) => `k${i}`)
  const all = () => Promise.all(keys.map(key => near.get(key)))
  await time.advance(1000)
  for (let n = 0; n < 10; n++) {
    const work: Array<Promise<unknown>> = []
    for (const key of keys) {
      work.push(cluster.cache('abc'[n % 3] as string).put(key, { n }), all())
      await time.advance(5)
    }
    await time.wait(Promise.all(work))
    await time.advance(1000)
    t.deepEqual(await time.wait(all()), keys.map(() => ({ n })))
  }
})

test('a watch begins with its call, whatever the clock of a writer says (SPEC C31)', async t => {
  const cluster = await startCluster(t, ['a'], { replicas: 1 })
  const [cache, { time }] = [await cluster.client('w'), cluster]
  const [batches, unused] = [cache.watch({ key: 'k' }), cache.watch()]
  await time.advance(50)
  time.setWrong('slow', -2000)
  await time.wait((await cluster.client('slow')).put('k', { n: 1 }))
  t.like((await time.wait(batches.next())).value, { changes: [{ key: 'k' }] })
  await time.wait(Promise.all([batches.return(), unused.return()]))
  await time.advance(10)
  t.deepEqual(cluster.clients.get('w')?.consumers, [])
})

test('a near cache keeps a key whose gets overlap (SPEC C34)', async t => {
  const cluster = await startCluster(t, ['a'], { replicas: 1, faults: { delayMs: [5, 5] } })
  const [near, { time }] = [(await cluster.client('w')).near(), cluster]
  await time.advance(1000)
  for (let ms = 0; ms < 100; ms++) {
    void near.get('k')
    await time.advance(1)
  }
  t.true(near.counts.misses <= 12, `${near.counts.misses} misses`)
})

test('a near cache answers after the loss of a write that it was told (SPEC C34)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { shards: 8, groups: 8 })
  const [near, { time }] = [(await cluster.client('w')).near(), cluster]
  await time.advance(1000)
  cluster.network.partition('a', 'b')
  const keys = Array.from({ length: 40 }, (_, i) => `k${i}`)
  await time.wait(cluster.cache('a').putMany(keys.map(key => [key, { n: 1 }]), { ack: 'buffered' }))
  await time.advance(200)
  cluster.kill('a')
  t.deepEqual(
    await time.wait(Promise.all(keys.map(key => near.get(key)))),
    keys.map(() => undefined)
  )
})

test('a watch from the start gets no fragment from an unproven replica (SPEC C31)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { shards: 1, groups: 1, replicas: 1 })
  const [cache, { time }] = [await cluster.client('w'), cluster]
  await time.wait(cache.put('k', { old: 1 }, { ack: 'durable' }))
  await time.advance(3000)
  const [replica = ''] = cluster.replicas(0)
  cluster.kill(replica)
  await time.wait(cache.put('k', { young: 1 }, { ack: 'buffered', timeoutMs: 20_000 }))
  const batches = cache.watch({ from: 'earliest' })
  const first = batches.next()
  await time.advance(10_000)
  await cluster.start(replica)
  t.like((await time.wait(first)).value, { changes: [{ fields: { old: 1, young: 1 } }] })
  await time.wait(batches.return())
})
