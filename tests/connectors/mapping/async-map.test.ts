/** An AsyncMap of a client. All times are virtual. */
import { Readable } from 'node:stream'
import test, { type ExecutionContext } from 'ava'
import { AsyncMap, type ByKeyOptions } from '../../../connectors/index.js'
import { pause } from '../../../engine/async/timers.js'
import { openNode } from '../../../index.js'
import { startCluster } from '../../support/cluster.js'
import { markOf, numbersBelow, through } from '../common/pipelines.js'

async function open (t: ExecutionContext, options: Partial<ByKeyOptions<number, unknown>> = {}) {
  const cluster = await startCluster(t, ['a'], { replicas: 1 })
  const [cache, { time }] = [await cluster.client('own'), cluster]
  await time.wait(cache.putMany(numbersBelow(100).map(n => [`k${n}`, { n }])))
  const sleep = (ms: number) => pause(time.ports('test').timers, ms)
  const mapWith = (more: typeof options = {}) =>
    new AsyncMap<number, unknown>(cache, {
      key: n => `k${n}`,
      map: (_, record) => record?.['n'] ?? 'none',
      ...options,
      ...more
    })
  const run = (items: readonly unknown[], map = mapWith()) => time.wait(through(items, map))
  return { cluster, time, cache, sleep, mapWith, run }
}

test('the keys of many items share a read (SPEC P4)', async t => {
  const { run, mapWith } = await open(t)
  const map = mapWith()
  t.deepEqual(await run(numbersBelow(101), map), [...numbersBelow(100), 'none'])
  t.like(map.counts, { reads: 1, mapped: 101, misses: 1, inFlight: 0 })
})

for (
  const [order, expected] of [['input', [30, 11, 20]], ['any', [11, 20, 30]], ['key', [11, 30,
    20]]] as const
) {
  test(`results leave in the order '${order}', and none passes a mark (SPEC P1, P4)`, async t => {
    const { run, mapWith, sleep } = await open(t, {
      order,
      ...order === 'key' && { orderKey: n => n % 2 }
    })
    const [map, mark] = [mapWith({ map: n => sleep(n).then(() => n) }), markOf()]
    t.deepEqual(await run([30, 11, 20, mark, 1], map), [...expected, mark, 1])
  })
}

test('a reader that is behind, or the capacity, pushes the source back (SPEC P4)', async t => {
  const { time, mapWith } = await open(t, { capacity: 10, order: 'any' })
  const [unread, stuck] = [mapWith(), mapWith({ map: () => new Promise(() => {}) })]
  for (const map of [unread, stuck]) Readable.from(numbersBelow(1000)).pipe(map)
  await time.advance(10_000)
  t.true(unread.counts.mapped <= 10 + unread.readableHighWaterMark)
  t.is(stuck.counts.inFlight, 10)
  t.is((await time.wait(through(unread))).length, 1000)
  stuck.destroy()
})

test('a miss may be an error, which onFailed may take', async t => {
  const { run, mapWith } = await open(t, { miss: 'error' })
  await t.throwsAsync(run([1, 100]), { code: 'NOT_FOUND' })
  t.deepEqual(await run([100, 1], mapWith({ onFailed: ({ code }) => code })), ['NOT_FOUND', 1])
})

test('a lookup is tried again, and fails when its attempts are used up', async t => {
  const { cluster: { network }, time, run, mapWith } = await open(t, { timeoutMs: 500 })
  const map = mapWith()
  network.setFaults({ loss: 1 })
  const results = through([1], map)
  await time.until(() => map.counts.retries > 0, 'a retry')
  network.setFaults({ loss: 0 })
  t.deepEqual(await time.wait(results), [1])
  network.setFaults({ loss: 1 })
  await t.throwsAsync(run([1]), { code: 'TIMEOUT' })
})

for (const near of [false, true]) {
  test(`a key is loaded once and written back, with near: ${near} (SPEC P5)`, async t => {
    const { run, mapWith, sleep, time, cache } = await open(t, { capacity: 7, near })
    const map = mapWith({ load: () => sleep(50).then(() => ({ n: 'loaded' })) })
    t.deepEqual(new Set(await run(new Array(100).fill(500), map)), new Set(['loaded']))
    t.is(map.counts.loads, 1)
    t.deepEqual(await time.wait(cache.get('k500')), { n: 'loaded' })
  })
}

test('a write or a delete during a load wins over it (SPEC P5)', async t => {
  const { run, mapWith, sleep, time, cache } = await open(t)
  const load = async (key: string) => {
    await sleep(5)
    await (key === 'k500' ? cache.put(key, { n: 'written' }) : cache.delete(key))
    return { n: 'old' }
  }
  await run([500, 501], mapWith({ load }))
  t.deepEqual(await time.wait(cache.getMany(['k500', 'k501'])), [{ n: 'written' }, undefined])
})

test('an event wins over a loaded record, however late it comes (SPEC P5)', async t => {
  const { run, time, cache } = await open(t, { load: () => ({ n: 'loaded' }) })
  const at = time.wallMs() - 3_600_000
  await time.wait(cache.delete('k502', { at: at - 1 }))
  t.deepEqual(await run([500, 501, 502]), ['loaded', 'loaded', 'loaded'])
  await time.wait(cache.put('k500', { n: 'event' }, { at }))
  await time.wait(cache.delete('k501', { at }))
  await time.wait(cache.put('k502', { n: 'event' }, { at }))
  t.deepEqual(await time.wait(cache.getMany(['k500', 'k501', 'k502'])), [{ n: 'event' }, undefined,
    { n: 'event' }])
})

for (const pauseMs of [0, 5000, 20 * 60_000]) {
  test(`a load is stored ${pauseMs} ms after a delete or an expiry (SPEC P5)`, async t => {
    const { run, time, cache, mapWith } = await open(t, { load: () => ({ n: 'loaded' }) })
    const isStored = async (): Promise<void> => {
      const map = mapWith({ ttlMs: 1000 })
      await run([1, 500], map)
      await time.advance(500)
      t.like(map.counts, { loads: 2, failedWriteBacks: 0 })
      t.deepEqual(await time.wait(cache.getMany(['k1', 'k500'])), [{ n: 'loaded' }, {
        n: 'loaded'
      }])
    }
    await time.wait(cache.delete('k1'))
    await time.advance(pauseMs)
    await isStored()
    await time.advance(600 + pauseMs)
    await isStored()
  })
}

test('a load that hangs is ended by its signal, and tried again', async t => {
  const signals: AbortSignal[] = []
  const { run } = await open(t, {
    load: (_, { signal }) => new Promise(() => signals.push(signal))
  })
  await t.throwsAsync(run([500]), { code: 'TIMEOUT', message: /loading k500/ })
  t.deepEqual(signals.map(({ aborted }) => aborted), [true, true, true])
})

test('a near cache answers, until its record changes', async t => {
  const { time, cache, mapWith } = await open(t, { near: true })
  const [map, results] = [mapWith(), [] as unknown[]]
  map.on('data', result => results.push(result))
  for (const n of [1, 1, 'changed']) {
    if (n !== 1) await time.wait(cache.put('k1', { n }))
    await time.advance(1000)
    map.write(1)
    await time.advance(100)
  }
  t.deepEqual([results, map.counts.nearHits], [[1, 1, 'changed'], 1])
  map.destroy()
})

test('an item may ask a query', async t => {
  const caches = { offers: { shards: 4, indexes: { sku: 'equality' } } } as const
  const node = await openNode({ cluster: 'query', caches })
  t.teardown(() => node.close())
  const offers = node.cache('offers')
  await offers.putMany(numbersBelow(9).map(n => [`k${n}`, { sku: n % 3 }]))
  const map = new AsyncMap(offers, {
    where: (sku: number) => ({ sku }),
    map: (_, all) => all.length
  })
  t.deepEqual(await through([0, 5], map), [3, 0])
})

test('a write wins that comes while the miss is on its way (SPEC P5)', async t => {
  const { cluster, time, cache, mapWith } = await open(t, { load: () => ({ n: 'old' }) })
  const getMany = cache.getMany.bind(cache)
  cache.getMany = async keys => {
    const records = await getMany(keys)
    await pause(time.ports('test').timers, 5)
    await cluster.cache('a').put('k500', { n: 'new' })
    await pause(time.ports('test').timers, 5)
    return records
  }
  await time.wait(through([500], mapWith()))
  t.deepEqual(await time.wait(cache.get('k500')), { n: 'new' })
})

test('a loaded record is frozen, because items share it', async t => {
  const { run } = await open(t, {
    load: () => ({ list: [1] }),
    map: (_, record) => [record, record?.['list']].every(it => Object.isFrozen(it))
  })
  t.deepEqual(await run([500]), [true])
})

test('a closed cache ends the stream, whatever onFailed says', async t => {
  const { cluster, run, mapWith } = await open(t, { onFailed: () => {} })
  const map = mapWith()
  await cluster.close('own')
  await t.throwsAsync(run([1], map), { code: 'CLOSED' })
})
