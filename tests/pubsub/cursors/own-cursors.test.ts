/** Programs that keep their cursors themselves. */
import test, { type ExecutionContext } from 'ava'
import { pause } from '../../../engine/async/timers.js'
import { forgottenAt } from '../../../engine/cursor.js'
import type { CacheReplica } from '../../../node/replica/cache-replica.js'
import type { ConsumedBatch } from '../../../pubsub/consumer/options.js'
import { textOfCursors } from '../../../pubsub/cursors.js'
import { CACHE, startCluster, type Cluster, type ClusterOptions } from '../../support/cluster.js'
import { fill, keysOf, lastCursor, read } from './reading.js'
import { Topology } from '../../../engine/topology/topology.js'

const COLLECTING = { tombstoneMinAgeMs: 100, collectIntervalMs: 100 }

async function filled (t: ExecutionContext, options: ClusterOptions = {}) {
  const cluster = await startCluster(t, ['a', 'b'], options)
  const cache = await cluster.client('w')
  return { cluster, cache, time: cluster.time, keys: await fill(cluster, cache, 'k', 100) }
}

test('a consumer goes on behind any batch, wherever its group is (SPEC C22)', async t => {
  const { cluster, cache, keys } = await filled(t, { shards: 128 })
  const batches = await read(cluster, cache, { batchSize: 9 })
  for (const [i, { cursor }] of batches.entries()) {
    const given = batches.slice(0, i + 1)
    const rows = [...new Map(given.flatMap(({ shardCursors }) => [...shardCursors])).values()]
    for (const [from, group] of [[cursor, 'g'], [rows, 'g'], [cursor, `new ${i}`]] as const) {
      const rest = await read(cluster, cluster.cache(i % 2 ? 'a' : 'b'), { from, group })
      t.deepEqual(keysOf([...given, ...rest]), keys)
    }
  }
})

test('of several checkpoints the furthest counts in each shard (SPEC C22)', async t => {
  const { cluster, cache, keys } = await filled(t)
  const given = await read(cluster, cache, { batchSize: 10, mostBatches: 6, commits: false })
  const rows = given.flatMap(({ shardCursors }) => [...shardCursors.values()])
  for (const from of [given.map(({ cursor }) => cursor), rows, [...rows].reverse()]) {
    t.deepEqual(keysOf([...given, ...await read(cluster, cache, { from })]), keys)
  }
})

test('without any cursor all is read, although the group was at its end (SPEC C22)', async t => {
  const { cluster, cache, keys } = await filled(t)
  await read(cluster, cache, {})
  t.deepEqual(keysOf(await read(cluster, cache, { from: [] })), keys)
  t.deepEqual(keysOf(await read(cluster, cache, {})), [])
})

test('the group goes back with its program, and holds its deletes (SPEC C22)', async t => {
  const { cluster, cache, time } = await filled(t, { shards: 1, groups: 1, timing: COLLECTING })
  const from = lastCursor(await read(cluster, cache, { batchSize: 10, mostBatches: 1 }))
  await read(cluster, cache, {})
  await read(cluster, cache, { from, mostBatches: 1, commits: false })
  t.is(keysOf(await read(cluster, cache, { commits: false })).length, 90)
  await time.wait(cache.delete('k0'))
  await time.wait(pause(time.ports('test').timers, 10_000))
  const rest = await read(cluster, cache, { from })
  t.deepEqual([keysOf(rest).length, rest.flatMap(({ resets }) => resets)], [91, []])
})

/** As the nodes do with a group whose consumers they have not heard for long. */
function expire ({ insides, time }: Cluster): void {
  for (const { replicas } of insides.values()) {
    const { held, topology, writes } = (replicas.get(CACHE) as CacheReplica).replicator
    for (const shard of held.all.flatMap(group => topology.shardsOf(group))) {
      writes.commitCursor(shard, 'g', forgottenAt(shard, time.wallMs() * 1000))
    }
  }
}

test('nothing comes twice where the group is forgotten meanwhile (SPEC C22)', async t => {
  const { cluster, cache, time, keys } = await filled(t)
  const given: ConsumedBatch[] = []
  await time.wait((async () => {
    const options = { group: 'g', from: [], batchSize: 10, stopWhenIdleMs: 1000 }
    for await (const batch of cache.consume(options)) {
      if (given.push(batch) === 4) expire(cluster)
      await batch.commit()
    }
  })())
  t.deepEqual(keysOf(given), keys)
  t.deepEqual(cluster.eventsOf('consumer-reset'), [])
  await time.wait(cache.forgetGroup('g'))
  t.deepEqual(keysOf(await read(cluster, cache, { from: lastCursor(given) })), [])
  t.deepEqual(keysOf(await read(cluster, cache, {})), [])
})

test('a cursor from before a dropped delete is reset until one behind that is kept', async t => {
  const { cluster, cache, time } = await filled(t, { shards: 1, groups: 1, timing: COLLECTING })
  const from = lastCursor(await read(cluster, cache, {}))
  await time.wait(cache.delete('k0'))
  await read(cluster, cache, {})
  await time.until(() => cluster.node('a').status().caches[CACHE]?.liveEntries === 99, 'the drop')
  await time.until(() => cluster.node('b').status().caches[CACHE]?.liveEntries === 99, 'the drop')
  await read(cluster, cache, { from, batchSize: 10, mostBatches: 3 }) // its transactions are lost
  const again = await read(cluster, cache, { from, batchSize: 10, mostBatches: 1 })
  t.like(again[0], { resets: [0] })
  const rest = await read(cluster, cache, { from: lastCursor(again) })
  t.deepEqual([keysOf(rest).length, rest.flatMap(({ resets }) => resets)], [89, []])
})

test('a cursor keeps the shards that have no replica yet (SPEC C22)', async t => {
  const { cluster, cache } = await filled(t, { replicas: 1 })
  const from = lastCursor(await read(cluster, cache, {}))
  const news = await fill(cluster, cache, 'new', 50)
  await cluster.time.wait(pause(cluster.time.ports('test').timers, 1000))
  cluster.kill('b')
  const some = await read(cluster, cache, { from, mostBatches: 1, commits: false })
  await cluster.startNode('b')
  await cluster.untilSettled()
  t.true(keysOf(some).length < 50)
  t.deepEqual(keysOf([...some, ...await read(cluster, cache, { from: lastCursor(some) })]), news)
})

test('a cursor that cannot be is refused by name, and nothing is committed', async t => {
  const { cluster, cache, time } = await filled(t)
  const good = lastCursor(await read(cluster, cache, { group: 'other', commits: false }))
  for (
    const [bad, message] of [
      [good.slice(0, -5), /is damaged/],
      ['mp1.', /is damaged/],
      [good.replace('mp1', 'mp2'), /newer release/],
      [textOfCursors({ cache: 'other', topology: new Topology({ shards: 16, groups: 1 }) }, []),
        /a cache other than prices/],
      [textOfCursors({ cache: CACHE, topology: new Topology({ shards: 8, groups: 1 }) }, []),
        /for 8 shards, but prices now has 16/]
    ] as const
  ) {
    const reading = read(cluster, cache, { from: [good, bad] })
    await t.throwsAsync(reading, { code: 'CURSOR_INVALID', message })
  }
  t.deepEqual((await time.wait(cache.consumerGroups())).map(({ name }) => name), ['other'])
  for (
    const [from, message] of [[null, /pass \[\]/], ['newest', /'latest'.*"newest"/], [[good, 7],
      /from\[1\]/], [1.7e9, /not seconds/], [new Date(NaN), /a time/], [{}, /a Date/]] as const
  ) t.throws(() => cache.consume({ group: 'g', from: from as never }), { message })
})

test('a signal ends a consumer whose function gives no cursors', async t => {
  const cluster = await startCluster(t, ['a'])
  const stop = new AbortController()
  const from = (): Promise<never> => new Promise(() => stop.abort())
  t.deepEqual(await read(cluster, cluster.cache('a'), { from, signal: stop.signal }), [])
})
