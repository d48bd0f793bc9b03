/**
 * One add was taken on both sides of a long cut, and removed on one. Seed 904 left a replica with
 * the element, and another one of the same digest without it. In seed 726 all had dropped the
 * removal, and the element came back.
 */
import test from 'ava'
import { VERSION_UNITS_PER_MS } from '../../../engine/base/hlc.js'
import { decodeHorizon, encodeHorizon } from '../../../engine/tombstones/horizon.js'
import { limits } from '../../../engine/limits.js'
import { NO_ROW } from '../../../engine/row/row.js'
import type { Write } from '../../../engine/write/write.js'
import { assertWhole, dump, openShardWithClock, type TestShard } from '../shards.js'

const MIN_AGE_MS = 1000
const ALL = {
  stable: new Map<number, number>(),
  before: Number.MAX_SAFE_INTEGER,
  forcedBefore: Number.MAX_SAFE_INTEGER
}

function change (kind: 'add' | 'remove', sequence: number): Write {
  return {
    key: 'k',
    version: sequence,
    stamp: sequence,
    row: NO_ROW,
    operations: [{ kind, field: 'tags', element: 'x' }],
    entered: { writer: 9, sequence }
  }
}

/**
 * `apart` has a copy of the add, `keeps` the removal, and `dropped` has dropped the removal.
 * @param version of that copy
 */
function afterCut (forMs: number, version = 1): Record<'apart' | 'keeps' | 'dropped', TestShard> {
  let now = 0
  const open = (id: number): TestShard => openShardWithClock(id, () => now, limits, MIN_AGE_MS)
  const [apart, keeps, dropped] = [open(1), open(2), open(3)]
  apart.write({ ...change('add', 1), version })
  keeps.write(change('add', 1))
  keeps.write(change('remove', 2))
  dropped.merge(keeps.encode())
  dropped.collect(ALL)
  now = forMs * VERSION_UNITS_PER_MS
  return { apart, keeps, dropped }
}

function patch (from: TestShard, to: TestShard): void {
  to.merge(from.encode(to.known))
}

const MEETINGS: Record<string, (shards: ReturnType<typeof afterCut>) => void> = {
  'the add comes to the removal': ({ apart, keeps, dropped }) => {
    apart.reset(dropped.encode(), dropped.horizon)
    for (const to of [dropped, keeps]) patch(apart, to)
  },
  'the removal comes to the add': ({ apart, keeps, dropped }) => {
    patch(apart, dropped)
    patch(keeps, apart)
  },
  'the add comes in a whole state': ({ apart, keeps, dropped }) => {
    apart.reset(dropped.encode(), dropped.horizon)
    keeps.reset(apart.encode(), apart.horizon)
  }
}

for (const [how, meet] of Object.entries(MEETINGS)) {
  test(`a removal reaches a replica that had dropped it, where ${how} (SPEC E2, E21)`, t => {
    // A copy that is timestamped after the removal is only hidden by it, and both live.
    for (const version of [1, MIN_AGE_MS * VERSION_UNITS_PER_MS]) {
      const shards = afterCut(MIN_AGE_MS, version)
      meet(shards)
      const all = Object.values(shards)
      for (const from of all) for (const to of all) if (from !== to) patch(from, to)
      t.is(new Set(all.map(({ digest }) => digest)).size, 1)
      t.deepEqual(all.map(dump), [{}, {}, {}], `a copy of version ${version}`)
      for (const shard of all) assertWhole(t, shard)
    }
  })
}

test('a removal that is written again leaves a later add of the same writer', t => {
  const { apart, keeps } = afterCut(MIN_AGE_MS)
  patch(apart, keeps)
  t.is(keeps.pendingEntries, 1)
  apart.write(change('add', 3))
  patch(keeps, apart)
  patch(apart, keeps)
  for (const shard of [apart, keeps]) t.deepEqual(dump(shard), { k: { tags: ['x'] } })
})

test('a young removal is not written again', t => {
  const { apart, keeps } = afterCut(MIN_AGE_MS / 2)
  patch(apart, keeps)
  t.is(keeps.pendingEntries, 0)
  t.deepEqual(dump(keeps), {})
})

test('replicas do not answer each other with a removal that is old on arrival (SPEC E21)', t => {
  let now = 0
  const a = openShardWithClock(1, () => now, limits, MIN_AGE_MS)
  const b = openShardWithClock(2, () => now, limits, MIN_AGE_MS)
  a.write(change('add', 1))
  a.write(change('remove', 2))
  b.write({ ...change('add', 1), version: 3 })
  const written = [[a, b], [b, a], [a, b], [b, a], [a, b]].map(([from, to]) => {
    now += MIN_AGE_MS * VERSION_UNITS_PER_MS
    patch(from as TestShard, to as TestShard)
    return to?.pendingEntries
  })
  t.deepEqual(written, [1, 1, 0, 0, 0])
  t.is(a.digest, b.digest)
})

const AFTER_PURGE: typeof MEETINGS = {
  'the add comes to the compacted tombstone': ({ apart, dropped }) => patch(apart, dropped),
  'the add comes in a whole state': ({ apart, dropped }) => {
    dropped.reset(apart.encode(), apart.horizon)
  },
  'the compacted tombstone comes to the add': ({ apart, dropped }) => {
    apart.reset(dropped.encode(), decodeHorizon(encodeHorizon(dropped.horizon), limits))
  }
}

for (const [how, meet] of Object.entries(AFTER_PURGE)) {
  test(`a removal that all have dropped takes a copy back, where ${how} (SPEC E9, E21)`, t => {
    for (const version of [1, MIN_AGE_MS * VERSION_UNITS_PER_MS]) {
      const shards = afterCut(MIN_AGE_MS, version)
      const { apart, dropped } = shards
      meet(shards)
      t.is(apart.pendingEntries + dropped.pendingEntries, 1, 'it is written where they meet')
      patch(apart, dropped)
      patch(dropped, apart)
      t.is(apart.digest, dropped.digest)
      t.deepEqual([apart, dropped].map(dump), [{}, {}], `a copy of version ${version}`)
      for (const shard of [apart, dropped]) assertWhole(t, shard)
    }
  })
}

test('a compacted tombstone leaves adds that its removal had not seen (SPEC E16)', t => {
  const ofOther = { ...change('add', 1), entered: { writer: 8, sequence: 1 } }
  for (const add of [change('add', 3), ofOther, { ...change('add', 1), key: 'other' }]) {
    const { apart, dropped } = afterCut(MIN_AGE_MS)
    apart.write(add)
    patch(apart, dropped)
    t.deepEqual(dump(dropped), { [add.key]: { tags: ['x'] } })
  }
})

test('a shard remembers any number of purged removals', t => {
  const apart = openShardWithClock(1, () => 100, limits, MIN_AGE_MS)
  const dropped = openShardWithClock(2, () => 100, limits, MIN_AGE_MS)
  for (const i of Array(2000).keys()) {
    for (const shard of [apart, dropped]) shard.write({ ...change('add', 10), key: `k${i}` })
    dropped.write({ ...change('remove', 11), key: `k${i}` })
  }
  dropped.flush()
  dropped.collect(ALL)
  patch(apart, dropped)
  t.deepEqual(dump(dropped), {})
})
