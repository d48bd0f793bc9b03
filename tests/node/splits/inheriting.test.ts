/** The notes about a shard hold for its child shards, also beside notes of their own. */
import test from 'ava'
import { Mark, Source } from '../../../connectors/index.js'
import { Watermark } from '../../../connectors/streams/source.js'
import { limits, limitsWith } from '../../../engine/limits.js'
import { Topology } from '../../../engine/topology/topology.js'
import type { Exported } from '../../../pubsub/admin/export-format.js'
import { CopySources, ScrubFindings } from '../../../replication/maintenance/scrub-comparison.js'
import { CACHE, Cluster } from '../../support/cluster.js'
import { FIRST, SPLIT_KEYS, splitCluster } from './split-cluster.js'

/** Shard 3 is made of 1 and 2. */
const MERGED = new Topology({ shards: 1, groups: 1, history: 'sm' })

for (const [how, shards] of [['split', 4], ['merge', 1]] as const) {
  test(`an import leaves nothing out for its own deletes behind a ${how} (SPEC R66)`, async t => {
    const from = await splitCluster(t, ['a'], { replicas: 1 })
    const deleted = SPLIT_KEYS.filter((_, i) => i % 2 === 0)
    const items: Exported[] = []
    await from.cluster.time.advance(100)
    await from.cluster.time.wait((async () => {
      await Promise.all(deleted.map(key => from.cache.delete(key)))
      for await (const item of from.cache.export()) items.push(item)
    })())
    const small = limitsWith({ maxWritesPerBatch: 10 })
    const timing = { collectIntervalMs: 500, tombstoneMinAgeMs: 100 }
    const cluster = new Cluster(t, { shards: 1, groups: 1, replicas: 1, limits: small, timing })
    await cluster.start('a')
    await cluster.untilSettled()
    const client = await cluster.connect('client')
    await cluster.time.wait(client.split(CACHE, 2))
    await cluster.time.advance(1000)
    let [given, goOn] = [0, (): void => {}]
    const importing = client.cache(CACHE).import((async function* () {
      for (const item of items) {
        if (++given === 60) await new Promise<void>(resolve => goOn = resolve)
        yield item
      }
    })())
    await cluster.time.until(() => given === 60, 'half of the import')
    await cluster.time.advance(2000) // its tombstones are dropped
    await cluster.time.wait(client[how](CACHE, shards))
    await cluster.time.advance(1000)
    goOn()
    t.is((await cluster.time.wait(importing)).leftOut, 0)
    t.is((await cluster.scan(client.cache(CACHE))).size, SPLIT_KEYS.length - deleted.length)
  })
}

test('a read after cursors from both sides of a split has both writes (SPEC C32)', async t => {
  const { cluster } = await splitCluster(t)
  const write = (node: string) =>
    cluster.time.wait(
      cluster.cache(node).put('k', { [node]: 1 }).then(() => cluster.cache(node).cursorOf(['k']))
    )
  cluster.network.partition(['a'], ['b'])
  const before = await write('a')
  cluster.insides.get('b')?.replicas.get(CACHE)?.splits.split(2 * FIRST)
  const cursors = [before, await write('b')]
  const read = (timeoutMs: number) =>
    cluster.time.wait(cluster.cache('b').getAfter(cursors, ['k'], { timeoutMs }))
  await t.throwsAsync(read(300), { message: /is behind the cursor/ })
  cluster.network.heal()
  t.deepEqual(await read(30_000), [{ a: 1, b: 1 }])
})

test('a merged shard is a copy of all that either sibling was copied from (SPEC R38)', t => {
  const merged = (leftOut: ReadonlyMap<number, number>) => {
    const sources = new CopySources(undefined, limits)
    sources.add(1, 'a')
    sources.add(2, 'b')
    for (const [shard, hash] of leftOut) sources.watch(shard)(new Set([hash]))
    sources.followSplit(MERGED)
    return sources.of(3)
  }
  t.deepEqual(merged(new Map([[1, 7]])), { sources: ['a', 'b'] })
  t.deepEqual(merged(new Map([[1, 7], [2, 8]])), { sources: ['a', 'b'], copiedKeys: [7, 8] })
})

test('a merged shard differs from the opponents of both siblings (SPEC R38)', t => {
  const findings = new ScrubFindings()
  findings.found(1, ['a'], true)
  findings.found(2, ['b'], true)
  findings.followSplit(MERGED)
  t.deepEqual(findings.opponentsOf(3), ['a', 'b'])
})

test('the watermark of a Source moves on behind a split and a merge (SPEC P3)', async t => {
  const { cluster, cache, putAll, split, merge } = await splitCluster(t, ['a'], { replicas: 1 })
  const source = new Source(cache, { group: 'g', idleAfterMs: 3_600_000 })
  t.teardown(() => void source.destroy())
  let watermarkMs = 0
  source.on('data', (item: unknown) => {
    if (item instanceof Mark) watermarkMs = item.watermarkMs ?? 0
  })
  for (const change of [() => split(2 * FIRST), () => merge(FIRST)]) {
    await cluster.time.advance(2000)
    await change()
    await cluster.time.advance(2000)
    const changedMs = cluster.time.wallMs()
    await putAll(1)
    await cluster.time.advance(2000)
    t.true(watermarkMs >= changedMs)
  }
})

test('a child shard without a record holds the watermark back as its parents did (SPEC P3)', t => {
  const watermark = new Watermark(100, 0)
  watermark.note(0, 10, 0)
  watermark.follow(new Topology({ shards: 2, groups: 1, history: 's' }))
  watermark.note(1, 50, 20)
  t.is(watermark.at(30, true).watermarkMs, 10)
  watermark.follow(MERGED)
  t.deepEqual(watermark.at(110, true), { watermarkMs: 10, isIdle: false })
})

test('consumer groups are listed by the children before the sweep comes (SPEC R64)', async t => {
  const { cluster, cache } = await splitCluster(t)
  for (const group of ['kept', 'gone']) await cluster.time.wait(cache.resetGroup(group, 'latest'))
  await cluster.time.advance(1000)
  for (const { replicas } of cluster.insides.values()) {
    const splits = replicas.get(CACHE)?.splits
    splits?.split(2 * FIRST)
    splits?.close() // as a sweep that gives way to load
  }
  await cluster.time.advance(100)
  await cluster.time.wait(cluster.cache('a').forgetGroup('gone'))
  await cluster.time.advance(100)
  for (const node of ['a', 'b']) {
    const listed = await cluster.time.wait(cluster.cache(node).consumerGroups())
    t.deepEqual(listed.map(({ name, shards }) => [name, shards]), [['kept', 2 * FIRST]])
  }
})
