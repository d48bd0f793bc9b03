/** Consumers that begin at `latest`, or at a time. */
import test from 'ava'
import { pause } from '../../../engine/async/timers.js'
import { limitsWith } from '../../../engine/limits.js'
import { ColdCluster, startCold } from '../../storage/spilling/cold-cluster.js'
import { CACHE, startCluster, type Cluster } from '../../support/cluster.js'
import { slowLink } from '../../support/links/slow-link.js'
import { fill, keysOf, read } from './reading.js'

/** A time that lies between the writes before and after it. */
async function moment ({ time }: Cluster): Promise<number> {
  const { clock, timers } = time.ports('test')
  await time.wait(pause(timers, 50))
  const atMs = clock.wallMs()
  await time.wait(pause(timers, 50))
  return atMs
}

test('`latest` gives what is written after the call, however soon (SPEC C23)', async t => {
  const cluster = await startCluster(t, ['a', 'b'])
  const cache = await cluster.client('w')
  await fill(cluster, cache, 'old', 100)
  const batches = cache.consume({ group: 'g', from: 'latest', stopWhenIdleMs: 1000 })
  await cluster.time.wait(cache.put('new', { n: 1 }))
  t.like((await cluster.time.wait(batches.next())).value, { changes: [{ key: 'new' }] })
  t.true((await cluster.time.wait(batches.next())).done)
})

test('a second start with `latest` misses nothing, also without a commit (SPEC C23)', async t => {
  const cluster = await startCluster(t, ['a', 'b'])
  const cache = await cluster.client('w')
  await fill(cluster, cache, 'old', 5) // most shards are empty
  t.deepEqual(await read(cluster, cache, { from: 'latest' }), [])
  const keys = await fill(cluster, cache, 'new', 100)
  t.deepEqual(keysOf(await read(cluster, cache, { from: 'latest' })), keys)
  t.like(cluster.eventsOf('consumer-started').at(-1), { committedShards: 16 })
  await cluster.time.wait(cache.forgetGroup('g'))
  t.deepEqual(keysOf(await read(cluster, cache, { from: 'latest' })), [])
})

test('a time gives every kind of write since, whatever its event time (SPEC C23)', async t => {
  const limits = limitsWith({ maxPassedPerPoll: 7 })
  const cluster = await startCluster(t, ['a', 'b'], { shards: 2, groups: 2, limits })
  const [cache, { time }] = [await cluster.client('w'), cluster]
  await fill(cluster, cluster.cache('a'), 'k', 50)
  await fill(cluster, cluster.cache('b'), 'k', 80)
  await time.wait(cache.increment('count', 'n'))
  await time.wait(cache.addToSet('set', 'tags', ['x', 'y']))
  const from = new Date(await moment(cluster))
  await time.wait(Promise.all([
    cache.put('k1', { m: 2 }),
    cache.delete('k2'),
    cache.put('dated', { n: 1 }, { at: 1 }),
    cache.increment('count', 'n'),
    cache.removeFromSet('set', 'tags', ['x'])
  ]))
  const batches = await read(cluster, cache, { from })
  t.deepEqual(keysOf(batches), ['count', 'dated', 'k1', 'k2', 'set'])
  const changes = batches.flatMap(batch => batch.changes)
  t.deepEqual(changes.find(({ key }) => key === 'k1')?.fields, { n: 1, m: 2 })
  t.throws(() => cache.consume({ group: 'h', from: Number(from) + 1e7 }), { message: /s ahead of/ })
})

test('deletes that were dropped reset no consumer of a time (SPEC C23)', async t => {
  const timing = { tombstoneMinAgeMs: 100, collectIntervalMs: 100 }
  const cluster = await startCluster(t, ['a'], { shards: 1, groups: 1, replicas: 1, timing })
  const [cache, { time }] = [cluster.cache('a'), cluster]
  await fill(cluster, cache, 'old', 10)
  const from = await moment(cluster)
  const keys = await fill(cluster, cache, 'new', 10)
  await time.wait(cache.delete('old0'))
  await time.until(() => cluster.node('a').status().caches[CACHE]?.liveEntries === 19, 'the drop')
  const batches = await read(cluster, cache, { from, batchSize: 3 })
  t.deepEqual([keysOf(batches), batches.flatMap(({ resets }) => resets)], [keys, []])
})

test('a cold shard is not read for `latest`, and stays cold for a time (SPEC C23)', async t => {
  const { cluster, cache } = await startCold(t, 10_000)
  t.deepEqual(await read(cluster, cache, { from: 'latest' }), [])
  t.deepEqual(cluster.reads, [])
  const from = await moment(cluster)
  const keys = await fill(cluster, cache, 'new', 10)
  await cluster.cool()
  const { hydrated } = cluster.residency()
  t.deepEqual(keysOf(await read(cluster, cache, { group: 'h', from })), keys)
  t.deepEqual(cluster.residency().hydrated, hydrated)
})

test('`latest` is not moved by a fast clock that the caller has followed (SPEC C23)', async t => {
  const cluster = await startCluster(t, ['a'], { replicas: 1 })
  const { time } = cluster
  time.setWrong('fast', 30_000)
  const [fast, own, other] = [await cluster.client('fast'), await cluster.client('own'),
    await cluster.client('w')]
  await time.wait(fast.put('old', { n: 1 }))
  await time.wait(own.put('old', { n: 2 }))
  const batches = own.consume({
    group: 'g',
    from: 'latest',
    filter: { prefix: 'new' },
    stopWhenIdleMs: 1000
  })
  const key =
    Array.from({ length: 50 }, (_, i) => `new${i}`).find(it =>
      own.shardOf(it) !== own.shardOf('old')
    ) ?? ''
  await time.advance(5)
  await time.wait(other.put(key, { n: 1 }))
  t.like((await time.wait(batches.next())).value, { changes: [{ key }] })
  await time.wait(batches.return())
})

/** By process, how far its clock is ahead. The link of the writer takes some 20 ms. */
const CLOCKS: Record<string, Record<string, number>> = {
  'the nodes are ahead': { a: 500 },
  'the nodes are far ahead': { a: 30_000 },
  'the caller is ahead': { caller: 30_000 },
  'the caller is too far ahead to write': { caller: 3_600_000 },
  'the caller is behind': { caller: -3_600_000 },
  'the writer is ahead': { w: 500 }
}

for (const [clocks, aheadMs] of Object.entries(CLOCKS)) {
  test(`\`latest\` misses nothing and gives nothing old where ${clocks} (SPEC C23)`, async t => {
    const cluster = await startCluster(t, ['a'], { replicas: 1 })
    const { time } = cluster
    for (const [name, ms] of Object.entries(aheadMs)) time.setWrong(name, ms)
    cluster.slowLinks.set('w', slowLink(20_000))
    const [caller, writer] = [await cluster.client('caller'), await cluster.client('w')]
    await fill(cluster, writer, 'old', 20)
    await time.advance(3000)
    const reading = read(cluster, caller, { from: 'latest', stopWhenIdleMs: 5000 })
    const written = writer.put('new', { n: 1 })
    t.deepEqual(keysOf(await reading), ['new'])
    await written
  })
}

test('a writer with a slow clock is missed for the delay of its link only (SPEC C23)', async t => {
  const cluster = await startCluster(t, ['a'], { replicas: 1 })
  cluster.time.setWrong('w', -30_000)
  const link = slowLink(20_000)
  cluster.slowLinks.set('w', link)
  const [caller, writer] = [await cluster.client('caller'), await cluster.client('w')]
  const batches = caller.consume({ group: 'g', from: 'latest', stopWhenIdleMs: 1000 })
  await cluster.time.advance(link.longestHeartbeatMs + 1)
  await cluster.time.wait(writer.put('new', { n: 1 }))
  t.like((await cluster.time.wait(batches.next())).value, { changes: [{ key: 'new' }] })
  await cluster.time.wait(batches.return())
})

test('`latest` is not moved by a burst of writes of the caller (SPEC C23)', async t => {
  const cluster = await startCluster(t, ['a'], { replicas: 1 })
  const [caller, writer] = [await cluster.client('caller'), cluster.cache('a')]
  const burst = Array.from({ length: 100 }, (_, i) => caller.put(`old${i}`, { n: 1 }))
  const reading = read(cluster, caller, { from: 'latest', filter: { prefix: 'new' } })
  const written = Array.from({ length: 40 }, (_, i) => writer.put(`new${i}`, { n: 1 }))
  t.is(keysOf(await reading).length, 40)
  await Promise.all([...written, ...burst])
})

for (const isCold of [false, true]) {
  test(`a time gives what expired since, ${isCold ? 'cold' : 'resident'} (SPEC C23)`, async t => {
    const cluster = new ColdCluster(t)
    const [cache, { time }] = [await cluster.up('a', isCold ? 1024 : 2 ** 30), cluster]
    await fill(cluster, cache, 'old', 100)
    await time.wait(cache.put('gone', { n: 1 }, { ttlMs: 1000 }))
    await time.wait(cache.put('old0', { m: 1 }, { ttlMs: 1000 }))
    const from = await moment(cluster)
    await time.advance(10_000)
    if (isCold) await cluster.cool()
    t.deepEqual(keysOf(await read(cluster, cache, { from })), ['gone', 'old0'])
    t.deepEqual(keysOf(await read(cluster, cache, { group: 'h', from: 'latest' })), [])
  })
}

test('`latest` of a node that has heard nobody goes by the nodes later (SPEC C23)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { expectNodes: 2 })
  const [writer, { time, network }] = [cluster.cache('a'), cluster]
  time.setWrong('c', 20_000)
  for (const node of 'ab') network.partition('c', node)
  const caller = (await cluster.startNode('c')).cache(CACHE)
  const reset = caller.resetGroup('h', 'latest', { timeoutMs: 30_000 })
  const reading = read(cluster, caller, { from: 'latest', stopWhenIdleMs: 10_000 })
  const keys = await fill(cluster, writer, 'new', 100)
  network.heal()
  t.deepEqual(keysOf(await reading), keys)
  t.like(await time.wait(reset), { keys: 100 })
})
