/**
 * A client uses a cache that no node runs yet, or no longer: its calls wait as long as they may
 * take, and its consumers until a node runs the cache.
 */
import test from 'ava'
import type { Cache } from '../../../node/cache/cache.js'
import { CACHE, Cluster } from '../../support/cluster.js'

const SHAPE = { shards: 8, groups: 4, replicas: 2 }
const OTHER = { caches: { orders: SHAPE } }
const BOTH = {
  caches: { orders: SHAPE, [CACHE]: { ...SHAPE, indexes: { n: 'equality' } } }
} as const

async function restart (
  cluster: Cluster,
  config: Parameters<Cluster['startNode']>[1]
): Promise<void> {
  for (const name of [...cluster.nodes.keys()].sort()) {
    await cluster.close(name)
    await cluster.startNode(name, config)
    await cluster.time.wait(cluster.node(name).whenReady())
  }
}

async function all<T> (items: AsyncIterable<T>): Promise<T[]> {
  const found: T[] = []
  for await (const item of items) found.push(item)
  return found
}

/** Notes the last value of each record that a consumer group is given. */
function consumed (cache: Cache, group: string, signal: AbortSignal) {
  const seen = new Map<string, unknown>()
  const ended = (async () => {
    for await (const batch of cache.consume({ group, signal })) {
      for (const { key, fields } of batch.changes) seen.set(key, fields?.['n'])
      await batch.commit()
    }
  })()
  return { seen, ended }
}

test('calls and consumers wait for a cache that is being added (SPEC K7)', async t => {
  const cluster = new Cluster(t)
  const { time } = cluster
  for (const name of ['a', 'b']) await cluster.startNode(name, OTHER)
  const client = await cluster.connect('far')
  const cache = client.cache(CACHE)
  const ending = new AbortController()
  const consumer = consumed(cache, 'g', ending.signal)
  await time.advance(10)
  t.like(client.consumers[0], { phase: 'starting', shards: 0, lastError: { code: 'UNAVAILABLE' } })
  const patient = { timeoutMs: 30_000 }
  const calls = Promise.all([
    cache.put('k', { n: 1 }, patient),
    cache.put('k', { n: 2 }, { ...patient, ack: 'all' }),
    cache.increment('count', 'n', 5, patient),
    cache.get('none', patient),
    cache.getMany(['none'], patient),
    all(cache.scan(patient)),
    all(cache.query({ n: 3 }, patient))
  ])
  await time.advance(5000)
  await restart(cluster, BOTH)
  await time.wait(calls)
  t.deepEqual(await time.wait(cache.getMany(['k', 'count'])), [{ n: 2 }, { n: 5 }])
  await time.until(() => consumer.seen.size === 2, 'the consumer')
  t.deepEqual(Object.fromEntries(consumer.seen), { k: 2, count: 5 })
  ending.abort()
  await time.wait(consumer.ended)
})

test('a call says that no node runs its cache when its time is up (SPEC K7)', async t => {
  const cluster = new Cluster(t, { expect: ['write-failed'] })
  const { time } = cluster
  await cluster.startNode('a', OTHER)
  const cache = (await cluster.connect('far')).cache('price')
  const options = { timeoutMs: 700 }
  const none = /found no node that runs cache "price"; the reachable nodes run orders/
  const reads: ReadonlyArray<() => Promise<unknown>> = [() => cache.get('k', options),
    () => cache.getMany(['k'], options), () => cache.scan(options).next(),
    () => cache.query({ n: 1 }, options).next()]
  for (const read of reads) {
    const startMs = time.nowMs
    await t.throwsAsync(time.wait(read()), { code: 'UNAVAILABLE', message: none })
    t.is(time.nowMs - startMs, 700)
  }
  for (const write of [cache.put('k', { n: 1 }, options), cache.increment('k', 'c', 1, options)]) {
    const error = await t.throwsAsync(time.wait(write), { code: 'TIMEOUT', message: none })
    t.like(error, { changed: 'no' })
  }
  const consumer = consumed(cache, 'g', AbortSignal.timeout(0))
  await consumer.ended
  t.throws(() => cache.put('k', { n: 1 }, { ack: 17 }), { code: 'CONFIG_INVALID' })
})

test('a client and its consumer go on with a cache that was removed and put back', async t => {
  const cluster = new Cluster(t)
  const { time } = cluster
  for (const name of ['a', 'b']) await cluster.startNode(name, BOTH)
  const cache = await cluster.client('far')
  const ending = new AbortController()
  const consumer = consumed(cache, 'g', ending.signal)
  await time.wait(cache.put('k', { n: 1 }, { ack: 'all' }))
  await time.until(() => consumer.seen.get('k') === 1, 'the consumer')
  await restart(cluster, OTHER)
  const patient = { timeoutMs: 30_000 }
  const calls = Promise.all([cache.get('k', patient), cache.put('k', { n: 2 }, patient)])
  await t.throwsAsync(time.wait(cache.get('k')), {
    code: 'UNAVAILABLE',
    message: /no replica of placement group \d of prices is reachable/
  })
  await restart(cluster, BOTH)
  await time.wait(calls)
  t.deepEqual(await time.wait(cache.get('k')), { n: 2 })
  await time.until(() => consumer.seen.get('k') === 2, 'the consumer to go on')
  ending.abort()
  await time.wait(consumer.ended)
})

test('a scan at a node fails when the cache starts over there meanwhile (SPEC C9)', async t => {
  const cluster = new Cluster(t)
  const { time } = cluster
  await cluster.startNode('a', BOTH)
  const cache = await cluster.client('far')
  await time.wait(cache.put('k', { n: 1 }))
  const records = cache.scan({ node: 'a' })
  await time.wait(records.next())
  await cluster.close('a')
  cluster.disks.clear()
  await cluster.startNode('a', { caches: { [CACHE]: { ...SHAPE, shards: 16 } } })
  await time.wait(cluster.node('a').whenReady())
  await t.throwsAsync(time.wait(records.next()), { code: 'UNAVAILABLE' })
})

test('a client hears that a cache has started over with other settings', async t => {
  const cluster = new Cluster(t)
  await cluster.startNode('a', BOTH)
  const cache = await cluster.client('far')
  t.is(await cluster.time.wait(cache.get('k')), undefined)
  const consumer = consumed(cache, 'g', new AbortController().signal)
  await cluster.close('a')
  cluster.disks.clear()
  await cluster.startNode('a', { caches: { [CACHE]: { ...SHAPE, shards: 16 } } })
  await t.throwsAsync(cluster.time.wait(cache.get('k')), {
    code: 'UNAVAILABLE',
    message: /prices was recreated with 16 shards in 4 placement groups .*Open a new connection/
  })
  // A scan at that node finds no placement group of the old settings, and must not seem empty.
  await t.throwsAsync(cluster.time.wait(cache.scan({ node: 'a' }).next()), { code: 'UNAVAILABLE' })
  await t.throwsAsync(cluster.time.wait(consumer.ended), { message: /[Oo]pen a new connection/ })
  const late = consumed(cache, 'late', new AbortController().signal)
  await t.throwsAsync(cluster.time.wait(late.ended), { message: /[Oo]pen a new connection/ })
  t.is(await cluster.time.wait((await cluster.client('anew')).get('k')), undefined)
})
