import test from 'ava'
import { limitsWith } from '../../../engine/limits.js'
import type { Transport } from '../../../replication/transport/transport.js'
import { startCluster } from '../../support/cluster.js'

// It was never the first of a poll, and so was put off each time.
test('a large record comes while more shards are busy than a poll names (SPEC B15)', async t => {
  const limits = limitsWith({ largeRecordBytes: 200, maxShardsPerPoll: 4 })
  const cluster = await startCluster(t, ['a'], { replicas: 1, shards: 8, groups: 1, limits })
  const [{ time }, cache] = [cluster, cluster.cache('a')]
  const large = ['large0', 'large1', 'large2', 'large3']
  for (const key of large) {
    for (const field of ['a', 'b']) await time.wait(cache.put(key, { [field]: 'x'.repeat(150) }))
  }
  const small = Array.from({ length: 60 }, (_, i) => `k${i}`)
  const consumer = cache.consume({ group: 'g' })
  const batches: string[][] = []
  for (let round = 0; round < 20; round++) {
    await time.wait(Promise.all(small.map(key => cache.put(key, { round }))))
    await time.advance(20)
    batches.push((await time.wait(consumer.next())).value?.changes.map(({ key }) => key) ?? [])
  }
  await time.wait(consumer.return())
  const withLarge = batches.filter(keys => keys.some(key => large.includes(key)))
  t.deepEqual(withLarge.sort((a, b) => a.join() < b.join() ? -1 : 1), large.map(key => [key]))
  t.is(new Set(batches.flat()).size, 64)
})

// Shards that a reply had left out went to the end, and the same few came round to the front.
test('each shard is read although only one of those named fits into a reply (SPEC C5)', async t => {
  const limits = limitsWith({ maxShardsPerPoll: 4 })
  const cluster = await startCluster(t, ['a'], { replicas: 1, shards: 9, groups: 1, limits })
  const [{ time }, cache] = [cluster, cluster.cache('a')]
  const consumer = cache.consume({ group: 'g', batchSize: 1 })
  const shards = new Set<number | undefined>()
  for (let round = 0; round < 12; round++) {
    await time.wait(
      Promise.all(Array.from({ length: 90 }, (_, i) => cache.put(`k${i}`, { round })))
    )
    shards.add((await time.wait(consumer.next())).value?.changes[0]?.shard)
  }
  await time.wait(consumer.return())
  t.is(shards.size, 9)
})

// Shards that a reply leaves out keep their places, before those of all other replicas.
test('a backlog at two replicas does not hold up a change at a third (SPEC C5)', async t => {
  const cluster = await startCluster(t, ['a', 'b', 'c'], { replicas: 1, shards: 64, groups: 64 })
  const [{ time }, cache] = [cluster, await cluster.client('r')]
  const consumer = cache.consume({ group: 'g', batchSize: 1 })
  const keys = Array.from({ length: 300 }, (_, i) => `k${i}`)
  const isAtC = (key: string) => cluster.replicas(cache.shardOf(key))[0] === 'c'
  await time.wait(Promise.all(keys.filter(key => !isAtC(key)).map(key => cache.put(key, { n: 1 }))))
  const nextKey = async () => (await time.wait(consumer.next())).value?.changes[0]?.key
  for (let i = 0; i < 5; i++) await nextKey()
  const fresh = keys.find(isAtC) as string
  await time.wait(cache.put(fresh, { n: 1 }))
  await time.advance(100)
  const next = [await nextKey(), await nextKey(), await nextKey()]
  await time.wait(consumer.return())
  t.true(next.includes(fresh))
})

test('a large record whose replies are lost holds up no other shards (SPEC B15, C12)', async t => {
  const limits = limitsWith({ largeRecordBytes: 200 })
  const cluster = await startCluster(t, ['a'], { replicas: 1, shards: 8, groups: 1, limits })
  const [{ time }, cache] = [cluster, await cluster.client('r')]
  const keys = Array.from({ length: 60 }, (_, i) => `k${i}`).filter(key => cache.shardOf(key) !== 0)
  const large = Array.from({ length: 60 }, (_, i) => `l${i}`).find(key => cache.shardOf(key) === 0)
  for (const field of ['a', 'b']) {
    await time.wait(cache.put(large as string, { [field]: 'x'.repeat(5000) }))
  }
  await time.wait(Promise.all(keys.map(key => cache.put(key, { n: 1 }))))
  const transport = cluster.transports.get('a') as Transport
  const publish = transport.publish.bind(transport)
  transport.publish = (...message) => message[1].length >= 10_000 || publish(...message)
  const consumer = cache.consume({ group: 'g' })
  const batch = await time.wait(consumer.next())
  await time.wait(consumer.return())
  t.is(batch.value?.changes.length, keys.length)
})
