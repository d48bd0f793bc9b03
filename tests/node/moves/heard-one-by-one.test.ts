/** A node that was alone owns every placement group until it has heard its peers again. */
import test, { type ExecutionContext } from 'ava'
import { CACHE, startCluster, type Cluster } from '../../support/cluster.js'

const ready = (cluster: Cluster): number[] =>
  (cluster.node('a').status().caches[CACHE]?.held ?? [])
    .filter(({ phase }) => phase === 'ready').map(({ group }) => group)

const fetches = (cluster: Cluster) =>
  cluster.events.filter(({ node, event: { type } }) =>
    node === 'a' && (type === 'digest-repaired' || type === 'gap-repaired')
  )

/** `a` has its network again, and has heard all but `d` for a second. */
async function backWithoutOne (t: ExecutionContext, replicas = 3, groups = 16) {
  const cluster = await startCluster(t, ['a', 'b', 'c', 'd'], { replicas, groups, shards: groups })
  const { network, time } = cluster
  const cache = cluster.cache('b')
  const puts = Array.from({ length: 200 }, (_, i) => cache.put(`k${i}`, { i }, { ack: 'all' }))
  await time.wait(Promise.all(puts))
  const own = ready(cluster)
  t.true(own.length < groups)
  network.disconnect('a')
  await time.advance(10_000)
  network.partition('a', 'd')
  cluster.events.length = 0
  network.reconnect('a')
  await time.advance(1000)
  return { cluster, own }
}

test('a node fetches no group that a peer which is late takes back (SPEC R19)', async t => {
  const { cluster, own } = await backWithoutOne(t)
  t.deepEqual(fetches(cluster), [])
  cluster.network.heal()
  await cluster.time.advance(5000)
  t.deepEqual(ready(cluster), own)
})

test('where that peer does not come, the node fetches its groups after all (SPEC R19)', async t => {
  const { cluster } = await backWithoutOne(t)
  cluster.kill('d')
  await cluster.time.advance(5000)
  t.is(ready(cluster).length, 16)
})

test('a node that is back and hears nobody at all goes on by itself (SPEC R19, R22)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { inMemory: true })
  const { network, time } = cluster
  network.disconnect('a')
  cluster.kill('b')
  await time.advance(5000)
  network.reconnect('a')
  await time.advance(60_000)
  t.is(cluster.node('a').waitsFor, undefined)
})

test('with two replicas a node fetches at once: a copy may be the last one (SPEC R19)', async t => {
  const { cluster } = await backWithoutOne(t, 2, 64)
  t.notDeepEqual(fetches(cluster), [])
})
