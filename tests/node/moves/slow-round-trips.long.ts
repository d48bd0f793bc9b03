/** Among busy nodes a round trip takes a fifth of a second, as in the storm on two processors. */
import test, { type ExecutionContext } from 'ava'
import { CACHE, startCluster, type Cluster } from '../../support/cluster.js'

const ROUND_TRIP_MS = 200
const OTHERS = ['b', 'c', 'd']

async function busyCluster (t: ExecutionContext): Promise<Cluster> {
  const cluster = await startCluster(t, ['a', ...OTHERS], {
    replicas: 3,
    shards: 64,
    groups: 64,
    faults: { delayMs: [ROUND_TRIP_MS / 2, ROUND_TRIP_MS / 2] },
    timing: { drainTimeoutMs: 28 * ROUND_TRIP_MS }
  })
  const cache = cluster.cache('b')
  const puts = Array.from({ length: 300 }, (_, i) => cache.put(`k${i}`, { i }, { ack: 'all' }))
  await cluster.time.wait(Promise.all(puts))
  return cluster
}

test('a node that was cut off is ready after 45 round trips (SPEC R19)', async t => {
  const cluster = await busyCluster(t)
  const { network, time } = cluster
  for (const other of OTHERS) network.partition('a', other)
  await time.advance(10_000)
  network.heal()
  await time.advance(45 * ROUND_TRIP_MS)
  t.is(cluster.node('a').waitsFor, undefined)
})

test('a node hands over within 28 round trips (SPEC R23)', async t => {
  const cluster = await busyCluster(t)
  await cluster.close('a')
  t.deepEqual(cluster.eventsOf('drain-ended'), [])
})

test('nodes that come back one by one under load need 18 round trips (SPEC R19)', async t => {
  const cluster = await busyCluster(t)
  const { network, time } = cluster
  const names = ['a', ...OTHERS]
  for (const name of names) network.disconnect(name)
  await time.advance(4000)
  cluster.events.length = 0
  const puts: Array<Promise<unknown>> = []
  const lacks = (): boolean => names.some(name => cluster.node(name).waitsFor !== undefined)
  let roundTrips = 0
  for (; roundTrips < 100 && lacks(); roundTrips++) {
    const back = names[roundTrips / 2]
    if (back !== undefined) network.reconnect(back)
    for (let i = 0; i < 20; i++) {
      puts.push(cluster.cache('c').put(`k${puts.length}`, { roundTrips }))
    }
    await time.advance(ROUND_TRIP_MS)
  }
  await time.wait(Promise.all(puts))
  t.true(roundTrips <= 18, `${roundTrips} round trips`)
})

test('after a short cut no node fetches groups that it has given back (SPEC R19)', async t => {
  const cluster = await busyCluster(t)
  const { network, time } = cluster
  const statusOfA = () => cluster.node('a').status().caches[CACHE]
  const share = statusOfA()?.records
  for (const near of ['a', 'b']) for (const far of ['c', 'd']) network.partition(near, far)
  while (statusOfA()?.held.length !== 64) await time.advance(10)
  network.heal()
  const givenBack = (): number => statusOfA()?.held.filter(is => is.phase === 'stray').length ?? 0
  for (let ms = 0; ms < 5000 && givenBack() === 0; ms += 10) await time.advance(10)
  const whenGivenBack = statusOfA()?.records ?? 0
  t.true(givenBack() > 0)
  let most = 0
  for (let ms = 0; ms < 10_000; ms += 10) {
    await time.advance(10)
    most = Math.max(most, statusOfA()?.records ?? 0)
  }
  t.is(most, whenGivenBack)
  t.is(statusOfA()?.records, share)
  t.is(cluster.node('a').waitsFor, undefined)
})

test('a node joins writing replicas in 14 round trips on average (SPEC R20)', async t => {
  const names = ['e', 'f', 'g', 'h']
  let roundTrips = 0
  for (const name of names) {
    const cluster = await busyCluster(t)
    const puts: Array<Promise<unknown>> = []
    const writeForATrip = async (): Promise<void> => {
      for (const writer of ['a', ...OTHERS]) {
        const cache = cluster.cache(writer)
        for (let i = 0; i < 12; i++) puts.push(cache.put(`k${puts.length}`, { i }, { ack: 2 }))
        await cluster.time.advance(ROUND_TRIP_MS / 4)
      }
    }
    for (let before = 0; before < 5; before++) await writeForATrip()
    const node = await cluster.startNode(name)
    for (; roundTrips < 200 && node.waitsFor !== undefined; roundTrips++) await writeForATrip()
    await cluster.time.wait(Promise.all(puts))
  }
  t.log(`${roundTrips / names.length} round trips`)
  t.true(roundTrips / names.length <= 14)
})
