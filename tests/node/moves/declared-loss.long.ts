/** A store is declared lost only after its whole time, in which it could have been heard. */
import test from 'ava'
import { startCluster, type Cluster } from '../../support/cluster.js'
import type { Transport } from '../../../replication/transport/transport.js'

const LOST_AFTER_MS = 30_000
const OPTIONS = { replicas: 1, timing: { diskLostAfterMs: LOST_AFTER_MS } }

const losses = (cluster: Cluster): number => cluster.eventsOf('data-lost').length

test('a node that was ready for a moment has its whole time again (SPEC R22)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], OPTIONS)
  const { time } = cluster
  await time.advance(5000)
  cluster.kill('a')
  await time.advance(LOST_AFTER_MS * 0.7)
  await time.wait((await cluster.startNode('a')).whenReady(), 'a to be ready', 10_000)
  await time.advance(200)
  cluster.kill('a')
  await time.advance(LOST_AFTER_MS * 0.9)
  t.is(losses(cluster), 0)
  await time.until(() => losses(cluster) > 0, 'the store to be lost', LOST_AFTER_MS / 2)
})

test('the time in which a node heard nothing is no absence of a store (SPEC R22)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], OPTIONS)
  const { time } = cluster
  await time.advance(5000)
  cluster.kill('a')
  await time.advance(5000)
  // Its link stands still, and its connection does not know: not even its own heartbeats arrive.
  const link = cluster.transports.get('b') as Transport
  const publish = link.publish.bind(link)
  link.publish = () => true
  await time.advance(LOST_AFTER_MS * 2)
  link.publish = publish
  await time.advance(LOST_AFTER_MS / 2)
  t.is(losses(cluster), 0)
  await time.until(() => losses(cluster) > 0, 'the store to be lost', LOST_AFTER_MS)
})
