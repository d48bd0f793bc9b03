/** Shards that were split are halved again. */
import test from 'ava'
import { limits } from '../../../engine/limits.js'
import type { Exported } from '../../../index.js'
import { CACHE } from '../../support/cluster.js'
import { consuming, FIRST, SPLIT_KEYS, halfImported, splitCluster } from './split-cluster.js'

const ALL = SPLIT_KEYS.toSorted()

for (const [what, more] of [['resident', {}], ['cold', { memoryBudgetBytes: 1024 }]] as const) {
  test(`each operation counts once through merges of ${what} shards (SPEC R60, R61)`, async t => {
    const made = await splitCluster(t, undefined, {}, more)
    const { cluster, client, cache, assertStored, untilSplit } = made
    const steps = [['split', 2], ['merge', 1], ['split', 2], ['merge', 1]] as const
    for (const [i, [how, times]] of steps.entries()) {
      await cluster.time.wait(client[how](CACHE, times * FIRST))
      const calls = SPLIT_KEYS.flatMap(key => [
        cache.increment(key, 'c', 1, { ack: 'all' }),
        cache.increment(key, 'c', 1, { ack: 'all', id: `${key} ${i >> 1}` })
      ])
      await cluster.time.wait(Promise.all(calls))
    }
    await untilSplit(FIRST)
    await assertStored({ n: 0, c: 6 })
  })
}

test('a node that is killed after any commit of a merge goes on with it (SPEC R62)', async t => {
  for (let commits = 0, isOver = false; !isOver; commits++) {
    const { cluster, start, putAll, split, untilSplit } = await splitCluster(t, ['a'], {
      replicas: 1
    })
    await split(2 * FIRST)
    await putAll(1)
    const replica = cluster.insides.get('a')?.replicas.get(CACHE)
    const before = cluster.eventsOf('store-committed').length
    replica?.splits.merge(FIRST)
    await cluster.time.until(() => {
      isOver = replica?.splits.progress.parentsLeft === 0
      return isOver || cluster.eventsOf('store-committed').length >= before + commits
    }, 'a commit')
    cluster.kill('a')
    await start('a')
    await untilSplit(FIRST)
    const records = await cluster.scan(cluster.cache('a'))
    t.deepEqual([...records.values()], SPLIT_KEYS.map(() => ({ n: 1 })))
  }
})

test('writes and deletes of a node that missed a merge reach the other (SPEC R63)', async t => {
  const { cluster, start, split, merge, untilSplit } = await splitCluster(t)
  await split(2 * FIRST)
  const [a, b] = ['a', 'b'].map(name => cluster.insides.get(name)?.replicas.get(CACHE))
  const [gone, kept] = [SPLIT_KEYS.slice(0, 40), SPLIT_KEYS.slice(40)]
  const cache = cluster.cache('b')
  const heard = cluster.insides.get('a')?.membership.members.get('b')?.caches[CACHE]
  Object.assign(heard ?? {}, { mayMerge: true }) // so that a merges in this turn
  t.true(a?.splits.merge(FIRST))
  const calls = [
    ...gone.map(key => cache.delete(key, { ack: 'all' })),
    ...kept.map(key => cache.increment(key, 'c', 1, { ack: 'all' }))
  ]
  t.is(b?.replicator.topology.history, 's')
  await cluster.time.wait(Promise.all(calls))
  await untilSplit(FIRST)
  await split(2 * FIRST)
  await merge(FIRST)
  for (const name of ['b', 'a']) await cluster.close(name)
  await start('a', 'b')
  await cluster.untilSettled()
  const records = await cluster.scan(cluster.cache('a'), 'a')
  t.deepEqual([...records.values()], kept.map(() => ({ n: 0, c: 1 })))
})

test('consumers go on behind a merge with each change once (SPEC R64, R67)', async t => {
  const { cluster, cache, putAll, split, merge } = await splitCluster(t)
  await split(2 * FIRST)
  await putAll(1)
  const { cursor, rows } = await consuming(cluster, cache, { group: 'g' }).end()
  const running = consuming(cluster, cache, { group: 'r' })
  await cluster.time.until(() => running.seen.keys.length >= ALL.length, 'all records')
  running.seen.keys.length = 0
  await merge(FIRST)
  const some = ALL.slice(0, 40)
  await cluster.time.wait(Promise.all(some.map(key => cache.put(key, { n: 2 }, { ack: 'all' }))))
  const seen = await running.end()
  t.deepEqual([seen.keys.toSorted(), seen.resets], [some, 0])
  const ofRows = (shards: readonly number[]) => shards.flatMap(shard => rows.get(shard) ?? [])
  for (const from of [{}, { group: 'h', from: cursor }, { group: 'i', from: ofRows }]) {
    const { keys, resets } = await consuming(cluster, cache, { group: 'g', ...from }).end()
    t.deepEqual([keys.toSorted(), resets], [some, 0])
  }
})

test('a scan, a query and an export give each record once across merges (SPEC R66)', async t => {
  const small = { ...limits, maxScanPage: 3, maxQueryPage: 3, maxRecordsPerPiece: 3 }
  for (const kind of ['scan', 'query', 'export'] as const) {
    const { cluster, cache, split, merge } = await splitCluster(t, undefined, { limits: small })
    const changes = new Map([[4, split], [8, merge], [13, split], [36, merge]])
    const records = kind === 'query' ? cache.query({ n: 0 }) : cache[kind]()
    const keys: string[] = []
    for (;;) {
      const next = await cluster.time.wait<IteratorResult<object>>(records.next())
      if (next.done === true) break
      if ('key' in next.value) keys.push(next.value.key as string)
      const change = changes.get(keys.length)
      await change?.(change === split ? 2 * FIRST : FIRST)
    }
    t.deepEqual(keys.toSorted(), ALL, kind)
  }
})

test('a merge is refused without a split, and while a node is away (SPEC R65)', async t => {
  const { cluster, client, split } = await splitCluster(t)
  const refused = (shards: number, message: RegExp) =>
    t.throwsAsync(cluster.time.wait(client.merge(CACHE, shards)), { message })
  await refused(FIRST / 2, /can only undo a split/)
  await split(2 * FIRST)
  await refused(FIRST / 2, /must halve that number/)
  cluster.kill('b')
  await cluster.time.until(() => !client.nodes.includes('b'), 'b to be gone')
  await cluster.time.advance(1000)
  await refused(FIRST, /b is down/)
})

test('a consumer within its backlog is given no record again by a merge (SPEC R64)', async t => {
  const { cluster, cache, split, merge } = await splitCluster(t, ['a'], { replicas: 1 })
  await split(2 * FIRST)
  // A second entry in each record, which a reader meets after all first ones.
  await cluster.time.wait(cache.putMany(ALL.map(key => [key, { m: 1 }]), { ack: 'durable' }))
  const keys: string[] = []
  await cluster.time.wait((async () => {
    const begun = new Set<number>()
    for await (const batch of cache.consume({ group: 'g', batchSize: 2 })) {
      keys.push(...batch.changes.map(({ key }) => key))
      for (const { shard } of batch.changes) begun.add(shard)
      await batch.commit()
      if (begun.size === 2 * FIRST) break
    }
  })())
  t.true(keys.length < ALL.length / 2)
  await merge(FIRST)
  const rest = await consuming(cluster, cache, { group: 'g' }).end()
  t.deepEqual([...keys, ...rest.keys].sort(), ALL)
})

test('a group goes on where it was behind an import that a merge has met (SPEC I6)', async t => {
  const small = { ...limits, maxWritesPerBatch: 10 }
  const { cluster, cache, split, merge } = await splitCluster(t, undefined, { limits: small })
  await split(2 * FIRST)
  const items: Exported[] = []
  await cluster.time.wait((async () => {
    for await (const item of cache.export({ groups: ['g'] })) {
      items.push('key' in item ? { ...item, key: `new ${item.key}`, seenBy: ['g'] } : item)
    }
  })())
  const { importing, goOn } = await halfImported(cluster, cache, items)
  await merge(FIRST)
  goOn()
  t.deepEqual((await cluster.time.wait(importing)).groups, ['g'])
  t.deepEqual((await consuming(cluster, cache, { group: 'g' }).end()).keys.sort(), ALL)
})
