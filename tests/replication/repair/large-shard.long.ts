/** A shard that no message holds comes to a new node, and back from its store. */
import test from 'ava'
import { limits } from '../../../engine/limits.js'
import { startCluster } from '../../support/cluster.js'

const text = 'x'.repeat(50_000)
const RECORDS = Math.ceil(limits.maxUpdateBytes * 1.1 / text.length)

test('a shard above the largest update is handed over, and stored (SPEC R28)', async t => {
  const cluster = await startCluster(t, ['a'], { shards: 1, groups: 1, replicas: 2 })
  const { time } = cluster
  for (let i = 0; i < RECORDS; i++) {
    await time.wait(cluster.cache('a').put(`k${i}`, { i, text }, { ack: 'durable' }))
  }
  await time.wait((await cluster.startNode('b')).whenReady(), 'b to be ready', 20_000)
  await cluster.close('a')
  await cluster.close('b')
  await time.wait((await cluster.startNode('b')).whenReady(), 'b to be back', 20_000)
  for (let i = 0; i < RECORDS; i++) {
    t.deepEqual(await time.wait(cluster.cache('b').get(`k${i}`)), { i, text })
  }
})

test('a diff in blocks that is a small part of its shard is stored (SPEC R28)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { shards: 1, groups: 1, replicas: 2 })
  const { time } = cluster
  const large = Math.ceil(limits.maxDiffReplyBytes * 1.1 / text.length)
  const write = async (records: number, round: number): Promise<void> => {
    for (let i = 0; i < records; i++) {
      await time.wait(cluster.cache('a').put(`k${i}`, { round, text }, { ack: 'durable' }))
    }
  }
  await write(large * 3, 1)
  await cluster.close('b')
  await write(large, 2)
  await time.wait((await cluster.startNode('b')).whenReady(), 'b to be ready', 20_000)
  const records = await cluster.scan(cluster.cache('a'))
  await cluster.close('a')
  await cluster.close('b')
  await time.wait((await cluster.startNode('b')).whenReady(), 'b to be back', 20_000)
  t.deepEqual(await cluster.scan(cluster.cache('b')), records)
})
