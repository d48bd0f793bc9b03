/** Writes of one process to one record, not awaited: they count in the order of the calls. */
import { isDeepStrictEqual } from 'node:util'
import test, { type ExecutionContext } from 'ava'
import { connect, createNetwork, openNode, type Cache, type Fields, type MillpondError,
  type WriteOptions } from '../../../index.js'
import { intervals } from '../../../engine/timing.js'
import { SimRandom } from '../../../verification/sim/random.js'
import { startCluster } from '../../support/cluster.js'
import { describeSeed, pickSeed } from '../../support/ports.js'
import { RecentAdds } from '../../../node/cache/write-dispatcher.js'

async function openCaches (t: ExecutionContext): Promise<Cache[]> {
  const network = createNetwork()
  const caches = { c: { shards: 4, replicas: 1 } } as const
  const node = await openNode({ cluster: 'order', name: 'a', caches }, { network })
  t.teardown(() => node.close())
  const client = await connect({ cluster: 'order' }, { network })
  t.teardown(() => client.close())
  return [client.cache('c'), node.cache('c')]
}

const AHEAD_MS = 2000

/** The record is timestamped ahead of every clock before, so that each call is restamped. */
const CASES: ReadonlyArray<{
  readonly before: (cache: Cache, key: string, at: number) => Promise<unknown>,
  readonly calls: (cache: Cache, key: string, at: number) => Array<Promise<unknown>>,
  readonly after: Fields | undefined
}> = [
  {
    before: (cache, key, at) => cache.put(key, { price: 1, old: 1 }, { at }),
    calls: (cache, key) => [cache.delete(key), cache.put(key, { price: 2 })],
    after: { price: 2 }
  },
  {
    before: (cache, key, at) => cache.delete(key, { at }),
    calls: (cache, key) => [cache.replace(key, { price: 2 }), cache.put(key, { stock: 3 })],
    after: { price: 2, stock: 3 }
  },
  {
    before: (cache, key, at) => cache.delete(key, { at }),
    calls: (cache, key) => [cache.replace(key, { price: 2 }), cache.increment(key, 'n')],
    after: { price: 2, n: 1 }
  },
  {
    before: (cache, key, at) => cache.put(key, { n: 1, price: 1 }, { at }),
    calls: (cache, key) => [cache.unset(key, ['n']), cache.increment(key, 'n', 5)],
    after: { price: 1, n: 5 }
  },
  {
    before: (cache, key, at) => cache.put(key, { price: 1 }, { at }),
    calls: (cache, key, at) => [cache.put(key, { price: 2 }), cache.delete(key, { at: at + 500 })],
    after: undefined
  }
]

test('an event ends no operation that was called after its reset, held back or not', async t => {
  for (const [i, cache] of (await openCaches(t)).entries()) {
    const calls = (key: string): Array<() => Promise<unknown>> => [
      () => cache.unset(key, ['n']),
      () => cache.increment(key, 'n', 10),
      () => cache.delete(key, { at: Date.now() - AHEAD_MS })
    ]
    for (let round = 0; round < 20; round++) {
      const [awaited, other] = [`${i} ${round} awaited`, `${i} ${round}`]
      await cache.put(awaited, { n: 1 })
      await cache.put(other, { n: 1 })
      for (const call of calls(awaited)) await call()
      await Promise.all(calls(other).map(call => call()))
      t.deepEqual(await cache.get(other), await cache.get(awaited), other)
    }
  }
})

test('writes that are not awaited count in the order of their calls (SPEC T2)', async t => {
  for (const [i, cache] of (await openCaches(t)).entries()) {
    for (const [n, { before, calls, after }] of CASES.entries()) {
      const key = `${i} ${n}`
      const at = Date.now() + AHEAD_MS
      await before(cache, key, at)
      await Promise.all(calls(cache, key, at))
      t.deepEqual(await cache.get(key), after, `case ${n} of ${i === 0 ? 'a client' : 'a node'}`)
    }
  }
})

type Call = (cache: Cache, key: string, i: number, at: number) => Promise<unknown>

/** Removals of elements are left out: docs/failures.md says where they do not keep the order. */
const CALLS: readonly Call[] = [
  (cache, key, i) => cache.put(key, { a: i }),
  (cache, key, i) => cache.put(key, { b: i }),
  (cache, key, i, at) => cache.put(key, { a: i }, { at: at + i }),
  (cache, key, i) => cache.replace(key, { a: i }),
  (cache, key) => cache.unset(key, ['a', 'n']),
  (cache, key) => cache.delete(key),
  (cache, key, i, at) => cache.delete(key, { at: at + i }),
  (cache, key, i) => cache.increment(key, 'n', i),
  (cache, key, i) => cache.addToSet(key, 'tags', [i]),
  (cache, key, i) => cache.raiseTo(key, 'max', i)
]

/** @param sequences gives those for one cache, as places in CALLS */
async function compareWithAwaited (
  t: ExecutionContext,
  sequences: () => number[][]
): Promise<void> {
  /** Later each time: what was read before has moved the clocks on. */
  let at = 0
  for (const [who, cache] of (await openCaches(t)).entries()) {
    for (const [round, calls] of sequences().entries()) {
      const made = async (key: string, isAwaited: boolean): Promise<Fields | undefined> => {
        at = Math.max(at + 10, Date.now() + AHEAD_MS)
        await cache.put(key, { a: 0, b: 0 }, { at })
        const ends = []
        for (const [i, call] of calls.entries()) {
          const end = (CALLS[call] as Call)(cache, key, i + 1, at)
          if (isAwaited) await end
          else ends.push(end)
        }
        await Promise.all(ends)
        return await cache.get(key)
      }
      const name = `${who} ${round}`
      const awaited = await made(`${name} awaited`, true)
      t.deepEqual(await made(name, false), awaited, `calls ${calls.join(', ')} of ${name}`)
    }
  }
}

test('calls in random order come to the same, awaited or not (SPEC T2)', async t => {
  const seed = pickSeed()
  t.log(describeSeed(seed))
  const random = new SimRandom(seed)
  const sequence = (): number[] =>
    Array.from({ length: random.int(2, 4) }, () => random.int(0, CALLS.length - 1))
  await compareWithAwaited(t, () => Array.from({ length: 150 }, sequence))
})

// The event ends while the put before it, restamped, is on its way for the second time.
test('a write between an event of the future and a reset is not refused (SPEC T2)', async t => {
  const [putB, event, replace, remove] = [1, 2, 3, 5]
  await compareWithAwaited(
    t,
    () =>
      [putB, replace, remove].flatMap(third =>
        [replace, remove].map(last => [putB, event, third, last])
      )
  )
})

// A feed that was ahead timestamped every later write of the nodes that heard of it, to any record.
test('an event of the future dates no write to another record (SPEC T2)', async t => {
  const network = createNetwork()
  const caches = { c: { shards: 4, replicas: 2 } } as const
  const nodes = await Promise.all(
    ['a', 'b'].map(name => openNode({ cluster: 'ahead', name, caches }, { network }))
  )
  t.teardown(() => Promise.all(nodes.map(node => node.close())))
  await Promise.all(nodes.map(node => node.whenReady()))
  await nodes[0]?.cache('c').put('of the future', { n: 1 }, { at: Date.now() + 50_000, ack: 'all' })
  for (const [i, node] of nodes.entries()) {
    const cache = node.cache('c')
    await cache.put(`k${i}`, { price: 1 }, { ack: 'all' })
    await cache.put(`k${i}`, { price: 2 }, { at: Date.now() + 1000, ack: 'all' })
    t.deepEqual(await cache.get(`k${i}`), { price: 2 })
  }
})

test('an add is remembered for a moment, and of many the latest ones', t => {
  let nowMs = 0
  const adds = new RecentAdds({ monotonicMs: () => nowMs }, 2)
  const known = (): string => ['a', 'b', 'c'].filter(key => adds.has(key)).join('')
  for (const key of ['a', 'b', 'a', 'c']) adds.note(key)
  t.is(known(), 'ac')
  nowMs = intervals.followMs
  adds.note('a')
  nowMs += 1
  t.is(known(), 'a')
})

test('a lost put is not acknowledged below an earlier one of a fast clock (SPEC T2)', async t => {
  const cluster = await startCluster(t, ['a'], { replicas: 1 })
  const { time, network } = cluster
  time.setWrong('fast', 500)
  const [fast, own] = [await cluster.client('fast'), await cluster.client('own')]
  await time.wait(fast.put('k', { by: 'fast' }))
  network.setFaults({ loss: 1 })
  const refused = t.throwsAsync(own.put('k', { by: 'own' }, { ack: 'buffered' }), {
    code: 'OVERTAKEN'
  })
  await time.advance(1700)
  network.setFaults({ loss: 0 })
  await time.wait(refused)
  await t.throwsAsync(time.wait(own.flush()))
  await time.wait(own.put('k', { by: 'own' }))
  t.deepEqual(await time.wait(fast.get('k')), { by: 'own' })
})

for (const field of ['a', 'b']) {
  test(`a later put of b hides no fast clock's ${field} from a lost put (SPEC T2)`, async t => {
    const cluster = await startCluster(t, ['a'], { replicas: 1 })
    const { time, network } = cluster
    time.setWrong('fast', 500)
    const [fast, own] = [await cluster.client('fast'), await cluster.client('own')]
    await time.wait(fast.put('k', { [field]: 'fast', b: 'fast' }))
    network.setFaults({ loss: 1 })
    const end = own.put('k', { a: 'lost', b: 'lost' }, { ack: 'buffered' })
      .then(() => 'done', (error: unknown) => (error as MillpondError).code)
    await time.advance(1700)
    network.setFaults({ loss: 0 })
    await time.wait(own.put('k', { b: 'later' }))
    t.is(await time.wait(end), 'OVERTAKEN')
    await t.throwsAsync(time.wait(own.flush()))
    t.deepEqual(await time.wait(fast.get('k')), { [field]: 'fast', b: 'later' })
  })
}

/** A call, and what it makes of a record. */
const MODELLED: ReadonlyArray<
  readonly [
    (cache: Cache, key: string, i: number, how: WriteOptions) => Promise<void>,
    (fields: Fields, i: number) => Fields
  ]
> = [
  [(cache, key, i, how) => cache.put(key, { a: i }, how), (old, a) => ({ ...old, a })],
  [(cache, key, i, how) => cache.put(key, { b: i }, how), (old, b) => ({ ...old, b })],
  [(cache, key, i, how) => cache.replace(key, { a: i }, how), (_, a) => ({ a })],
  [(cache, key, _, how) => cache.unset(key, ['a'], how), ({ a: _, ...rest }) => rest],
  [(cache, key, _, how) => cache.delete(key, how), () => ({})]
]

test('writes that miss their write concern keep the order of their calls (SPEC T2)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { replicas: 2 })
  const cache = await cluster.client('own')
  const seed = pickSeed()
  t.log(describeSeed(seed))
  const random = new SimRandom(seed)
  await cluster.close('b')
  await cluster.time.advance(1000)
  async function judge (key: string): Promise<void> {
    const ends = [1, 2, 3, 4].map(async i => {
      const kind = random.int(0, MODELLED.length - 1)
      const [call, model] = MODELLED[kind] as typeof MODELLED[number]
      const changed = await call(cache, key, i, { ack: 'all', timeoutMs: random.int(2, 4) * 1000 })
        .then(() => 'yes', (error: unknown) => (error as MillpondError).changed)
      return { kind, changed, apply: (fields: Fields) => model(fields, i) }
    })
    const calls = await Promise.all(ends)
    let allowed: Fields[] = [{}]
    for (const { changed, apply } of calls) {
      if (changed !== 'no') allowed = [...changed === 'yes' ? [] : allowed, ...allowed.map(apply)]
    }
    const found = { ...await cache.get(key) }
    t.true(allowed.some(each => isDeepStrictEqual(each, found)), JSON.stringify([calls, found]))
  }
  await cluster.time.wait(Promise.all(Array.from({ length: 400 }, (_, i) => judge(`k${i}`))))
  await t.throwsAsync(cluster.time.wait(cache.flush()))
})

test('an event of now stays above the restamped write before it (SPEC T2, T6)', async t => {
  const cluster = await startCluster(t, ['a'], { replicas: 1 })
  const [{ time }, cache] = [cluster, await cluster.client('w')]
  const now = () => Math.floor(time.ports('w').clock.wallMs())
  await time.wait(cache.putMany([['put', { z: 0 }], ['gone', { z: 0 }]], { at: now() + 5000 }))
  await time.wait(Promise.all([
    cache.put('put', { z: 'put' }),
    cache.put('put', { z: 'event' }, { at: now() }),
    cache.put('put', { z: 'old event' }, { at: now() - 1000 }),
    cache.delete('gone'),
    cache.put('gone', { z: 'event' }, { at: now() })
  ]))
  t.deepEqual(await time.wait(cache.getMany(['put', 'gone'])), [{ z: 'event' }, { z: 'event' }])
})

test('a burst on one key outlasts the default timeout while it succeeds (SPEC K14)', async t => {
  const cluster = await startCluster(t, ['a'], { replicas: 1, faults: { delayMs: [50, 50] } })
  const [{ time }, cache] = [cluster, await cluster.client('w')]
  // Each change of the write concern takes a round trip.
  const calls = Array.from({ length: 75 }, (_, n) => [
    cache.put('k', { n }),
    cache.increment('k', 'sum', 1, { ack: 'buffered' })
  ])
  await time.wait(Promise.all(calls.flat()))
  t.deepEqual(await time.wait(cache.get('k')), { n: 74, sum: 75 })
})

test('a key that waits for a missing replica holds up no other key (SPEC K15)', async t => {
  const cluster = await startCluster(t, ['a', 'b'])
  const [{ time }, cache] = [cluster, await cluster.client('w')]
  cluster.kill('b')
  await time.advance(5000)
  const stuck = [cache.put('k', { n: 0 }, { ack: 'all' })]
  for (let n = 1; n <= 5000; n++) stuck.push(cache.put('k', { n }))
  await t.notThrowsAsync(time.wait(cache.put('other', { n: 1 }, { timeoutMs: 1000 })))
  await time.wait(Promise.allSettled(stuck))
})

test('a distant writer is not starved by one on the node (SPEC T2)', async t => {
  const cluster = await startCluster(t, ['a'], { replicas: 1, faults: { delayMs: [5, 5] } })
  const [{ time }, cache] = [cluster, await cluster.client('w')]
  const ends: string[] = []
  cache.put('k', { by: 'far' }).then(() => ends.push('done'), () => ends.push('failed'))
  for (let n = 0; n < 100; n++) {
    await time.wait(cluster.cache('a').put('k', { by: 'near' }, { ack: 'buffered' }))
    await time.advance(2)
  }
  t.deepEqual(ends, ['done'])
})

test('events keep their order with all writes that are restamped (SPEC T2)', async t => {
  const cluster = await startCluster(t, ['a'], { replicas: 1, faults: { delayMs: [15, 15] } })
  const [{ time }, cache] = [cluster, await cluster.client('w')]
  const now = () => Math.floor(time.ports('w').clock.wallMs())
  const keys = ['put', 'gone', 'events']
  const interfere = () => cluster.cache('a').putMany(keys.map(key => [key, { by: 'near' }]))
  await time.wait(cache.put('connected', { n: 1 }))
  const calls = keys.map(key => cache.put(key, { by: 'far' }))
  await time.advance(4)
  const old = now()
  calls.push(interfere())
  await time.advance(6)
  calls.push(
    cache.put('put', { v: 'new' }),
    cache.delete('gone'),
    cache.put('events', { v: 'new' }, { at: now() }),
    ...keys.map(key => cache.put(key, { v: 'old' }, { at: old }))
  )
  await time.advance(28)
  await time.wait(Promise.all([...calls, interfere()]))
  const values = await time.wait(cache.getMany(keys))
  t.deepEqual(values.map(value => value?.v), ['new', undefined, 'new'])
})

test('an event of the future is not raised with a restamped write (SPEC T6)', async t => {
  const cluster = await startCluster(t, ['a'], { replicas: 1 })
  const [{ time }, cache] = [cluster, await cluster.client('w')]
  const now = Math.floor(time.ports('w').clock.wallMs())
  await time.wait(cache.put('k', { s: 0, v: 'newer' }, { at: now + 5000 }))
  await time.wait(Promise.all([
    cache.put('k', { s: 1 }),
    cache.put('k', { v: 'older' }, { at: now + 1000 })
  ]))
  t.deepEqual(await time.wait(cache.get('k')), { s: 1, v: 'newer' })
})

test('a default timeout runs from the last success on its key (SPEC K14)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { faults: { delayMs: [5, 5] } })
  const [{ time }, cache] = [cluster, await cluster.client('w')]
  cluster.kill('b')
  await time.advance(5000)
  const ends: string[] = []
  const calls = [
    cache.put('k', { a: 1 }),
    cache.put('k', { b: 1 }, { ack: 'all', timeoutMs: 30_000 }).catch(() => undefined),
    cache.put('k', { c: 1 }).catch(() => ends.push('failed'))
  ]
  await time.advance(9000)
  t.deepEqual(ends, ['failed'])
  await time.wait(Promise.all(calls))
})

test('a new put does not share the used-up restamps of an earlier one (SPEC K12)', async t => {
  const cluster = await startCluster(t, ['a'], { replicas: 1, faults: { delayMs: [4, 4] } })
  const [{ time }, cache] = [cluster, await cluster.client('w')]
  const near = (key: string) =>
    cluster.cache('a').put(
      key,
      { v: 'near' },
      { at: Math.floor(time.ports('a').clock.wallMs()) + 500, ack: 'buffered' }
    )
  const contest = async (key: string, rejections: number) => {
    const first = cache.put(key, { v: 'first' })
    // The put of another key shares the batch, so it resolves between a rejection and the retry.
    for (let n = 0; n < rejections; n++) await Promise.all([near(key), cache.put('other', { n })])
    await near(key)
    await Promise.all([first, cache.put(key, { v: 'last' })])
    t.deepEqual(await cache.get(key), { v: 'last' }, `after ${rejections} rejections`)
  }
  await time.wait(cache.put('connected', { n: 1 }))
  for (let n = 1; n <= 5; n++) await time.wait(contest(`k${n}`, n))
})

test('the write window also bounds a burst on few keys (SPEC K15)', async t => {
  const cluster = await startCluster(t, ['a'], { replicas: 1, faults: { delayMs: [50, 50] } })
  const [{ time }, cache] = [cluster, await cluster.client('w')]
  const keys = Array.from({ length: 100 }, (_, i) => `k${i}`)
  const sum = async () =>
    (await time.wait(cluster.cache('a').getMany(keys)))
      .reduce((total, record) => total + Number(record?.n ?? 0), 0)
  await time.wait(cache.put('connected', { n: 1 }))
  const calls = keys.flatMap(key => Array.from({ length: 200 }, () => cache.increment(key, 'n', 1)))
  await time.advance(90)
  const inFirstRound = await sum()
  t.true(inFirstRound > 0 && inFirstRound < 10_000, `${inFirstRound} writes`)
  await time.wait(Promise.all(calls))
  t.is(await sum(), 20_000)
})
