/** Readers that run through a split, or go on behind it. */
import test from 'ava'
import { CACHE, Cluster } from '../../support/cluster.js'
import { consuming, FIRST, SPLIT_KEYS, halfImported, splitCluster } from './split-cluster.js'
import { limits, limitsWith } from '../../../engine/limits.js'
import type { Exported } from '../../../pubsub/admin/export-format.js'

const ALL = SPLIT_KEYS.toSorted()

test('a consumer that runs through a split is given each change once (SPEC R67)', async t => {
  const { cluster, client, cache, putAll } = await splitCluster(t)
  const { seen, end } = consuming(cluster, cache, { group: 'g', batchSize: 7, ratePerSecond: 100 })
  await cluster.time.until(() => seen.keys.length > 30, 'some records')
  await cluster.time.wait(client.split(CACHE, 2 * FIRST))
  await cluster.time.until(() => seen.keys.length >= ALL.length, 'all records')
  t.deepEqual(seen.keys.splice(0).toSorted(), ALL)
  await putAll(1)
  await end()
  t.deepEqual([seen.keys.toSorted(), seen.resets], [ALL, 0])
})

test('members keep their slices through a split, and share the children (SPEC R67)', async t => {
  const { cluster, cache, putAll, split } = await splitCluster(t)
  const members = ['x', 'y'].map(name =>
    consuming(cluster, cache, { group: 'g', member: { name } })
  )
  await cluster.time.advance(10_000)
  for (const { seen } of members) seen.keys.length = 0
  await split(2 * FIRST)
  await putAll(1)
  const keys = (await Promise.all(members.map(({ end }) => end()))).map(seen => seen.keys)
  t.deepEqual(keys.flat().toSorted(), ALL)
  t.true(keys.every(({ length }) => length > 0))
})

test('committed cursors and those of programs hold for both children (SPEC R64)', async t => {
  const { cluster, cache, start, split } = await splitCluster(t)
  const { cursor, rows } = await consuming(cluster, cache, { group: 'g' }).end()
  await split(2 * FIRST)
  await split(4 * FIRST)
  for (const name of ['a', 'b']) await cluster.close(name)
  await start('a', 'b')
  await cluster.untilSettled()
  const some = ALL.slice(0, 40)
  await cluster.time.wait(Promise.all(some.map(key => cache.put(key, { n: 1 }, { ack: 'all' }))))
  const ofRows = (shards: readonly number[]) => shards.flatMap(shard => rows.get(shard) ?? [])
  for (
    const options of [{ group: 'g' }, { group: 'h', from: cursor }, { group: 'i', from: ofRows }]
  ) {
    const { keys, resets } = await consuming(cluster, cache, options).end()
    t.deepEqual([keys.toSorted(), resets], [some, 0], options.group)
  }
})

test('a batch from before a split is committed for both children (SPEC R64)', async t => {
  const { cluster, cache, split } = await splitCluster(t, ['a'], { replicas: 1 })
  const batches = cache.consume({ group: 'g', batchSize: 50 })
  const { value: batch } = await cluster.time.wait(batches.next())
  await split(2 * FIRST)
  await cluster.time.wait(batch?.commit() ?? Promise.resolve())
  await cluster.time.wait(batches.return())
  const { keys } = await consuming(cluster, cache, { group: 'g' }).end()
  t.deepEqual([...keys, ...batch?.changes.map(({ key }) => key) ?? []].toSorted(), ALL)
})

test('a scan, a query and an export give each record once across splits (SPEC R66)', async t => {
  const small = { ...limits, maxScanPage: 4, maxQueryPage: 4, maxRecordsPerPiece: 4 }
  for (const kind of ['scan', 'query', 'export'] as const) {
    const { cluster, cache, split } = await splitCluster(t, undefined, { limits: small })
    const records = kind === 'query' ? cache.query({ n: 0 }) : cache[kind]()
    const keys: string[] = []
    for (
      let next;
      (next = await cluster.time.wait<IteratorResult<object>>(records.next())).done !== true;
    ) {
      if ('key' in next.value) keys.push(next.value.key as string)
      if (keys.length === 5 || keys.length === 10) await split(FIRST * keys.length * 2 / 5)
    }
    t.deepEqual(keys.toSorted(), ALL, kind)
  }
})

test('an export goes on behind a key that was read before a split (SPEC R66)', async t => {
  const { cluster, cache, split } = await splitCluster(t)
  const exported = (options: { after?: string }) =>
    cluster.time.wait((async () => {
      const keys: string[] = []
      for await (const item of cache.export(options)) if ('key' in item) keys.push(item.key)
      return keys
    })())
  const before = await exported({})
  await split(2 * FIRST)
  t.deepEqual(await exported({ after: before[50] as string }), before.slice(51))
})

test('an import that runs through a split stores every record (SPEC R66)', async t => {
  const small = { ...limits, maxWritesPerBatch: 10 }
  const { cluster, cache, split } = await splitCluster(t, undefined, { limits: small })
  const items: Exported[] = []
  await cluster.time.wait((async () => {
    for await (const item of cache.export()) {
      items.push('key' in item ? { ...item, key: `new ${item.key}` } : item)
    }
  })())
  const { importing, goOn } = await halfImported(cluster, cache, items)
  await split(2 * FIRST)
  goOn()
  await cluster.time.wait(importing)
  t.is((await cluster.scan(cache)).size, 2 * ALL.length)
})

for (const how of ['split', 'merge'] as const) {
  test(`a replica that is new during a ${how} has the committed cursors (SPEC R64)`, async t => {
    const slowSweep = limitsWith({ maxItemsPerStep: 1 })
    const options = { shards: 64, groups: 4, replicas: 1, limits: slowSweep }
    const cluster = new Cluster(t, options)
    await cluster.start('a', 'b')
    await cluster.untilSettled()
    const client = await cluster.connect('client')
    const cache = client.cache(CACHE)
    const statuses = () => ['a', 'b'].map(name => cluster.node(name).status().caches[CACHE])
    if (how === 'merge') await cluster.time.wait(client.split(CACHE, 128))
    await cluster.time.wait(cache.putMany(SPLIT_KEYS.map(key => [key, { n: 1 }] as const)))
    await cluster.time.until(() => statuses().every(it => !it?.parentsLeft), 'no parents')
    t.is((await consuming(cluster, cache, { group: 'g' }).end()).keys.length, SPLIT_KEYS.length)

    await cluster.time.wait(client[how](CACHE, how === 'split' ? 128 : 64))
    await cluster.time.wait(client.setReplicas(CACHE, 2))
    await cluster.time.until(
      () => statuses().every(it => it?.held.filter(({ phase }) => phase === 'ready').length === 4),
      'two copies'
    )
    cluster.kill('a')
    await cluster.time.advance(5000)
    t.is((await consuming(cluster, cache, { group: 'g' }).end()).keys.length, 0)
  })
}
