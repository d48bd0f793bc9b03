/**
 * Repairs end while writes go on. The link is so slow here that the batches which were published
 * during an exchange are no longer kept when it ends.
 */
import test from 'ava'
import type { Transport } from '../../../replication/transport/transport.js'
import { startCluster, type Cluster } from '../../support/cluster.js'

const OPTIONS = { shards: 4, groups: 1, replicas: 2 }
const delayMs = [300, 300] as const

/** Writes at node a, more often than it flushes. @returns the function that ends it */
function keepWriting (cluster: Cluster): () => Promise<void> {
  const cache = cluster.cache('a')
  const { timers } = cluster.time.ports('writer')
  const puts: Array<Promise<void>> = []
  const write = (): void => {
    puts.push(cache.put(`k${puts.length % 20}`, { n: puts.length }))
    timers.after(4, write)
  }
  write()
  return async () => {
    cluster.time.kill('writer')
    await cluster.time.wait(Promise.all(puts))
  }
}

test('a node far away becomes ready while writes go on (SPEC R3, R20)', async t => {
  const cluster = await startCluster(t, ['a'], OPTIONS)
  cluster.network.setFaults({ delayMs })
  const stop = keepWriting(cluster)
  await cluster.time.advance(1000)
  const b = await cluster.startNode('b')
  await t.notThrowsAsync(cluster.time.wait(b.whenReady(), 'b to be ready', 20_000))
  await stop()
})

test('a replica far away confirms again after a short cut (SPEC R3)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], OPTIONS)
  cluster.network.setFaults({ delayMs })
  const stop = keepWriting(cluster)
  cluster.network.partition('a', 'b')
  await cluster.time.advance(500)
  cluster.network.heal()
  await cluster.time.advance(8000)
  const put = cluster.cache('a').put('k0', { last: true }, { ack: 'all' })
  await t.notThrowsAsync(cluster.time.wait(put))
  await stop()
})

test('a node becomes ready although new deltas overtake every diff (SPEC R3)', async t => {
  const cluster = await startCluster(t, ['a'], OPTIONS)
  cluster.network.setFaults({ delayMs })
  const { timers } = cluster.time.ports('a')
  const transport = cluster.transports.get('a') as Transport
  const publish = transport.publish.bind(transport)
  // As the parts of a large answer do, which wait for the server between them.
  transport.publish = (subject, bytes, replyTo) => {
    if (!subject.startsWith('_INBOX')) return publish(subject, bytes, replyTo)
    const copy = bytes.slice()
    timers.after(100, () => publish(subject, copy, replyTo))
    return true
  }
  const stop = keepWriting(cluster)
  await cluster.time.advance(1000)
  const b = await cluster.startNode('b')
  await t.notThrowsAsync(cluster.time.wait(b.whenReady(), 'b to be ready', 20_000))
  await stop()
})
