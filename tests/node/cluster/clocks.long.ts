/** Nodes and clients whose wall clocks are wrong, by minutes and by a day. Time is virtual. */
import test, { type ExecutionContext } from 'ava'
import { pause } from '../../../engine/async/timers.js'
import { MillpondError } from '../../../engine/errors.js'
import type { Cache } from '../../../node/cache/cache.js'
import type { Transport } from '../../../replication/transport/transport.js'
import { Cluster, startCluster } from '../../support/cluster.js'

const MINUTE_MS = 60_000
const DAY_MS = 24 * 60 * MINUTE_MS
const NODES = ['a', 'b', 'c'] as const
const KEYS = Array.from({ length: 40 }, (_, i) => `k${i}`)

async function clusterWith (
  t: ExecutionContext,
  wrong: Readonly<Record<string, number>>
): Promise<Cluster> {
  const cluster = new Cluster(t)
  for (const [name, byMs] of Object.entries(wrong)) cluster.time.setWrong(name, byMs)
  await cluster.start(...NODES)
  await cluster.untilSettled()
  return cluster
}

/** The errors of as many calls, by code and text. */
async function failures (
  cluster: Cluster,
  calls: ReadonlyArray<() => Promise<unknown>>
): Promise<string[]> {
  const failed: string[] = []
  const all = Promise.all(
    calls.map(async call => {
      try {
        await call()
      } catch (error) {
        if (!(error instanceof MillpondError)) throw error
        failed.push(`${error.code} ${error.message}`)
      }
    })
  )
  await cluster.time.wait(all)
  return failed
}

async function readAll (cluster: Cluster, cache: Cache): Promise<unknown[]> {
  return await cluster.time.wait(Promise.all(KEYS.map(async key => (await cache.get(key))?.['n'])))
}

test('a node two minutes slow refuses no healthy write (SPEC T3)', async t => {
  const cluster = await clusterWith(t, { c: -2 * MINUTE_MS })
  const client = await cluster.client('client')
  for (const [n, cache] of [client, cluster.cache('a'), cluster.cache('c')].entries()) {
    const calls = KEYS.map(key => () => cache.put(key, { n }, { ack: 'majority' }))
    t.deepEqual(await failures(cluster, calls), [])
    t.deepEqual(await readAll(cluster, cache), KEYS.map(() => n))
  }
  const at = cluster.time.wallMs()
  const dated = KEYS.map(key => () => client.put(key, { n: 9 }, { at }))
  t.deepEqual(await failures(cluster, dated), [])
})

for (
  const [off, byMs] of [['a day ahead', DAY_MS], ['two minutes slow', -2 * MINUTE_MS]] as const
) {
  test(`a node ${off} ends no record before its time, and each in time (SPEC T3)`, async t => {
    const cluster = await clusterWith(t, { c: byMs })
    const cache = cluster.cache('a')
    const calls = KEYS.map((key, n) => () => cache.put(key, { n }, { ttlMs: 600_000, ack: 'all' }))
    t.deepEqual(await failures(cluster, calls), [])
    await cluster.time.advance(590_000)
    const all = KEYS.map((_, n) => n)
    for (const node of NODES) t.deepEqual(await readAll(cluster, cluster.cache(node)), all, node)
    await cluster.time.advance(11_000)
    for (const node of NODES) {
      t.deepEqual(await readAll(cluster, cluster.cache(node)), KEYS.map(() => undefined), node)
    }
  })
}

test('after a node a day ahead tried to write, writes of others count (SPEC T3, T4)', async t => {
  const cluster = await clusterWith(t, { c: DAY_MS })
  const [cache, wrong] = [cluster.cache('a'), cluster.cache('c')]
  const tried = KEYS.map(key => async () => await wrong.put(key, { n: 'wrong' }))
  const failed = await failures(cluster, tried)
  t.is(failed.length, KEYS.length)
  t.regex(failed[0] ?? '', /VERSION_IN_FUTURE.*clock of c .*86400 s ahead/)
  t.deepEqual(
    await failures(cluster, KEYS.map((key, n) => () => cache.put(key, { n }, { ack: 'majority' }))),
    []
  )
  t.deepEqual(await readAll(cluster, cache), KEYS.map((_, n) => n))
  t.deepEqual(
    await failures(cluster, KEYS.map(key => () => cache.delete(key, { ack: 'majority' }))),
    []
  )
  t.deepEqual(await readAll(cluster, cache), KEYS.map(() => undefined))
  t.deepEqual(
    await failures(cluster, [() => wrong.put('k', { n: 1 }, { at: cluster.time.wallMs() }),
      () => wrong.increment('counter', 'n')]),
    [],
    'writes that do not go by its clock are taken there'
  )
})

test('a process says by how much its clock is off, and when no more (SPEC T5)', async t => {
  const cluster = await clusterWith(t, { c: -2 * MINUTE_MS, client: DAY_MS })
  await cluster.client('client')
  const told = (): Array<readonly [string, string, number, string]> =>
    cluster.events.splice(0).flatMap(({ node, event }) =>
      event.type === 'clock-differs' || event.type === 'clock-agrees'
        ? [[node, event.type, Math.round(event.aheadMs / 1000), event.from] as const]
        : []
    )
  await cluster.time.advance(2000)
  t.deepEqual(told().sort(([a], [b]) => a < b ? -1 : 1), [
    ['c', 'clock-differs', -120, 'the median clock of a, b, c'],
    ['client', 'clock-differs', 86_400, 'the time of a, b, c']
  ])
  cluster.time.setWrong('c', -6000)
  await cluster.time.advance(2 * MINUTE_MS)
  t.deepEqual(told(), [], 'a little is not right yet')
  for (let i = 0; i < 100; i++) {
    cluster.time.setWrong('c', i % 2 === 0 ? 0 : DAY_MS)
    await cluster.time.advance(1000)
  }
  const types = told().map(([node, type]) => `${node} ${type}`)
  t.true(types.length > 0 && types.length <= 2, types.join())
})

test('heartbeats that waited in its socket set no time of a process back (SPEC T3)', async t => {
  const cluster = await startCluster(t, ['a', 'b', 'c'])
  const { time, network, transports } = cluster
  const cache = await cluster.client('still')
  const socket = network.connect('socket')
  const waiting: Array<readonly [subject: string, bytes: Uint8Array]> = []
  const heard = socket.subscribe('mp.test.hb.*', ({ subject, bytes }) => {
    waiting.push([subject, bytes.slice()])
  })
  for (const node of cluster.nodes.keys()) network.partition(node, 'still', 'one-way')
  await time.advance(3000)
  heard.close()
  await time.advance(70_000)
  for (const node of cluster.nodes.keys()) network.partition('socket', node)
  // The answer to a flush comes behind the rest of what has waited.
  const transport = transports.get('still') as Transport
  const flush = transport.flush.bind(transport)
  transport.flush = () => new Promise(() => {})
  for (const [subject, bytes] of waiting) socket.publish(subject, bytes)
  await time.advance(1000)
  t.deepEqual(cluster.eventsOf('clock-differs'), [])
  transport.flush = flush
  network.heal()
  t.deepEqual(await failures(cluster, [() => cache.put('k', { n: 1 })]), [])
})

test('a client two minutes slow reads back what it wrote (SPEC T2)', async t => {
  const cluster = await clusterWith(t, { slow: -2 * MINUTE_MS })
  const calls = KEYS.map((key, n) => () => cluster.cache('a').put(key, { n, m: 1 }, { ack: 'all' }))
  t.deepEqual(await failures(cluster, calls), [])
  const slow = await cluster.client('slow')
  for (const [i, key] of KEYS.entries()) {
    await cluster.time.wait(slow.put(key, { n: i + 100 }))
    t.deepEqual(await cluster.time.wait(slow.get(key)), { n: i + 100, m: 1 })
  }
  await cluster.time.wait(slow.delete('k0'))
  t.is(await cluster.time.wait(slow.get('k0')), undefined)
  await cluster.time.wait(slow.update('k1', fields => ({ n: fields?.['m'] as number })))
  t.deepEqual(await cluster.time.wait(slow.get('k1')), { n: 1, m: 1 })
  await cluster.time.wait(slow.put('ttl', { n: 1 }, { ttlMs: MINUTE_MS }))
  t.deepEqual(await cluster.time.wait(slow.get('ttl')), { n: 1 })
})

test('a write of a client that is ahead gives way to a later one (SPEC T2)', async t => {
  const cluster = await clusterWith(t, { ahead: 50_000, behind: -2 * MINUTE_MS })
  const ahead = await cluster.client('ahead')
  for (const name of ['behind', 'healthy']) {
    const cache = await cluster.client(name)
    const first = KEYS.map(key => () => ahead.put(key, { n: 0, m: 1 }, { ack: 'all' }))
    t.deepEqual(await failures(cluster, first), [])
    // Not awaited one by one: the writes of one process keep their order all the same.
    const writes = KEYS.flatMap((
      key,
      n
    ) => [() => cache.put(key, { n: -1 }), () => cache.put(key, { n: n + 100 })])
    t.deepEqual(await failures(cluster, writes), [])
    t.deepEqual(await readAll(cluster, cache), KEYS.map((_, n) => n + 100), name)
    await cluster.untilSettled() // the puts were only buffered
    for (const node of NODES) {
      t.deepEqual(await readAll(cluster, cluster.cache(node)), KEYS.map((_, n) => n + 100), node)
    }
    t.deepEqual(await failures(cluster, KEYS.map(key => () => ahead.delete(key))), [])
    t.deepEqual(await readAll(cluster, cache), KEYS.map(() => undefined), name)
  }
})

test('an operation counts after a delete that a faster clock dated (SPEC E18, T2)', async t => {
  const cluster = await clusterWith(t, { a: MINUTE_MS / 2 })
  const client = await cluster.client('client')
  const fast = cluster.cache('a')
  const calls = (call: (key: string) => Promise<unknown>) => KEYS.map(key => () => call(key))
  for (const cache of [client, cluster.cache('b'), cluster.cache('c')]) {
    t.deepEqual(await failures(cluster, calls(key => fast.put(key, { m: 1 }))), [])
    t.deepEqual(await failures(cluster, calls(key => fast.delete(key, { ack: 'all' }))), [])
    t.deepEqual(await failures(cluster, calls(key => cache.increment(key, 'n', 5))), [])
    t.deepEqual(await readAll(cluster, cache), KEYS.map(() => 5))
  }
})

test('a record dated far ahead refuses writes, and only that record (SPEC T2)', async t => {
  const cluster = new Cluster(t, { expect: ['clock-ahead'] })
  cluster.time.setWrong('c', DAY_MS)
  await cluster.start('c')
  await cluster.time.wait(cluster.cache('c').put('k', { n: 1 }))
  await cluster.time.wait(cluster.cache('c').delete('gone'))
  await cluster.start('a', 'b')
  await cluster.untilSettled()
  const client = await cluster.client('client')
  for (const cache of [client, cluster.cache('a'), cluster.cache('b')]) {
    const [failed] = await failures(cluster, [() => cache.put('k', { n: 2 })])
    t.regex(
      failed ?? '',
      /^SHADOWED "k": .* 86[34]\d\d[.\d]* s ahead of the (median clock|time) of a, b/
    )
    t.deepEqual(await failures(cluster, [() => cache.put('other', { n: 2 })]), [])
    const [uncounted] = await failures(cluster, [() => cache.increment('gone', 'n')])
    t.regex(uncounted ?? 'reported done', /^SHADOWED "gone": /)
  }
})

test('a node that is back first, a day ahead, ends no record for good (SPEC T3)', async t => {
  const cluster = new Cluster(t)
  await cluster.start('a', 'b')
  await cluster.untilSettled()
  const options = { ttlMs: 60 * MINUTE_MS, ack: { durable: 2 } }
  const calls = KEYS.map((key, n) => () => cluster.cache('a').put(key, { n }, options))
  t.deepEqual(await failures(cluster, calls), [])
  await cluster.close('a')
  await cluster.close('b')
  cluster.time.setWrong('b', DAY_MS)
  await cluster.time.wait((await cluster.startNode('b')).whenReady())
  await cluster.time.advance(5000)
  await cluster.start('a')
  await cluster.untilSettled()
  t.deepEqual(await readAll(cluster, cluster.cache('a')), KEYS.map((_, n) => n))
})

test('a put may lose to a clock that was ahead until a replica is in sync (SPEC T2)', async t => {
  const cluster = new Cluster(t, { expect: ['clock-ahead'] })
  await cluster.start('a', 'b')
  await cluster.untilSettled()
  const put = (node: string, key: string): Promise<void> =>
    cluster.time.wait(cluster.cache(node).put(key, { by: node }, { ack: 'buffered' }))
  await cluster.close('b')
  await cluster.close('a')
  cluster.time.setWrong('a', 50_000)
  await cluster.startNode('a')
  for (const key of ['early', 'late']) await put('a', key)
  await cluster.close('a')
  const b = await cluster.startNode('b')
  await put('b', 'early')
  await cluster.startNode('a')
  await cluster.time.wait(b.whenReady())
  await put('b', 'late')
  t.deepEqual(await cluster.time.wait(cluster.cache('b').get('early')), { by: 'a' })
  t.deepEqual(await cluster.time.wait(cluster.cache('b').get('late')), { by: 'b' })
})

test('a node that stays alone writes down what has expired in the end (SPEC T3)', async t => {
  const cluster = new Cluster(t)
  await cluster.start('a', 'b')
  await cluster.untilSettled()
  await cluster.time.wait(cluster.cache('a').put('k', { n: 1 }, { ttlMs: MINUTE_MS, ack: 'all' }))
  await cluster.close('a')
  await cluster.close('b')
  await cluster.start('b')
  const batches = cluster.cache('b').consume({ group: 'g' })[Symbol.asyncIterator]()
  await cluster.time.wait(batches.next())
  let isTold = false
  const next = batches.next().finally(() => isTold = true)
  await cluster.time.advance(2 * MINUTE_MS)
  t.false(isTold)
  await cluster.time.advance(9 * MINUTE_MS)
  t.true(isTold)
  t.like((await next).value, { changes: [{ key: 'k', deleted: true }] })
})

test('a busy node a day ahead that stalled at its start ends no record (SPEC T3)', async t => {
  const cluster = await startCluster(t, ['a', 'b'])
  const { network, time } = cluster
  const connect = network.connect.bind(network)
  network.connect = (name, options) => {
    const transport = connect(name, options)
    const [subscribe, flush] = [transport.subscribe.bind(transport),
      transport.flush.bind(transport)]
    transport.subscribe = (pattern, onMessage) => {
      if (pattern.includes('.hb.')) time.suspend(name, 4000)
      return subscribe(pattern, onMessage)
    }
    // Answered this late, no flush ends the doubt about the heartbeats that follow a standstill.
    transport.flush = () => flush().then(() => pause(time.ports('network').timers, 1000))
    return transport
  }
  time.setWrong('c', DAY_MS)
  await cluster.startNode('c')
  await cluster.untilSettled()
  const cache = cluster.cache('a')
  const calls = KEYS.map((key, n) => () => cache.put(key, { n }, { ttlMs: 600_000, ack: 'all' }))
  t.deepEqual(await failures(cluster, calls), [])
  await time.advance(5000)
  const all = KEYS.map((_, n) => n)
  for (const node of NODES) t.deepEqual(await readAll(cluster, cluster.cache(node)), all, node)
})
