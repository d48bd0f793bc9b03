/** Records between regions: each crosses once, and none is lost or comes back. */
import { randomBytes } from 'node:crypto'
import test from 'ava'
import { limitsWith } from '../../../engine/limits.js'
import { CACHE } from '../../support/cluster.js'
import { CHAIN, THREE, TWO, World } from './world.js'

const noise = () => ({ value: new Uint8Array(randomBytes(1000)) })
const COLLECTING = { collectIntervalMs: 1000, tombstoneMinAgeMs: 1000 }

for (const [name, layout] of Object.entries({ 'two': TWO, 'three': THREE, 'a chain of': CHAIN })) {
  test(`in ${name} regions a record comes once to each other one (SPEC R50, R51)`, async t => {
    const world = await World.of(t, layout)
    const before = world.sumOf('plainBytes')
    await world.fill('us1', 'k', 100, noise())
    await world.untilSame()
    for (const node of world.nodes.keys()) t.is((await world.recordsAt(node)).size, 100, node)
    const others = Object.keys(layout).length - 1
    t.is(world.sumOf('entries'), 100 * others)
    t.is(Math.floor((world.sumOf('plainBytes') - before) / 100_000), others)
    t.true(world.sumOf('bytes') < 10_000 * others, 'equal values are compressed')
    t.is(world.countOf('gap-repaired') + world.countOf('digest-repaired'), 0, 'they came as deltas')
  })
}

test('another forwarder goes on where a killed one was (SPEC R51)', async t => {
  const world = await World.of(t, TWO, { groups: 1, replicas: 3 }, 3)
  await world.fill('us1', 'old', 100, noise())
  await world.untilSame()
  for (const region of ['eu', 'us']) {
    const places = world.links(region).map(({ forwardedGroups }) => forwardedGroups)
    t.deepEqual(places.toSorted((a, b) => a - b), [0, 0, 1])
    world.kill(world.namesIn(region)[places.indexOf(1)] as string)
  }
  await world.fill(world.namesIn('us')[0] as string, 'new', 10, noise())
  await world.time.until(() => world.sumOf('entries', 'eu') === 10, 'the new records')
  await world.untilSame()
  t.is(Math.floor(world.sumOf('plainBytes', 'eu') / 10_000), 1)
})

test('counters and sets are exact, and an id counts once in two regions (SPEC R52)', async t => {
  const world = await World.of(t, THREE)
  await world.time.wait(world.cache('ap1').addToSet('k', 'set', ['stays', 'goes', 'again']))
  await world.untilSame()
  await world.cutOff('eu')
  const [eu, us] = [world.cache('eu1'), world.cache('us2')]
  await world.time.wait(Promise.all([
    ...[eu, us].flatMap(
      cache => [cache.increment('k', 'sum', 1), cache.increment('k', 'sum', 100, { id: 'paid' })]
    ),
    eu.removeFromSet('k', 'set', ['goes', 'again']),
    us.addToSet('k', 'set', ['again', 'new']),
    eu.put('brief', { n: 1 }, { ttlMs: 500 })
  ]))
  await world.time.advance(600)
  world.network.heal()
  await world.untilSame()
  for (const node of world.nodes.keys()) {
    t.deepEqual(
      [...await world.recordsAt(node)],
      [['k', {
        set: ['again', 'new', 'stays'],
        sum: 102
      }]]
    )
  }
})

test('a consumer is given the writes and deletes of another region (SPEC R50)', async t => {
  const world = await World.of(t, TWO)
  const batches = world.cache('eu1').consume({ group: 'g' })[Symbol.asyncIterator]()
  const next = async () => {
    const { value } = await world.time.wait(batches.next())
    return value?.changes.map(({ key, deleted }) => [key, deleted])
  }
  await world.fill('us1', 'k', 1)
  t.deepEqual(await next(), [['k0', false]])
  await world.time.wait(world.cache('us2').delete('k0'))
  t.deepEqual(await next(), [['k0', true]])
  await world.time.wait(Promise.resolve(batches.return?.()))
})

for (const isForced of [false, true]) {
  const how = isForced ? 'resets it, once they are too old' : 'waits for it'
  test(`a region with tombstones for one that is cut off ${how} (SPEC R53)`, async t => {
    const timing = { ...COLLECTING, ...isForced && { tombstoneMaxAgeMs: 3000 } }
    const world = await World.of(t, TWO, { timing, shards: 2 })
    await world.fill('us1', 'k', 20)
    await world.untilSame()
    await world.cutOff('eu')
    await world.fill('eu1', 'own', 5)
    for (let n = 0; n < 20; n++) {
      await world.time.wait(world.cache(n < 10 ? 'us1' : 'eu1').delete(`k${n}`))
    }
    await world.time.advance(8000)
    t.is(world.countOf('tombstones-collected') > 0, isForced)
    world.network.heal()
    await world.untilSame()
    t.is(world.sumOf('resets') > 0, isForced)
    for (const node of world.nodes.keys()) {
      const keys = [...(await world.recordsAt(node)).keys()].sort()
      t.deepEqual(keys, ['own0', 'own1', 'own2', 'own3', 'own4'])
    }
    await world.time.until(
      () => world.statuses().every(({ liveEntries }) => liveEntries === 5),
      'all tombstones to be dropped'
    )
  })
}

test('one region compacts ended writers, and its summaries reset no other (SPEC R54)', async t => {
  const limits = limitsWith({ maxEndedIncarnations: 1, membersPerEra: 2 })
  const world = await World.of(t, TWO, { timing: COLLECTING, limits, shards: 1, groups: 1 }, 1)
  for (let incarnation = 0; incarnation < 8; incarnation++) {
    const node = incarnation % 2 === 0 ? 'eu1' : 'us1'
    await world.fill(node, `life${incarnation}-`, 2)
    await world.time.wait(world.cache(node).increment('k', 'sum'))
    await world.close(node)
    await world.run(node)
    await world.untilSame()
    await world.time.advance(2500)
  }
  await world.untilSame()
  t.true(world.countOf('entries-taken-over', 'eu') > 0 && world.countOf('era-closed', 'us') > 1)
  t.deepEqual([world.countOf('entries-taken-over', 'us'), world.countOf('shard-reset')], [0, 0])
  const records = await world.recordsAt('us1')
  t.deepEqual([records.size, records.get('k')], [17, { sum: 8 }])
})

test('a region that has lost all its disks gets large shards in blocks (SPEC R55)', async t => {
  const world = await World.of(t, TWO, { shards: 1, groups: 1, timing: COLLECTING })
  await world.fill('us1', 'k', 1500, noise())
  await world.time.wait(world.cache('us1').delete('k0'))
  await world.time.until(() => world.countOf('tombstones-collected', 'us') > 0, 'a collection')
  for (const node of world.namesIn('eu')) world.kill(node)
  world.disks.delete('eu1')
  world.disks.delete('eu2')
  await Promise.all([world.run('eu1'), world.run('eu2')])
  await world.untilSame()
  t.deepEqual(world.statuses('eu').map(({ records }) => records), [1499, 1499])
})

test('a cache that is not shared sends nothing to other regions (SPEC R50)', async t => {
  const world = new World(t, TWO, {})
  const subjects = new Set<string>()
  world.network.connect('ear').subscribe('mpr.>', ({ subject }) => subjects.add(subject))
  const caches = { [CACHE]: {}, own: {} }
  await world.run('eu1', { caches, regions: { with: 'us,ap', caches: CACHE } })
  await world.time.advance(2000)
  t.deepEqual([...subjects].sort(), [`mpr.ap.eu.o.${CACHE}`, `mpr.us.eu.o.${CACHE}`])
  t.is(world.node('eu1').status().caches['own']?.regions, undefined)
})
