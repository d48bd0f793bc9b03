/** Whom a node fetches from, when it joins and when it repairs. */
import test, { type ExecutionContext } from 'ava'
import { MAX_BATCHES_TO_REPEAT } from '../../../replication/repair/repair-scheduler.js'
import { crossesZones, hasRecords, keysOf, startZones, type ZonedCluster } from './zoned-cluster.js'

const KEYS = keysOf(200)
const SHAPE = { groups: 16, shards: 16, faults: { delayMs: [1, 5] }, seed: 1 } as const

/** The nodes that sent records to this one, and how much they sent for each byte that it lacked. */
function sentTo (cluster: ZonedCluster, node: string, keys = KEYS) {
  const sent = cluster.fetches.filter(each => each.by === node && hasRecords(each))
  const perByte = cluster.fetchedBytes(({ by }) => by === node) / cluster.bytesAt([node], keys)
  const from = [...new Set(sent.map(each => each.from))].sort()
  return { from, isOnce: perByte >= 1 && perByte <= 1.2 }
}

async function joining (t: ExecutionContext, names: string[], replicas: number, node: string) {
  const cluster = await startZones(t, names, { ...SHAPE, replicas })
  // Each replica has published something, which the new node has to catch up with.
  for (const name of names) await cluster.write(cluster.cache(name), KEYS)
  await cluster.untilSettled()
  cluster.fetches.length = 0
  await cluster.start(node)
  await cluster.untilSettled()
  return sentTo(cluster, node)
}

test('a new node fetches from the node of its zone that it relieves (SPEC R41)', async t => {
  t.deepEqual(await joining(t, ['a1', 'b1', 'c1'], 3, 'c2'), { from: ['c1'], isOnce: true })
})

test('a new node fetches from its host before its zone (SPEC R41)', async t => {
  t.deepEqual(await joining(t, ['a1', 'c1', 'c2'], 4, 'c2x'), { from: ['c2'], isOnce: true })
})

test('equally near replicas share what a new node fetches (SPEC R41)', async t => {
  t.deepEqual(await joining(t, ['a1', 'c1', 'c2'], 4, 'c3'), { from: ['c1', 'c2'], isOnce: true })
})

test('a new node does not wait for a near replica that has died (SPEC R41)', async t => {
  const cluster = await startZones(t, ['a1', 'c1'], { ...SHAPE, replicas: 3 })
  await cluster.write(cluster.cache('a1'), KEYS)
  cluster.network.partition('c2', 'c1', 'one-way') // c1 is heard, and answers nothing
  await cluster.start('c2')
  cluster.kill('c1')
  await cluster.untilSettled()
  t.deepEqual(sentTo(cluster, 'c2'), { from: ['a1'], isOnce: true })
})

/** c2 hears nothing of a1 for less than the failure timeout, while a1 takes writes. */
async function missing (t: ExecutionContext, names: string[], batches: number) {
  const cluster = await startZones(t, names, { ...SHAPE, groups: 1, replicas: names.length })
  await cluster.write(cluster.cache('a1'), ['first'])
  await cluster.untilSettled()
  cluster.fetches.length = 0
  cluster.network.partition('a1', 'c2', 'one-way')
  const keys = keysOf(batches)
  for (const key of keys) {
    void cluster.cache('a1').put(key, { value: key.padEnd(500, '.') })
    await cluster.time.advance(15)
  }
  return { cluster, keys }
}

const MANY = MAX_BATCHES_TO_REPEAT * 2

test('a long gap is repaired from a near replica, and crosses no zone (SPEC R41)', async t => {
  const { cluster, keys } = await missing(t, ['a1', 'b1', 'c1', 'c2'], MANY)
  cluster.network.heal()
  await cluster.untilSettled()
  await cluster.time.advance(3000)
  t.deepEqual(sentTo(cluster, 'c2', keys), { from: ['c1'], isOnce: true })
  t.is(cluster.node('c2').status().caches['prices']?.lag, 0, 'the gap is closed')
})

test('a short gap is repaired by its author, in one round trip (SPEC R41)', async t => {
  const { cluster } = await missing(t, ['a1', 'b1', 'c1', 'c2'], 3)
  cluster.network.heal()
  await cluster.write(cluster.cache('a1'), ['shows the gap'])
  await cluster.untilSettled()
  t.deepEqual(cluster.fetches.map(({ from, op }) => [from, op]), [['a1', 'resend']])
})

test('what only digests show comes once, from the nearest replica (SPEC R41)', async t => {
  const { cluster, keys } = await missing(t, ['a1', 'b1', 'b2', 'c1', 'c2'], MANY)
  cluster.kill('a1')
  await cluster.untilSettled()
  t.deepEqual(sentTo(cluster, 'c2', keys), { from: ['c1'], isOnce: true })
})

test('of equally far replicas one sends what digests show (SPEC R41)', async t => {
  const { cluster, keys } = await missing(t, ['a1', 'b1', 'b2', 'd1', 'c2'], MANY)
  cluster.network.setFaults({ delayMs: [300, 300] }) // each is heard while the first is asked
  cluster.kill('a1')
  await cluster.untilSettled()
  await cluster.time.advance(3000)
  const { from, isOnce } = sentTo(cluster, 'c2', keys)
  t.deepEqual([from.length, isOnce], [1, true])
})

test('a far replica sends what the near one lacks as well (SPEC R41)', async t => {
  const cluster = await startZones(t, ['a1', 'c1', 'c2'], { ...SHAPE, groups: 1, replicas: 3 })
  cluster.network.partition('a1', ['c1', 'c2'], 'one-way')
  for (const key of keysOf(MANY)) await cluster.write(cluster.cache('a1'), [key])
  cluster.network.heal()
  await cluster.untilSettled(5000)
  t.true(cluster.fetchedBytes(crossesZones) > 0)
})
