/**
 * A node is back from an outage and hears the others again, but the exchange with them does not
 * come about. However the wait ends, it proves nothing (SPEC R19).
 */
import test, { type ExecutionContext } from 'ava'
import type { Transport } from '../../../replication/transport/transport.js'
import { CACHE, Cluster, startCluster } from '../../support/cluster.js'

const KEYS = Array.from({ length: 60 }, (_, i) => `k${i}`)
const OPTIONS = {
  shards: 8,
  groups: 8,
  seed: 3,
  expect: ['write-failed', 'repair-failed', 'drain-ended', 'data-lost']
} as const

/** Node a is cut off, and the others know. @param joining start before anybody misses it */
async function outage (
  t: ExecutionContext,
  others: string[],
  replicas: number,
  joining: string[] = []
): Promise<Cluster> {
  const cluster = await startCluster(t, ['a', ...others], { ...OPTIONS, replicas })
  cluster.network.disconnect('a')
  await cluster.start(...joining)
  await cluster.time.until(() => heardBy(cluster, 'a') === 0, 'the outage')
  await cluster.time.advance(1000)
  return cluster
}

const heardBy = (cluster: Cluster, name: string): number =>
  cluster.node(name).status().members.length - 1

async function write (cluster: Cluster): Promise<void> {
  const far = await cluster.client('far')
  await cluster.time.wait(Promise.all(KEYS.map(key => far.put(key, { n: 1 }, { ack: 'durable' }))))
  await cluster.time.advance(1000)
}

/** Node a hears so many others, and can fetch nothing. @returns what lets it fetch again */
async function backWithoutExchange (cluster: Cluster, others: number): Promise<() => void> {
  const transport = cluster.transports.get('a') as Transport
  const publish = transport.publish.bind(transport)
  transport.publish = (subject, ...rest) => subject.includes('.ae.') || publish(subject, ...rest)
  cluster.network.reconnect('a')
  await cluster.time.until(() => heardBy(cluster, 'a') === others, 'a to hear the others')
  return () => {
    transport.publish = publish
  }
}

/** Records of which node a says at any time in the next seconds that they do not exist. */
async function everNotFound (cluster: Cluster): Promise<string[]> {
  const cache = cluster.cache('a')
  const missed = new Set<string>()
  for (let look = 0; look < 30; look++) {
    const found = await cluster.time.wait(
      Promise.all(KEYS.map(key => cache.get(key, { timeoutMs: 100 }).catch(() => 'refused')))
    )
    for (const [i, key] of KEYS.entries()) if (found[i] === undefined) missed.add(key)
    await cluster.time.advance(200)
  }
  return [...missed]
}

/** Node a misses nothing while these are away, and has everything once they are back. */
async function waitsFor (t: ExecutionContext, cluster: Cluster, names: string[]): Promise<void> {
  t.deepEqual(await everNotFound(cluster), [])
  t.regex(cluster.node('a').waitsFor ?? '', /^a is waiting for /)
  await cluster.start(...names)
  await cluster.untilSettled()
  t.is((await cluster.scan(cluster.cache('a'))).size, KEYS.length)
}

test('replicas that had started again, and die before the exchange, are waited for', async t => {
  const cluster = await outage(t, ['b', 'c'], 3)
  await write(cluster)
  for (const name of ['b', 'c']) cluster.kill(name)
  await cluster.start('b', 'c')
  // They do not hear a, and so go on waiting for its store: neither is in sync.
  for (const name of ['b', 'c']) cluster.network.partition('a', name, 'one-way')
  const repair = await backWithoutExchange(cluster, 2)
  await cluster.time.advance(1000)
  for (const name of ['b', 'c']) cluster.kill(name)
  cluster.network.heal()
  repair()
  await waitsFor(t, cluster, ['b', 'c'])
})

test('a replica that says goodbye, and could hand nothing over, is waited for', async t => {
  const cluster = await outage(t, ['b'], 2)
  await write(cluster)
  const repair = await backWithoutExchange(cluster, 1)
  await cluster.close('b')
  repair()
  await waitsFor(t, cluster, ['b'])
})

test('a replica that joined meanwhile, and dies before the resync, is waited for', async t => {
  const cluster = await outage(t, ['b'], 2)
  await cluster.start('d')
  await write(cluster)
  cluster.kill('b')
  const repair = await backWithoutExchange(cluster, 1)
  await cluster.time.advance(2000)
  cluster.kill('d')
  repair()
  await waitsFor(t, cluster, ['b', 'd'])
})

test('a node that took placement groups over, and was never heard, is waited for', async t => {
  const cluster = await outage(t, ['b'], 1, ['d'])
  await write(cluster)
  cluster.kill('d')
  cluster.network.reconnect('a')
  await waitsFor(t, cluster, ['d'])
})

test('a restarted replica is fetched from before anything is "not found"', async t => {
  const cluster = await outage(t, ['b'], 2)
  await write(cluster)
  const repair = await backWithoutExchange(cluster, 1)
  await cluster.time.advance(600)
  cluster.kill('b')
  await cluster.startNode('b')
  t.deepEqual(await everNotFound(cluster), [])
  repair()
  await cluster.untilSettled()
  t.is((await cluster.scan(cluster.cache('a'), 'a')).size, KEYS.length)
})

test('a resync after an outage does not count without the roster (SPEC R19)', async t => {
  const cluster = await outage(t, ['b'], 2)
  await write(cluster)
  const transport = cluster.transports.get('a') as Transport
  const publish = transport.publish.bind(transport)
  transport.publish = (subject, bytes, ...rest) =>
    (subject.includes('.ae.') && Buffer.from(bytes).includes('roster')) ||
    publish(subject, bytes, ...rest)
  cluster.network.reconnect('a')
  await cluster.time.advance(10_000)
  t.regex(cluster.node('a').waitsFor ?? '', /^a is still fetching the writes .* that b accepted/)
  transport.publish = publish
  await cluster.untilSettled()
  t.is((await cluster.scan(cluster.cache('a'), 'a')).size, KEYS.length)
})

test('a replica that is back without its disk before the resync is a loss (SPEC R22)', async t => {
  const cluster = await outage(t, ['b'], 2)
  await write(cluster)
  const repair = await backWithoutExchange(cluster, 1)
  cluster.kill('b')
  cluster.disks.delete('b')
  await cluster.startNode('b')
  repair()
  await cluster.forget('b')
  await cluster.untilSettled()
  t.true(cluster.events.some(({ node, event }) => node === 'a' && event.type === 'data-lost'))
})

test('all wait for a node that ended while none of them had the network (SPEC R22)', async t => {
  const cluster = await outage(t, ['b', 'c'], 2)
  for (const name of ['b', 'c']) cluster.network.disconnect(name)
  await cluster.time.until(() => heardBy(cluster, 'b') + heardBy(cluster, 'c') === 0, 'the outage')
  const atC = cluster.cache('c')
  await cluster.time.wait(Promise.all(KEYS.map(key => atC.put(key, { n: 1 }, { ack: 'durable' }))))
  cluster.kill('c')
  for (const name of ['a', 'b']) cluster.network.reconnect(name)
  await waitsFor(t, cluster, ['c'])
})

test('a node that was down before an outage of all is not waited for after it', async t => {
  const cluster = await startCluster(t, ['a', 'b', 'c'], { shards: 8, groups: 8, replicas: 3 })
  const { time, network } = cluster
  cluster.kill('c')
  await time.until(() => heardBy(cluster, 'a') + heardBy(cluster, 'b') === 2, 'c to be missed')
  for (const name of ['a', 'b']) network.disconnect(name)
  await time.advance(5000)
  for (const name of ['a', 'b']) network.reconnect(name)
  await time.advance(2000)
  t.deepEqual(['a', 'b'].map(name => cluster.node(name).waitsFor), [undefined, undefined])
})

/** Nodes d and e join c, take writes once that is away as well, and die. */
async function newcomersDie (cluster: Cluster): Promise<void> {
  await cluster.start('d', 'e')
  await cluster.time.advance(3000)
  cluster.network.disconnect('c')
  await cluster.time.until(() => heardBy(cluster, 'c') === 0, 'the outage of c')
  await write(cluster)
  for (const name of ['d', 'e']) cluster.kill(name)
}

test('a replica that was away as well reports the absent stores (SPEC R19)', async t => {
  const cluster = await outage(t, ['c'], 3)
  await newcomersDie(cluster)
  for (const name of ['a', 'c']) cluster.network.reconnect(name)
  await waitsFor(t, cluster, ['d', 'e'])
})

async function twoAwayAndNewcomersDead (t: ExecutionContext): Promise<Cluster> {
  const cluster = await outage(t, ['b', 'c'], 3)
  cluster.network.disconnect('b')
  await cluster.time.until(() => heardBy(cluster, 'b') === 0, 'the outage of b')
  await newcomersDie(cluster)
  return cluster
}

test('two that were away together ask the one that waits for others (SPEC R19)', async t => {
  const cluster = await twoAwayAndNewcomersDead(t)
  const { time, network } = cluster
  network.reconnect('c')
  await time.advance(3000)
  for (const name of ['a', 'b']) network.reconnect(name)
  await waitsFor(t, cluster, ['d', 'e'])
})

test('a second outage undoes nothing that was learned after the first (SPEC R19)', async t => {
  const cluster = await twoAwayAndNewcomersDead(t)
  const { time, network } = cluster
  for (const name of ['a', 'c']) network.reconnect(name)
  await time.advance(700)
  for (const name of ['a', 'c']) network.disconnect(name)
  await time.advance(4000)
  for (const name of ['a', 'b', 'c']) network.reconnect(name)
  await waitsFor(t, cluster, ['d', 'e'])
})

test('a node that calls itself ready as it wakes replaces no store (SPEC R22)', async t => {
  const cluster = await startCluster(t, ['a', 'c'], { ...OPTIONS, replicas: 1 })
  const { time, network, transports } = cluster
  await cluster.connect('ear')
  const ear = transports.get('ear') as Transport
  const old = await time.wait(
    new Promise<Uint8Array>(resolve => {
      ear.subscribe('mp.test.hb.a', ({ bytes }) => resolve(bytes.slice()))
    })
  )
  network.disconnect('a')
  await cluster.start('d')
  await time.until(() => heardBy(cluster, 'a') === 0, 'the outage')
  await time.advance(1000)
  await write(cluster)
  cluster.kill('d')
  await time.until(() => heardBy(cluster, 'c') === 0, 'c to miss d')
  ear.publish('mp.test.hb.a', old)
  await time.advance(10)
  network.reconnect('a')
  await waitsFor(t, cluster, ['d'])
})

test('a newcomer that dies right after its first writes is waited for (SPEC R22)', async t => {
  const cluster = await startCluster(t, ['a', 'c'], { ...OPTIONS, replicas: 1 })
  const { time } = cluster
  cluster.kill('a')
  await cluster.start('d')
  await time.advance(5000)
  const ear = cluster.transports.get('c') as Transport
  await time.wait(new Promise(resolve => ear.subscribe('mp.test.hb.d', resolve)))
  const atD = cluster.cache('d')
  await time.wait(Promise.all(KEYS.map(key => atD.put(key, { n: 1 }, { ack: 'durable' }))))
  cluster.kill('d')
  await time.until(() => heardBy(cluster, 'c') === 0, 'c to miss d')
  await cluster.start('a')
  await waitsFor(t, cluster, ['d'])
})

test('a node that is heard and hears nothing replaces no store (SPEC R22)', async t => {
  const cluster = await startCluster(t, ['a', 'c'], { ...OPTIONS, replicas: 1 })
  const { time, network } = cluster
  for (const name of ['c', 'd']) network.partition('a', name)
  await cluster.start('d')
  await time.advance(5000)
  const atD = cluster.cache('d')
  await time.wait(Promise.all(KEYS.map(key => atD.put(key, { n: 1 }, { ack: 'durable' }))))
  cluster.kill('d')
  await time.until(() => heardBy(cluster, 'c') === 0, 'c to miss d')
  network.heal()
  network.partition('c', 'a', 'one-way')
  await time.advance(5000)
  cluster.kill('a')
  network.heal()
  await cluster.start('a')
  await waitsFor(t, cluster, ['d'])
})

test('a sole replica that was away waits for a store that is absent (SPEC R19)', async t => {
  const cluster = await startCluster(t, ['a', 'b', 'c'], { ...OPTIONS, replicas: 1 })
  const { time, network } = cluster
  await write(cluster)
  cluster.kill('b')
  network.disconnect('a')
  await time.advance(5000)
  network.reconnect('a')
  await waitsFor(t, cluster, ['b'])
})

/** Node a is killed, and d joins c: it has yet to fetch the groups of a. */
async function newcomerBesideLoss (t: ExecutionContext, groups = 8): Promise<Cluster> {
  const options = { ...OPTIONS, shards: groups, groups, replicas: 1 }
  const cluster = await startCluster(t, ['a', 'c'], options)
  cluster.kill('a')
  await cluster.start('d')
  await cluster.time.advance(5000)
  return cluster
}

test('a newcomer that had nothing when it was heard last is waited for (SPEC R22)', async t => {
  const cluster = await newcomerBesideLoss(t)
  cluster.network.disconnect('d')
  await cluster.time.until(() => heardBy(cluster, 'd') + heardBy(cluster, 'c') === 0, 'the cut')
  cluster.kill('d') // its own program may have written meanwhile
  await cluster.start('a')
  await cluster.time.advance(5000)
  t.regex(cluster.node('a').waitsFor ?? '', /^a is waiting for d, /)
})

test('a later newcomer waits for it too: it is told that the group is old (SPEC R22)', async t => {
  const cluster = await newcomerBesideLoss(t, 16) // some of those of d are then those of e
  const groupsAt = (name: string, wanted: string): number[] =>
    (cluster.node(name).status().caches[CACHE]?.held ?? [])
      .filter(({ phase }) => phase === wanted).map(({ group }) => group)
  const begun = groupsAt('d', 'syncing')
  cluster.kill('d')
  await cluster.time.until(() => heardBy(cluster, 'c') === 0, 'c to miss d')
  await cluster.start('a', 'e')
  await cluster.time.advance(5000)
  t.not(begun.length, 0)
  const ready = [...cluster.nodes.keys()].flatMap(name => groupsAt(name, 'ready'))
  t.deepEqual(begun.filter(group => ready.includes(group)), [])
})

test('a newcomer that had nothing when it said goodbye is not waited for (SPEC R22)', async t => {
  const cluster = await newcomerBesideLoss(t)
  await cluster.close('d')
  await cluster.start('a')
  await cluster.untilSettled()
  t.deepEqual(cluster.eventsOf('data-lost'), [])
})

test('a node that dies after the first writes of a cluster is waited for (SPEC R22)', async t => {
  const cluster = new Cluster(t, { ...OPTIONS, replicas: 1, expectNodes: 3 })
  const { time } = cluster
  await cluster.start('a', 'd')
  await time.advance(2000)
  const ear = cluster.transports.get('a') as Transport
  await time.wait(new Promise(resolve => ear.subscribe('mp.test.hb.d', resolve)))
  const atD = cluster.cache('d')
  await time.wait(Promise.all(KEYS.map(key => atD.put(key, { n: 1 }, { ack: 'buffered' }))))
  await time.advance(100) // until they are stored
  cluster.kill('d')
  await time.until(() => heardBy(cluster, 'a') === 0, 'a to miss d')
  await cluster.start('b', 'c')
  await time.advance(8000)
  t.deepEqual(await everNotFound(cluster), [])
})
