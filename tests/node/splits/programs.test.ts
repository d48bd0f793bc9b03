/** Programs and operators that have numbers of shards from before a change. */
import test from 'ava'
import { CACHE } from '../../support/cluster.js'
import { consuming, FIRST, SPLIT_KEYS, splitCluster } from './split-cluster.js'
import { Topology } from '../../../engine/topology/topology.js'
import { ImportLog } from '../../../pubsub/admin/import.js'

test('a reset of a group across a split goes to the cursor that was given (SPEC R66)', async t => {
  const { cluster, client, cache } = await splitCluster(t)
  const { cursor } = await consuming(cluster, cache, { group: 'g' }).end()
  const isSplit = (): boolean => cache.shardOf('k') >= FIRST
  const lag = await cluster.time.wait(cache.resetGroup('g', async () => {
    await client.split(CACHE, 2 * FIRST)
    while (!isSplit()) await client.statusOf('a')
    return [cursor]
  }))
  t.is(lag.keys, 0)
  t.deepEqual((await consuming(cluster, cache, { group: 'g' }).end()).keys, [])
})

test('a batch tells the numbers by which rows are to be filed (SPEC R67)', async t => {
  const { cluster, cache, putAll, split } = await splitCluster(t)
  const batches = cache.consume({ group: 'g' })
  const { value: before } = await cluster.time.wait(batches.next())
  await split(2 * FIRST)
  await cluster.time.advance(1000)
  await putAll(1)
  const { value: after } = await cluster.time.wait(batches.next())
  await cluster.time.wait(batches.return())
  t.deepEqual([before?.numbering.least, after?.numbering.least], [0, FIRST])
  for (const batch of [before, after]) {
    t.true(batch?.changes.every(({ key, shard }) => batch.numbering.shardOf(key) === shard))
  }
})

test('a consumer waits where the node that missed a split is back first (SPEC R67)', async t => {
  const { cluster, cache, start, putAll, split } = await splitCluster(t)
  const { seen, end } = consuming(cluster, cache, { group: 'g' })
  cluster.kill('b')
  await cluster.time.advance(10_000)
  await split(2 * FIRST)
  await cluster.time.advance(1000)
  cluster.kill('a')
  await start('b')
  await cluster.time.advance(8000)
  await start('a')
  await cluster.untilSettled()
  seen.keys.length = 0
  await putAll(1)
  t.is(new Set((await end()).keys).size, SPLIT_KEYS.length)
})

test('a client goes back where a split was lost, and imports end (SPEC R67)', async t => {
  const { cluster, cache, start, split } = await splitCluster(t, ['a'], { replicas: 1 })
  await split(2 * FIRST)
  await cluster.time.until(() => cache.shardOf('k') >= FIRST, 'the client to follow')
  cluster.kill('a')
  await cluster.time.advance(10_000)
  await start('b')
  await cluster.time.until(() => cache.shardOf('k') < FIRST, 'the client to go back')
  t.is((await cluster.scan(cache)).size, 0)
  const log = new ImportLog(() => 1)
  log.follow(new Topology({ shards: 2, groups: 1, history: 's' }))
  t.throws(() => log.follow(new Topology({ shards: 1, groups: 1 })), { code: 'UNAVAILABLE' })
})

test('the cursor of a key is asked for again where the shards change (SPEC R66)', async t => {
  const { cluster, cache } = await splitCluster(t)
  const keys = SPLIT_KEYS.slice(0, 1)
  for (const { replicas } of cluster.insides.values()) replicas.get(CACHE)?.splits.split(2 * FIRST)
  const cursor = await cluster.time.wait(cache.cursorOf(keys))
  t.deepEqual(await cluster.time.wait(cache.getAfter(cursor, keys)), [{ n: 0 }])
})
