/** Regions with more data than memory: what crosses a link is no reason to read a whole shard. */
import test from 'ava'
import { coldReadsBy } from '../../../storage/store.js'
import { TWO, World } from './world.js'

test('a cold shard takes the diffs of another region, and stays cold (SPEC R51, S16)', async t => {
  const world = new World(t, TWO, { shards: 1, groups: 1 })
  const cold = { memoryBudgetBytes: 1024 }
  await Promise.all([world.run('us1'), world.run('eu1', cold), world.run('eu2', cold)])
  await world.fill('us1', 'old', 200)
  await world.untilSame()
  const residencies = () => world.statuses('eu').map(({ residency }) => residency)
  await world.time.until(() => residencies().every(it => it?.resident === 0), 'cold shards')
  const before = world.countOf('shard-hydrated')
  for (let round = 0; round < 3; round++) {
    await world.fill('us1', `new${round}-`, 5)
    await world.time.advance(200)
    // A field state needs a read of its record.
    await world.time.wait(world.cache('us1').increment('sums', 'n'))
    await world.time.advance(200)
  }
  await world.untilSame()
  t.is(world.countOf('shard-hydrated'), before)
  t.is(world.countOf('gap-repaired') + world.countOf('digest-repaired'), 0, 'they came as deltas')
  for (const node of world.namesIn('eu')) {
    t.deepEqual(await world.time.wait(world.cache(node).get('sums')), { n: 3 })
    t.is((await world.recordsAt(node)).size, 216)
  }
})

test('a shard that its region cannot read waits alone, and is named (SPEC R55)', async t => {
  const world = new World(t, TWO, { shards: 4, groups: 1 })
  let isBroken = false
  world.onStore = store => {
    const { cold } = store
    return Object.assign(store, {
      cold: coldReadsBy(async (method, argument) => {
        if (isBroken && method === 'tail' && argument === 0) throw new Error('I/O error')
        return await cold?.[method](argument as never)
      })
    })
  }
  await world.run('eu1', { memoryBudgetBytes: 1024 })
  await world.fill('eu1', 'k', 200)
  await world.time.until(() => world.statuses()[0]?.residency?.resident === 0, 'cold shards')
  isBroken = true
  await world.run('us1')
  await world.time.until(
    () => world.links('us').every(it => it.failingShards === 1 && it.waitingShards === 1),
    'all shards but one'
  )
  t.true(world.sumOf('entries', 'us') > 100)
  const [told] = world.eventsOf('region-failed')
  t.regex(String(told?.type === 'region-failed' && told.error), /region eu cannot read shard 0 /)
  isBroken = false
  await world.untilSame()
  t.is((await world.recordsAt('us1')).size, 200)
})
