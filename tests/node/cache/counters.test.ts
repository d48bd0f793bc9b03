/** Counters, sets, maxima and minima under replays, late deletes and faults (SPEC E9, E18, E32). */
import test, { type ExecutionContext } from 'ava'
import { limitsWith } from '../../../engine/limits.js'
import type { Cache } from '../../../node/cache/cache.js'
import { CACHE, Cluster, type ClusterOptions } from '../../support/cluster.js'

const SECOND = 1000
const DAY = 86_400_000
const TIMING = { tombstoneMinAgeMs: SECOND, collectIntervalMs: 500 }
const LIMITS = limitsWith({ retryMarginMs: 2 * SECOND, maxRowsPerSummary: 100 })
/** Longer than a call with its retries, a compaction and the purge of its identities. */
const UNTIL_PURGED = 15 * SECOND

const numbersBelow = (length: number) => Array.from({ length }, (_, n) => n)

async function start (
  t: ExecutionContext,
  names: string[],
  options: ClusterOptions = {},
  config = {}
) {
  const timing = { ...TIMING, ...options.timing }
  const cluster = new Cluster(t, { shards: 2, groups: 1, limits: LIMITS, ...options, timing })
  await Promise.all(names.map(name => cluster.startNode(name, config)))
  await cluster.untilSettled()
  const { time } = cluster
  const client = await cluster.connect('w')
  const cache = client.cache(CACHE)
  return {
    cluster,
    time,
    client,
    cache,
    get: (key = 'k') => time.wait(cache.get(key)),
    now: () => time.wallMs('w'),
    /** In several flushes, so that there is something to compact. */
    each: async (count: number, write: (n: number) => Promise<unknown>) => {
      for (const some of Map.groupBy(numbersBelow(count), n => n % 5).values()) {
        await time.wait(Promise.all(some.map(write)))
      }
    },
    entriesOn: (node: string) => {
      const { shards, topology } = cluster.insides.get(node)?.replicas.get(CACHE)?.replicator ??
        t.fail()
      return [...topology.allShards()].reduce((sum, shard) => {
        const found = shards.at(shard)
        if (found.state === 'absent') return sum
        return sum +
          (found.state === 'resident' ? found.shard : shards.coldMetadata.get(shard).facts)
            .liveEntries
      }, 0)
    },
    /** Stops all nodes, and starts them so much later. */
    restartAfter: async (ms: number) => {
      for (const name of names) cluster.kill(name)
      for (const name of [...names, 'w']) time.setWrong(name, ms)
      await Promise.all(names.map(name => cluster.startNode(name, config)))
      await cluster.untilSettled()
      await time.advance(UNTIL_PURGED)
    }
  }
}

const sell = (cache: Cache) => (n: number) => cache.increment('k', 'n', 1, { id: `order ${n}` })

for (const [where, config] of [['resident', {}], ['cold', { memoryBudgetBytes: 1024 }]] as const) {
  test(`any number of ids count once, for seven days, in a ${where} shard`, async t => {
    const { time, cache, get, each, entriesOn, restartAfter } = await start(
      t,
      ['a', 'b'],
      {},
      config
    )
    await each(1500, sell(cache))
    await time.advance(UNTIL_PURGED * 2)
    t.true(entriesOn('a') < 20 && entriesOn('b') < 20, `${entriesOn('a')}, ${entriesOn('b')}`)
    await restartAfter(6 * DAY)
    await each(1600, sell(cache))
    t.deepEqual(await get(), { n: 1600 })
  })
}

test('increments without an id are compacted into one entry for each node', async t => {
  const { time, cache, get, each, entriesOn } = await start(t, ['a', 'b'])
  await each(3000, n => n % 2 === 0 ? cache.increment('k', 'n') : cache.lowerTo('k', 'first', n))
  await time.advance(UNTIL_PURGED)
  t.deepEqual(await get(), { n: 1500, first: 1 })
  t.true(entriesOn('a') <= 6, String(entriesOn('a')))
})

test('an increment without an id counts once, though its node is killed', async t => {
  const { cluster, time, cache, get } = await start(t, ['a', 'b', 'c'])
  cluster.network.setFaults({ delayMs: [1, 5] })
  const writes = []
  for (const victim of ['a', 'b', 'c']) {
    for (let i = 0; i < 40; i++) {
      writes.push(cache.increment('k', 'n'))
      await time.advance(1)
    }
    cluster.kill(victim)
    await time.wait(Promise.all(writes))
    await time.advance(UNTIL_PURGED)
    await cluster.start(victim)
    await cluster.untilSettled()
  }
  t.deepEqual(await get(), { n: 120 })
})

test('a copy on a node that was away during the compaction does not count again', async t => {
  const timing = { diskLostAfterMs: 2 * SECOND }
  const { cluster, time, cache, get, each, entriesOn } = await start(t, ['a', 'b', 'c'], { timing })
  const [away = '', ...others] = [...new Set([...cluster.replicas(0), 'a', 'b', 'c'])]
  cluster.network.partition([away], [...others, 'w'])
  await time.wait(cluster.cache(away).increment('k', 'n', 1, { id: 'order 7', ack: 'durable' }))
  cluster.kill(away)
  cluster.network.heal()
  await each(50, sell(cache))
  await time.advance(UNTIL_PURGED)
  t.is(entriesOn(others[0] as string), 1)
  await cluster.start(away)
  await cluster.untilSettled()
  t.deepEqual(await get(), { n: 50 })
  t.deepEqual(await cluster.scan(cache, away), new Map([['k', { n: 50 }]]))
})

test('a retry that went to the other side of a long partition does not count again', async t => {
  const timing = { diskLostAfterMs: 2 * SECOND }
  const { cluster, time, cache, get, each } = await start(t, ['a', 'b', 'c'], { timing })
  await each(20, () => cache.increment('k', 'n'))
  // The first replica takes the increment, but nobody on the side of the client learns of it.
  const [one = '', other = ''] = cluster.replicas(0)
  const third = ['a', 'b', 'c'].find(name => name !== one && name !== other) ?? ''
  for (const [taker, away] of [[one, other], [other, one]] as const) {
    cluster.network.partition([taker, third], [away, 'w'], 'one-way')
    cluster.network.partition([away], [taker, third], 'one-way')
    await each(5, () => cache.increment('k', 'n', 1, { timeoutMs: 12 * SECOND }))
    cluster.network.partition([taker, third], ['w'])
    await each(20, () => cluster.cache(taker).increment('k', 'n'))
    await time.advance(2 * UNTIL_PURGED)
    cluster.network.heal()
    await cluster.untilSettled()
    await time.advance(UNTIL_PURGED)
  }
  t.deepEqual(await get(), { n: 70 })
})

test('positions count once in any order, and the highest offset stays for ever', async t => {
  const { time, cache, get, each, restartAfter } = await start(t, ['a', 'b'])
  const at = (partition: number, offset: number) =>
    cache.increment('k', 'n', 1, { position: { source: 'orders', partition, offset } })
  await each(50, n => at(0, 100 - n * 2))
  await time.advance(UNTIL_PURGED)
  await each(100, n => at(0, n + 1))
  t.deepEqual(await get(), { n: 100 }, 'the odd offsets came after higher ones were compacted')
  await time.advance(UNTIL_PURGED)
  await restartAfter(400 * DAY)
  await each(103, n => at(0, n))
  await time.wait(at(1, 5))
  t.deepEqual(await get(), { n: 103 }, 'offsets 101 and 102, and one of another partition')
})

test('a redelivered increment does not revive a deleted record', async t => {
  const { time, cache, get, each } = await start(t, ['a', 'b'])
  await each(2, sell(cache))
  await time.wait(cache.delete('k'))
  for (const waitMs of [0, UNTIL_PURGED]) {
    await time.advance(waitMs)
    await each(2, sell(cache))
    t.is(await get(), undefined)
  }
  await each(3, sell(cache))
  t.deepEqual(await get(), { n: 1 })
})

test('a late delete ends only what is timestamped before it, also after a compaction', async t => {
  const { time, cache, get, each, now } = await start(t, ['a', 'b'])
  const first = now() - 20 * DAY
  await each(20, async day => {
    const at = first + day * DAY
    await cache.increment('k', 'n', 1, { at })
    await cache.raiseTo('k', 'most', 100 - day, { at })
    await cache.lowerTo('k', 'least', day, { at })
    await cache.addToSet('k', 'days', day, { at })
  })
  await time.wait(cache.increment('k', 'n', 1000))
  await time.advance(UNTIL_PURGED)
  await time.wait(cache.delete('k', { at: first + 17 * DAY }))
  const left = { n: 1003, most: 83, least: 17, days: [17, 18, 19] }
  t.deepEqual(await get(), left)
  await time.advance(UNTIL_PURGED)
  await time.wait(cache.increment('k', 'n', 1, { at: first }))
  await time.wait(cache.addToSet('k', 'days', 0, { at: first }))
  t.deepEqual(await get(), left)
})

test('increments after a delete survive a partition', async t => {
  const { cluster, time, get, each } = await start(t, ['a', 'b'])
  await time.wait(cluster.cache('a').increment('k', 'n', 100))
  cluster.network.partition(['a'], ['b'])
  await time.wait(cluster.cache('a').delete('k'))
  await each(10, () => cluster.cache('b').increment('k', 'n'))
  await time.advance(60 * SECOND)
  cluster.network.heal()
  await cluster.untilSettled()
  t.deepEqual(await get(), { n: 10 })
})

test('a delete that is timestamped inside a compacted span is refused', async t => {
  const { time, cache, get, each, now } = await start(t, ['a', 'b'])
  const before = now() - 1
  await each(10, () => cache.increment('k', 'n'))
  await time.advance(10)
  const between = now()
  await time.advance(10)
  await each(10, () => cache.increment('k', 'n'))
  await time.advance(UNTIL_PURGED)
  await t.throwsAsync(time.wait(cache.delete('k', { at: between })), {
    code: 'EVENT_TOO_OLD',
    message: /operations on field n from .* are compacted/
  })
  await time.wait(cache.delete('k', { at: before }))
  await time.wait(cache.delete('k', { at: between, ifForgotten: 'take' }))
  t.deepEqual(await get(), { n: 20 })
  await time.wait(cache.delete('k', { at: now() }))
  t.is(await get(), undefined)
})

test('a delete of "now" ends the increment that was called just before it', async t => {
  const { time, cache, get, now } = await start(t, ['a', 'b'])
  await time.wait(Promise.all([cache.increment('k', 'n'), cache.delete('k', { at: now() })]))
  t.is(await get(), undefined)
})

for (const [where, config] of [['resident', {}], ['cold', { memoryBudgetBytes: 1024 }]] as const) {
  test(`each increment with ttlMs leaves the sum by itself, in a ${where} shard`, async t => {
    const { time, cache, get, each, now } = await start(t, ['a', 'b'], {}, config)
    const abort = new AbortController()
    let last: unknown
    const consuming = (async () => {
      for await (const { changes } of cache.consume({ group: 'g', signal: abort.signal })) {
        last = changes.at(-1) ?? last
      }
    })()
    const at = now()
    const sale = (n: number) =>
      cache.increment('k', 'n', 1, { id: `${n}`, at, ttlMs: (1 + n % 2) * 30 * SECOND })
    await each(20, sale)
    await time.advance(29 * SECOND)
    t.like(last, { fields: { n: 20 } })
    await time.advance(SECOND)
    t.deepEqual(await get(), { n: 10 })
    await time.advance(UNTIL_PURGED)
    t.like(last, { fields: { n: 10 } })
    await time.advance(2 * UNTIL_PURGED)
    t.like(last, { deleted: true })
    await each(20, sale)
    t.is(await get(), undefined)
    abort.abort()
    await time.wait(consuming)
  })
}

test('the position of a put orders events of equal time, whenever they come', async t => {
  const { time, cache, get, now, restartAfter } = await start(t, ['a', 'b'])
  const [at, called] = [now() - DAY, now()]
  const put = (offset: number) =>
    time.wait(cache.put('k', { price: offset }, { at, position: { source: 'prices', offset } }))
  for (const offset of [1, 2, 1]) await put(offset)
  await restartAfter(0)
  await put(0)
  t.deepEqual(await get(), { price: 2 })
  const first = async () => {
    for await (
      const { changes } of cache.consume({ group: 'g', from: new Date(called - SECOND) })
    ) {
      if (changes.length > 0) return changes[0]
    }
    return undefined
  }
  t.like(await time.wait(first()), { key: 'k' }, 'it was written today')
})

test('a position orders an unset and a delete among puts of equal time', async t => {
  const { time, cache, get, now } = await start(t, ['a', 'b'])
  const at = now()
  const placed = (offset: number) => ({ at, position: { source: 'prices', offset } })
  await time.wait(cache.put('k', { a: 1, b: 1 }, placed(1)))
  await time.wait(cache.put('k', { c: 3, d: 3 }, placed(3)))
  await time.wait(cache.put('k', { c: 5 }, placed(5)))
  await time.wait(cache.unset('k', ['c', 'd'], placed(4)))
  await time.wait(cache.delete('k', placed(2)))
  t.deepEqual(await get(), { c: 5 })
  t.throws(() => cache.delete('k', { position: placed(6).position }), { message: /needs `at`/ })
})

test('a position decides also between puts of "now" that follow another write', async t => {
  const { time, cache, get, now } = await start(t, ['a', 'b'])
  const at = now()
  const put = (offset: number) =>
    cache.put('k', { price: offset }, { at, position: { source: 'prices', offset } })
  await time.wait(Promise.all([put(2), cache.increment('k', 'n'), put(1)]))
  t.deepEqual(await get(), { price: 2, n: 1 })
})

test('an old put with a position that has expired hides older events', async t => {
  const { time, cache, get, now } = await start(t, ['a', 'b'])
  const [at, position] = [now() - 30 * DAY, { source: 'prices', offset: 7 }]
  await time.wait(cache.put('k', { price: 2 }, { at, position, ttlMs: DAY }))
  await time.advance(UNTIL_PURGED)
  await time.wait(cache.put('k', { price: 1 }, { at: at - DAY }))
  t.is(await get(), undefined)
})

test('an unset counter leaves its record, though it was logged with another', async t => {
  const { time, cache, get } = await start(t, ['a', 'b'])
  await time.wait(Promise.all(['secret', 'n'].map(it => cache.increment('k', it, 1, { id: 'x' }))))
  await time.wait(cache.unset('k', ['secret']))
  await time.advance(UNTIL_PURGED)
  t.notRegex(JSON.stringify(await time.wait(Array.fromAsync(cache.export()))), /secret/)
  await time.wait(cache.increment('k', 'secret', 1, { id: 'x' }))
  t.deepEqual(await get(), { n: 1 })
})

test('an export that ends within a counter imports no part of it', async t => {
  const [from, to] = [await start(t, ['a', 'b']), await start(t, ['a', 'b'])]
  const exported = () => from.time.wait(Array.fromAsync(from.cache.export()))
  await from.each(10, sell(from.cache))
  const cut = (await exported()).slice(0, 5)
  await t.throwsAsync(to.time.wait(to.cache.import(cut)), { message: /truncated/ })
  await from.time.advance(UNTIL_PURGED)
  t.like(await to.time.wait(to.cache.import(await exported())), { leftOut: 0 })
  t.deepEqual(await to.get(), { n: 10 })
})

test('a wrong position is refused at once', async t => {
  const { cache } = await start(t, ['a'], { replicas: 1 })
  const position = { source: 's', offset: 1 }
  t.throws(() => cache.put('k', { a: 1 }, { position }), { message: /needs `at`/ })
  t.throws(() => cache.increment('k', 'n', 1, { position, id: 'x' }), { message: /not both/ })
  for (const offset of ['7', -1, 0.5, undefined] as unknown as number[]) {
    t.throws(() => cache.increment('k', 'n', 1, { position: { ...position, offset } }), {
      message: /position.offset must be an integer from 0 up/
    })
  }
  t.throws(() => cache.put('k', { a: 1 }, { at: 5, position: { ...position, offset: 2 ** 48 } }), {
    code: 'LIMIT_EXCEEDED'
  })
})

test('a counter stays within the safe integers', async t => {
  const { time, cache, get, each } = await start(t, ['a'], { replicas: 1 })
  for (let i = 0; i < 2; i++) {
    await time.wait(cache.increment('k', 'n', Number.MAX_SAFE_INTEGER - 100, { id: 'most' }))
  }
  await each(100, sell(cache))
  await t.throwsAsync(time.wait(cache.increment('k', 'n')), { code: 'LIMIT_EXCEEDED' })
  t.deepEqual(await get(), { n: Number.MAX_SAFE_INTEGER })
})

test('an export keeps ids and dates, and can be imported twice', async t => {
  const from = await start(t, ['a', 'b'])
  const to = await start(t, ['a', 'b'], { shards: 3 })
  const first = from.now() - DAY
  const sale = (cache: Cache) => (n: number) =>
    cache.increment('k', 'n', 1, { id: `${n}`, at: first + n })
  await from.each(200, sale(from.cache))
  await from.time.advance(UNTIL_PURGED)
  await from.each(300, sale(from.cache))
  const items = await from.time.wait(Array.fromAsync(from.cache.export()))
  for (let i = 0; i < 2; i++) t.like(await to.time.wait(to.cache.import(items)), { leftOut: 0 })
  t.deepEqual(await to.get(), { n: 300 })
  await to.time.advance(UNTIL_PURGED)
  await to.each(310, sale(to.cache))
  t.deepEqual(await to.get(), { n: 310 })
  await to.time.wait(to.cache.delete('k', { at: first + 110 }))
  t.deepEqual(await to.get(), { n: 200 })
})

test('summaries and ids hold through a split and a merge of shards', async t => {
  const { cluster, time, client, cache, each } = await start(t, ['a', 'b'])
  const keys = numbersBelow(12).map(n => `k${n}`)
  const sellAll = (count: number) =>
    each(
      count,
      n => Promise.all(keys.map(key => cache.increment(key, 'n', 1, { id: `${n}` })))
    )
  let count = 0
  for (
    const change of [() => client.split(CACHE, 4), () => client.merge(CACHE, 2),
      () => Promise.resolve()]
  ) {
    await sellAll(count += 10)
    await time.advance(UNTIL_PURGED)
    await sellAll(count += 5)
    await time.wait<unknown>(change())
    await time.advance(UNTIL_PURGED)
  }
  for (const node of ['a', 'b']) {
    const records = Object.fromEntries(await cluster.scan(cache, node))
    t.deepEqual(records, Object.fromEntries(keys.map(key => [key, { n: count }])))
  }
})
