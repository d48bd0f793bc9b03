/**
 * The moments after a cut: some have heard each other again, and others have not. Who goes by what
 * it knew during the cut answers wrongly, and so it must not be asked, or must refuse.
 */
import test from 'ava'
import { CACHE, startCluster, type Cluster } from '../../support/cluster.js'

const KEYS = Array.from({ length: 16 }, (_, i) => `k${i}`)

const sees = (cluster: Cluster, name: string): number => cluster.node(name).status().members.length

const phases = (cluster: Cluster, name: string): string =>
  [...new Set(cluster.node(name).status().caches[CACHE]?.held.map(({ phase }) => phase))].join()

// The first heartbeat of a replica from the other side still said that it was ready.
test('a replica from the other side is asked once it has heard this one (SPEC R19)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { replicas: 2, seed: 5, shards: 8, groups: 4 })
  const { time, network } = cluster
  const far = await cluster.client('far')
  const nodes = (): number => cluster.clients.get('far')?.nodes.length ?? 0
  for (let cycle = 0; cycle < 4; cycle++) {
    const [cut, other] = cycle % 2 === 0 ? ['a', 'b'] as const : ['b', 'a'] as const
    network.partition(cut, [other, 'far', `late${cycle}`])
    await time.until(
      () => sees(cluster, 'a') === 1 && sees(cluster, 'b') === 1 && nodes() === 1,
      'the cut to be noticed'
    )
    const keys = KEYS.map(key => `${key} of ${cycle}`)
    await time.wait(Promise.all(keys.map(key => far.put(key, { n: 1 }))))
    await time.wait(Promise.all(keys.map(key => far.addToSet(key, 'tags', 'x'))))
    await time.advance(1120 + cycle * 90)
    await cluster.connect(`late${cycle}`) // its side answers it, so that the other one beats first
    await time.advance(60)
    network.heal()
    await time.until(() => nodes() === 2, 'the client to see both')
    const removals = Promise.all(keys.map(key => far.removeFromSet(key, 'tags', 'x')))
    const found = await time.wait(Promise.all(keys.map(key => far.has(key))))
    t.is(found.filter(has => !has).length, 0, 'not found, and is there')
    await time.wait(removals)
    await cluster.untilSettled()
    const left = await time.wait(Promise.all(keys.map(key => far.hasElement(key, 'tags', 'x'))))
    t.is(left.filter(has => has).length, 0, 'removed, and still there')
  }
})

test('a node asks one from the other side once that has heard it (SPEC R19)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { replicas: 2, seed: 5, shards: 8, groups: 4 })
  const { time, network } = cluster
  const a = cluster.cache('a')
  for (let cycle = 0; cycle < 5; cycle++) {
    network.partition('a', 'b')
    await time.until(() => sees(cluster, 'a') === 1, 'a to miss b')
    const keys = KEYS.map(key => `${key} of ${cycle}`)
    await time.wait(Promise.all(keys.map(key => a.addToSet(key, 'tags', 'x'))))
    await time.advance(1000 + cycle * 97)
    network.heal()
    await time.until(() => sees(cluster, 'a') === 2, 'a to hear b')
    const found = await time.wait(Promise.all(keys.map(key => a.has(key))))
    t.is(found.filter(has => !has).length, 0, 'not found, and is there')
    await cluster.untilSettled()
  }
})

test('a replica that took writes without the in-sync one is not skipped (SPEC R19)', async t => {
  const options = { replicas: 1, seed: 5, shards: 8, groups: 4, expect: ['write-failed'] } as const
  const cluster = await startCluster(t, ['a', 'b'], options)
  const { time, network } = cluster
  const far = await cluster.client('far')
  const nodes = (): number => cluster.clients.get('far')?.nodes.length ?? 0
  for (let cycle = 0; cycle < 4; cycle++) {
    network.partition('b', ['a', 'far', `late${cycle}`])
    await time.until(() => sees(cluster, 'a') === 1 && nodes() === 1, 'the cut to be noticed')
    const keys = KEYS.map(key => `${key} of ${cycle}`)
    await time.wait(Promise.all(keys.map(key => far.put(key, { n: 1 }, { ack: 'durable' }))))
    await time.advance(1120 + cycle * 90)
    await cluster.connect(`late${cycle}`)
    await time.advance(60)
    network.heal()
    await time.until(() => nodes() === 2, 'the client to see both')
    const found = await time.wait(Promise.all(keys.map(key => far.has(key))))
    t.is(found.filter(has => !has).length, 0, 'not found, and is there')
    await cluster.untilSettled()
  }
})

// Its new incarnation had published nothing, so the in-sync replica saw no reason to wait for it.
test('a replica that took writes in a cut and was restarted is waited for (SPEC R19)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { replicas: 2, seed: 5, shards: 8, groups: 4 })
  const { time, network } = cluster
  const near = await cluster.client('near')
  network.partition('b', ['a', 'near'])
  await time.until(() => sees(cluster, 'b') === 1, 'b to miss a')
  await time.advance(1000)
  const b = cluster.cache('b')
  await time.wait(Promise.all(KEYS.map(key => b.put(key, { n: 1 }, { ack: 'durable' }))))
  cluster.kill('b')
  await cluster.startNode('b')
  await time.advance(1000)
  t.is(phases(cluster, 'b'), 'syncing')
  network.heal()
  await time.until(() => sees(cluster, 'a') === 2, 'a to hear b')
  const reads = [cluster.cache('a'), near].flatMap(cache => KEYS.map(key => cache.has(key)))
  const found = await time.wait(Promise.all(reads))
  t.is(found.filter(has => !has).length, 0, 'not found, and is there')
})

test('a replica that was killed beside this one and is back stops no read (SPEC R19)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { replicas: 2 })
  const { time } = cluster
  const a = cluster.cache('a')
  await time.wait(Promise.all(KEYS.map(key => a.put(key, { n: 1 }, { ack: { durable: 2 } }))))
  await time.advance(1000)
  cluster.kill('b')
  await time.until(() => sees(cluster, 'a') === 1, 'a to miss b')
  const before = cluster.events.length
  await cluster.startNode('b')
  await cluster.untilSettled()
  const changes = cluster.events.slice(before)
    .filter(({ node, event }) => node === 'a' && event.type === 'group-phase')
  t.deepEqual(changes, [])
})

test('a node that is back without the cache is waited for no longer (SPEC R19)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { replicas: 2, expect: ['write-failed'] })
  const { time, network } = cluster
  await time.wait(cluster.cache('a').put('k', { n: 1 }, { ack: 'all' }))
  network.disconnect('a')
  await time.until(() => sees(cluster, 'a') === 1, 'a to miss b')
  await cluster.close('b')
  await cluster.startNode('b', { caches: { other: { shards: 2, groups: 2, replicas: 1 } } })
  network.reconnect('a')
  t.is(phases(cluster, 'a'), 'stale')
  await time.until(() => sees(cluster, 'a') === 2, 'a to hear b')
  await time.until(() => phases(cluster, 'a') === 'ready', 'a to go on alone', 5000)
  t.like(await time.wait(cluster.cache('a').get('k')), { n: 1 })
})

test('a network that comes back twice is a cut until others are heard (SPEC R19)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { replicas: 2 })
  const { time, network } = cluster
  network.disconnect('a')
  await time.until(() => sees(cluster, 'a') === 1, 'a to miss b')
  await time.advance(1000)
  network.reconnect('a')
  t.is(phases(cluster, 'a'), 'stale')
  await time.advance(1)
  network.disconnect('a')
  await time.advance(5000)
  t.is(sees(cluster, 'a'), 1, 'it was back for too short a time to hear b')
  t.is(phases(cluster, 'a'), 'ready', 'alone again, it goes on with what it has')
  network.reconnect('a')
  t.is(phases(cluster, 'a'), 'stale')
  await cluster.untilSettled()
})

test('a node whose network is back waits for one that is late (SPEC R19)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { replicas: 2, expect: ['write-failed'] })
  const { time, network } = cluster
  network.disconnect('a')
  await time.advance(3060) // b is silent for long enough, and nobody has looked yet
  network.partition('a', 'b')
  network.reconnect('a')
  await time.advance(1000)
  t.is(phases(cluster, 'a'), 'stale')
  network.heal()
  await cluster.untilSettled()
})
