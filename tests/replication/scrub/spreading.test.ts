/** Damage, and its repair, do no harm where there was none. */
import test from 'ava'
import { limitsWith } from '../../../engine/limits.js'
import { cloneEntry } from '../../../engine/record/entry.js'
import { entriesOf } from '../../../engine/record/record.js'
import { CopySources } from '../../../replication/maintenance/scrub-comparison.js'
import { CACHE } from '../../support/cluster.js'
import { entryOf, flipping, replace, Scrubbed, THREE } from './scrubbed.js'

const DAY_MS = 86_400_000
/** A pass takes many turns, and writes come between them. */
const SLOW = limitsWith({ maxItemsPerStep: 8, maxScrubBytesPerMs: 128 })

test('a key that has turned into one of another shard deletes nothing (SPEC R38)', async t => {
  const cluster = await Scrubbed.open(t, THREE, { shards: 2 })
  const cache = cluster.cache('a')
  const right = await cluster.scan(cache)
  const [own = '', other = ''] = [0, 1].map(shard =>
    [...right.keys()].find(key => cache.shardOf(key) === shard)
  )
  const copy = new Map(right)
  const consume = async (): Promise<void> => {
    const options = { group: 'g', from: 'latest', stopWhenIdleMs: 8000 } as const
    for await (const { changes } of cache.consume(options)) {
      for (const { key, deleted } of changes) if (deleted) copy.delete(key)
    }
  }
  await cluster.damage('c', found => {
    const entry = cloneEntry(entryOf(found, own))
    entry.key = other
    replace(found, other, [entry])
  })
  await cluster.time.wait(consume())
  t.deepEqual(copy, right)
  t.like(cluster.eventsOf('scrub-repaired'), [{ records: 2, isDeliveredAgain: false }])
  t.deepEqual(await cluster.scan(cluster.cache('c'), 'c'), right)
})

test('a repaired set is given again by one copy, however large it is (SPEC R38)', async t => {
  const cluster = await Scrubbed.open(t, THREE, { records: 0 })
  const all = Array.from({ length: 100 }, (_, i) => i)
  for (const i of all) {
    await cluster.time.wait(cluster.cache('a').addToSet('s', 'of', i, { ack: 'all' }))
  }
  await cluster.round()
  const { loggedEntries } = cluster.shards('a').open(0)
  await cluster.damage('c', found => replace(found, 's', entriesOf(found.index.get('s')).slice(1)))
  await cluster.round()
  t.like(cluster.eventsOf('scrub-repaired'), [{ isDeliveredAgain: true }])
  t.is(cluster.shards('a').open(0).loggedEntries, loggedEntries + 1)
  for (const name of THREE) t.deepEqual(await cluster.recordAt(name, 's'), { of: all })
})

test('a copy has no vote on a record that the agreement has left out (SPEC R38)', async t => {
  const timing = { scrubPeriodMs: 300 }
  const cluster = await Scrubbed.open(t, ['a', 'b'], { replicas: 3, limits: SLOW, timing })
  await cluster.damage('b', flipping('k7'), true)
  cluster.kill('a')
  await cluster.start('c')
  await cluster.time.wait(cluster.node('c').whenReady())
  const { timers } = cluster.time.ports('writer')
  const write = (): void => {
    void cluster.cache('b').put('k7', { m: 1 })
    timers.after(4, write)
  }
  write()
  await cluster.start('a')
  await cluster.time.wait(cluster.node('a').whenReady())
  await cluster.round()
  t.like(cluster.scrubOf('c'), { partlyComparedShards: 1 })
  await cluster.damage('a', flipping('k8')) // on this one all have agreed
  await cluster.time.until(() => cluster.eventsOf('scrub-repaired').length > 0, 'the repair')
  cluster.time.kill('writer')
  await cluster.round()
  t.deepEqual(await cluster.recordAt('a', 'k8'), { n: 16 })
  t.deepEqual(await cluster.recordAt('a', 'k7'), { n: 14, m: 1 })
  t.true(cluster.alarms.includes('a no-majority abc'))
})

test('a record counts as copied until one agreement has not left it out (SPEC R38)', t => {
  const sources = new CopySources(undefined, limitsWith({ maxCopiedKeys: 2 }))
  const agree = (...leftOut: number[]) => {
    sources.watch(0)(new Set(leftOut))
    return sources.of(0)
  }
  t.deepEqual(agree(1), { sources: [] })
  sources.add(0, 'b')
  t.deepEqual(agree(1, 2, 3), { sources: ['b'] })
  t.deepEqual(agree(1, 2), { sources: ['b'], copiedKeys: [1, 2] })
  t.deepEqual(agree(2, 3), { sources: ['b'], copiedKeys: [2] })
  sources.add(0, 'b')
  t.deepEqual(sources.of(0), { sources: ['b'] })
  agree(1)
  t.deepEqual(agree(2), { sources: [] })
})

for (const names of [THREE, ['a', 'b']]) {
  const title = `a takeover spreads no damage among ${names.length} replicas (SPEC R38)`
  test(title, async t => {
    const limits = limitsWith({ maxEndedIncarnations: 2 })
    const timing = { scrubPeriodMs: DAY_MS, collectIntervalMs: 500 }
    const options = { shards: 1, groups: 1, replicas: names.length, limits, timing }
    const cluster = new Scrubbed(t, options)
    await cluster.start(...names)
    await cluster.untilSettled()
    const [first = '', second = ''] =
      cluster.insides.get('a')?.replicas.get(CACHE)?.replicator.held.owners(0) ?? []
    for (let incarnation = 0; incarnation < 3; incarnation++) {
      await cluster.time.wait(
        cluster.cache(second).put(`k${incarnation}`, { n: 14 }, { ack: 'all' })
      )
      if (incarnation === 2) await cluster.damage(first, flipping('k0'), true)
      await cluster.close(second)
      await cluster.start(second)
      await cluster.untilSettled()
    }
    await cluster.time.advance(10_000)
    t.deepEqual(await cluster.recordAt(second, 'k0'), { n: 14 })
    t.not(cluster.alarms.length, 0)
    t.like(cluster.scrubOf(first), { differingShards: names === THREE ? 0 : 1 })
    t.is(cluster.eventsOf('entries-taken-over').length, names === THREE ? 1 : 0)
    const { compared } = cluster.scrubOf(first) ?? t.fail()
    await cluster.time.advance(5000)
    t.like(cluster.scrubOf(first), { compared }, 'no round of the upkeep compares it again')
  })
}
