/** Sequenced fields beside deletes, purges and compaction. */
import assert from 'node:assert/strict'
import test from 'ava'
import * as fc from 'fast-check'
import { VERSION_UNITS_PER_MS } from '../../../engine/base/hlc.js'
import { covers, meet } from '../../../engine/base/state-vector.js'
import { canPatch } from '../../../engine/tombstones/horizon.js'
import { limits } from '../../../engine/limits.js'
import { NO_ROW } from '../../../engine/row/row.js'
import { finish } from '../../../engine/time-slices.js'
import { assertProperty } from '../../support/properties.js'
import { assertWhole, del, dump, openShardWithClock, type TestShard } from '../shards.js'

const MIN_AGE_MS = 1000
const MEMORY_MS = 5000

function threeReplicas () {
  let now = 1e12
  const open = (id: number): TestShard => openShardWithClock(id, () => now, limits, MIN_AGE_MS)
  const all = [open(1), open(2), open(3)] as const
  const pull = (to: TestShard, from: TestShard): void => {
    const { outcome } = canPatch(from.horizon, to.known)
      ? to.merge(from.encode(to.known))
      : to.reset(from.encode(), from.horizon)
    assert(outcome === 'merged' || outcome === 'known', outcome)
  }
  return {
    all,
    pull,
    wait: (ms: number) => now += ms * VERSION_UNITS_PER_MS,
    /** Without a value it removes. */
    write: (shard: TestShard, sequence: number, value?: number, keepLoser = false): void => {
      const operation = { kind: 'sequenced', field: 'f', sequence } as const
      const operations = [value === undefined ? operation : { ...operation, value }]
      shard.write({ key: 'k', version: ++now, stamp: now, row: NO_ROW, operations }, keepLoser)
    },
    event: (shard: TestShard, at: number, sequence: number, value?: number): void => {
      const operation = { kind: 'sequenced', field: 'f', sequence, at } as const
      const operations = [value === undefined ? operation : { ...operation, value }]
      shard.write({ key: 'k', version: ++now, stamp: now, row: NO_ROW, operations }, now % 2 === 0)
    },
    now: () => ++now,
    remove: (shard: TestShard, at?: number) => shard.write(del('k', at ?? now + 1, ++now)),
    /** As a purge does, which does not wait for the replay window. */
    compact: (shard: TestShard, stable = all.map(({ known }) => known).reduce(meet)): number => {
      const keys = new Set(['k'])
      const minAge = MIN_AGE_MS * VERSION_UNITS_PER_MS
      return finish(shard.compacting({ stable, now, minAge, replayWindow: minAge * 1000, keys }))
    },
    /** As a node does: what all have seen but a lost one, while none has seen more than this. */
    collect: (shard: TestShard, lost?: TestShard): number => {
      const vectors = all.filter(each => each === shard || each !== lost).map(({ known }) => known)
      const hasAll = vectors.every(vector => covers(shard.known, vector))
      return shard.collect({
        stable: hasAll ? vectors.reduce(meet) : new Map(),
        before: now - MIN_AGE_MS * VERSION_UNITS_PER_MS,
        forcedBefore: 0
      })
    },
    settle: (): void => {
      for (let round = 0; round < 4; round++) {
        for (const to of all) for (const from of all) if (from !== to) pull(to, from)
      }
    }
  }
}

test('a purged removal holds against smaller numbers, until a delete ends it (SPEC E31)', t => {
  const { all, all: [a], wait, write, remove, compact, collect, settle } = threeReplicas()
  const purge = (): void => {
    settle()
    wait(MEMORY_MS)
    compact(a)
    settle()
    wait(MEMORY_MS)
    for (const shard of all) collect(shard)
    t.deepEqual(all.map(({ index }) => index.size), [0, 0, 0])
  }
  write(a, 1, 10)
  write(a, 9)
  for (const keepLoser of [false, true]) {
    purge()
    write(a, 4, 40, keepLoser)
    t.deepEqual(dump(a), {})
  }
  remove(a)
  purge()
  write(a, 2, 20)
  settle()
  t.deepEqual(all.map(dump), all.map(() => ({ k: { f: 20 } })))
  assertWhole(t, a)
})

test('a value from a replica that was away meets a purged removal (SPEC E31)', t => {
  const { all, all: [a, b, away], pull, wait, write, collect, settle } = threeReplicas()
  write(a, 9)
  pull(b, a)
  wait(MEMORY_MS)
  t.is(collect(a, away) + collect(b, away), 2)
  write(away, 5, 50)
  settle()
  t.deepEqual(all.map(dump), [{}, {}, {}])
})

for (const how of ['there', 'beside the removal, to be confirmed'] as const) {
  test(`a replica that has dropped a removal is given it again: a late value comes ${how}`, t => {
    const { all, all: [a, b], wait, write, collect, settle } = threeReplicas()
    write(a, 9)
    settle()
    wait(MEMORY_MS + 1)
    t.is(collect(a), 1)
    write(how === 'there' ? a : b, 5, 50, true)
    settle()
    t.deepEqual(all.map(dump), [{}, {}, {}])
  })
}

test('a store that returns with a removed value ends a late one everywhere (SPEC E2, E31)', t => {
  const { all, all: [a, b, away], pull, wait, write, collect, settle } = threeReplicas()
  write(a, 7, 70)
  settle()
  write(a, 9)
  pull(b, a)
  wait(MEMORY_MS + 1)
  t.is(collect(a, away) + collect(b, away), 2)
  write(a, 5, 50)
  settle()
  t.deepEqual(all.map(dump), [{}, {}, {}])
})

test('a removal stays in its epoch, where a delete ends it (SPEC E18, E31)', t => {
  const { all, all: [a, b, c], pull, wait, write, remove, settle } = threeReplicas()
  write(a, 100)
  settle()
  wait(MIN_AGE_MS)
  remove(b)
  pull(c, b)
  write(c, 1, 10)
  c.flush()
  a.merge(c.deltas.at(-1) as Uint8Array) // without the delete
  write(a, 2, 20, true)
  settle()
  for (const shard of all) t.deepEqual(dump(shard), { k: { f: 20 } })
})

test('a removal that is written again beats no later value of its number (SPEC E17, E31)', t => {
  for (const waitMs of [0, MIN_AGE_MS]) {
    const { all, all: [a, b], wait, write, settle } = threeReplicas()
    write(a, 5)
    settle()
    wait(waitMs)
    write(a, 5, 50)
    write(b, 3, 30, true)
    settle()
    for (const shard of all) t.deepEqual(dump(shard), { k: { f: 50 } })
  }
})

test('a delete leaves a later value, however late it arrives (SPEC E18)', t => {
  for (const isSeen of [false, true]) {
    const { all, all: [a, b], now, wait, write, remove, settle } = threeReplicas()
    write(a, 9, 90)
    settle()
    const at = now()
    if (!isSeen) remove(a)
    write(b, 1, 10)
    wait(60_000)
    if (isSeen) remove(b, at)
    settle()
    for (const shard of all) t.deepEqual(dump(shard), { k: { f: 10 } })
  }
})

test('a replayed event stays deleted, also after the purge (SPEC E18, E28)', t => {
  const { all, all: [a, b], wait, event, remove, collect, settle } = threeReplicas()
  event(a, 10, 1, 10)
  remove(a, 20)
  for (let round = 0; round < 2; round++) {
    event(b, 10, 1, 10)
    settle()
    t.deepEqual(all.map(dump), [{}, {}, {}])
    wait(MEMORY_MS)
    for (const shard of all) collect(shard)
  }
})

test('a delete between two values counts for the whole replay window (SPEC E18, E32)', t => {
  const { all: [a], wait, event, remove, now } = threeReplicas()
  const minAge = MIN_AGE_MS * VERSION_UNITS_PER_MS
  const compact = () => finish(a.compacting({ now: now(), minAge, replayWindow: minAge * 100 }))
  event(a, 10, 9, 1)
  event(a, 30, 2, 2)
  event(a, 40, 1, 3)
  a.flush()
  wait(50 * MIN_AGE_MS)
  t.is(compact(), 0)
  remove(a, 20)
  t.deepEqual(dump(a), { k: { f: 2 } })
  wait(60 * MIN_AGE_MS)
  t.is(compact(), 1)
})

test('hidden values are compacted once they are old and all replicas have them (SPEC E32)', t => {
  const { all, all: [a], wait, write, compact, settle } = threeReplicas()
  for (const sequence of [9, 8, 7]) write(a, sequence, sequence * 10)
  settle()
  t.is(compact(a), 0)
  wait(MEMORY_MS)
  t.is(compact(a, new Map()), 0)
  t.is(compact(a), 1)
  t.is(compact(a), 0)
  settle()
  for (const shard of all) {
    t.deepEqual(dump(shard), { k: { f: 90 } })
    t.is(shard.index.get('k')?.next, null)
    t.is(shard.index.get('k')?.extra?.fieldStates.length, 1)
  }
})

for (const [first, second] of [[[10, 9], [20, 5]], [[20, 5], [10, 9]]] as const) {
  test(`the greatest removal outlasts the purge, if number ${first[1]} is first (SPEC E31)`, t => {
    const { all, all: [a], wait, event, compact, collect, settle } = threeReplicas()
    for (const [at, sequence] of [first, second]) {
      event(a, at, sequence)
      for (let round = 0; round < 2; round++) {
        settle()
        wait(MEMORY_MS)
        for (const shard of all) collect(shard)
        compact(a)
      }
      t.deepEqual(all.map(({ index }) => index.size), [0, 0, 0])
    }
    event(a, 30, 7, 70)
    settle()
    t.deepEqual(all.map(dump), [{}, {}, {}])
  })
}

const replica = fc.constantFrom(0, 1, 2)
const flag = fc.boolean()
const step = fc.oneof(
  {
    arbitrary: fc.record({ at: replica, sequence: fc.nat(6), isSet: flag, keepLoser: flag }),
    weight: 4
  },
  { arbitrary: fc.record({ at: replica, from: replica }), weight: 8 },
  { arbitrary: fc.record({ at: replica, lost: replica }), weight: 6 },
  { arbitrary: fc.record({ at: replica, compacts: fc.constant(true) }), weight: 2 },
  fc.record({ at: replica, deletes: fc.constant(true) }),
  { arbitrary: fc.record({ waitMs: fc.constantFrom(MIN_AGE_MS + 1, MEMORY_MS + 1) }), weight: 3 }
)

test('replicas agree, whenever each of them drops a removal (SPEC E2, E31)', async t => {
  const property = fc.property(fc.array(step, { minLength: 30, maxLength: 80 }), steps => {
    const { all, pull, wait, write, remove, compact, collect, settle } = threeReplicas()
    for (const each of steps) {
      const shard = all['at' in each ? each.at : 0]
      if ('waitMs' in each) wait(each.waitMs)
      else if ('from' in each) pull(shard, all[each.from])
      else if ('lost' in each) collect(shard, all[each.lost])
      else if ('deletes' in each) remove(shard)
      else if ('compacts' in each) compact(shard)
      else write(shard, each.sequence, each.isSet ? each.sequence : undefined, each.keepLoser)
    }
    settle()
    assert.equal(new Set(all.map(({ digest }) => digest)).size, 1)
    for (const shard of all) assert.deepEqual(dump(shard), dump(all[0]))
  })
  const runs = Number(process.env['MILLPOND_RUNS'] ?? 300)
  await assertProperty(t, 'tests/engine/fields/sequenced.test.ts', property, runs)
})
