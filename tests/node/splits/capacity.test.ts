/** Splits and merges beside a node whose budget has no capacity for the child shards. */
import test, { type ExecutionContext } from 'ava'
import { reshardingObstacles } from '../../../cli/commands/admin.js'
import { limits, type Limits } from '../../../engine/limits.js'
import { CACHE, Cluster, type ClusterOptions } from '../../support/cluster.js'
import { keysOf } from '../zones/zoned-cluster.js'

/** Node a has room, and b has none. */
async function unequalCluster (t: ExecutionContext) {
  const shape = { shards: 1, groups: 1, limits: { ...limits, minSplitRoomBytes: 1 } }
  const cluster = new Cluster(t, shape)
  await cluster.start('a')
  await cluster.untilSettled()
  const client = await cluster.connect('client')
  await cluster.time.wait(client.split(CACHE, 2))
  await cluster.startNode('b', { memoryBudgetBytes: 20_000 })
  await cluster.untilSettled()
  const records = keysOf(100).map(key => [key, { text: 'x'.repeat(1000) }] as const)
  await cluster.time.wait(cluster.cache('a').putMany(records, { ack: { durable: 2 } }))
  await cluster.time.until(
    () => cluster.node('b').status().caches[CACHE]?.residency?.cold === 2,
    'b to have weighed its shards'
  )
  return { cluster, client, key: records[0]?.[0] as string }
}

for (const [how, shards] of [['split', 4], ['merge', 1]] as const) {
  test(`a ${how} is refused where any node in view has no room (SPEC R61)`, async t => {
    const { cluster, client } = await unequalCluster(t)
    await t.throwsAsync(cluster.time.wait(client[how](CACHE, shards)), {
      code: 'UNAVAILABLE',
      message: /^on node b, .*Raise memoryBudgetBytes/
    })
    t.deepEqual(['a', 'b'].map(it => cluster.node(it).status().caches[CACHE]?.shards), [2, 2])
  })

  test(`a node without room for a ${how} gives no old record from a parent (SPEC R61)`, async t => {
    const { cluster, key } = await unequalCluster(t)
    cluster.insides.get('a')?.replicas.get(CACHE)?.splits[how](shards)
    await cluster.time.until(
      () =>
        cluster.eventsOf('upkeep-failed').length > 0 &&
        cluster.node('a').status().caches[CACHE]?.parentsLeft === 0,
      'a to have the heirs, and b to keep its parents'
    )
    await cluster.time.wait(cluster.cache('a').put(key, { text: 'new' }, { ack: 'durable' }))
    await cluster.time.advance(5000)
    t.deepEqual(await cluster.time.wait(cluster.cache('b').get(key)), { text: 'new' })
    await t.throwsAsync(cluster.time.wait(cluster.cache('b').addToSet(key, 'set', 'x')), {
      message: /Raise memoryBudgetBytes/
    })
    await cluster.close('b')
    await cluster.start('b')
    await cluster.untilSettled()
    t.deepEqual((await cluster.scan(cluster.cache('b'), 'b')).get(key), { text: 'new' })
  })
}

for (const [state, goneMs] of [['silent', 0], ['away', 10_000]] as const) {
  test(`large shards are not split while a node is ${state} (SPEC R61)`, async t => {
    const { cluster, client } = await unequalCluster(t)
    cluster.kill('b')
    await cluster.time.advance(goneMs)
    await t.throwsAsync(cluster.time.wait(client.split(CACHE, 4)), {
      code: 'UNAVAILABLE',
      message: /^cannot check whether node b has enough memory/
    })
    t.is(cluster.node('a').status().caches[CACHE]?.shards, 2)
    await cluster.start('b')
    await cluster.untilSettled()
    await t.notThrowsAsync(cluster.time.wait(client.split(CACHE, 4)))
  })
}

test('a merge right behind a merge is weighed by the parents of both (SPEC R61)', async t => {
  const cluster = new Cluster(t, {
    shards: 1,
    groups: 1,
    replicas: 1,
    limits: { ...limits, minSplitRoomBytes: 1 }
  })
  await cluster.startNode('a', { memoryBudgetBytes: 1_000_000 })
  await cluster.untilSettled()
  const client = await cluster.connect('client')
  const status = () => cluster.node('a').status().caches[CACHE]
  for (const shards of [2, 4]) await cluster.time.wait(client.split(CACHE, shards))
  const records = keysOf(400).map(key => [key, { text: key.padEnd(1000) }] as const)
  await cluster.time.wait(cluster.cache('a').putMany(records, { ack: 'durable' }))
  await cluster.time.advance(1000)
  await cluster.time.wait(client.merge(CACHE, 2))
  t.is(status()?.parentsLeft, 4)
  await t.throwsAsync(cluster.time.wait(client.merge(CACHE, 1)), {
    code: 'UNAVAILABLE',
    message: /Raise memoryBudgetBytes/
  })
  await cluster.time.until(() => status()?.parentsLeft === 0, 'the first merge')
  t.is((await cluster.scan(client.cache(CACHE))).size, records.length)
})

/** The only node, whose budget counts for parents of any size. */
async function loneNode (
  t: ExecutionContext,
  options: ClusterOptions,
  config: { readonly memoryBudgetBytes: number },
  lowered: Partial<Limits>
) {
  const own = { ...limits, minSplitRoomBytes: 1, ...lowered }
  const cluster = new Cluster(t, { ...options, groups: 1, replicas: 1, limits: own })
  await cluster.startNode('a', config)
  await cluster.untilSettled()
  const client = await cluster.connect('client')
  return { cluster, client, status: () => cluster.node('a').status().caches[CACHE] }
}

test('a parent that had room while it was cold has room once it is in use (SPEC R61)', async t => {
  const config = { memoryBudgetBytes: 600_000 }
  const options = { shards: 2, timing: { shardIdleMs: 5000 } }
  const { cluster, client, status } = await loneNode(t, options, config, { maxBlockBytes: 512 })
  const [cache, keys] = [cluster.cache('a'), keysOf(1100)]
  // Counters take more memory than the guess for a cold shard says.
  await cluster.time.wait(Promise.all(keys.map(key => cache.increment(key, 'n', 1))))
  await cluster.time.advance(100)
  await t.throwsAsync(cluster.time.wait(client.split(CACHE, 4)), { code: 'UNAVAILABLE' })
  await cluster.time.until(() => status()?.residency?.cold === 2, 'cold shards')
  // The sweep comes to this one last.
  const used = keys.filter(key => cache.shardOf(key) === 0).slice(0, 30)
  await cluster.time.wait(client.split(CACHE, 4))
  await cluster.time.wait(Promise.all(used.map(key => cache.get(key))))
  await cluster.time.advance(1900)
  t.is(status()?.parentsLeft, 0)
  t.is((await cluster.scan(client.cache(CACHE))).size, keys.length)
})

test('a parent that had room in memory has room once it is cold (SPEC R61)', async t => {
  const config = { memoryBudgetBytes: 1_000_000 }
  const options = { shards: 1, timing: { shardIdleMs: 5000 } }
  const { cluster, client, status } = await loneNode(t, options, config, {
    maxCheckedStoreBytes: 1
  })
  const [cache, keys] = [cluster.cache('a'), keysOf(100)]
  const records = keys.map(key => [key, { text: 'x'.repeat(6000) }] as const)
  await cluster.time.wait(cache.putMany(records, { ack: 'durable' }))
  await cluster.time.until(() => status()?.residency?.cold === 1, 'a folded and cold shard')
  await t.throwsAsync(cluster.time.wait(client.split(CACHE, 2)), { code: 'UNAVAILABLE' })
  // The deletes make room in memory. The store keeps the values until the shard is folded.
  const deletes = keys.slice(20).map(key => cache.delete(key, { ack: 'durable' }))
  await cluster.time.wait(Promise.all(deletes))
  t.is((await cluster.scan(cache)).size, 20)
  await cluster.time.advance(1000)
  await cluster.time.wait(client.split(CACHE, 2))
  cluster.kill('a')
  await cluster.startNode('a', config)
  t.is(status()?.residency?.cold, 1)
  await cluster.time.until(() => status()?.parentsLeft === 0, 'the split')
  await cluster.untilSettled()
  t.is((await cluster.scan(cluster.cache('a'))).size, 20)
})

test('a parent that is far heavier than its guess gets no children (SPEC R61)', async t => {
  const config = { memoryBudgetBytes: 600_000 }
  const options = { shards: 1, timing: { shardIdleMs: 1000 } }
  const { cluster, client, status } = await loneNode(t, options, config, { maxBlockBytes: 2048 })
  const cache = cluster.cache('a')
  // Short elements take five times as much memory as the guess for a cold shard says.
  await cluster.time.wait(Promise.all(keysOf(60).map(key => cache.addToSet(key, 's', keysOf(50)))))
  await cluster.time.until(() => status()?.residency?.cold === 1, 'a cold shard')
  await cluster.time.wait(client.split(CACHE, 2))
  await cluster.time.advance(6000)
  t.is(status()?.parentsLeft, 1)
  const failed = cluster.events.flatMap(({ event }) =>
    event.type === 'upkeep-failed' ? [String(event.error)] : []
  )
  t.regex(failed.join(), /Raise memoryBudgetBytes/)
  const told = (await cluster.time.wait(client.statusOf('a'))).caches[CACHE]
  t.deepEqual(told && reshardingObstacles('a', told), [
    'a cannot replace an old shard: shard 0 and the new shards need more memory, but ' +
    'the budget is 600000. Raise memoryBudgetBytes and the heap size'
  ])
})

test('a merge on top of one that is under way tells of no failure (SPEC R61)', async t => {
  const shape = { shards: 1, groups: 1, replicas: 1, timing: { shardIdleMs: 1000 } }
  const cluster = new Cluster(t, { ...shape, limits: { ...limits, maxBlockBytes: 1024 } })
  await cluster.start('a')
  await cluster.untilSettled()
  const [client, cache] = [await cluster.connect('client'), cluster.cache('a')]
  const status = () => cluster.node('a').status().caches[CACHE]
  for (const shards of [2, 4]) await cluster.time.wait(client.split(CACHE, shards))
  await cluster.time.wait(cache.putMany(keysOf(2000).map(key => [key, { n: 1 }])))
  await cluster.time.until(() => status()?.residency?.cold === 4, 'cold shards')
  await cluster.time.wait(client.merge(CACHE, 2))
  await cluster.time.until(() => status()?.residency?.cold === 2, 'two parents in memory')
  await cluster.time.wait(client.merge(CACHE, 1))
  await cluster.time.until(() => status()?.parentsLeft === 0, 'both merges')
  t.deepEqual(cluster.eventsOf('upkeep-failed'), [])
  t.is((await cluster.scan(cache)).size, 2000)
})

/**
 * Only b has the room for its child shards. It has taken a write since, and a has tried to follow.
 */
async function behindHeavyParent (t: ExecutionContext): Promise<Cluster> {
  const cluster = new Cluster(t, {
    shards: 1,
    groups: 1,
    replicas: 2,
    limits: { ...limits, minSplitRoomBytes: 1, maxBlockBytes: 2048 },
    timing: { shardIdleMs: 1000 }
  })
  await Promise.all([cluster.startNode('a', { memoryBudgetBytes: 600_000 }),
    cluster.startNode('b')])
  await cluster.untilSettled()
  const client = await cluster.connect('client')
  const cache = cluster.cache('b')
  const status = (node: string) => cluster.node(node).status().caches[CACHE]
  await cluster.time.wait(Promise.all(keysOf(60).map(key => cache.addToSet(key, 's', keysOf(50)))))
  await cluster.time.advance(500)
  await cluster.time.until(() => status('a')?.residency?.cold === 1, 'a cold shard')
  await cluster.time.wait(client.split(CACHE, 2))
  await cluster.time.until(() => status('b')?.parentsLeft === 0, 'the heirs of b')
  await cluster.time.until(() => status('a')?.residency?.cold === 1, 'a cold parent')
  // The delta has the parent read back, and its child shards made in the same turn.
  await cluster.time.wait(cache.put('late', { v: 1 }))
  await cluster.time.advance(6000)
  return cluster
}

test('children made in one turn wait for the weight of their parent (SPEC R61)', async t => {
  const cluster = await behindHeavyParent(t)
  t.is(cluster.node('a').status().caches[CACHE]?.parentsLeft, 1)
  t.deepEqual(await cluster.time.wait(cluster.cache('a').get('late')), { v: 1 })
})

test('a put at a node that cannot make children goes to another replica (SPEC S16)', async t => {
  const cluster = await behindHeavyParent(t)
  await cluster.time.wait(cluster.cache('a').put('late', { v: 2 }))
  t.deepEqual(await cluster.time.wait(cluster.cache('b').get('late')), { v: 2 })
})

test('a write just behind the read of a heavy parent goes elsewhere too (SPEC S16)', async t => {
  const cluster = await behindHeavyParent(t)
  const { shards } = cluster.insides.get('a')?.replicas.get(CACHE)?.replicator ?? {}
  await cluster.time.until(() => shards?.isSpilled(0) === true, 'a cold parent')
  // The parent is in memory, and its guess still stands.
  const incremented = shards?.during(0, () => cluster.cache('a').increment('late', 'n'))
  await cluster.time.wait(Promise.resolve(incremented))
  t.deepEqual(await cluster.time.wait(cluster.cache('b').get('late')), { v: 1, n: 1 })
})
