/** What a node keeps for dashboards: the heat of shards and keys, writer names, departed nodes. */
import test from 'ava'
import { limitsWith } from '../../../engine/limits.js'
import { intervals } from '../../../engine/timing.js'
import { DEPARTED_NODE_MS } from '../../../node/lifecycle/node-state.js'
import type { CacheReplica } from '../../../node/replica/cache-replica.js'
import { HotKeys } from '../../../node/replica/stats.js'
import { CACHE, startCluster, type Cluster } from '../../support/cluster.js'

const replicaOf = (cluster: Cluster, node: string) =>
  cluster.insides.get(node)?.replicas.get(CACHE) as CacheReplica

test('a hot key is found among many more keys than there are counters (SPEC W6)', t => {
  const keys = new HotKeys(100)
  for (let i = 0; i < 100_000; i++) keys.add(i % 20 === 0 ? 'hot' : `k${i}`)
  const [[key, count] = ['', 0], ...others] = keys.top(Infinity)
  t.is(key, 'hot')
  t.true(count <= 5000 && count >= 5000 - 100_000 / 100, `${count}`)
  t.true(others.length < 100)
})

test('writes are counted by key only while heat is asked for (SPEC W6)', async t => {
  const cluster = await startCluster(t, ['a'], { replicas: 1 })
  const [{ heat, replicator: { writes } }, { time }] = [replicaOf(cluster, 'a'), cluster]
  t.is(writes.onTaken, undefined)
  t.false((await time.wait(heat.sample())).hasRates)
  for (let n = 0; n < 20; n++) {
    void cluster.cache('a').put('hot', { n })
    await time.advance(100)
  }
  const sample = heat.sample()
  t.is(heat.sample(), sample)
  t.like(await time.wait(sample), { hasRates: true, keys: [['hot', 10], undefined] })
  await time.advance(intervals.heatIdleMs + 1)
  t.is(writes.onTaken, undefined)
})

test('a sample of many writes finds a key that comes in a fixed rhythm (SPEC W6)', async t => {
  const limits = limitsWith({ maxHotKeySamplesPerSecond: 200 })
  const cluster = await startCluster(t, ['a'], { replicas: 1, limits })
  const [{ heat }, { time }] = [replicaOf(cluster, 'a'), cluster]
  for (let n = 0; n < 8000; n++) {
    if (n % 2000 === 0) void heat.sample()
    void cluster.cache('a').put(n % 5 === 1 ? 'hot' : `k${n}`, { n }, { ack: 'buffered' })
    if (n % 50 === 49) await time.advance(50)
  }
  const [[key, rate] = ['', 0]] = (await time.wait(heat.sample())).keys
  t.is(key, 'hot')
  t.true(rate > 140 && rate < 260, `${rate} of 200 writes/s`)
})

test('the name of a writer outlasts a kill of all nodes (SPEC W9)', async t => {
  const cluster = await startCluster(t, ['a', 'b'])
  const { incarnation } = cluster.node('b').status()
  await cluster.time.wait(cluster.cache('b').put('k', { n: 1 }, { ack: 'all' }))
  for (const node of ['a', 'b']) cluster.kill(node)
  await cluster.start('a', 'b')
  for (const node of ['a', 'b']) t.is(replicaOf(cluster, node).writers.nameOf(incarnation), 'b')
})

test('a cut-off node calls no peer down, and a replaced one ages out (SPEC W7)', async t => {
  const cluster = await startCluster(t, ['a', 'b', 'c'], { timing: { heartbeatMs: 20_000 } })
  const states = (node: string) =>
    cluster.node(node).status().departed?.map(it => `${it.node} ${it.state}`).sort()
  cluster.network.disconnect('a')
  await cluster.time.advance(200_000)
  t.deepEqual([states('a'), states('b')], [['b unknown', 'c unknown'], ['a down']])
  await cluster.time.advance(DEPARTED_NODE_MS)
  t.deepEqual([states('a'), states('b')], [['b unknown', 'c unknown'], undefined])
  cluster.network.reconnect('a')
  await cluster.time.advance(30_000)
  t.is(states('a'), undefined)
})
