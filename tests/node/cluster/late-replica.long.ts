/**
 * A node that comes back knows what its roster says, and that may be old: others handed placement
 * groups over, took them over, or were given up since it was written down.
 */
import test, { type ExecutionContext } from 'ava'
import { CACHE, startCluster, type Cluster } from '../../support/cluster.js'

const keys = Array.from({ length: 60 }, (_, i) => `k${i}`)

async function fill (cluster: Cluster, name: string, n: number): Promise<void> {
  const cache = cluster.cache(name)
  await cluster.time.wait(
    Promise.all(keys.map(key => cache.put(key, { n }, { ack: { durable: 2 } })))
  )
  await cluster.time.advance(1000)
}

/** One node, which alone has everything. */
async function startAlone (t: ExecutionContext): Promise<Cluster> {
  const cluster = await startCluster(t, ['a'], { replicas: 2 })
  await cluster.time.wait(
    Promise.all(keys.map(key => cluster.cache('a').put(key, { n: 1 }, { ack: 'durable' })))
  )
  return cluster
}

const phases = (cluster: Cluster, name: string): string[] => [
  ...new Set(cluster.node(name).status().caches[CACHE]?.held.map(({ phase }) => phase))
]

test('a node that handed over is waited for by none that it left behind (SPEC R22)', async t => {
  const cluster = await startCluster(t, ['a', 'b', 'c'], { replicas: 2 })
  await fill(cluster, 'a', 1)
  for (const name of ['a', 'b', 'c']) {
    await cluster.close(name)
    await cluster.time.advance(2000)
  }
  await cluster.start('a', 'c') // c ran last, and a still remembers b
  await cluster.untilSettled(10_000)
  t.is((await cluster.scan(cluster.cache('a'))).size, keys.length)
  t.deepEqual(cluster.eventsOf('data-lost'), [])
})

test('a replica that took over from a lost one is waited for, though late (SPEC R22)', async t => {
  const cluster = await startCluster(t, ['a', 'b', 'c'], { replicas: 2, expect: ['write-failed'] })
  await fill(cluster, 'a', 1)
  cluster.kill('a')
  await cluster.untilSettled()
  await fill(cluster, 'b', 2)
  for (const name of ['b', 'c']) cluster.kill(name)
  cluster.disks.delete('b')
  await cluster.start('a', 'b')
  await cluster.time.advance(20_000)
  t.deepEqual([...phases(cluster, 'a'), ...phases(cluster, 'b')], ['syncing', 'syncing'])
  t.deepEqual(cluster.eventsOf('data-lost'), [])
  await cluster.forget('b')
  await cluster.time.advance(5000)
  t.deepEqual([...phases(cluster, 'a'), ...phases(cluster, 'b')], ['syncing', 'syncing'])
  await cluster.startNode('c')
  await cluster.untilSettled()
  const records = await cluster.scan(cluster.cache('a'))
  t.deepEqual(keys.filter(key => records.get(key)?.['n'] !== 2), [])
})

test('a node that joins right after others died misses them, too (SPEC R22)', async t => {
  const cluster = await startCluster(t, ['a', 'b', 'c'], { replicas: 2 })
  await fill(cluster, 'a', 1)
  for (const name of ['a', 'b']) cluster.kill(name)
  await cluster.startNode('d') // c still has them in view
  await cluster.time.advance(20_000)
  t.true(phases(cluster, 'd').includes('syncing'))
  await cluster.start('a', 'b')
  await cluster.untilSettled()
  t.is((await cluster.scan(cluster.cache('d'))).size, keys.length)
})

test('a node killed again before it was ready is not taken for empty (SPEC R22)', async t => {
  const cluster = await startAlone(t)
  cluster.kill('a')
  await cluster.start('a', 'b')
  await cluster.time.until(
    () => cluster.node('b').status().members.includes('a'),
    'b to hear of a',
    5000
  )
  cluster.kill('a')
  await cluster.time.advance(20_000)
  t.deepEqual(phases(cluster, 'b'), ['syncing'])
  await cluster.startNode('a')
  await cluster.untilSettled()
  t.is((await cluster.scan(cluster.cache('b'))).size, keys.length)
})

test('what a node stored just after it joined is not forgotten (SPEC R22)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { replicas: 2 })
  const { time } = cluster
  await fill(cluster, 'a', 1)
  await cluster.startNode('c')
  await time.advance(1)
  t.deepEqual(phases(cluster, 'c'), ['ready'], 'or the others would take its puts')
  const put = async (key: string): Promise<void> => {
    await cluster.cache('c').put(key, { n: 2 }, { ack: 'durable' })
  }
  await time.wait(Promise.all(keys.map(put)))
  for (const name of ['a', 'b', 'c']) cluster.kill(name)
  await cluster.start('a', 'b')
  await time.advance(20_000)
  t.true([...phases(cluster, 'a'), ...phases(cluster, 'b')].includes('syncing'))
  await cluster.startNode('c')
  await cluster.untilSettled()
  const records = await cluster.scan(cluster.cache('a'))
  t.deepEqual(keys.filter(key => records.get(key)?.['n'] !== 2), [])
})

test('a node killed just after it joined does not begin without the others (SPEC R22)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { replicas: 2 })
  await fill(cluster, 'a', 1)
  await cluster.startNode('c')
  for (const name of ['a', 'b', 'c']) cluster.kill(name)
  await cluster.startNode('c')
  await cluster.time.advance(20_000)
  t.deepEqual(phases(cluster, 'c'), ['syncing'])
})

test('a node on disk that is stopped waits for one that is joining (SPEC R23)', async t => {
  const cluster = await startAlone(t)
  const joining = cluster.startNode('b')
  await cluster.time.advance(150)
  await cluster.close('a')
  await joining
  await cluster.untilSettled()
  t.is((await cluster.scan(cluster.cache('b'))).size, keys.length)
})

test('a node that starts beside another one keeps its own roster (SPEC R22)', async t => {
  const cluster = await startCluster(t, ['a', 'b', 'c'], { replicas: 2, expect: ['write-failed'] })
  await fill(cluster, 'a', 1)
  cluster.kill('a')
  await cluster.untilSettled()
  cluster.kill('b') // of what c takes from now on, b alone knows that c may have taken it
  await cluster.time.advance(5000)
  const put = async (key: string): Promise<void> => {
    await cluster.cache('c').put(key, { n: 3 }, { ack: 'durable' })
  }
  await cluster.time.wait(Promise.all(keys.map(put)))
  cluster.kill('c')
  await cluster.startNode('a')
  await cluster.time.advance(2000)
  await cluster.startNode('b')
  await cluster.time.advance(20_000)
  t.deepEqual([...phases(cluster, 'a'), ...phases(cluster, 'b')], ['syncing', 'syncing'])
  await cluster.startNode('c')
  await cluster.untilSettled()
  const records = await cluster.scan(cluster.cache('a'))
  t.deepEqual(keys.filter(key => records.get(key)?.['n'] !== 3), [])
})

for (const replicas of [2, 3]) {
  test(`of ${replicas} replicas one that left in order is not waited for (SPEC R22)`, async t => {
    const cluster = await startCluster(t, ['a', 'b', 'd'], { replicas })
    const { time } = cluster
    await fill(cluster, 'a', 1)
    await cluster.close('a')
    await cluster.close('d')
    await cluster.startNode('a')
    await time.wait(cluster.node('a').whenReady())
    await time.advance(1000)
    await cluster.close('b')
    await time.advance(1000)
    await cluster.close('a')
    await cluster.startNode('a')
    await time.wait(cluster.node('a').whenReady(), 'a to be ready', 10_000)
    t.is((await cluster.scan(cluster.cache('a'))).size, keys.length)
  })
}

test('a store that was given up stays so when its node starts again (SPEC R22)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { replicas: 2 })
  const { time } = cluster
  await fill(cluster, 'a', 1)
  cluster.kill('a')
  await time.advance(5000)
  const client = await cluster.connect('operator', { connectTimeoutMs: 100 })
  t.like(await time.wait(client.forget('a')), [{ cache: CACHE, node: 'a' }])
  await time.advance(1000)
  cluster.kill('b')
  await cluster.startNode('b')
  await cluster.untilSettled(5000)
  t.is((await cluster.scan(cluster.cache('b'))).size, keys.length)
})

test('a replica that started over learns what was deleted long ago (SPEC R25)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], {
    replicas: 2,
    timing: { collectIntervalMs: 200, tombstoneMinAgeMs: 6000 }
  })
  const { time } = cluster
  await fill(cluster, 'a', 1)
  await time.wait(Promise.all(keys.map(key => cluster.cache('a').delete(key, { ack: 'all' }))))
  for (const name of ['a', 'b']) {
    await cluster.close(name)
    await cluster.startNode(name)
    await cluster.untilSettled()
  }
  await time.advance(10_000)
  t.true(cluster.eventsOf('incarnations-retired').length > 0)
  for (const name of ['a', 'b']) cluster.kill(name)
  cluster.disks.delete('b')
  await cluster.startNode('b')
  await time.wait(cluster.node('b').whenReady())
  await cluster.startNode('a')
  await time.wait(cluster.node('a').whenReady(), 'a to be ready', 10_000)
  t.deepEqual(cluster.eventsOf('repair-failed'), [])
  await cluster.close('a')
  t.deepEqual(cluster.eventsOf('drain-ended'), [])
})
