/**
 * A store on disk is never declared lost by time. A store in memory is, but only after its whole
 * time, in which it could have been heard.
 */
import test from 'ava'
import type { MillpondError } from '../../../engine/errors.js'
import { startCluster, type Cluster } from '../../support/cluster.js'
import type { Transport } from '../../../replication/transport/transport.js'

const LOST_AFTER_MS = 30_000
const OPTIONS = { replicas: 1, inMemory: true, timing: { memoryLostAfterMs: LOST_AFTER_MS } }

const losses = (cluster: Cluster): number => cluster.eventsOf('data-lost').length

test('the time in which a node heard nothing is no absence of a store (SPEC R22)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], OPTIONS)
  const { time } = cluster
  await time.advance(5000)
  cluster.kill('a')
  await time.advance(5000)
  // Its link stalls, and its connection does not know: not even its own heartbeats arrive.
  const link = cluster.transports.get('b') as Transport
  const publish = link.publish.bind(link)
  link.publish = () => true
  await time.advance(LOST_AFTER_MS * 2)
  link.publish = publish
  await time.advance(LOST_AFTER_MS / 2)
  t.is(losses(cluster), 0)
  await time.until(() => losses(cluster) > 0, 'the store to be lost', LOST_AFTER_MS)
})

test('keys whose replicas are all down fail until one returns; others are served', async t => {
  const timing = { diskLostAfterMs: LOST_AFTER_MS }
  const cluster = await startCluster(t, ['a', 'b', 'c'], { timing })
  const { time } = cluster
  const keys = Array.from({ length: 40 }, (_, i) => `k${i}`)
  await time.wait(Promise.all(keys.map(key => cluster.cache('c').put(key, { n: 1 }))))
  await time.advance(5000)
  const outcomeOf = (key: string): Promise<string> =>
    cluster.cache('c').get(key).then(
      fields => fields === undefined ? 'not found' : 'found',
      (error: unknown) => (error as MillpondError).code
    )
  const outcomes = async (): Promise<string[]> =>
    [...new Set(await time.wait(Promise.all(keys.map(outcomeOf))))].sort()
  for (const name of ['a', 'b']) cluster.kill(name)
  await time.advance(LOST_AFTER_MS * 3)
  t.deepEqual(await outcomes(), ['UNAVAILABLE', 'found'])
  cluster.kill('c')
  await cluster.startNode('c')
  await time.advance(LOST_AFTER_MS * 2)
  t.deepEqual(await outcomes(), ['UNAVAILABLE', 'found'], 'also after a restart')
  await cluster.start('a', 'b')
  await cluster.untilSettled()
  t.deepEqual(await outcomes(), ['found'])
  t.is(losses(cluster), 0)
})

test('a node that returns with an empty disk does not give its old store up', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { replicas: 1 })
  const { time } = cluster
  await time.advance(5000)
  cluster.kill('a')
  cluster.disks.delete('a')
  const a = await cluster.startNode('a')
  await time.advance(LOST_AFTER_MS)
  t.is(losses(cluster), 0)
  t.regex(a.waitsFor ?? '', /previous data directory of a.*millpond forget/)
  const operator = await cluster.connect('operator')
  t.is((await time.wait(operator.forget('a'))).length, 1)
  await time.wait(a.whenReady())
  t.true(losses(cluster) > 0)
})
