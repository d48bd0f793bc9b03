/** Deletes that are only on disk hide old events, wherever their shard goes (SPEC E28). */
import test, { type ExecutionContext } from 'ava'
import { rowsInMemory } from '../../../engine/tombstones/archive.js'
import { StoreError } from '../../../engine/errors.js'
import { limitsWith } from '../../../engine/limits.js'
import type { Store } from '../../../storage/store.js'
import { CACHE, Cluster, type ClusterOptions } from '../../support/cluster.js'

const KEYS = Array.from({ length: 400 }, (_, i) => `k${i}`)
const OPTIONS = {
  shards: 1,
  groups: 1,
  timing: { tombstoneMinAgeMs: 100, collectIntervalMs: 500 },
  limits: limitsWith({
    maxTombstonesPerPage: 8,
    maxCachedTombstonePages: 2,
    maxTombstonePagesPerStep: 2,
    maxTombstonesPerReply: 50
  })
}

async function withDeletes (
  t: ExecutionContext,
  nodes: string[],
  options: ClusterOptions = {},
  onStore?: Cluster['onStore']
) {
  const cluster = new Cluster(t, { ...OPTIONS, ...options })
  if (onStore !== undefined) cluster.onStore = onStore
  await cluster.start(...nodes)
  await cluster.untilSettled()
  const { time } = cluster
  const client = await cluster.connect('w')
  const cache = client.cache(CACHE)
  // In two rounds, so that the second compaction has to keep the pages of the first.
  for (const keys of [KEYS.slice(0, 200), KEYS.slice(200)]) {
    await time.wait(Promise.all(keys.map(key => cache.delete(key, { at: 2000 }))))
    await time.advance(2000)
  }
  let replays = 0
  /** Replays an old event of each deleted key, and of as many others. */
  const assertExact = async (): Promise<void> => {
    const others = KEYS.map(key => `replay ${++replays} of ${key}`)
    const keys = [...KEYS, ...others]
    await time.wait(Promise.all(keys.map(key => cache.put(key, { n: 1 }, { at: 1000 }))))
    const found = await time.wait(cache.getMany(keys))
    t.deepEqual(keys.filter((_, i) => found[i] !== undefined), others)
  }
  const archivesOf = (node: string) => {
    const { shards, topology } = cluster.insides.get(node)?.replicas.get(CACHE)?.replicator ??
      t.fail()
    return [...topology.allShards()].map(shard =>
      shards.withRecords(shard)?.horizon.archive ?? t.fail()
    )
  }
  return { cluster, time, client, cache, assertExact, archivesOf }
}

test('purged deletes leave memory, and hold after a kill', async t => {
  const { cluster, assertExact, archivesOf } = await withDeletes(t, ['a'], { replicas: 1 })
  t.deepEqual(archivesOf('a').map(it => [rowsInMemory(it), it.pages?.size]), [[0, KEYS.length]])
  cluster.kill('a')
  await cluster.start('a')
  await cluster.untilSettled()
  await assertExact()
})

test('a new replica fetches them in chunks', async t => {
  const { cluster, assertExact } = await withDeletes(t, ['a'], { replicas: 1 })
  await cluster.start('b')
  await cluster.untilSettled()
  await cluster.close('a')
  await cluster.untilSettled()
  await assertExact()
})

test('a split divides them, and a merge joins them', async t => {
  const { time, client, assertExact, archivesOf } = await withDeletes(t, ['a', 'b'])
  for (const [how, shards] of [['split', 2], ['merge', 1]] as const) {
    await time.wait(client[how](CACHE, shards))
    await time.advance(3000)
    const sizes = archivesOf('a').map(({ pages }) => pages?.size ?? 0)
    t.deepEqual([sizes.length, sizes.reduce((a, b) => a + b)], [shards, KEYS.length])
  }
  await assertExact()
})

const withSyncReads = (store: Store, readBlockSync: Store['readBlockSync']): Store => ({
  getMeta: name => store.getMeta(name),
  setMeta: (name, value) => store.setMeta(name, value),
  shards: () => store.shards(),
  readBlock: (shard, index) => store.readBlock(shard, index),
  commit: batch => store.commit(batch),
  close: () => store.close(),
  readBlockSync
})

const withFailingReads = (store: Store, isFailing: () => boolean): Store =>
  withSyncReads(store, (shard, index) => {
    if (isFailing()) throw new StoreError('the disk is unplugged', undefined, { changed: 'no' })
    return store.readBlockSync?.(shard, index)
  })

test('a store that stops offering readBlockSync keeps them in memory', async t => {
  const { cluster, assertExact, archivesOf } = await withDeletes(t, ['a'], { replicas: 1 })
  await cluster.close('a')
  cluster.onStore = store => withSyncReads(store, undefined)
  await cluster.start('a')
  await cluster.untilSettled()
  t.deepEqual(archivesOf('a').map(rowsInMemory), [KEYS.length])
  await assertExact()
})

test('an old event is refused while its page cannot be read', async t => {
  let isFailing = false
  const { time, cache, assertExact } = await withDeletes(
    t,
    ['a'],
    { replicas: 1 },
    store => withFailingReads(store, () => isFailing)
  )
  isFailing = true
  const outcomes = await time.wait(
    Promise.allSettled(KEYS.map(key => cache.put(key, { n: 1 }, { at: 1000, timeoutMs: 500 })))
  )
  t.true(outcomes.filter(({ status }) => status === 'rejected').length >= KEYS.length - 16)
  await time.wait(cache.put('k0', { new: 1 }, { at: 3000 }).then(() => cache.delete('k0')))
  await t.throwsAsync(time.wait(cache.flush()))
  isFailing = false
  await assertExact()
})

for (const kind of ['with', 'without']) {
  const failing = (store: Store, isFailing: () => boolean): Store => ({
    ...withFailingReads(store, isFailing),
    ...kind === 'with' && store.cold && { cold: store.cold }
  })

  test(`a split waits until the pages can be read, ${kind} cold reads`, async t => {
    let isFailing = false
    const { cluster, time, client, cache, assertExact, archivesOf } = await withDeletes(
      t,
      ['a'],
      { replicas: 1, expect: ['upkeep-failed'] },
      store => failing(store, () => isFailing)
    )
    isFailing = true
    await time.wait(client.split(CACHE, 2))
    await time.advance(3000)
    await time.wait(cache.put('live', { n: 1 }))
    t.deepEqual(await time.wait(cache.get('live')), { n: 1 })
    isFailing = false
    await time.advance(10_000)
    await assertExact()
    t.is(archivesOf('a').reduce((sum, { pages }) => sum + (pages?.size ?? 0), 0), KEYS.length)
    t.like(cluster.eventsOf('upkeep-failed')[0], {
      work: 'split',
      error: { message: 'the disk is unplugged' }
    })
  })

  test(`a replica whose split has waited catches up, ${kind} cold reads`, async t => {
    let isFailing = false
    const { cluster, time, client, assertExact } = await withDeletes(
      t,
      ['a', 'b'],
      { expect: ['upkeep-failed', 'repair-failed'] },
      (store, node) => failing(store, () => isFailing && node === 'a')
    )
    isFailing = true
    await time.wait(client.split(CACHE, 2))
    await time.advance(3000)
    await time.wait(cluster.cache('b').put('live', { n: 1 }, { ack: 'buffered' }))
    await time.advance(3000)
    isFailing = false
    await time.advance(10_000)
    await cluster.close('b')
    await cluster.untilSettled()
    t.deepEqual(await time.wait(cluster.cache('a').get('live')), { n: 1 })
    await assertExact()
  })
}

test('pages that a split finds damaged are fetched again for the children', async t => {
  let isDamaged = false
  const { cluster, time, client, assertExact } = await withDeletes(
    t,
    ['a', 'b'],
    { expect: ['tombstones-damaged'] },
    (store, node) =>
      withSyncReads(
        store,
        (shard, index) =>
          isDamaged && node === 'a' && shard === 0 ? undefined : store.readBlockSync?.(shard, index)
      )
  )
  isDamaged = true
  await time.wait(client.split(CACHE, 2))
  await time.advance(10_000)
  await cluster.close('b')
  await cluster.untilSettled()
  await assertExact()
})

test('a damaged page is reported, and fetched again from another replica', async t => {
  let isDamaged = false
  const options = { expect: ['tombstones-damaged' as const] }
  const { cluster, time, assertExact } = await withDeletes(
    t,
    ['a', 'b'],
    options,
    (store, node) =>
      withSyncReads(
        store,
        (shard, index) =>
          isDamaged && node === 'a' ? undefined : store.readBlockSync?.(shard, index)
      )
  )
  isDamaged = true
  await time.wait(Promise.all(KEYS.map(key => cluster.cache('a').put(key, { n: 1 }, { at: 1000 }))))
  await time.advance(3000)
  isDamaged = false
  t.true(cluster.eventsOf('tombstones-damaged').length > 0)
  t.is((await cluster.scan(cluster.cache('a'))).size, 0, 'the other replica has hidden them')
  await cluster.close('b')
  await cluster.untilSettled()
  await assertExact()
})

test('a damaged page is fetched again even if a compaction and a kill come first', async t => {
  let damagedBlock = -1
  const timing = { ...OPTIONS.timing, collectIntervalMs: 2000 }
  const options = { timing, limits: limitsWith({}), expect: ['tombstones-damaged' as const] }
  const withDamage = (store: Store): Store => ({
    ...withSyncReads(
      store,
      (shard, index) => index === damagedBlock ? undefined : store.readBlockSync?.(shard, index)
    ),
    readBlock: async (shard, index) =>
      index === damagedBlock ? undefined : await store.readBlock(shard, index)
  })
  for (const isKilled of [false, true]) {
    const { cluster, time, assertExact, archivesOf } = await withDeletes(
      t,
      ['a', 'b'],
      options,
      (store, node) => node === 'a' ? withDamage(store) : store
    )
    await time.advance(4000)
    cluster.commitMs = 100
    damagedBlock = archivesOf('a')[0]?.pages?.firstBlock ?? t.fail()
    cluster.insides.get('a')?.replicas.get(CACHE)?.replicator.shards.compactions.soon(0)
    await time.until(() => cluster.eventsOf('tombstones-damaged').length > 0, 'the damage')
    await time.advance(400)
    damagedBlock = -1
    if (isKilled) {
      cluster.kill('a')
      await cluster.start('a')
    }
    await time.advance(10_000)
    await cluster.close('b')
    await cluster.untilSettled()
    await assertExact()
  }
})

test('the scrub compares a shard that has pages and counters', async t => {
  const timing = { ...OPTIONS.timing, scrubPeriodMs: 5000 }
  const { cluster, time, cache } = await withDeletes(t, ['a', 'b'], { timing })
  await time.wait(cache.increment('k1', 'n'))
  await time.advance(20_000)
  t.deepEqual(cluster.eventsOf('upkeep-failed'), [])
  t.like(cluster.node('a').status().caches[CACHE]?.scrub, { uncomparedShards: 0 })
})

test('an export has them all, although it moves to a replica that has not purged yet', async t => {
  const cluster = new Cluster(t, OPTIONS)
  const { time } = cluster
  await cluster.start('a', 'b')
  await cluster.untilSettled()
  const [first = '', second = ''] = cluster.node('a').status().caches[CACHE]?.held[0]?.owners ?? []
  await cluster.close(second)
  await cluster.startNode(second, { timing: { ...OPTIONS.timing, collectIntervalMs: 60_000 } })
  await cluster.untilSettled()
  const cache = await cluster.client('w')
  await time.wait(cache.put('live', { n: 1 }))
  await time.wait(Promise.all(KEYS.map(key => cache.delete(key, { at: 2000 }))))
  await time.advance(3000)
  const failedOver = await time.wait(Array.fromAsync(cache.export(), item => {
    if ('key' in item && item.key === 'live') cluster.kill(first)
    return item
  }))
  const resumed = await time.wait(Array.fromAsync(cache.export({ after: 'live' })))
  for (const items of [failedOver, resumed]) {
    const target = new Cluster(t, { ...OPTIONS, replicas: 1 })
    await target.start('a')
    await target.untilSettled()
    const copy = target.cache('a')
    await target.time.wait(copy.import(items))
    await target.time.wait(copy.putMany(KEYS.map(key => [key, { n: 1 }]), { at: 1000 }))
    t.deepEqual([...(await target.scan(copy)).keys()].filter(key => key !== 'live'), [])
  }
})

test('a group that was away gets every delete, however many and however old', async t => {
  const { cluster, time, cache } = await withDeletes(t, ['a', 'b'])
  const keys = Array.from({ length: 12_000 }, (_, i) => `item ${i}`)
  const deleted = new Set<string>()
  const consume = async (): Promise<void> => {
    for await (const batch of cache.consume({ group: 'g', stopWhenIdleMs: 200 })) {
      for (const change of batch.changes) if (change.deleted) deleted.add(change.key)
      await batch.commit() // it would fail after a reset
    }
  }
  await time.wait(cache.put('first', { n: 1 }).then(consume))
  await time.wait(Promise.all(keys.map(key => cache.delete(key))))
  for (const name of ['a', 'b', 'w']) time.setWrong(name, 20 * 86_400_000)
  await time.advance(5000)
  await time.wait(consume())
  t.is(deleted.size, keys.length)
  t.is(cluster.eventsOf('consumer-reset').length, 0)
})
