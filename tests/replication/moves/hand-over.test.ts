/** A node drops a placement group only once the new owners have all of it. */
import test, { type ExecutionContext } from 'ava'
import { limitsWith } from '../../../engine/limits.js'
import { CACHE, startCluster, type Cluster, type ClusterOptions } from '../../support/cluster.js'
import { LOST, PeerRequests } from '../../support/peer-requests.js'

const RECORDS = 40
const GROUPS = 4
/** A node owns every placement group as soon as it starts with this weight. */
const OWNS_ALL = { weight: 1000 }

async function filled (t: ExecutionContext, options: ClusterOptions = {}): Promise<Cluster> {
  const shape = { shards: 8, groups: GROUPS, replicas: 1 }
  const cluster = await startCluster(t, ['a'], { seed: 1, ...shape, ...options })
  for (let i = 0; i < RECORDS; i++) void cluster.cache('a').put(`k${i}`, { i })
  await cluster.flush()
  return cluster
}

const groupsAt = (cluster: Cluster, name: string): number | undefined =>
  cluster.node(name).status().caches[CACHE]?.held.length

test('a group stays until its owner has the last write to it (SPEC R7)', async t => {
  const cluster = await startCluster(t, ['a'], { seed: 1, shards: 1, groups: 1, replicas: 1 })
  const { time } = cluster
  await time.wait(cluster.cache('a').put('late', { n: 1 }))
  await cluster.close('a')
  await cluster.startNode('b', OWNS_ALL)
  await cluster.untilSettled()
  const requests = new PeerRequests(cluster)
  requests.delayOf = ({ sender }) => sender === 'b' ? LOST : 0
  await cluster.start('a')
  await time.advance(8000)
  t.not(requests.of('a', 'covers').length, 0)
  t.is(groupsAt(cluster, 'a'), 1)
  requests.delayOf = () => 0
  await cluster.untilSettled()
  t.deepEqual(await time.wait(cluster.cache('b').get('late')), { n: 1 })
})

test('groups are handed over to an owner that is always some writes behind (SPEC R7)', async t => {
  const cluster = await filled(t, { replicas: 2 })
  const { time } = cluster
  await cluster.startNode('c', OWNS_ALL)
  await cluster.untilSettled()
  const transport = cluster.transports.get('c') ?? t.fail()
  const publish = transport.publish.bind(transport)
  const { timers } = time.ports('delays')
  transport.publish = (subject, ...rest) => {
    if (!subject.endsWith('.d.c.b')) return publish(subject, ...rest)
    timers.after(30, () => publish(subject, ...rest))
    return true
  }
  await cluster.startNode('b', OWNS_ALL)
  const cache = cluster.cache('c')
  for (let round = 0; groupsAt(cluster, 'a') !== 0 && round < 400; round++) {
    for (let i = 0; i < RECORDS; i += 3) void cache.put(`k${i}`, { round }, { ack: 'buffered' })
    await time.advance(10)
  }
  t.is(groupsAt(cluster, 'a'), 0)
  transport.publish = publish
  await time.advance(100)
  await cluster.untilSettled()
})

test('a node that cannot save its roster still hands its groups over (SPEC R7)', async t => {
  const cluster = await filled(t)
  await cluster.close('a')
  let isFull = false
  cluster.onStore = (store, node) => {
    const setMeta = store.setMeta.bind(store)
    store.setMeta = (...setting) => {
      if (isFull && node === 'a') throw new Error('no space left')
      setMeta(...setting)
    }
    return store
  }
  await cluster.start('a')
  await cluster.untilSettled()
  isFull = true
  await cluster.startNode('b', OWNS_ALL)
  await cluster.untilSettled()
  t.like(cluster.eventsOf('upkeep-failed')[0], { work: 'roster' })
  t.is(groupsAt(cluster, 'a'), 0)
  isFull = false
})

test('more cursors than a request holds move with their groups (SPEC R7, C3)', async t => {
  const most = 10
  const limits = limitsWith({
    maxItemsPerRequest: most,
    maxKeysPerGet: most,
    maxCursorsPerCommit: most,
    maxShardsPerCollection: most
  })
  const cluster = await filled(t, { limits })
  const consumerGroups = Array.from({ length: 7 }, (_, i) => `g${i}`)
  const readAll = (node: string): Promise<number[]> =>
    cluster.time.wait(Promise.all(consumerGroups.map(async group => {
      let read = 0
      for await (const batch of cluster.cache(node).consume({ group, stopWhenIdleMs: 1000 })) {
        read += batch.changes.length
        await batch.commit()
      }
      return read
    })))
  t.deepEqual(await readAll('a'), consumerGroups.map(() => RECORDS))
  const requests = new PeerRequests(cluster)
  await cluster.startNode('b', OWNS_ALL)
  await cluster.untilSettled()
  await cluster.close('a')
  t.deepEqual(await readAll('b'), consumerGroups.map(() => 0))
  const sizes = requests.of('a', 'covers').map(it => it.shards.length + it.cursors.length)
  t.is(Math.max(...sizes), most)
  t.deepEqual(cluster.eventsOf('repair-failed'), [])
})
