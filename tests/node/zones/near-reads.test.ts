/** Which replicas the reads and consumers of clients and nodes ask. */
import test, { type ExecutionContext } from 'ava'
import { intervals } from '../../../engine/timing.js'
import type { Cache } from '../../../node/cache/cache.js'
import { NEAR_AGAIN_MS } from '../../../pubsub/consumer/scope.js'
import { lateHeartbeatMs } from '../../../replication/membership/placement.js'
import { CACHE } from '../../support/cluster.js'
import { keysOf, placeOf, SIX, startZones, type ZonedCluster } from './zoned-cluster.js'

const KEYS = keysOf(64)

async function filled (t: ExecutionContext, names: readonly string[], replicas = 3) {
  const cluster = await startZones(t, names, { replicas, groups: 16, shards: 16, seed: 1 })
  await cluster.write(cluster.cache('a1'), KEYS)
  await cluster.time.advance(intervals.followMs + 1000)
  return cluster
}

/** The nodes that a process asks for all records. */
async function readers (cluster: ZonedCluster, name: string, cache: Cache): Promise<string[]> {
  cluster.requests.length = 0
  for (const key of KEYS) await cluster.time.wait(Promise.resolve(cache.get(key)))
  return Object.keys(cluster.asked(name, 'get')).sort()
}

async function readersFrom (cluster: ZonedCluster, place: object): Promise<string[]> {
  const name = `client${cluster.clients.size}`
  const cache = await cluster.client(name, place)
  await cluster.time.advance(1000)
  return await readers(cluster, name, cache)
}

test('a client reads in its zone, from all nodes there (SPEC R41)', async t => {
  const cluster = await filled(t, SIX)
  t.deepEqual(await readersFrom(cluster, { zone: 'b' }), ['b1', 'b2'])
  const anywhere = await readersFrom(cluster, {})
  t.is(new Set(anywhere.map(node => placeOf(node).zone)).size, 3)
  t.deepEqual(await readersFrom(cluster, { zone: 'elsewhere' }), anywhere)
})

test('a client reads on its host before its zone (SPEC R41)', async t => {
  const cluster = await filled(t, ['a1', 'b1', 'b2'])
  t.deepEqual(await readersFrom(cluster, { zone: 'b', host: 'b2' }), ['b2'])
  t.deepEqual(await readersFrom(cluster, { host: 'b1' }), ['b1'])
  t.deepEqual(await readersFrom(cluster, { zone: 'a', host: 'b1' }), ['a1'])
})

test('a node reads in its zone what it does not hold (SPEC R41)', async t => {
  const cluster = await filled(t, SIX)
  t.deepEqual(await readers(cluster, 'c1', cluster.cache('c1')), ['c2'])
})

test('a near replica is not asked while its heartbeat is late (SPEC R41)', async t => {
  const cluster = await filled(t, ['a1', 'b1', 'c1'])
  const client = await cluster.connect('client', { zone: 'c' })
  await cluster.time.advance(1000)
  cluster.network.partition('c1', 'client')
  await cluster.time.advance(lateHeartbeatMs(client.timing))
  t.deepEqual(await readers(cluster, 'client', client.cache(CACHE)), ['a1', 'b1'])
  t.true(client.nodes.includes('c1'), 'it is still in view')
  cluster.network.heal()
  await cluster.time.advance(client.timing.heartbeatMs * 2)
  t.deepEqual(await readers(cluster, 'client', client.cache(CACHE)), ['c1'])
})

test('a near replica that is not in sync is not asked (SPEC R41)', async t => {
  const cluster = await filled(t, ['a1', 'b1'])
  const client = await cluster.connect('client', { zone: 'c' })
  cluster.network.partition('c1', ['a1', 'b1'], 'one-way')
  await cluster.start('c1')
  await cluster.time.advance(1000)
  t.true(client.nodes.includes('c1'))
  t.deepEqual(await readers(cluster, 'client', client.cache(CACHE)), ['a1', 'b1'])
})

test('a consumer polls in its zone, and goes back there after a restart (SPEC R41)', async t => {
  const cluster = await filled(t, ['a1', 'b1', 'c1'])
  const cache = await cluster.client('client', { zone: 'c' })
  await cluster.time.advance(1000)
  const consumer = cache.consume({ group: 'g' })
  let records = 0
  const reading = (async () => {
    for await (const batch of consumer) records += batch.changes.length
  })()
  const polled = async (): Promise<string[]> => {
    const before = records
    cluster.requests.length = 0
    await cluster.write(cluster.cache('a1'), KEYS)
    await cluster.time.until(() => records >= before + KEYS.length, 'the records')
    await cluster.time.advance(1000)
    return Object.keys(cluster.asked('client', 'poll')).sort()
  }
  await cluster.time.until(() => records === KEYS.length, 'the first records')
  t.deepEqual(await polled(), ['c1'])
  cluster.kill('c1')
  t.deepEqual((await polled()).filter(node => node !== 'c1'), ['a1', 'b1'])
  await cluster.start('c1')
  await cluster.time.advance(NEAR_AGAIN_MS)
  t.deepEqual(await polled(), ['c1'])
  await cluster.time.wait(Promise.all([consumer.return(), reading]))
})
