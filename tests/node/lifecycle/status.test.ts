import test from 'ava'
import { limitsWith } from '../../../engine/limits.js'
import { CACHE, startCluster } from '../../support/cluster.js'

test('records are counted again unless the caller takes an earlier count', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { replicas: 2 })
  const { time } = cluster
  const afterPut = async (key: string, options = {}) => {
    await time.wait(cluster.cache('a').put(key, { n: 1 }))
    return (await time.wait(cluster.node('b').statusOf('a', options))).caches[CACHE]?.records
  }
  t.is(await afterPut('k1'), 1)
  t.is(await afterPut('k2', { maxCountAgeMs: 1000 }), 1)
  t.is(await afterPut('k3'), 3)
  await time.advance(1001)
  t.is(await afterPut('k4', { maxCountAgeMs: 1000 }), 4)
  for (const maxCountAgeMs of [-1, 0.5, NaN, Infinity]) {
    t.throws(() => cluster.node('b').statusOf('a', { maxCountAgeMs }), { instanceOf: TypeError })
  }
})

test('a node takes writes while it counts its records (SPEC B13)', async t => {
  const limits = limitsWith({ maxItemsPerStep: 1, maxStepsPerTurn: 1 })
  const cluster = await startCluster(t, ['a'], { replicas: 1, shards: 1, groups: 1, limits })
  const [{ time }, cache] = [cluster, cluster.cache('a')]
  await time.wait(Promise.all(Array.from({ length: 50 }, (_, i) => cache.put(`k${i}`, { i }))))
  const status = cluster.node('a').statusOf('a')
  await time.wait(cache.delete('k49'))
  t.is((await time.wait(status)).caches[CACHE]?.records, 49)
})
