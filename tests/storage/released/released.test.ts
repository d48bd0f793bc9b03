/** Data directories of past releases open with all their contents (README.md). */
import { dirname, join } from 'node:path'
import test from 'ava'
import { readExport } from '../../../connectors/files/export-lines.js'
import { limits } from '../../../engine/limits.js'
import type { Exported } from '../../../index.js'
import { verifyStore } from '../../../storage/stores/sqlite-tools.js'
import { temporaryFolder } from '../stores/temporary-folder.js'
import { consumerNotes, RELEASED, ReleasedCluster, unpack } from './directories.js'
import { CLUSTER_RECORDS, DAY_MS, EVENT_MS, FORGOTTEN_MS, RECORDS, UNREAD } from './expected.js'

const DURABLE = { ack: 'durable' } as const
const SCHEMAS = ['schema-1', 'schema-10']
const WITH_GROUPS = SCHEMAS.flatMap(schema => [`${schema}/stopped`, `${schema}/killed`])
const NOTHING_BUT_UNREAD = { changes: UNREAD, resets: [] }

for (const name of [...WITH_GROUPS, 'schema-10/not-upgraded']) {
  test(`${name} has all records, also cold and after a restart`, async t => {
    const cluster = new ReleasedCluster(t)
    const dataDir = unpack(t, name)
    for (const config of [{}, { memoryBudgetBytes: 1024 }]) {
      const cache = await cluster.open(dataDir, config)
      const keys = Object.keys(RECORDS)
      const byKey = await cluster.time.wait(Promise.all(keys.map(key => cache.get(key))))
      t.deepEqual<unknown, unknown>(byKey, Object.values(RECORDS))
      t.deepEqual(await cluster.records(cache), RECORDS)
      await cluster.close('a')
    }
    t.deepEqual(verifyStore(join(dataDir, 'offers.sqlite'), limits).findings, [])
  })

  test(`${name} opens 20 years later, without the field that has expired`, async t => {
    const cluster = new ReleasedCluster(t)
    cluster.ageMs = 20 * 365 * DAY_MS
    const cache = await cluster.open(unpack(t, name))
    t.deepEqual(await cluster.records(cache), { ...RECORDS, expiring: { lasting: 1 } })
  })

  test(`${name} keeps event times and deletes, so older events change nothing`, async t => {
    const cluster = new ReleasedCluster(t)
    const cache = await cluster.open(unpack(t, name))
    const writeAll = (at: number) =>
      cluster.time.wait(Promise.all([
        cache.put('dated', { price: 99 }, { at, ...DURABLE }),
        cache.put('deleted', { price: 99 }, { at, ...DURABLE }),
        cache.put('purged', { price: 99 }, { at, ...DURABLE }),
        cache.put('purged-field', { gone: 99 }, { at, ...DURABLE }),
        cache.put('unset', { gone: 99 }, { at, ...DURABLE }),
        cache.put('replaced', { before: 99 }, { at, ...DURABLE })
      ]))
    await writeAll(EVENT_MS - 1)
    await t.throwsAsync(
      cluster.time.wait(cache.put('{old}-0', { price: 99 }, { at: FORGOTTEN_MS - 1, ...DURABLE })),
      { code: 'EVENT_TOO_OLD' }
    )
    t.deepEqual(await cluster.records(cache), RECORDS)
    await writeAll(EVENT_MS + 1)
    t.deepEqual(await cluster.records(cache), {
      ...RECORDS,
      dated: { price: 99 },
      deleted: { price: 99 },
      purged: { price: 99 },
      'purged-field': { kept: 1, gone: 99 },
      unset: { kept: 1, gone: 99 },
      replaced: { after: true, before: 99 }
    })
  })

  test(`${name} continues its counters, sets, extremes and sequences`, async t => {
    const cluster = new ReleasedCluster(t)
    const dataDir = unpack(t, name)
    const cache = await cluster.open(dataDir)
    await cluster.time.wait(Promise.all([
      cache.increment('kinds', 'views', 100, DURABLE),
      cache.removeFromSet('kinds', 'tags', ['kept', 7], DURABLE),
      cache.addToSet('kinds', 'tags', 'removed', DURABLE),
      cache.raiseTo('kinds', 'highest', 8, DURABLE),
      cache.lowerTo('kinds', 'lowest', -4, DURABLE),
      cache.patch('kinds', { stock: { value: 'stale', sequence: 9 } }, DURABLE),
      cache.patch('kinds', { withdrawn: { value: 'stale', sequence: 4 } }, DURABLE),
      cache.increment('restarted', 'counted', 1, DURABLE),
      cache.delete('recounted', DURABLE)
    ]))
    await cluster.close('a')
    const { recounted: _, ...kept } = RECORDS
    const tags = [true, 'again', 'late', 'removed']
    t.deepEqual(await cluster.records(await cluster.open(dataDir)), {
      ...kept,
      kinds: { ...RECORDS['kinds'], views: 112.5, tags, lowest: -4 },
      restarted: { ...RECORDS['restarted'], counted: 13 }
    })
  })
}

for (const name of WITH_GROUPS) {
  test(`the consumer groups of ${name} continue at their committed cursors`, async t => {
    const cluster = new ReleasedCluster(t)
    const cache = await cluster.open(unpack(t, name))
    t.deepEqual(await cluster.consume(cache, { group: 'billing' }), NOTHING_BUT_UNREAD)
    const { dueToHalfway } = consumerNotes(dirname(name))
    t.deepEqual(await cluster.consume(cache, { group: 'halfway' }), {
      changes: Object.fromEntries(dueToHalfway.map(key => [key, RECORDS[key] ?? null])),
      resets: []
    })
  })
}

for (const [name, shards] of [['schema-10/stopped', 8], ['schema-10/killed', 4]] as const) {
  test(`${name} keeps its ${shards} shards, its paused group and increment ids`, async t => {
    const cluster = new ReleasedCluster(t)
    const cache = await cluster.open(unpack(t, name))
    t.is(cluster.node('a').status().caches['offers']?.shards, shards)
    t.is((await cluster.time.wait(cache.describeGroup('paused')))?.pausedShards, shards)
    await cluster.time.wait(cache.resumeGroup('paused'))
    t.deepEqual(await cluster.consume(cache, { group: 'paused' }), NOTHING_BUT_UNREAD)
    await cluster.time.wait(cache.increment('kinds', 'views', 10, { id: 'once', ...DURABLE }))
    t.deepEqual(await cluster.records(cache), RECORDS)
  })

  test(`${name} accepts the cursor texts of its release`, async t => {
    const cluster = new ReleasedCluster(t)
    const cache = await cluster.open(unpack(t, name))
    const { cursor, shardCursors, cursorOfValues } = consumerNotes('schema-10')
    for (const [group, from] of Object.entries({ whole: cursor, byShard: shardCursors })) {
      t.deepEqual(await cluster.consume(cache, { group, from }), NOTHING_BUT_UNREAD)
    }
    const found = await cluster.time.wait(cache.getAfter(cursorOfValues, ['values']))
    t.deepEqual<unknown, unknown>(found, [RECORDS['values']])
  })
}

test('the export of schema-10 is imported with its consumer group', async t => {
  const items: Exported[] = []
  for await (const item of readExport(join(RELEASED, 'schema-10/export.ndjson.gz'))) {
    items.push(item)
  }
  const cluster = new ReleasedCluster(t)
  const cache = await cluster.open(temporaryFolder(t))
  await cluster.time.wait(cache.import(items))
  t.deepEqual(await cluster.records(cache), RECORDS)
  t.deepEqual(await cluster.consume(cache, { group: 'billing' }), NOTHING_BUT_UNREAD)
})

for (const schema of SCHEMAS) {
  test(`two replicas of ${schema} converge, and count each increment once`, async t => {
    const cluster = new ReleasedCluster(t, { expectNodes: 2 })
    const caches = { offers: { shards: 4, replicas: 2 } }
    const open = (name: string) =>
      cluster.open(unpack(t, `${schema}/cluster/${name}`), { name, caches })
    const [a, b] = await Promise.all([open('a'), open('b')])
    const assertBoth = async (expected: object): Promise<void> => {
      await cluster.time.advance(5000)
      for (const node of ['a', 'b']) t.deepEqual(await cluster.records(a, node), expected)
      const [ofA, ofB] = ['a', 'b'].map(node =>
        cluster.node(node).status().caches['offers']?.held.map(({ root }) => root)
      )
      t.deepEqual(ofA, ofB)
    }
    await assertBoth(CLUSTER_RECORDS)
    const { changes, resets } = await cluster.consume(b, { group: 'billing' })
    const { untouched: _, ...unread } = CLUSTER_RECORDS
    t.like(changes, { ...unread, 'deleted-by-b': null, untouched: undefined })
    t.deepEqual(resets, [])
    await cluster.time.wait(Promise.all([a, b].flatMap(cache => [
      cache.put('purged', { price: 99 }, { at: EVENT_MS - 1, ack: 'all' }),
      cache.increment('shared', 'views', 10_000, { ack: 'all' })
    ])))
    await assertBoth({
      ...CLUSTER_RECORDS,
      shared: { ...CLUSTER_RECORDS['shared'], views: 21_111 }
    })
  })
}
