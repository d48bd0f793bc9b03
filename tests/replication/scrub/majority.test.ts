/** Silent damage at one of several replicas is reported, and repaired if there is a majority. */
import test from 'ava'
import { cloneEntry } from '../../../engine/record/entry.js'
import { fieldStatesOf } from '../../../engine/record/record.js'
import { rowOf } from '../../../engine/row/row.js'
import type { Shard } from '../../../engine/shard.js'
import { sumsDiffer } from '../../../verification/sim/checks-replicas.js'
import { CACHE } from '../../support/cluster.js'
import { entryOf, flipping, replace, Scrubbed, THREE } from './scrubbed.js'

const changed = (key: string, into: string) => (found: Shard): void => {
  const entry = cloneEntry(entryOf(found, key))
  entry.key = into
  replace(found, into, [entry])
}

const DAMAGE: Record<string, (found: Shard) => void> = {
  'a changed value': flipping('k7'),
  'a missing entry': found => replace(found, 'k7', []),
  'a changed key': changed('k7', 'j7'),
  'a version from the future': found => {
    const entry = entryOf(found, 'k7')
    entry.moveTo(entry.version + 2 ** 40, entry.stamp)
  },
  'an entry that was superseded': found => {
    const entry = cloneEntry(entryOf(found, 'k0'))
    entry.key = 'j7'
    entry.clock = 3 // of the first write of k3
    replace(found, 'j7', [entry])
  },
  'a changed counter': found =>
    Object.assign(fieldStatesOf(entryOf(found, 'sum'))[0] ?? {}, {
      epoch: 1
    })
}

for (const [what, damage] of Object.entries(DAMAGE)) {
  test(`${what} is reported, and repaired in memory and store (SPEC R38)`, async t => {
    const cluster = await Scrubbed.open(t, THREE)
    const cache = cluster.cache('a')
    await cluster.time.wait(cache.put('k3', { n: 6 }, { ack: 'all' }))
    await cluster.time.wait(cache.increment('sum', 'n', 5, { ack: 'all' }))
    const right = await cluster.scan(cache)
    await cluster.damage('c', damage, true)
    t.is(cluster.shards('c').digest(0), cluster.shards('a').digest(0))
    t.true(sumsDiffer(cluster.shards('a').open(0), cluster.shards('c').open(0)))
    await cluster.time.until(() => cluster.eventsOf('scrub-repaired').length > 0, 'the repair')
    t.true(cluster.alarms.includes('c outvoted c'))
    t.like(cluster.eventsOf('scrub-repaired')[0], { shard: 0, isDeliveredAgain: true })
    cluster.kill('c')
    await cluster.startNode('c', { timing: { scrubPeriodMs: 0 } })
    await cluster.untilSettled()
    await cluster.round()
    cluster.events.length = 0
    await cluster.round()
    t.deepEqual(cluster.alarms, [])
    t.like(cluster.node('a').status().caches[CACHE]?.scrub, { differing: [], uncomparedShards: 0 })
    await cluster.time.wait(cache.increment('sum', 'n', 1, { ack: 'all' }))
    right.set('sum', { n: 6 })
    for (const name of THREE) t.deepEqual(await cluster.scan(cluster.cache(name), name), right)
  })
}

test('two replicas that differ report it, and neither changes (SPEC R38)', async t => {
  const cluster = await Scrubbed.open(t, ['a', 'b'])
  await cluster.damage('b', flipping('k7'))
  await cluster.round()
  t.deepEqual(cluster.alarms, ['a no-majority ab', 'b no-majority ab', 'b store b'])
  t.deepEqual(await cluster.recordAt('a', 'k7'), { n: 14 })
  t.deepEqual(await cluster.recordAt('b', 'k7'), { n: 15 })
  t.like(cluster.scrubOf('a'), { differingShards: 1, differing: [0] })
  cluster.kill('b') // its store was not overwritten
  await cluster.start('b')
  await cluster.round()
  t.deepEqual(await cluster.recordAt('b', 'k7'), { n: 14 })
  t.like(cluster.scrubOf('a'), { differingShards: 0 })
})

test('three different replicas report it, and none changes (SPEC R38)', async t => {
  const cluster = await Scrubbed.open(t, THREE)
  await cluster.damage('b', flipping('k7'), true)
  await cluster.damage('c', found => entryOf(found, 'k7').row = rowOf({ n: 99 }), true)
  await cluster.round()
  t.true(THREE.every(name => cluster.alarms.includes(`${name} no-majority abc`)))
  const values = []
  for (const name of THREE) values.push((await cluster.recordAt(name, 'k7'))?.['n'])
  t.deepEqual(values, [14, 15, 99])
})

test('a node that has copied the damage makes no majority of it (SPEC R38)', async t => {
  const cluster = await Scrubbed.open(t, ['a', 'b'], { replicas: 3 })
  await cluster.damage('b', flipping('k7'), true)
  cluster.kill('a')
  await cluster.start('c')
  await cluster.time.wait(cluster.node('c').whenReady())
  await cluster.round()
  await cluster.close('c') // its next life has to know where it copied from
  await cluster.start('c', 'a')
  await cluster.untilSettled()
  await cluster.round()
  t.deepEqual(await cluster.recordAt('c', 'k7'), { n: 15 })
  t.deepEqual(await cluster.recordAt('a', 'k7'), { n: 14 })
  t.true(cluster.alarms.includes('a no-majority abc'))
})

test('a copy has a vote of its own once all replicas have agreed (SPEC R38)', async t => {
  const cluster = await Scrubbed.open(t, ['a', 'b'], { replicas: 3 })
  cluster.kill('a')
  await cluster.start('c')
  await cluster.time.wait(cluster.node('c').whenReady())
  await cluster.start('a')
  await cluster.untilSettled()
  await cluster.round()
  await cluster.damage('a', flipping('k7'))
  await cluster.round()
  t.deepEqual(await cluster.recordAt('a', 'k7'), { n: 14 })
})

test('a write that only the damaged node has outlasts the repair (SPEC R38)', async t => {
  const cluster = await Scrubbed.open(t, THREE)
  await cluster.damage('c', flipping('k7'))
  const found = cluster.shards('c').open(0)
  const repair = found.repair.bind(found)
  found.repair = repairing => {
    const { now } = found
    const write = { key: 'k7', version: now, stamp: now, row: rowOf({ m: 1 }) }
    cluster.shards('c').write(0, write, false)
    return repair(repairing)
  }
  await cluster.round()
  t.is(cluster.eventsOf('scrub-repaired').length, 1)
  for (const name of THREE) t.deepEqual(await cluster.recordAt(name, 'k7'), { n: 14, m: 1 })
})

test('a node that is killed in its repair is repaired after its restart (SPEC R38)', async t => {
  const cluster = await Scrubbed.open(t, THREE)
  await cluster.damage('c', changed('k7', 'j7'), true)
  await cluster.time.until(() => cluster.shards('c').record(0, 'j7') === undefined, 'the mend')
  cluster.kill('c')
  t.deepEqual(cluster.eventsOf('scrub-repaired'), [])
  await cluster.start('c')
  await cluster.untilSettled()
  await cluster.round()
  t.true(cluster.eventsOf('scrub-repaired').length > 0)
  const records = await cluster.scan(cluster.cache('c'), 'c')
  t.deepEqual([records.size, records.get('k7')], [40, { n: 14 }])
})

test('a consumer that was given wrong records is given the right ones (SPEC R38)', async t => {
  const cluster = await Scrubbed.open(t, THREE)
  await cluster.damage('c', changed('k8', 'j8'))
  await cluster.damage('c', flipping('k7'))
  // A consumer may ask any node. This copy is what one has that has asked c so far.
  const copy = new Map(await cluster.scan(cluster.cache('c'), 'c'))
  t.deepEqual([copy.get('k7'), copy.has('j8'), copy.has('k8')], [{ n: 15 }, true, false])
  const consume = async (): Promise<void> => {
    const options = { group: 'g', from: 'latest', stopWhenIdleMs: 8000 } as const
    for await (const { changes } of cluster.cache('a').consume(options)) {
      for (const { key, deleted, fields } of changes) {
        if (deleted) copy.delete(key)
        else copy.set(key, fields)
      }
    }
  }
  await cluster.time.wait(consume())
  const right = await cluster.scan(cluster.cache('a'), 'a')
  t.deepEqual(Object.fromEntries(copy), Object.fromEntries(right))
  t.deepEqual([copy.size, copy.get('k7')], [40, { n: 14 }])
})
