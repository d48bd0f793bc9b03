/** Consumer groups that nobody uses expire, and those that run do not. All times are virtual. */
import test, { type ExecutionContext } from 'ava'
import { limitsWith } from '../../../engine/limits.js'
import type { Cache } from '../../../node/cache/cache.js'
import { startCluster, type ClusterOptions } from '../../support/cluster.js'

const IDLE_MS = 16_000
const KEYS = Array.from({ length: 20 }, (_, i) => `k${i}`)

async function withRecords (t: ExecutionContext, options: ClusterOptions = {}) {
  const timing = { consumerGroupIdleMs: IDLE_MS }
  const cluster = await startCluster(t, ['a', 'b'], { shards: 4, groups: 2, timing, ...options })
  const { time } = cluster
  const cache: Cache = await cluster.client('reader')
  await time.wait(Promise.all(KEYS.map(key => cache.put(key, { n: 1 }, { ack: 'all' }))))
  const read = async (group: string, stopWhenIdleMs: number) => {
    const seen = { keys: 0, resets: 0 }
    for await (const batch of cache.consume({ group, stopWhenIdleMs })) {
      seen.keys += batch.changes.length
      seen.resets += batch.resets.length
      await batch.commit()
    }
    return seen
  }
  return {
    cluster,
    time,
    cache,
    read: (group: string, forMs = 200) => time.wait(read(group, forMs)),
    names: async () => (await time.wait(cache.consumerGroups())).map(({ name }) => name)
  }
}

test('an idle group expires, and is told so when it returns (SPEC C18)', async t => {
  const { cluster, time, cache, read, names } = await withRecords(t)
  await read('idle')
  await time.advance(IDLE_MS)
  const [listed] = await time.wait(cache.consumerGroups())
  t.like(listed, { name: 'idle', shards: 4 })
  t.true((listed?.usedAtMs ?? 0) > time.wallMs() - IDLE_MS)
  await time.advance(IDLE_MS / 2 + 200)
  t.deepEqual(await names(), [])
  t.like(cluster.eventsOf('consumer-group-expired')[0], { consumerGroup: 'idle' })
  t.deepEqual(await read('idle'), { keys: KEYS.length, resets: 4 })
  await time.advance(IDLE_MS / 2)
  t.deepEqual(await read('idle'), { keys: 0, resets: 0 })
})

test('a consumer that has nothing to commit keeps its group (SPEC C18)', async t => {
  const { cluster, read } = await withRecords(t)
  await read('quiet', IDLE_MS * 2)
  t.deepEqual(await read('quiet'), { keys: 0, resets: 0 })
  t.deepEqual(cluster.eventsOf('consumer-group-expired'), [])
})

test('restarts make a group neither older nor younger (SPEC C18)', async t => {
  const { cluster, time, read, names } = await withRecords(t)
  await read('seldom')
  await read('idle')
  for (let round = 0; round < 4; round++) {
    await time.advance(IDLE_MS / 2)
    t.deepEqual(await read('seldom'), { keys: 0, resets: 0 })
    await time.advance(100)
    for (const name of ['a', 'b']) cluster.kill(name)
    await cluster.start('a', 'b')
    await cluster.untilSettled()
  }
  t.deepEqual(await names(), ['seldom'])
})

test('a consumer that waits for a cluster which is off keeps its group (SPEC C18)', async t => {
  const { cluster, time, cache, read } = await withRecords(t)
  await read('waiting')
  await time.advance(IDLE_MS / 2)
  const consumer = cache.consume({ group: 'waiting' })
  const next = consumer.next()
  await time.advance(100)
  for (const name of ['a', 'b']) cluster.kill(name)
  await time.advance(IDLE_MS * 2)
  await cluster.start('a', 'b')
  await time.advance(IDLE_MS)
  await time.wait(Promise.all([consumer.return(), next]))
  t.deepEqual(cluster.eventsOf('consumer-group-expired'), [])
})

test('a group for which there is no capacity is refused before any work (SPEC C18)', async t => {
  const { time, cache, read } = await withRecords(t, {
    limits: limitsWith({ maxConsumerGroups: 1 })
  })
  await read('first')
  await t.throwsAsync(time.wait(cache.consume({ group: 'second' }).next()), {
    code: 'LIMIT_EXCEEDED',
    message: /cannot add consumer group "second"/
  })
  t.false(await time.wait(cache.forgetGroup('second')))
  t.deepEqual(await read('first'), { keys: 0, resets: 0 })
  await time.advance(IDLE_MS * 1.5 + 200)
  t.is((await read('second')).keys, KEYS.length)
})

test('300 groups commit, and all are listed (SPEC C18)', async t => {
  const { time, cache, names } = await withRecords(t, { shards: 1, groups: 1 })
  const all = Array.from({ length: 300 }, (_, i) => `g${1000 + i}`)
  await time.wait(Promise.all(all.map(async group => {
    const consumer = cache.consume({ group })
    await (await consumer.next()).value?.commit()
    await consumer.return()
  })))
  t.deepEqual(await names(), all)
})

test('a clock that jumps ends no group whose consumer runs (SPEC C18)', async t => {
  const { cluster, time, cache, read } = await withRecords(t)
  await read('running')
  const consumer = cache.consume({ group: 'running' })
  const next = consumer.next()
  await time.advance(IDLE_MS / 4)
  for (let step = 1; step <= 6; step++) {
    for (const name of ['a', 'b', 'reader']) time.setWrong(name, step * IDLE_MS * 2)
    await time.advance(IDLE_MS / 4 + 370)
  }
  await time.wait(Promise.all([consumer.return(), next]))
  t.deepEqual(cluster.eventsOf('consumer-group-expired'), [])
})

const SOON = { tombstoneMinAgeMs: 1000, collectIntervalMs: 500, consumerGroupAbandonedMs: 8000 }

test('tombstones wait for a group until it is abandoned, and it is told (SPEC C21)', async t => {
  const { cluster, time, cache, read } = await withRecords(t, { timing: SOON })
  const dropped = () => cluster.eventsOf('tombstones-collected').length
  await read('gone')
  await time.wait(cache.delete('k0'))
  await time.advance(15_000)
  t.is(dropped(), 0)
  await time.advance(4000)
  t.is(dropped(), 2, 'at each replica')
  await time.wait(cache.delete('k1'))
  await time.advance(SOON.tombstoneMinAgeMs + SOON.collectIntervalMs * 2)
  t.is(dropped(), 4)
  t.true((await read('gone')).resets > 0)
})

test('tombstones wait for a consumer that runs and commits nothing (SPEC C21)', async t => {
  const { cluster, time, cache, read } = await withRecords(t, { timing: SOON })
  await read('stuck')
  const consumer = cache.consume({ group: 'stuck' })
  await time.wait(Promise.all([consumer.next(), cache.delete('k0')]))
  await time.advance(12_000)
  for (const name of ['a', 'b']) cluster.kill(name)
  await time.advance(12_000)
  await cluster.start('a', 'b')
  await time.advance(4000)
  await time.wait(consumer.return())
  t.deepEqual(cluster.eventsOf('tombstones-collected'), [])
})
