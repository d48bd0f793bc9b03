import test from 'ava'
import { beyondLimits, beyondMeasured, planCluster, USABLE_SHARE, type SizeRequest, resourcesOf,
  INCREMENT_COSTS } from '../../../cli/commands/size.js'
import { groupedBy } from '../../../engine/base/collections.js'
import { limits, limitsWith } from '../../../engine/limits.js'
import { Placement } from '../../../replication/membership/placement.js'

const GIB = 2 ** 30
const SMALL: SizeRequest = {
  regions: 1,
  records: 100_000,
  recordBytes: 200,
  indexes: 0,
  residentShare: 1,
  writesPerSecond: 100,
  getsPerSecond: 0,
  consumerGroups: 1,
  replicas: 2,
  memoryBytes: 8 * GIB,
  diskBytes: 100 * GIB,
  networkBytesPerSecond: 125_000_000
}
const plan = (given: Partial<SizeRequest>, within = limits) =>
  planCluster({ ...SMALL, ...given }, within)

test('a small cache takes its replicas and one more node, without a caveat (SPEC I15)', t => {
  const small = plan({})
  t.like(small, { fits: true, nodes: 3, decidedBy: 'replicas', shards: 64, groups: 64 })
  t.like(small.fullest, { nodes: 2, heldGroups: 64 })
  t.deepEqual([...beyondLimits(small, limits), ...beyondMeasured(small)], [])
})

test('remembered increments take disk on each replica (SPEC I15)', t => {
  const [without, counting] = [plan({}), plan({ rememberedIncrements: 100_000_000 })]
  t.is(
    counting.figures.diskBytes - without.figures.diskBytes,
    100_000_000 * INCREMENT_COSTS.diskBytes
  )
  t.true(plan({ rememberedIncrements: 10e9, residentShare: 0.01 }).nodes > 10)
})

const DECIDING = {
  memory: { records: 50_000_000 },
  processor: { writesPerSecond: 50_000 },
  disk: { records: 50_000_000, residentShare: 0.01, diskBytes: 4 * GIB },
  network: { writesPerSecond: 5000, networkBytesPerSecond: 1_500_000 }
}
for (const [resource, given] of Object.entries(DECIDING)) {
  test(`where ${resource} decides, the plan says so, and no fewer nodes do (SPEC I15)`, t => {
    const { fits, nodes, decidedBy, used } = plan(given)
    t.deepEqual([fits, decidedBy], [true, resource])
    t.true(Math.max(...Object.values(used)) <= USABLE_SHARE)
    t.like(plan(given, limitsWith({ maxMembers: nodes - 1 })), { fits: false })
  })
}

test('the fullest node is that of the placement, while one node is down (SPEC I15)', t => {
  const { nodes, fullest, figures, ...shape } = plan({ records: 200_000_000, groups: 64 })
  const members = Array.from({ length: nodes - 1 }, (_, i) => ({ id: `node-${i + 1}` }))
  const owned = groupedBy(new Placement('first', shape).among(members).flat(), id => id)
  t.true([...owned.values()].every(({ length }) => length <= fullest.heldGroups))
  t.true(fullest.heldGroups > 64 * 2 / members.length)
  t.like(figures, { ...resourcesOf(fullest), diskBytes: 2 * resourcesOf(fullest).diskBytes })
})

test('a placement group with more shards than the others counts for more (SPEC I15)', t => {
  const { fullest } = plan({ records: 20_000_000, replicas: 1, shards: 3, groups: 2 })
  t.true(fullest.heldGroups / 2 >= 2 / 3)
})

test('each region has all records, and the others cost it work and bytes (SPEC I15)', t => {
  const given = { records: 50_000_000, writesPerSecond: 1000 }
  const [one, three] = [plan(given), plan({ ...given, regions: 3 })]
  t.like(three, { fits: true, nodes: one.nodes, figures: { diskBytes: one.figures.diskBytes } })
  t.regex(beyondMeasured(three).join('\n'), /^regions were measured /m)
  t.true(three.figures.cpuUs > one.figures.cpuUs)
  t.true(three.figures.networkBytes > one.figures.networkBytes)
})

test('where more nodes cost each more than they take off it, the plan is of few (SPEC I15)', t => {
  const { fits, nodes, decidedBy } = plan({ regions: 9, writesPerSecond: 200_000 })
  t.deepEqual([fits, decidedBy], [false, 'processor'])
  t.true(nodes < limits.maxMembers / 2)
})

test('suggested shards and placement groups go with those that are given (SPEC I15)', t => {
  t.like(plan({ shards: 10 }), { shards: 10, groups: 10 })
  t.like(plan({ groups: 100, records: 3_000_000 }), { shards: 400, groups: 100 })
  t.like(plan({ groups: 1000, records: 1e9, memoryBytes: 500 * GIB }), { shards: 65_000 })
})

test('a shard of large records has fewer of them (SPEC I15)', t => {
  const { shards } = plan({ records: 200_000, recordBytes: 100_000, memoryBytes: 100 * GIB })
  t.true(200_000 * 100_000 / shards <= 10_000_000)
})

test('a plan says where a node that is down, or the disk, would fail its gets (SPEC I15)', t => {
  const textOf = (given: Partial<SizeRequest>) => beyondLimits(plan(given), limits).join('\n')
  t.regex(textOf({ replicas: 1 }), /^with one replica, /)
  t.regex(textOf({ residentShare: 0.5, getsPerSecond: 6000 }), /^1,500 gets a second from the disk/)
  t.is(textOf({ getsPerSecond: 6000 }), '')
})

test('a plan names each limit and each measurement that it lies beyond (SPEC I15)', t => {
  const huge = plan({ records: 1e11, residentShare: 0.5 }, limitsWith({ maxMembers: 300 }))
  t.like(huge, { fits: false, shards: limits.maxShards, groups: limits.maxGroups })
  t.regex(
    beyondLimits(huge, limits).join('\n'),
    /^even with .* nodes.*\n.*too large\n.*fault test$/
  )
  const text = beyondMeasured(huge).join('\n')
  t.regex(
    text,
    /^\d+ nodes in a region; measured up to 67\n.* records on a node; .*\nsome shards are only on/
  )
})
