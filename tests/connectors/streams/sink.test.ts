/** A sink of a client, under each policy of overload. */
import { finished } from 'node:stream/promises'
import test, { type ExecutionContext } from 'ava'
import { Sink, type SinkEvent, type SinkOptions } from '../../../connectors/index.js'
import { MAX_EVENT_BYTES_IN_FLIGHT } from '../../../connectors/streams/sink.js'
import { limits } from '../../../engine/limits.js'
import { startCluster } from '../../support/cluster.js'

async function open (t: ExecutionContext, options: SinkOptions) {
  const cluster = await startCluster(t, ['a'], { replicas: 1 })
  const cache = await cluster.client('far')
  const sink = new Sink(cache, options)
  const ended = finished(sink)
  ended.catch(() => {})
  return {
    cluster,
    cache,
    sink,
    write: (events: readonly SinkEvent[]) => events.map(event => sink.write(event)),
    end: () => {
      sink.end()
      return cluster.time.wait(ended)
    },
    get: (key: string) => cluster.time.wait(cache.get(key))
  }
}

const eventsOf = (count: number, keys: number): SinkEvent[] =>
  Array.from({ length: count }, (_, n) => ({ key: `k${n % keys}`, fields: { n } }))
const NONE = {
  written: 0,
  failed: 0,
  coalesced: 0,
  dropped: 0,
  waiting: 0,
  inFlight: 0,
  retries: 0
}

for (
  const [overload, counts, n] of [
    ['wait', { written: 100 }, 99],
    ['coalesce', { written: 15, coalesced: 85 }, 99],
    ['sample', { written: 10, dropped: 90 }, 9]
  ] as const
) {
  test(`under overload '${overload}' counts each event once (SPEC K11)`, async t => {
    const { sink, write, end, get } = await open(t, { overload, maxInFlight: 10 })
    t.is(write(eventsOf(100, 5)).includes(false), overload === 'wait', 'pushed back')
    await end()
    t.deepEqual(sink.counts, { ...NONE, ...counts })
    t.deepEqual(await get('k4'), { n })
  })
}

test('coalescing keeps the order of feeds, and lets event times decide (SPEC K11)', async t => {
  const { write, end, get } = await open(t, { overload: 'coalesce', maxInFlight: 1 })
  write(eventsOf(1, 1))
  write([{ a: 1 }, { a: 2, b: 2 }, { a: 3 }].map(fields => ({ key: 'feeds', fields })))
  write([5000, 9000, 9000, 7000].map((at, n) => ({ key: 'dated', fields: { n }, at })))
  await end()
  t.deepEqual([await get('feeds'), await get('dated')], [{ a: 3, b: 2 }, { n: 2 }])
})

test('coalescing lets the time and then the offset decide (SPEC K11)', async t => {
  const { sink, write, end, get } = await open(t, { overload: 'coalesce', maxInFlight: 1 })
  write(eventsOf(1, 1))
  const places = [[5000, 1], [9000, 3], [9000, 4], [9000, 2], [7000, 5], [9000, 4]]
  write(places.map(([at, offset = 0]) => (
    { key: 'k', fields: { offset }, at, position: { source: 'log', offset } }
  )))
  await end()
  t.deepEqual([await get('k'), sink.counts.coalesced], [{ offset: 4 }, 4])
})

test('coalescing keeps a smaller number that is dated after a delete (SPEC K11)', async t => {
  const { write, end, get } = await open(t, { overload: 'coalesce', maxInFlight: 1 })
  write(eventsOf(1, 1))
  write([
    { key: 'k', fields: { v: 'old' }, sequence: 9, at: 1000 },
    { key: 'k', deleted: true, at: 2000 },
    { key: 'k', fields: { v: 'new' }, sequence: 1, at: 3000 }
  ])
  await end()
  t.deepEqual(await get('k'), { v: 'new' })
})

test('more keys than may wait push the stream back, and none is lost (SPEC K11)', async t => {
  const { sink, write, end } = await open(t, {
    overload: 'coalesce',
    maxInFlight: 2,
    maxWaiting: 5
  })
  write(eventsOf(40, 40))
  t.like(sink.counts, { inFlight: 2, waiting: 38 })
  t.true(sink.writableNeedDrain)
  await end()
  t.deepEqual(sink.counts, { ...NONE, written: 40 })
})

test('an event that is refused takes the place of no other (SPEC K11)', async t => {
  const failed: unknown[] = []
  const onFailed = (_: Error, event: SinkEvent): void => void failed.push(event)
  const { write, end, get } = await open(t, { overload: 'coalesce', maxInFlight: 1, onFailed })
  const good = { key: 'k', fields: { n: 1 }, at: 1000 }
  const bad = [{ ...good, fields: { n: NaN } }, { ...good, at: 4e12 }, { ...good, ttl: 1 }]
  write([...eventsOf(1, 1), good, ...bad])
  await end()
  t.deepEqual(failed, bad)
  t.deepEqual(await get('k'), { n: 1 })
})

test('a put whose attempts are used up destroys the sink (SPEC K11)', async t => {
  const { cluster, sink, write, end } = await open(t, { timeoutMs: 100, attempts: 3 })
  cluster.network.disconnect('far')
  write(eventsOf(3, 3))
  await t.throwsAsync(end(), { code: 'TIMEOUT' })
  t.false(sink.writableFinished)
  t.is(sink.counts.retries, 2)
})

test('a sink waits while the writes of others fill its cache (SPEC K11)', async t => {
  const { cache, sink, write, end } = await open(t, {})
  for (let n = 0; n < limits.maxWritesInFlight; n++) void cache.put(`other${n}`, { n })
  write(eventsOf(3, 3))
  t.like(sink.counts, { inFlight: 0, waiting: 3 })
  await end()
  t.deepEqual(sink.counts, { ...NONE, written: 3 })
})

test('options that cannot work are refused by name', async t => {
  const { cache } = await open(t, {})
  for (
    const odd of [{ overload: 'drop' }, { maxInFlight: 0 }, { attempts: 0 }, { at: 1 }, {
      ttlMs: -1
    }]
  ) {
    t.throws(() => new Sink(cache, odd as never), { message: RegExp(`^${Object.keys(odd)[0]} `) })
  }
})

test('the events before a bad one are put, and those behind it counted (SPEC K11)', async t => {
  const { sink, write, end } = await open(t, { overload: 'coalesce', maxInFlight: 2 })
  write([...eventsOf(30, 30), { key: '', fields: { n: 1 } }, ...eventsOf(5, 5)])
  await t.throwsAsync(end(), { code: 'VALUE_REFUSED' })
  t.deepEqual(sink.counts, { ...NONE, written: 30, failed: 1, dropped: 5 })
})

test('onFailed is given the event as it was, and is awaited (SPEC K11)', async t => {
  const { cluster, cache, write, end } = await open(t, {
    onFailed: async (_, { key }) => {
      await cache.get(key)
      throw new Error(`no place for ${key}`)
    }
  })
  await cluster.time.wait(cache.increment('counted', 'n'))
  const event = { key: 'counted', fields: { n: 1 } }
  write([event])
  event.key = 'used again'
  await t.throwsAsync(end(), { message: 'no place for counted' })
})

test('large events are pushed back sooner, unless a number was asked for (SPEC K11)', async t => {
  const text = 'x'.repeat(MAX_EVENT_BYTES_IN_FLIGHT / 32)
  for (const [options, inFlight] of [[{}, 32], [{ maxInFlight: 40 }, 40]] as const) {
    const { sink, write, end } = await open(t, options)
    write(eventsOf(70, 70).map(({ key }) => ({ key, fields: { text } })))
    t.like(sink.counts, { inFlight })
    await end()
    t.deepEqual(sink.counts, { ...NONE, written: 70 })
  }
})
