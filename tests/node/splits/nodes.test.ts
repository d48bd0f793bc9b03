/** Nodes and their stores in a split. */
import test from 'ava'
import { StoreError } from '../../../engine/errors.js'
import { conflictBetween,
  isCompatibleConfig } from '../../../replication/membership/cache-config.js'
import { CACHE, type Cluster } from '../../support/cluster.js'
import { consuming, FIRST, SPLIT_KEYS, splitCluster } from './split-cluster.js'
import { limits } from '../../../engine/limits.js'

function replicaAt (cluster: Cluster, name: string) {
  const replica = cluster.insides.get(name)?.replicas.get(CACHE)
  if (replica === undefined) throw new Error(`no node ${name} runs`)
  return replica
}

for (const [what, more] of [['resident', {}], ['cold', { memoryBudgetBytes: 1024 }]] as const) {
  test(`each increment counts once through two splits of ${what} shards (SPEC R61)`, async t => {
    const made = await splitCluster(t, undefined, {}, more)
    const { cluster, client, cache, assertStored, untilSplit } = made
    for (const shards of [2 * FIRST, 4 * FIRST]) {
      await cluster.time.wait(client.split(CACHE, shards))
      for (let i = 0; i < 3; i++) {
        const calls = SPLIT_KEYS.map(key => cache.increment(key, 'c', 1, { ack: 'all' }))
        await cluster.time.wait(Promise.all(calls))
      }
    }
    await untilSplit(4 * FIRST)
    await assertStored({ n: 0, c: 6 })
  })
}

test('a node that is killed after any commit of a split goes on with it (SPEC R62)', async t => {
  for (let commits = 0, isOver = false; !isOver; commits++) {
    const { cluster, start, untilSplit } = await splitCluster(t, ['a'], { replicas: 1 })
    const { splits, replicator: { shards: { context } } } = replicaAt(cluster, 'a')
    const before = cluster.eventsOf('store-committed').length
    splits.split(2 * FIRST)
    await cluster.time.until(() => {
      isOver = splits.progress.parentsLeft === 0 && context.persister.unstoredBytes === 0
      return isOver || cluster.eventsOf('store-committed').length >= before + commits
    }, 'a commit')
    cluster.kill('a')
    await start('a')
    await untilSplit(2 * FIRST)
    t.is((await cluster.scan(cluster.cache('a'))).size, SPLIT_KEYS.length)
    await cluster.close('a')
    const stored = [...cluster.disks.get('a')?.open().shards() ?? []]
    t.deepEqual(stored.filter(it => it !== null && it.shard < FIRST), [])
  }
})

test('a parent stays in the store while a child is missing there (SPEC R62)', async t => {
  const { cluster, start, untilSplit } = await splitCluster(t, ['a'], {
    replicas: 1,
    expect: ['store-commit-failed']
  })
  await cluster.close('a')
  let isTorn = false
  cluster.onStore = store => {
    const commit = store.commit.bind(store)
    store.commit = async batch => {
      const [first] = batch.snapshots.filter(({ shard }) => shard >= FIRST)
      if (!isTorn && first === undefined) return await commit(batch)
      const blocks = batch.blocks.filter(({ shard }) => shard === first?.shard)
      if (!isTorn && first) await commit({ ...batch, blocks, snapshots: [first] })
      isTorn = true
      throw new StoreError('the power is cut')
    }
    return store
  }
  await start('a')
  replicaAt(cluster, 'a').splits.split(2 * FIRST)
  await cluster.time.until(() => isTorn, 'one child to be stored')
  cluster.kill('a')
  cluster.onStore = store => store
  await start('a')
  await untilSplit(2 * FIRST)
  t.is((await cluster.scan(cluster.cache('a'))).size, SPLIT_KEYS.length)
})

test('writes that only a node has which missed two splits reach the others (SPEC R63)', async t => {
  const { cluster, start, putAll, split, untilSplit } = await splitCluster(t)
  await cluster.close('a')
  await putAll(1)
  cluster.kill('b')
  await start('a')
  await cluster.time.advance(1000)
  await split(2 * FIRST)
  await split(4 * FIRST)
  await start('b')
  await untilSplit(4 * FIRST)
  await cluster.untilSettled()
  const records = await cluster.scan(cluster.cache('a'), 'a')
  t.deepEqual([...records.values()], SPLIT_KEYS.map(() => ({ n: 1 })))
})

test('a split is refused for another number, and is made only once (SPEC R65)', async t => {
  const { cluster, client, split } = await splitCluster(t)
  await t.throwsAsync(cluster.time.wait(client.split(CACHE, 3 * FIRST)), { message: /must double/ })
  await split(2 * FIRST)
  await split(2 * FIRST)
  t.is(cluster.eventsOf('shards-changed').length, 2)
})

test('a node does not answer a peer about shards of other splits (SPEC R65)', async t => {
  const { cluster, split } = await splitCluster(t)
  const ask = (history: string) => {
    const to = cluster.insides.get('b')?.membership.members.get('a')?.incarnation
    const request = { op: 'vectors', cache: CACHE, to, shards: [FIRST], history }
    return replicaAt(cluster, 'a').replicator.peerServer.answer(request)
  }
  await t.throwsAsync(ask('s'), { code: 'UNAVAILABLE' })
  await split(2 * FIRST)
  await t.throwsAsync(ask(''), { code: 'UNAVAILABLE' })
  await t.notThrowsAsync(ask('s'))
})

test('a split is refused where the budget has no capacity for the children (SPEC R61)', async t => {
  const { cluster, client } = await splitCluster(
    t,
    ['a'],
    { replicas: 1, limits: { ...limits, minSplitRoomBytes: 1 } },
    { memoryBudgetBytes: 1024 }
  )
  await t.throwsAsync(cluster.time.wait(client.split(CACHE, 2 * FIRST)), {
    message: /Raise memory/
  })
  t.deepEqual(cluster.eventsOf('shards-changed'), [])
})

test('a split ends beside a writer that logs several blocks in each step (SPEC R61)', async t => {
  const { cluster, cache } = await splitCluster(t, ['a'], { replicas: 1 })
  const { splits, replicator: { shards } } = replicaAt(cluster, 'a')
  const parent = cache.shardOf('{hot}')
  const write = () =>
    Array.from(
      { length: 16 },
      (_, i) =>
        cluster.cache('a').put(`{hot}${i}`, { text: 'x'.repeat(16_000) }, { ack: 'buffered' })
    )
  const calls = write()
  splits.split(2 * FIRST)
  let steps = 0
  for (; steps < 50 && !shards.materializer.step(parent); steps++) calls.push(...write())
  t.true(steps > 0 && steps < 50, `${steps} steps`)
  await cluster.time.wait(Promise.all(calls))
})

test('a batch of shards that are not known yet counts as a lost one (SPEC R65)', async t => {
  const { cluster } = await splitCluster(t)
  const { inbox } = replicaAt(cluster, 'a').replicator
  const incarnation = cluster.insides.get('a')?.membership.members.get('b')?.incarnation ?? 0
  const [deltas, before] = [[[FIRST, Uint8Array.of(0)]] as Array<[number, Uint8Array]>, inbox.lag]
  const told = cluster.eventsOf('message-refused').length
  await inbox.merge('b', 0, {
    incarnation,
    sequence: 9999,
    ack: true,
    deltas,
    cursors: [],
    history: 's'
  })
  t.deepEqual([inbox.lag, cluster.eventsOf('message-refused').length], [before, told])
})

test('the cursors of a node that closed within a split can be looked at (SPEC R64)', async t => {
  const { cluster, cache, start } = await splitCluster(t, ['a'], { replicas: 1 })
  await consuming(cluster, cache, { group: 'g' }).end()
  const { splits, replicator: { shards, topology } } = replicaAt(cluster, 'a')
  splits.split(2 * FIRST)
  splits.close() // before its sweep has begun
  await cluster.close('a')
  t.is(shards.cursors.of([...topology.allShards()]).length, 2 * FIRST)
  await start('a')
  await cluster.untilSettled()
  t.deepEqual((await consuming(cluster, cache, { group: 'g' }).end()).keys, [])
})

test('a reader of a child waits for a large parent, which takes steps (SPEC R61)', async t => {
  const { cluster, cache } = await splitCluster(
    t,
    ['a'],
    { replicas: 1, limits: { ...limits, maxItemsPerStep: 4 } },
    { memoryBudgetBytes: 2 ** 26 }
  )
  const { splits, replicator: { shards, topology } } = replicaAt(cluster, 'a')
  splits.split(2 * FIRST)
  const child = topology.shardOf(SPLIT_KEYS[0] as string)
  const visited = shards.withShard(child, { kind: 'whole' }, () => true)
  t.not(visited, true)
  t.true(await cluster.time.wait(Promise.resolve(visited)))
  t.is((await cluster.scan(cache)).size, SPLIT_KEYS.length)
})

test('refusals after a split say what differs, and that the setting stays (SPEC R65)', t => {
  const first = { shards: 4, groups: 4, replicas: 2 }
  const split = { ...first, shards: 8, history: 's' }
  t.false(isCompatibleConfig(split, { ...first, shards: 8 }))
  t.regex(conflictBetween({ ...first, shards: 8 }, split), /8 here, 4 there \(this setting keeps/)
  t.true(isCompatibleConfig(split, first))
})
