import test from 'ava'
import { pause } from '../../../engine/async/timers.js'
import { limitsWith } from '../../../engine/limits.js'
import { startCold } from '../../storage/spilling/cold-cluster.js'
import { CACHE, startCluster } from '../../support/cluster.js'
import { fill, keysOf, lastCursor, read } from '../cursors/reading.js'

const SMALL = { shards: 2, groups: 2, limits: limitsWith({ maxPassedPerPoll: 7 }) }

test('the lag counts each record that waits once, and has its age (SPEC C27)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], SMALL)
  const [cache, { time }] = [await cluster.client('w'), cluster]
  t.is(await time.wait(cache.describeGroup('g')), undefined)
  await fill(cluster, cache, 'k', 100)
  await read(cluster, cache, {})
  t.deepEqual(await time.wait(cache.describeGroup('g')), {
    name: 'g',
    committedShards: 2,
    pausedShards: 0,
    members: [],
    lag: { keys: 0, deletes: 0, shards: 0, ageMs: 0 }
  })
  await time.wait(cache.delete('k99'))
  await time.wait(pause(time.ports('test').timers, 5000))
  for (const node of 'abab') {
    const fields = { [node]: time.nowMs }
    const puts = Array.from({ length: 30 }, (_, i) => [`k${i}`, fields] as const)
    await time.wait(cluster.cache(node).putMany(puts, { ack: 'all' }))
  }
  const { lag } = await time.wait(cache.describeGroup('g')) ?? {}
  const { keys, deletes, shards, ageMs = 0 } = lag ?? {}
  t.deepEqual([keys, deletes, shards, Math.floor(ageMs / 1000)], [31, 1, 2, 5])
})

test('the lag of a cold shard is counted without its hydration (SPEC C27)', async t => {
  const { cluster, cache, time } = await startCold(t, 10_000)
  const { hydrated } = cluster.residency()
  t.like(await time.wait(cache.resetGroup('g', 'earliest', { preview: true })), { keys: 10_000 })
  t.deepEqual(cluster.residency().hydrated, hydrated)
})

test('a reset gives what its preview said, and a preview changes nothing (SPEC C28)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], SMALL)
  const [cache, { time }] = [await cluster.client('w'), cluster]
  await fill(cluster, cache, 'first', 50)
  const cursor = lastCursor(await read(cluster, cache, {}))
  await fill(cluster, cache, 'second', 30)
  await time.wait(pause(time.ports('test').timers, 100))
  const since = time.ports('test').clock.wallMs() - 50
  await fill(cluster, cache, 'third', 10)
  const waiting = async () => keysOf(await read(cluster, cache, { commits: false })).length
  let before = 40
  for (const [to, keys] of [['latest', 0], [since, 10], ['earliest', 90], [cursor, 40]] as const) {
    t.like(await time.wait(cache.resetGroup('g', to, { preview: true })), { keys })
    t.is(await waiting(), before)
    t.like(await time.wait(cache.resetGroup('g', to)), { keys })
    t.is(before = await waiting(), keys)
  }
})

test('a group is moved on past deletes that it has missed (SPEC C28)', async t => {
  const timing = { tombstoneMinAgeMs: 100, tombstoneMaxAgeMs: 200, collectIntervalMs: 100 }
  const cluster = await startCluster(t, ['a'], { shards: 1, groups: 1, replicas: 1, timing })
  const [cache, { time }] = [cluster.cache('a'), cluster]
  await fill(cluster, cache, 'old', 10)
  await read(cluster, cache, {})
  await time.advance(100)
  const since = time.ports('test').clock.wallMs()
  await time.advance(100)
  const keys = await fill(cluster, cache, 'new', 10)
  await time.wait(cache.delete('old0'))
  await time.until(() => cluster.node('a').status().caches[CACHE]?.liveEntries === 19, 'the drop')
  await time.wait(cache.resetGroup('g', since))
  t.deepEqual(keysOf(await read(cluster, cache, {})), keys)
})

test('a monitor reports the trend of each lag, and a return ends its pause (SPEC C27)', async t => {
  const cluster = await startCluster(t, ['a'], { shards: 1, groups: 1, replicas: 1 })
  const [cache, { time }] = [cluster.cache('a'), cluster]
  await read(cluster, cache, { from: 'latest' })
  const looks = cache.monitorGroups({ everyMs: 2000 })
  const look = async () => (await time.wait(looks.next())).value
  await fill(cluster, cache, 'k', 100)
  t.like(await look(), [{ name: 'g', lag: { keys: 100 }, keysPerSecond: null, catchUpMs: null }])
  await fill(cluster, cache, 'k', 120)
  const [grown] = await look() ?? []
  t.deepEqual([Math.round(grown?.keysPerSecond ?? 0), grown?.catchUpMs], [10, null])
  await read(cluster, cache, { batchSize: 40, mostBatches: 1 })
  const [shrunk] = await look() ?? []
  // The slope through 100, 120 and 80 keys, which are 2 s apart, is -5 keys a second.
  t.deepEqual([shrunk?.lag.keys, Math.round((shrunk?.catchUpMs ?? 0) / 1000)], [80, 16])
  const [waiting, { nowMs }] = [looks.next(), time]
  await time.wait(looks.return())
  t.deepEqual([(await waiting).done, time.nowMs], [true, nowMs])
})

test('the lag leaves out records that were given for another entry (SPEC C27)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { shards: 1, groups: 1, replicas: 2 })
  const [cache, { time }] = [cluster.cache('a'), cluster]
  const keys = Array.from({ length: 100 }, (_, i) => `k${i}`)
  for (const node of 'ab') {
    const puts = keys.map(key => [key, { [node]: 1 }] as const)
    await time.wait(
      cluster.cache(node).putMany(node === 'a' ? puts : puts.reverse(), { ack: 'all' })
    )
  }
  await read(cluster, cache, { batchSize: 90, mostBatches: 1 })
  t.is((await time.wait(cache.describeGroup('g')))?.lag.keys, 10)
})

test('keys that change all the time grow old for a group that stands (SPEC C27)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], SMALL)
  const [cache, { time }] = [await cluster.client('w'), cluster]
  await time.wait(cache.resetGroup('g', 'earliest'))
  const secondsBehind = async (): Promise<number> => {
    await time.advance(10_000)
    await fill(cluster, cache, 'k', 20)
    const looks = cache.monitorGroups() // as after a look that has failed
    const { value } = await time.wait(looks.next())
    await time.wait(looks.return())
    return Math.floor((value?.[0]?.lag.ageMs ?? NaN) / 1000)
  }
  t.deepEqual([await secondsBehind(), await secondsBehind(), await secondsBehind()], [0, 10, 20])
  await read(cluster, cache, {})
  t.is(await secondsBehind(), 0)
})
