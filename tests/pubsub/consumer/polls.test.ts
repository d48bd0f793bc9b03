/** A page is fetched ahead for a quick program, and hides no change. */
import test, { type ExecutionContext } from 'ava'
import type { ConsumedBatch } from '../../../pubsub/consumer/options.js'
import { startCluster } from '../../support/cluster.js'

/** A consumer that has had two of three records, one by one. */
async function beforeLastPage (t: ExecutionContext, prefetch = true) {
  const cluster = await startCluster(t, ['a'], { shards: 1, groups: 1, replicas: 1 })
  const { time } = cluster
  const cache = await cluster.client('r')
  await time.wait(cache.putMany([['k', { n: 1 }], ['l', { n: 2 }], ['m', { n: 3 }]]))
  await time.advance(100)
  const batches = cache.consume({ group: 'g', batchSize: 1, stopWhenIdleMs: 100, prefetch })
  const next = async () => (await time.wait(batches.next())).value as ConsumedBatch
  await next()
  await next()
  await time.wait(cache.put('m', { n: 4 }))
  return { time, next }
}

test('a change behind a page that was fetched ahead follows it at once (SPEC C19)', async t => {
  const { time, next } = await beforeLastPage(t)
  await time.advance(15)
  t.like((await next()).changes, [{ fields: { n: 3 } }])
  t.like((await next()).changes, [{ fields: { n: 4 } }])
})

test('without prefetch, a quick program gets the record as it is now (SPEC C19)', async t => {
  const { time, next } = await beforeLastPage(t, false)
  await time.advance(15)
  t.like((await next()).changes, [{ fields: { n: 4 } }])
})

test('a program that took long gets the record as it is now (SPEC C19)', async t => {
  const { time, next } = await beforeLastPage(t)
  await time.advance(60)
  t.like((await next()).changes, [{ fields: { n: 4 } }])
})

test('a program that sorts the names of a change swaps no values', async t => {
  const cluster = await startCluster(t, ['a'], { shards: 1, groups: 1, replicas: 1 })
  const { time } = cluster
  const record = { stock: 6, price: 2.5 }
  for (const cache of [cluster.cache('a'), await cluster.client('r')]) {
    await time.wait(cache.put('k', record))
    const batches = cache.consume({ group: 'g' })
    const batch = (await time.wait(batches.next())).value as ConsumedBatch
    await time.wait(batches.return())
    for (const { changed } of batch.changes) (changed as string[]).sort()
    t.deepEqual(await time.wait(cache.get('k')), record)
  }
})

test('a late commit covers its batch and those before, and no later one (SPEC C3)', async t => {
  const cluster = await startCluster(t, ['a'], { shards: 4, groups: 1, replicas: 1 })
  const [{ time }, cache] = [cluster, cluster.cache('a')]
  await time.wait(cache.putMany(Array.from({ length: 30 }, (_, n) => [`k${n}`, { n }])))
  const readAll = async (): Promise<ConsumedBatch[]> => {
    const all: ConsumedBatch[] = []
    for await (const batch of cache.consume({ group: 'g', batchSize: 1, stopWhenIdleMs: 0 })) {
      all.push(batch)
    }
    return all
  }
  let batches = await time.wait(readAll())
  for (const count of [3, 20]) {
    const left = batches.length - count
    await time.wait((batches[count - 1] as ConsumedBatch).commit())
    batches = await time.wait(readAll())
    t.is(batches.length, left)
  }
})
