/** Writes with and without an event time, side by side, with default settings. */
import test, { type ExecutionContext } from 'ava'
import { connect, createNetwork, openNode, type Cache } from '../../../index.js'
import { startCluster } from '../../support/cluster.js'

/** Two nodes and a client, on virtual time. */
async function open (t: ExecutionContext) {
  const cluster = await startCluster(t, ['a', 'b'])
  const caches = [await cluster.client('own'), cluster.cache('a'), cluster.cache('b')] as const
  return { cluster, time: cluster.time, caches }
}

/** A client and a node, on the real clock, which has fractions of a millisecond. */
async function openReal (t: ExecutionContext) {
  const network = createNetwork()
  const node = await openNode({ cluster: 'times', caches: { c: {}, other: {} } }, { network })
  t.teardown(() => node.close())
  const client = await connect({ cluster: 'times' }, { network })
  t.teardown(() => client.close())
  return [client, node]
}

/** How many of 20 events lose to a write without event time that came 200 ms before them. */
async function lostEvents (
  { time, caches }: Awaited<ReturnType<typeof open>>,
  prefix: string
): Promise<number> {
  let lost = 0
  for (let i = 0; i < 20; i++) {
    const [key, cache] = [`${prefix}${i}`, caches[i % caches.length] as Cache]
    await time.wait(cache.put(key, { n: 'old' }, { ack: 'all' }))
    await time.advance(200)
    await time.wait(caches[0].put(key, { n: 'new' }, { at: time.wallMs(), ack: 'all' }))
    if ((await time.wait(cache.get(key)))?.['n'] !== 'new') lost++
  }
  return lost
}

test('a write over a future event makes no event of another key lose (SPEC T2)', async t => {
  const opened = await open(t)
  const { time, caches } = opened
  for (const [i, cache] of caches.entries()) {
    const key = `ahead ${i}`
    await time.wait(cache.put(key, { n: 1 }, { at: time.wallMs() + 50_000, ack: 'all' }))
    await time.wait(cache.put(key, { n: 2 }, { ack: 'all' }))
    t.deepEqual(await time.wait(cache.get(key)), { n: 2 })
    t.is(await lostEvents(opened, `${i} `), 0)
  }
})

test('a writer with a fast clock makes no event of another key lose (SPEC T2)', async t => {
  const opened = await open(t)
  opened.time.setWrong('fast', 50_000)
  const fast = await opened.cluster.client('fast')
  await opened.time.wait(fast.put('ahead', { n: 1 }, { ack: 'all' }))
  t.is(await lostEvents(opened, 'k'), 0)
})

test('a future event does not affect the same key in another cache (SPEC T2)', async t => {
  for (const [i, process] of (await openReal(t)).entries()) {
    const [cache, other, key] = [process.cache('c'), process.cache('other'), `k${i}`]
    await cache.put(key, { n: 1 }, { at: Date.now() + 50_000 })
    await cache.put(key, { n: 2 })
    await other.put(key, { n: 1 })
    await other.put(key, { n: 2 }, { at: Date.now() + 1000 })
    t.deepEqual(await other.get(key), { n: 2 })
  }
})

test('an event of new Date() wins over the write just before it (SPEC T6)', async t => {
  for (const [who, process] of (await openReal(t)).entries()) {
    const cache = process.cache('c')
    const wrong: string[] = []
    for (let i = 0; i < 200; i++) {
      const key = `${who} ${i % 2 === 0 ? i : 'hot'}`
      await cache.put(key, { n: 'a' })
      await cache.put(key, { n: 'b' }, { at: new Date() })
      if ((await cache.get(key))?.['n'] !== 'b') wrong.push(`put ${i}`)
      await cache.put(key, { n: 'c' })
      if ((await cache.get(key))?.['n'] !== 'c') wrong.push(`plain put ${i}`)
      await cache.delete(key, { at: Date.now() })
      if (await cache.has(key)) wrong.push(`delete ${i}`)
      await cache.putMany([['first', { n: 'd' }], [key, { n: 'd' }]])
      await cache.patch(key, { n: { value: 'e', at: new Date() } })
      if ((await cache.get(key))?.['n'] !== 'e') wrong.push(`patch ${i}`)
    }
    t.deepEqual(wrong, [])
  }
})

test('events that follow a write keep their order, also on a slow clock (SPEC T6)', async t => {
  const { cluster, time } = await open(t)
  time.setWrong('slow', -60)
  const cache = await cluster.client('slow')
  await time.advance(3000)
  const now = (): number => Math.floor(time.wallMs('slow'))
  const after = async (n: string, at: number): Promise<unknown> => {
    await time.wait(cache.put('k', { n }, { at, ack: 'all' }))
    return (await time.wait(cache.get('k')))?.['n']
  }
  const before = now() - 1
  await time.wait(cache.put('k', { n: 'plain' }))
  await time.advance(2)
  const at = now()
  t.is(await after('older than the write', before), 'plain')
  t.is(await after('first', at), 'first')
  await time.wait(cache.put('k', { other: 1 }))
  await time.advance(5000)
  t.is(await after('same time', at), 'same time')
  t.is(await after('newer', at + 2), 'newer')
  t.is(await after('late', at + 1), 'newer')
})

for (const behindMs of [500, 30_000, 300_000]) {
  test(`an event of now wins over the last write, ${behindMs} ms behind (SPEC T6)`, async t => {
    const { cluster, time } = await open(t)
    time.setWrong('slow', -behindMs)
    const cache = await cluster.client('slow')
    await time.advance(3000)
    const keys = Array.from({ length: 1500 }, (_, i) => `k${i}`)
    await time.wait(Promise.all(keys.map(async key => {
      await cache.put(key, { n: 'a' })
      await cache.put(key, { n: 'b' }, { at: Math.floor(time.wallMs('slow')) })
    })))
    t.deepEqual(await time.wait(cache.getMany(keys)), keys.map(() => ({ n: 'b' })))
  })
}

test('an event of now wins over an own write above a fast clock (SPEC T6)', async t => {
  const { cluster, time, caches } = await open(t)
  time.setWrong('fast', 5000)
  const fast = await cluster.client('fast')
  for (const [i, cache] of caches.entries()) {
    const key = `k${i}`
    await time.wait(fast.put(key, { n: 'fast' }))
    await time.wait(cache.put(key, { n: 'a' }))
    await time.wait(cache.put(key, { n: 'b' }, { at: Math.floor(time.wallMs()) }))
    t.deepEqual(await time.wait(cache.get(key)), { n: 'b' })
  }
})

test('an event time in seconds is refused by every write (SPEC T7)', async t => {
  const { time, caches: [cache] } = await open(t)
  const seconds = time.wallMs() / 1000
  for (const at of [seconds, Math.floor(seconds), new Date(seconds)]) {
    const calls = [
      () => cache.put('k', { n: 1 }, { at }),
      () => cache.putMany([['k', { n: 1 }]], { at }),
      () => cache.replace('k', { n: 1 }, { at }),
      () => cache.patch('k', { m: { value: 1 }, n: { value: 1, at } }),
      () => cache.unset('k', ['n'], { at }),
      () => cache.delete('k', { at }),
      () => cache.update('k', () => ({ n: 1 }), { at })
    ]
    for (const call of calls) {
      t.throws(() => void call(), { code: 'VALUE_REFUSED', message: /seconds.*2024-01-01.*1000/ })
    }
  }
  t.false(await time.wait(cache.has('k')))
  for (const at of [0, 1000, Date.UTC(1971, 0, 1)]) await time.wait(cache.put('k', { at }, { at }))
  t.deepEqual(await time.wait(cache.get('k')), { at: Date.UTC(1971, 0, 1) })
})
