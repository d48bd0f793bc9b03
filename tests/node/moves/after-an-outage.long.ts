/**
 * A node that had lost its network is back, and those who took writes meanwhile are not there: to
 * answer "not found" would be to take their silence for absence (SPEC R19, R22).
 */
import test from 'ava'
import type { Transport } from '../../../replication/transport/transport.js'
import { CACHE, startCluster, type Cluster } from '../../support/cluster.js'

const KEYS = Array.from({ length: 60 }, (_, i) => `k${i}`)
const OPTIONS = {
  shards: 8,
  groups: 8,
  seed: 3,
  expect: ['write-failed', 'repair-failed']
} as const

const sees = (cluster: Cluster, name: string): number => cluster.node(name).status().members.length

/** Records that the node says do not exist. */
async function notFound (cluster: Cluster, name: string, keys = KEYS): Promise<string[]> {
  const cache = cluster.cache(name)
  const found = await cluster.time.wait(
    Promise.all(keys.map(key => cache.get(key, { timeoutMs: 200 }).catch(() => 'refused')))
  )
  return keys.filter((_, i) => found[i] === undefined)
}

for (const [how, replicas] of [['stopped', 2], ['killed', 2], ['killed', 1]] as const) {
  const title = `a node waits for one that took writes without it and was ${how}, R = ${replicas}`
  test(`${title} (SPEC R19)`, async t => {
    const cluster = await startCluster(t, ['a', 'b'], {
      ...OPTIONS,
      replicas,
      expect: [...OPTIONS.expect, 'drain-ended']
    })
    const { time, network } = cluster
    const far = await cluster.client('far')
    network.disconnect('a')
    await time.until(() => sees(cluster, 'b') === 1, 'b to miss a')
    await time.wait(Promise.all(KEYS.map(key => far.put(key, { n: 1 }, { ack: 'durable' }))))
    if (how === 'killed') cluster.kill('b')
    else await cluster.close('b')
    network.reconnect('a')
    await time.advance(5000)
    t.deepEqual(await notFound(cluster, 'a'), [])
    t.regex(cluster.node('a').waitsFor ?? '', /^a is waiting for b, /)
    await cluster.startNode('b')
    await cluster.untilSettled()
    t.is((await cluster.scan(cluster.cache('a'))).size, KEYS.length)
  })
}

// Heartbeats of before had waited in its socket. So b looked as if it had been heard just now.
for (const what of ['process', 'link'] as const) {
  test(`old heartbeats hide no outage where a ${what} stalled (SPEC R19)`, async t => {
    const cluster = await startCluster(t, ['a', 'b'], { ...OPTIONS, replicas: 2 })
    const { time, network, transports } = cluster
    const far = await cluster.client('far')
    network.partition('b', 'a', 'one-way')
    const old = await time.wait(
      new Promise<Uint8Array>(resolve => {
        transports.get('far')?.subscribe('mp.test.hb.b', ({ bytes }) => resolve(bytes.slice()))
      })
    )
    await time.wait(Promise.all(KEYS.map(key => far.put(key, { n: 1 }, { ack: 'durable' }))))
    const atB = await time.wait(Promise.all(KEYS.map(key => cluster.cache('b').has(key))))
    t.true(atB.includes(true))
    cluster.kill('b')
    // Its connection is broken already, and it does not know yet.
    const broken = transports.get('a') as Transport
    const flush = broken.flush.bind(broken)
    broken.flush = () => new Promise(() => {})
    if (what === 'process') time.suspend('a', 10_000)
    else {
      const publish = broken.publish.bind(broken)
      broken.publish = () => true // it does not hear its own heartbeats either
      await time.advance(6000)
      broken.publish = publish
    }
    transports.get('far')?.publish('mp.test.hb.b', old)
    await time.advance(1)
    network.disconnect('a')
    broken.flush = flush
    network.reconnect('a')
    await time.advance(5000)
    t.deepEqual(await notFound(cluster, 'a'), [])
    t.regex(cluster.node('a').waitsFor ?? '', /^a is waiting for b, /)
  })
}

// One heartbeat had ended the wait for a replica, and its silence after that counted as an
// exchange.
test('a node waits for replicas that it heard again, and that died at once (SPEC R19)', async t => {
  const cluster = await startCluster(t, ['a', 'b', 'c'], { ...OPTIONS, replicas: 3 })
  const { time, network, transports } = cluster
  const far = await cluster.client('far')
  network.disconnect('a')
  await time.until(() => sees(cluster, 'a') === 1 && sees(cluster, 'b') === 2, 'the outage')
  await time.wait(Promise.all(KEYS.map(key => far.put(key, { n: 1 }, { ack: { durable: 2 } }))))
  const transport = transports.get('a') as Transport
  const publish = transport.publish.bind(transport)
  transport.publish = (subject, ...rest) => subject.includes('.ae.') || publish(subject, ...rest)
  network.reconnect('a')
  await time.until(() => sees(cluster, 'a') === 3, 'a to hear both')
  for (const name of ['b', 'c']) cluster.kill(name)
  transport.publish = publish
  await time.advance(5000)
  t.deepEqual(await notFound(cluster, 'a'), [])
  t.regex(cluster.node('a').waitsFor ?? '', /^a is waiting for (b|c|b, c|c, b), /)
  await cluster.start('b', 'c')
  await cluster.untilSettled()
  t.is((await cluster.scan(cluster.cache('a'), 'a')).size, KEYS.length)
})

for (const who of ['itself', 'its peer']) {
  test(`a short outage undoes no proof of a node, soon after a pause of ${who} (R19)`, async t => {
    const cluster = await startCluster(t, ['a', 'b'], { ...OPTIONS, replicas: 2 })
    const { time, network } = cluster
    if (who === 'itself') time.suspend('a', 2000)
    else network.partition('b', 'a', 'one-way')
    await time.advance(who === 'itself' ? 0 : 2000)
    network.heal()
    await time.advance(1500)
    cluster.kill('b')
    network.disconnect('a')
    await time.advance(1000)
    network.reconnect('a')
    await time.advance(5000)
    t.is(cluster.node('a').waitsFor, undefined)
  })
}

test('a node is out of sync if others took its placement groups meanwhile (R19)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { ...OPTIONS, replicas: 1 })
  const { time, network } = cluster
  const far = await cluster.client('far')
  network.disconnect('a')
  await time.until(() => sees(cluster, 'b') === 1 && sees(cluster, 'a') === 1, 'the cut')
  await time.wait(Promise.all(KEYS.map(key => far.put(key, { n: 1 }, { ack: 'durable' }))))
  await time.advance(1000)
  network.reconnect('a')
  const held = cluster.node('a').status().caches[CACHE]?.held ?? []
  t.deepEqual(held.filter(({ phase }) => phase === 'ready'), [])
  for (let look = 0; look < 10; look++) t.deepEqual(await notFound(cluster, 'a'), [])
  await cluster.untilSettled()
})

test('nodes in memory that leave wait for one that is away for a moment (SPEC R23)', async t => {
  const cluster = await startCluster(t, ['a', 'b', 'c'], { ...OPTIONS, inMemory: true })
  const { time, network } = cluster
  const far = await cluster.client('far')
  network.disconnect('a')
  await time.until(() => sees(cluster, 'b') === 2, 'b to miss a')
  await time.wait(Promise.all(KEYS.map(key => far.put(key, { n: 1 }, { ack: 'majority' }))))
  const leaving = [cluster.close('b'), cluster.close('c')]
  await time.advance(500)
  network.reconnect('a')
  await Promise.all(leaving)
  await time.until(() => cluster.node('a').waitsFor === undefined, 'a to be ready')
  t.deepEqual(await notFound(cluster, 'a'), [])
})

test('nodes that are stopped shortly after each other wait for nobody (SPEC R23)', async t => {
  for (const inMemory of [true, false]) {
    const cluster = await startCluster(t, ['a', 'b', 'c'], { ...OPTIONS, inMemory })
    const { time } = cluster
    await time.wait(
      Promise.all(KEYS.map(key => cluster.cache('a').put(key, { n: 1 }, { ack: 'all' })))
    )
    const beganMs = time.nowMs
    const leaving = ['a', 'b', 'c'].map(async (name, i) => {
      await new Promise<void>(resolve => {
        time.ports('operator').timers.after(i * 30, resolve)
      })
      await cluster.close(name)
    })
    await time.wait(Promise.all(leaving))
    t.true(time.nowMs - beganMs < 2000)
  }
})
