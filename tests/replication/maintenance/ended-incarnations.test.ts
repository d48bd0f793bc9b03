/** Nodes that keep crashing, where a shard may name few incarnations. All times are virtual. */
import test from 'ava'
import { limitsWith } from '../../../engine/limits.js'
import { startCluster, type Cluster } from '../../support/cluster.js'

const INCARNATIONS = 50
const limits = limitsWith({
  maxIncarnationsPerShard: 32,
  maxKnownIncarnations: 32,
  maxWaitingIncarnations: 20,
  maxEndedIncarnations: 4,
  membersPerEra: 4
})
const options = { shards: 1, groups: 1, limits }

/** No incarnation lasts until its first check for tombstones. */
async function crashLoop (cluster: Cluster, names: readonly string[]): Promise<void> {
  const { time } = cluster
  for (let life = 0; life < INCARNATIONS; life++) {
    const name = names[life % names.length] as string
    const [cache, ack] = [cluster.cache(name), { durable: names.length }]
    await time.wait(cache.put(`k${life}`, { life }, { ack }))
    await time.wait(cache.increment('lives', 'n', 1, { ack }))
    await time.advance(3500)
    cluster.kill(name)
    await cluster.start(name)
    await cluster.untilSettled()
  }
}

test('a lone node outlasts more incarnations than a vector holds (SPEC E29, E30, B8)', async t => {
  const cluster = await startCluster(t, ['a'], options)
  await crashLoop(cluster, ['a'])
  await cluster.start('new')
  await cluster.untilSettled()
  const records = await cluster.scan(cluster.cache('new'), 'new')
  t.deepEqual([records.size, records.get('lives')], [INCARNATIONS + 1, { n: INCARNATIONS }])
  t.deepEqual(cluster.eventsOf('upkeep-failed'), [])
})

test('a consumer of two nodes that crash by turns is never reset (SPEC E29, E30)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], options)
  const consumer = (await cluster.client('reader')).consume({ group: 'g' })
  const copy = new Map<string, unknown>()
  const reading = (async () => {
    for await (const batch of consumer) {
      for (const { key, fields } of batch.changes) copy.set(key, fields)
      await batch.commit().catch(() => {}) // the next one has all of it
    }
  })()
  await crashLoop(cluster, ['a', 'b'])
  await cluster.time.advance(3000)
  await cluster.time.wait(Promise.all([consumer.return(), reading]))
  t.deepEqual([copy.size, copy.get('lives')], [INCARNATIONS + 1, { n: INCARNATIONS }])
  t.deepEqual([...cluster.eventsOf('consumer-reset'), ...cluster.eventsOf('upkeep-failed')], [])
})

test('incarnations of a moment each leave a short vector too (SPEC E29, B8)', async t => {
  const cluster = await startCluster(t, ['a'], options)
  for (let life = 0; life < INCARNATIONS; life++) {
    await cluster.time.wait(cluster.cache('a').put(`k${life}`, { life }, { ack: 'durable' }))
    await cluster.close('a')
    await cluster.time.wait((await cluster.startNode('a')).whenReady())
  }
  await cluster.start('new')
  await cluster.untilSettled()
  t.is((await cluster.scan(cluster.cache('new'), 'new')).size, INCARNATIONS)
})

test('a group that was abandoned has no other one reset (SPEC E29)', async t => {
  const cluster = await startCluster(t, ['a'], { ...options, replicas: 1 })
  const read = async (group: string): Promise<void> => {
    for await (const batch of cluster.cache('a').consume({ group, stopWhenIdleMs: 50 })) {
      await batch.commit()
    }
  }
  for (let life = 0; life < 30; life++) {
    if (life % 4 === 1) await cluster.time.wait(read(life === 1 ? 'abandoned' : 'healthy'))
    await cluster.time.wait(cluster.cache('a').put(`k${life}`, { life }))
    await cluster.time.advance(1500)
    await cluster.close('a')
    await cluster.time.wait((await cluster.startNode('a')).whenReady())
  }
  t.not(cluster.eventsOf('era-closed').length, 0)
  t.deepEqual(cluster.eventsOf('consumer-reset'), [])
})
