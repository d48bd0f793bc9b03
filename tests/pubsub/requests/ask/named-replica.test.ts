/** Reads of one node's replica, while that node goes away or its placement groups move. */
import test from 'ava'
import { CACHE, Cluster, startCluster } from '../../../support/cluster.js'

const RECORDS = 200

for (const how of ['killed', 'closed'] as const) {
  test(`a scan at a node that is ${how} meanwhile ends with an error (SPEC C9)`, async t => {
    const cluster = await startCluster(t, ['a', 'b'])
    const { time } = cluster
    const cache = await cluster.client('reader')
    const keys = Array.from({ length: RECORDS }, (_, i) => `k${i}`)
    await time.wait(Promise.all(keys.map(key => cache.put(key, { key }, { ack: 'all' }))))
    t.is((await cluster.scan(cache, 'b')).size, RECORDS)
    const records = cache.scan({ node: 'b' })
    await time.wait(records.next())
    if (how === 'killed') cluster.kill('b')
    else await cluster.close('b')
    await time.advance(30_000)
    const rest = async (): Promise<void> => {
      for await (const { key } of records) key.trim()
    }
    await t.throwsAsync(time.wait(rest()), { code: 'UNAVAILABLE' })
  })
}

test('a scan at a node leaves out its stray placement groups (SPEC C9)', async t => {
  const cluster = new Cluster(t, { shards: 256, groups: 256, replicas: 1, expectNodes: 2 })
  const { time } = cluster
  await cluster.start('a', 'b')
  for (const name of ['a', 'b']) await time.wait(cluster.node(name).whenReady())
  const cache = cluster.cache('a')
  await time.wait(Promise.all(Array.from({ length: RECORDS }, (_, i) => cache.put(`k${i}`, { i }))))
  t.regex(JSON.stringify([...cluster.nodes.values()].map(n => n.status().caches[CACHE])), /"stray"/)
  const [a, b] = [await cluster.scan(cache, 'a'), await cluster.scan(cache, 'b')]
  t.is(new Set([...a.keys(), ...b.keys()]).size, RECORDS)
})
