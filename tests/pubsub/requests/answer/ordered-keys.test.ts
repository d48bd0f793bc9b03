/** Scans, queries and exports of shards that count as large. */
import test from 'ava'
import { limitsWith } from '../../../../engine/limits.js'
import { CACHE, Cluster } from '../../../support/cluster.js'

async function keysOf (all: AsyncIterable<object>): Promise<string[]> {
  const keys: string[] = []
  for await (const each of all) if ('key' in each) keys.push(String(each.key))
  return keys.sort()
}

for (const reader of ['a client', 'the node', 'the node, without time'] as const) {
  test(`pages lead past many deleted keys, and find new ones: ${reader} (SPEC B12)`, async t => {
    const cluster = new Cluster(t, { limits: limitsWith({ maxKeysPerPage: 4 }) })
    const { time } = cluster
    const settings = { shards: 2, groups: 1, replicas: 1, indexes: { n: 'range' } } as const
    const own = (await cluster.startNode('a', { caches: { [CACHE]: settings } })).cache(CACHE)
    await time.wait(own.get('k')) // until the node is ready
    const cache = reader === 'a client' ? await cluster.client('r') : own
    const options = reader.endsWith('time') ? { timeoutMs: 0 } : {}
    const keys = Array.from({ length: 80 }, (_, i) => `k${i + 10}`)
    await time.wait(own.putMany(keys.map(key => [key, { n: 1 }])))
    for (const key of keys.slice(0, 40)) await time.wait(own.delete(key))
    for (const key of ['l', 'm']) {
      keys.push(key)
      await time.wait(own.put(key, { n: 2 }))
      t.deepEqual(await time.wait(keysOf(cache.query({ n: { gte: 0 } }, options))), keys.slice(40))
      t.deepEqual(await time.wait(keysOf(cache.scan(options))), keys.slice(40))
      t.deepEqual(await time.wait(keysOf(cache.export(options))), keys)
    }
  })
}
