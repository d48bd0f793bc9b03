/** Which nodes are sent the deltas of a placement group. Time is virtual. */
import test from 'ava'
import { decodeCbor } from '../../../engine/base/cbor.js'
import { limits } from '../../../engine/limits.js'
import type { DeltaMessage } from '../../../replication/deltas/outbox.js'
import { decodePart } from '../../../replication/transport/envelope.js'
import { tokenFromEnd } from '../../../replication/transport/subjects.js'
import { CACHE, startCluster, type Cluster } from '../../support/cluster.js'

/** Collects `<receiver> <group>` of every batch that is published from now on. */
function recordBatches (cluster: Cluster): Set<string> {
  const batches = new Set<string>()
  cluster.network.connect('listener').subscribe(`mp.test.${CACHE}.d.>`, ({ subject, bytes }) => {
    const message = decodeCbor(decodePart(bytes, subject, limits).content) as DeltaMessage
    for (const [group] of message) batches.add(`${tokenFromEnd(subject, 0)} ${group}`)
  })
  return batches
}

async function writeEverywhere (cluster: Cluster, n: number): Promise<void> {
  const writes = [...cluster.nodes.keys()].flatMap(name =>
    Array.from({ length: 100 }, (_, i) => cluster.cache(name).put(`k${i}`, { n }, { ack: 'all' }))
  )
  await cluster.time.wait(Promise.all(writes))
}

test('deltas go to the replicas of their group only, also after nodes come and go', async t => {
  const cluster = await startCluster(t, ['a', 'b', 'c', 'd'])
  const batches = recordBatches(cluster)
  const changes: Array<() => unknown> = [() => {}, () => cluster.start('e'),
    () => cluster.kill('a')]
  for (const [n, change] of changes.entries()) {
    await change()
    await cluster.untilSettled()
    await cluster.time.advance(1000)
    batches.clear()
    await writeEverywhere(cluster, n)
    const held = [0, 1, 2, 3, 4, 5, 6, 7].flatMap(group =>
      cluster.replicas(group).map(name => `${name} ${group}`)
    )
    t.deepEqual([...batches].sort(), held.sort())
  }
})

test('a node that takes a group asks for its deltas without delay (SPEC R20)', async t => {
  const cluster = await startCluster(t, ['a', 'b', 'c'], { shards: 32, groups: 32 })
  const { clock } = cluster.time.ports('observer')
  const [taken, heartbeats] = [new Set<number>(), new Set<number>()]
  cluster.insides.get('b')?.replicas.get(CACHE)?.replicator.held.listen({
    taken: () => taken.add(clock.monotonicMs()),
    dropped () {},
    synced () {}
  })
  const transport = cluster.transports.get('b')
  if (transport === undefined) return t.fail('b has no transport')
  const publish = transport.publish.bind(transport)
  transport.publish = (subject, ...rest) => {
    if (subject === 'mp.test.hb.b') heartbeats.add(clock.monotonicMs())
    return publish(subject, ...rest)
  }
  await cluster.time.advance(130) // not at the time of a regular heartbeat
  await cluster.close('c')
  await cluster.untilSettled()
  t.true(taken.size > 0)
  t.deepEqual([...taken].filter(ms => !heartbeats.has(ms)), [])
})
