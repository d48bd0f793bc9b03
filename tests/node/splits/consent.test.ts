/** A split and a merge that are asked for at different nodes. */
import test from 'ava'
import { StoreError } from '../../../engine/errors.js'
import { CACHE, type Cluster } from '../../support/cluster.js'
import { FIRST, SPLIT_KEYS, splitCluster } from './split-cluster.js'

function splitsAt (cluster: Cluster, name: string) {
  const replica = cluster.insides.get(name)?.replicas.get(CACHE)
  if (replica === undefined) throw new Error(`no node ${name} runs`)
  return replica.splits
}

test('of a split and a merge in one turn, all nodes make the split (SPEC R65)', async t => {
  const { cluster, cache, putAll, split, merge, untilSplit } = await splitCluster(t)
  await split(2 * FIRST)
  t.false(splitsAt(cluster, 'a').merge(FIRST))
  splitsAt(cluster, 'b').split(4 * FIRST)
  await untilSplit(4 * FIRST)
  await putAll(1)
  await merge(2 * FIRST)
  const records = await cluster.scan(cache)
  t.deepEqual([...records.values()], SPLIT_KEYS.map(() => ({ n: 1 })))
})

test('a store that has consented to a merge begins no split in its place (SPEC R65)', async t => {
  const { cluster, start, split, merge } = await splitCluster(t)
  await split(2 * FIRST)
  splitsAt(cluster, 'a').merge(FIRST)
  await cluster.time.until(
    () => splitsAt(cluster, 'b').heartbeatFields.mayMerge === true,
    'b to consent'
  )
  // Nothing tells b whether a has merged.
  for (const name of ['a', 'b']) cluster.kill(name)
  await start('b')
  t.throws(() => splitsAt(cluster, 'b').split(4 * FIRST), { message: /merge of .* is in progress/ })
  await start('a')
  await cluster.untilSettled()
  await merge(FIRST)
  await split(2 * FIRST)
})

test('a merge without the consent of a node is not made, and says so (SPEC R65)', async t => {
  const { cluster, client, split } = await splitCluster(t)
  await split(2 * FIRST)
  Object.defineProperty(splitsAt(cluster, 'b'), 'heartbeatFields', { value: {} })
  Object.defineProperty(splitsAt(cluster, 'a'), 'heartbeatFields', { value: {} })
  const merging = client.merge(CACHE, FIRST, { timeoutMs: 2000 })
  await t.throwsAsync(cluster.time.wait(merging), { code: 'TIMEOUT', message: /merge has started/ })
  t.is(cluster.eventsOf('shards-changed').length, 2)
})

test('a merge names the node whose store fails, and ends once that works (SPEC R69)', async t => {
  const { cluster, client, start, split, untilSplit } = await splitCluster(t, ['a'])
  let isFull = false
  cluster.onStore = store => {
    const setMeta = store.setMeta.bind(store)
    store.setMeta = (name, value) => {
      if (isFull) throw new StoreError('the disk is full')
      setMeta(name, value)
    }
    return store
  }
  await start('b')
  await cluster.untilSettled()
  await split(2 * FIRST)
  await cluster.time.wait(client.place('b', { isDrained: true })) // so a is asked
  await cluster.time.advance(3000)
  isFull = true
  await t.throwsAsync(cluster.time.wait(client.merge(CACHE, FIRST)), {
    code: 'TIMEOUT',
    message: /agreement of b/
  })
  const failed = cluster.events.filter(({ event }) => 'work' in event && event.work === 'split')
  t.deepEqual(failed.map(({ node }) => node), ['b'])
  isFull = false
  await untilSplit(FIRST)
})

test('a merge is not taken for done by a node that has missed the split (SPEC R69)', async t => {
  const { cluster, client } = await splitCluster(t)
  cluster.network.partition(['a'], ['b'])
  splitsAt(cluster, 'a').split(2 * FIRST)
  await cluster.time.advance(100)
  cluster.insides.get('b')?.membership.heartbeatNow() // so it is heard last
  await cluster.time.advance(10)
  await t.throwsAsync(cluster.time.wait(client.merge(CACHE, FIRST)), { message: /b is down/ })
})

test('a split that is aborted while a silent node is asked is not made (SPEC R69)', async t => {
  const { cluster, client } = await splitCluster(t)
  cluster.network.partition(['client'], ['b'])
  const stop = new AbortController()
  const splitting = client.split(CACHE, 2 * FIRST, { signal: stop.signal })
  await cluster.time.advance(100)
  stop.abort()
  const error = await t.throwsAsync(cluster.time.wait(splitting), { code: 'ABORTED' })
  await cluster.time.advance(1000)
  t.deepEqual(cluster.eventsOf('shards-changed'), [])
  t.like(error, { changed: 'no' })
})
