/** Each region splits by itself. They refuse each other until both have, and lose nothing. */
import test from 'ava'
import { limitsWith } from '../../../engine/limits.js'
import { RegionServer } from '../../../replication/regions/region-server.js'
import { patch } from '../../../verification/sim/patch.js'
import { ParentSweep } from '../../../storage/split-sweep.js'
import { CACHE } from '../../support/cluster.js'
import { TWO, World } from './world.js'

const COLLECTING = { collectIntervalMs: 1000, tombstoneMinAgeMs: 1000 }
const COLD = { memoryBudgetBytes: 1024 }

function splitsOf (world: World, node: string) {
  const replica = world.insides.get(node)?.replicas.get(CACHE)
  if (replica === undefined) throw new Error(`no node ${node} runs`)
  return replica.splits
}

async function change (world: World, node: string, how: 'split' | 'merge', shards: number) {
  splitsOf(world, node)[how](shards)
  await world.time.until(
    () => world.statuses(node.slice(0, 2)).every(it => it.shards === shards && !it.parentsLeft),
    `${shards} shards`
  )
}

async function keysAt (world: World, node: string): Promise<string[]> {
  return [...(await world.recordsAt(node)).keys()].sort()
}

test.serial('a region that has split is refused until the other has (SPEC R56)', async t => {
  const world = await World.of(t, TWO)
  await world.fill('us1', 'old', 100)
  await world.untilSame()
  await change(world, 'eu1', 'split', 8)
  await world.untilLinks('', 'refused')
  t.deepEqual(['eu', 'us'].map(region => world.links(region)[0]?.detail), [
    'cache prices has 4 shards in region us, and 8 here. Split it to 8 in region us',
    'cache prices has 8 shards in region eu, and 4 here. Split it to 8 here'
  ])
  for (const node of ['eu1', 'us1']) {
    await world.fill(node, node, 20)
    await world.time.wait(world.cache(node).increment('k', 'sum', 1))
    await world.time.wait(world.cache(node).increment('k', 'sum', 10, { id: 'once' }))
  }
  await world.time.advance(3000)
  t.is(world.sumOf('entries'), 100)
  await change(world, 'us2', 'split', 8)
  await world.untilSame()
  for (const node of world.nodes.keys()) {
    const records = await world.recordsAt(node)
    t.deepEqual([records.size, records.get('k')], [141, { sum: 12 }], node)
  }
  t.true(world.sumOf('entries') < 150, 'no old record has crossed again')
  t.is(world.sumOf('resets'), 0)
})

for (const isForced of [false, true]) {
  const how = isForced ? 'too old to wait' : 'that wait'
  test.serial(`tombstones ${how} for a region that has not split hold (SPEC R53)`, async t => {
    const timing = { ...COLLECTING, ...isForced && { tombstoneMaxAgeMs: 3000 } }
    const world = await World.of(t, TWO, { timing, shards: 2 })
    await world.fill('us1', 'k', 20)
    await world.untilSame()
    await change(world, 'eu1', 'split', 4)
    for (let n = 0; n < 20; n++) {
      await world.time.wait(world.cache(n < 10 ? 'us1' : 'eu1').delete(`k${n}`))
    }
    for (const node of ['eu1', 'us1']) await world.fill(node, node, 1)
    await world.time.advance(8000)
    t.is(world.countOf('tombstones-collected') > 0, isForced)
    await change(world, 'us1', 'split', 4)
    await world.untilSame()
    t.is(world.sumOf('resets') > 0, isForced)
    for (const node of world.nodes.keys()) t.deepEqual(await keysAt(world, node), ['eu10', 'us10'])
    await world.time.until(
      () => world.statuses().every(({ liveEntries }) => liveEntries === 2),
      'all tombstones to be dropped'
    )
  })
}

test.serial('a reset takes no increment into the sibling of its shard (SPEC E18, R60)', async t => {
  const world = new World(t, TWO, { timing: COLLECTING, shards: 1, groups: 1 })
  await world.startNode('eu1', { cluster: 'eu' })
  const keys = Array.from({ length: 8 }, (_, n) => `k${n}`)
  await world.fill('eu1', 'k', keys.length)
  for (const key of keys) await world.time.wait(world.cache('eu1').delete(key))
  await world.time.until(() => world.statuses()[0]?.liveEntries === 0, 'graves')
  await change(world, 'eu1', 'split', 2) // each child shard has all the compacted tombstones
  await world.close('eu1')
  await Promise.all([world.run('eu1'), world.run('us1')])
  for (const key of keys) await world.time.wait(world.cache('us1').increment(key, 'sum', 1))
  await change(world, 'us1', 'split', 2)
  await world.untilSame()
  for (const node of world.nodes.keys()) {
    const records = await world.time.wait(Promise.all(keys.map(key => world.cache(node).get(key))))
    t.deepEqual(records, keys.map(() => ({ sum: 1 })), node)
  }
})

test.serial('a region that lacks two splits is told to make each (SPEC R56)', async t => {
  const world = await World.of(t, TWO, {}, 1)
  for (const shards of [8, 16]) await change(world, 'eu1', 'split', shards)
  await world.time.until(() => world.links().every(it => it.detail?.includes('16')), 'refusals')
  t.deepEqual(['eu', 'us'].map(region => world.links(region)[0]?.detail?.split('. ')[1]), [
    'Split it to 8, then to 16 in region us',
    'Split it to 8, then to 16 here'
  ])
})

for (const [what, config] of [['resident', {}], ['cold', COLD]] as const) {
  test.serial(`children of ${what} shards cross before they are made (SPEC R56, R61)`, async t => {
    t.teardown(patch(ParentSweep.prototype, 'start', () => () => {}))
    const world = new World(t, TWO, {})
    await Promise.all([world.run('eu1', config), world.run('us1', config)])
    await world.untilSame()
    await world.cutOff('eu')
    for (const node of ['eu1', 'us1']) await world.fill(node, node, 100)
    await world.time.until(
      () => config !== COLD || world.statuses().every(({ residency }) => residency?.resident === 0),
      'cold shards'
    )
    for (const node of ['eu1', 'us1']) splitsOf(world, node).split(8)
    world.network.heal()
    await world.time.until(() => world.sumOf('entries') === 200, 'all records')
    await world.untilSame()
    for (const node of world.nodes.keys()) t.is((await world.recordsAt(node)).size, 200)
    t.deepEqual(world.eventsOf('region-failed'), [])
  })
}

test.serial('a cold parent with nothing to send takes a diff of its child (SPEC R56)', async t => {
  t.teardown(patch(ParentSweep.prototype, 'start', () => () => {}))
  const world = new World(t, TWO, {})
  await Promise.all([world.run('eu1', COLD), world.run('us1')])
  await world.fill('us1', 'old', 100)
  await world.untilSame()
  await world.cutOff('eu')
  await world.fill('us1', 'new', 100)
  await world.time.until(() => world.statuses('eu')[0]?.residency?.resident === 0, 'cold shards')
  for (const node of ['eu1', 'us1']) splitsOf(world, node).split(8)
  world.network.heal()
  await world.time.until(() => world.sumOf('entries') === 200, 'all records')
  t.is((await world.recordsAt('eu1')).size, 200)
  t.deepEqual(world.eventsOf('region-failed'), [])
})

test.serial('as many shards after another history are refused (SPEC R56)', async t => {
  const world = new World(t, TWO, {})
  await world.startNode('eu1', { cluster: 'eu' })
  await change(world, 'eu1', 'split', 8)
  await change(world, 'eu1', 'merge', 4)
  await world.close('eu1')
  await Promise.all([world.run('eu1'), world.run('us1')])
  await world.untilLinks('', 'refused')
  t.regex(world.links('us')[0]?.detail ?? '', /and merges \(m\) sm there and none here/)
})

test.serial('an answer that a split overtakes is void, and nothing lacks (SPEC R56)', async t => {
  for (const first of ['eu1', 'us1']) {
    const world = await World.of(t, TWO, {}, 1)
    let isSplit = false
    const undo = patch(
      RegionServer.prototype,
      'answer',
      answer =>
        async function (this: RegionServer, request) {
          const given = await answer.call(this, request)
          if (request.op === 'diffs' && !isSplit) splitsOf(world, first).split(8)
          isSplit ||= request.op === 'diffs'
          return given
        }
    )
    await world.fill('us1', 'k', 50)
    await world.untilLinks('', 'refused').finally(undo)
    t.is((await world.recordsAt('eu1')).size, 0)
    for (const node of ['eu1', 'us1']) await change(world, node, 'split', 8)
    await world.untilSame()
    t.is((await world.recordsAt('eu1')).size, 50)
  }
})

test.serial('a cache is merged only while it is not shared, in each region (SPEC R65)', async t => {
  const limits = limitsWith({ maxEndedIncarnations: 1, membersPerEra: 2 })
  const world = await World.of(t, TWO, { timing: COLLECTING, limits, shards: 1, groups: 1 }, 1)
  const restart = async (node: string, isShared: boolean) => {
    await world.close(node)
    await (isShared ? world.run(node) : world.startNode(node, { cluster: node.slice(0, 2) }))
  }
  for (const node of ['eu1', 'us1']) await change(world, node, 'split', 2)
  t.throws(() => splitsOf(world, 'eu1').merge(1), { message: /shared with region us, and a/ })
  for (const [incarnation, node] of ['eu1', 'us1', 'eu1', 'us1'].entries()) {
    await world.fill(node, `life${incarnation}-`, 8)
    await world.time.wait(world.cache(node).increment('k', 'sum'))
    await restart(node, true)
    await world.untilSame()
    await world.time.advance(2500)
  }
  t.true(world.countOf('era-closed', 'us') > 0)
  for (const [incarnation, node] of ['eu1', 'us1'].entries()) {
    await restart(node, false)
    for (let n = 0; n < 8; n++) {
      await world.time.wait(world.cache(node).delete(`life${incarnation}-${n}`))
    }
    await world.time.wait(world.cache(node).increment('k', 'sum'))
    await world.time.advance(4000)
    await change(world, node, 'merge', 1)
    await restart(node, true)
    if (incarnation > 0) continue
    await world.untilLinks('', 'refused')
    t.regex(world.links('us')[0]?.detail ?? '', /and merges \(m\) sm there and s here/)
  }
  await world.untilSame()
  for (const node of world.nodes.keys()) {
    const records = await world.recordsAt(node)
    t.deepEqual([records.size, records.get('k')], [17, { sum: 6 }])
  }
})
