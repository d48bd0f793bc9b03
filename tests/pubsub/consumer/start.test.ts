/** A consumer starts while the replica that it reaches may lack the cursors of its group. */
import test, { type ExecutionContext } from 'ava'
import type { Cache } from '../../../node/cache/cache.js'
import type { Transport } from '../../../replication/transport/transport.js'
import { startCluster, type Cluster } from '../../support/cluster.js'

const KEYS = Array.from({ length: 40 }, (_, i) => `k${i}`)

/** Reads and commits until nothing new comes. @returns the rounds of the records that came */
async function roundsShown (cache: Cache, rounds: unknown[] = []): Promise<unknown[]> {
  for await (const batch of cache.consume({ group: 'g', stopWhenIdleMs: 1000 })) {
    rounds.push(...batch.changes.map(({ fields }) => fields?.['round']))
    await batch.commit()
  }
  return rounds
}

/** Node b is down, and has round 1 on its disk. The consumer group has committed round 2 at a. */
async function withOldStore (t: ExecutionContext): Promise<Cluster> {
  const cluster = await startCluster(t, ['a', 'b'])
  const { time } = cluster
  const cache = cluster.cache('a')
  const write = (round: number, durable: number): Promise<unknown> =>
    time.wait(Promise.all(KEYS.map(key => cache.put(key, { round }, { ack: { durable } }))))
  await write(1, 2)
  await time.advance(1000) // b writes its roster down
  cluster.kill('b')
  await cluster.untilSettled()
  await write(2, 1)
  t.deepEqual(await time.wait(roundsShown(cache)), KEYS.map(() => 2))
  return cluster
}

test('a replica that is still fetching takes no consumer group back (SPEC C8, R18)', async t => {
  const cluster = await withOldStore(t)
  const { time, network, transports } = cluster
  const reader = await cluster.client('reader')
  network.partition('a', 'reader')
  const starting = cluster.startNode('b')
  const old = transports.get('b')
  await time.until(() => transports.get('b') !== old, 'b to connect')
  const transport = transports.get('b') as Transport
  const publish = transport.publish.bind(transport)
  transport.publish = (subject, ...rest) => subject.includes('.ae.') || publish(subject, ...rest)
  await starting
  const shown = roundsShown(reader)
  await time.advance(10_000)
  transport.publish = publish
  t.deepEqual(await time.wait(shown), [])
})

test('a node that is back first takes no consumer group back (SPEC C8, R18)', async t => {
  const cluster = await withOldStore(t)
  await cluster.time.advance(1000) // a stores the cursors
  cluster.kill('a')
  await cluster.start('b')
  const shown = roundsShown(cluster.cache('b'))
  await cluster.time.advance(10_000)
  const [status] = cluster.node('b').status().consumers
  t.is(status?.phase, 'starting')
  t.regex(status?.lastError?.message ?? '', /is waiting for a/)
  await cluster.start('a')
  t.deepEqual(await cluster.time.wait(shown), [])
})

test('a consumer reads the placement groups that wait for no store (SPEC C8)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { replicas: 1 })
  const { time } = cluster
  const cache = cluster.cache('b')
  await time.wait(Promise.all(KEYS.map(key => cache.put(key, { round: 1 }, { ack: 'durable' }))))
  const { size: here } = await cluster.scan(cache, 'b')
  t.true(here > 0 && here < KEYS.length)
  cluster.kill('a')
  await time.advance(5000) // b holds all placement groups by now, and some without a proof
  const rounds: unknown[] = []
  const shown = roundsShown(cache, rounds)
  await time.advance(20_000)
  t.is(rounds.length, here)
  await cluster.start('a')
  t.is((await time.wait(shown)).length, KEYS.length, 'it did not end as idle before')
})
