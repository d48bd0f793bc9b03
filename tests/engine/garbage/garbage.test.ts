/**
 * Tombstones: when they go, what that asks of those who had not seen them, and that nothing comes
 * back.
 */
import test, { type ExecutionContext } from 'ava'
import { canPatch, decodeHorizon, encodeHorizon, horizonOf, NO_HORIZON,
  sketchOf } from '../../../engine/tombstones/horizon.js'
import { writerSummaryOf } from '../../../engine/tombstones/writer-summaries.js'
import { archiveOf, tableOf } from '../../../engine/tombstones/archive.js'
import { limits, limitsWith } from '../../../engine/limits.js'
import type { Entry } from '../../../engine/record/entry.js'
import { changesSince } from '../../../engine/changes.js'
import { startOf, type Cursor } from '../../../engine/cursor.js'
import { digestOf, join, meet, type StateVector } from '../../../engine/base/state-vector.js'
import { describeSeed, seededRandom } from '../../support/ports.js'
import { seedsWithinBudget } from '../../support/properties.js'
import { compactWhole } from '../../../engine/blocks/compaction.js'
import { decodeSnapshot } from '../../../engine/blocks/snapshot.js'
import { assertWhole, del, dump, openShard, openShardWithClock, put, replace,
  type TestShard } from '../shards.js'
import { stampOfOffset } from '../../../engine/write/write.js'
import { NO_ROW, rowOf } from '../../../engine/row/row.js'

const ALWAYS = { before: Number.MAX_SAFE_INTEGER, forcedBefore: 0 }
const FORCED = {
  stable: new Map<number, number>(),
  before: Number.MAX_SAFE_INTEGER,
  forcedBefore: Number.MAX_SAFE_INTEGER
}

/**
 * Lets `from` tell `to` the rest, or everything again where that is not enough; nothing while
 * `from` lies below its GC horizon.
 */
function tell (from: TestShard, to: TestShard): 'patched' | 'reset' | 'nothing' {
  if (!canPatch(to.horizon, from.known) && canPatch(from.horizon, to.known)) return 'nothing'
  const since = to.known
  if (canPatch(from.horizon, since)) {
    to.merge(from.encode(since))
    const retired = new Map(
      [...from.horizon.below].filter(([incarnation, end]) =>
        !from.stateVector.has(incarnation) && since.get(incarnation) === end
      )
    )
    to.collect({ stable: retired, ...ALWAYS })
    to.retire(retired, new Set())
    return 'patched'
  }
  to.reset(from.encode(), from.horizon)
  return 'reset'
}

function readAll (shard: TestShard, from: Cursor): Cursor | 'reset' {
  const page = changesSince(shard, from, 1000)
  return page.outcome === 'changes' ? page.cursor : 'reset'
}

test('a tombstone goes once all have seen it, and nothing else does (SPEC E21)', t => {
  const [a, b] = [openShard(1), openShard(2)]
  a.write(put('k', 10, { n: 1 }))
  a.write(put('stays', 11, { n: 1 }))
  a.flush()
  b.merge(a.encode())
  a.write(del('k', 20))
  a.write({ key: 'stays', version: 21, stamp: 21, row: rowOf({ old: undefined }) })
  t.is(a.collect({ stable: meet(a.known, b.known), ...ALWAYS }), 0, 'b has not seen them')
  tell(a, b)
  t.is(
    a.collect({ stable: meet(a.known, b.known), before: 20, forcedBefore: 0 }),
    0,
    'late events may still arrive'
  )
  t.is(a.collect({ stable: meet(a.known, b.known), ...ALWAYS }), 2)
  t.false(a.index.has('k'))
  t.deepEqual(dump(a), { stays: { n: 1 } })
  t.deepEqual(dump(b), dump(a))
  t.is(a.digest, b.digest, 'who dropped and who did not yet agree all the same')
  assertWhole(t, a)
  t.is(b.collect({ stable: meet(a.known, b.known), ...ALWAYS }), 2)
  t.deepEqual(b.encode(), a.encode())
  t.true(
    a.events.some(event =>
      event.type === 'tombstones-collected' && event.dropped === 2 && event.forced === 0
    )
  )
})

for (const [name, row] of [['delete', NO_ROW], ['unset', rowOf({ n: undefined })]] as const) {
  test(`a positioned ${name} ages from its write, and orders ties once purged (SPEC E10)`, t => {
    const shard = openShard(1)
    const placed = (offset: number) => ({ stamp: stampOfOffset(offset), written: 500 })
    shard.write({ key: 'k', version: 100, row, ...placed(5) })
    shard.flush()
    const copy = openShard(2)
    copy.merge(shard.encode())
    for (const it of [shard, copy]) {
      t.is(it.collect({ stable: it.known, before: 500, forcedBefore: 0 }), 0)
      t.is(it.collect({ stable: it.known, before: 501, forcedBefore: 0 }), 1)
      it.write({ ...put('k', 100, { n: 4 }), ...placed(4) })
      t.deepEqual(dump(it), {})
      it.write({ ...put('k', 100, { n: 6 }), ...placed(6) })
      it.write({ key: 'k', version: 100, row, ...placed(5) })
      t.deepEqual(dump(it), { k: { n: 6 } })
    }
  })
}

test('a peer that missed a dropped tombstone is reset, so what it hid stays gone (SPEC E21)', t => {
  const [a, b] = [openShard(1), openShard(2)]
  a.write(put('k', 10, { n: 1 }))
  a.flush()
  b.merge(a.encode())
  b.write(put('k', 12, { m: 2 }))
  b.write(put('own', 22, { n: 2 }))
  b.flush()
  a.write(del('k', 20))
  a.write(put('new', 21, { n: 3 }))
  t.is(a.collect(FORCED), 1)
  t.is(tell(b, a), 'nothing', 'what b has may be what was deleted')
  t.is(tell(a, b), 'reset')
  t.deepEqual(
    dump(b),
    { new: { n: 3 }, own: { n: 2 } },
    'what a had not seen stays, when it was not deleted there'
  )
  t.is(tell(b, a), 'patched')
  t.deepEqual(a.encode(), b.encode())
  for (const shard of [a, b]) assertWhole(t, shard)
  t.true(
    b.events.some(event => event.type === 'shard-reset' && event.dropped === 1),
    'n; m, of which a had not heard, was unset'
  )
  t.is(tell(a, b), 'patched', 'it is not reset twice')
})

test('a new peer takes over the GC horizon with the state, and passes it on (SPEC E21)', t => {
  const [a, b, c] = [openShard(1), openShard(2), openShard(3)]
  a.write(put('k', 10, { n: 1 }))
  a.flush()
  c.merge(a.encode())
  a.write(del('k', 20))
  a.collect(FORCED)
  t.is(tell(a, b), 'reset')
  t.is(tell(b, c), 'reset', 'b has never seen the tombstone itself')
  t.deepEqual(dump(c), {})
  t.deepEqual(c.encode(), a.encode())
})

test('a reader that had not met a dropped tombstone starts over, others go on (SPEC C11)', t => {
  const a = openShard(1)
  for (let i = 0; i < 10; i++) a.write(put(`k${i}`, 10 + i, { n: i }))
  a.flush()
  const begin = (): Cursor => {
    const page = changesSince(a, startOf(0), 5)
    return page.outcome === 'changes' ? page.cursor : startOf(0)
  }
  const before = readAll(a, startOf(0)) as Cursor
  const early = begin()
  a.write(del('k3', 50))
  const after = readAll(a, before) as Cursor
  const late = begin()
  a.collect(FORCED)
  t.is(readAll(a, before), 'reset')
  t.not(readAll(a, after), 'reset')
  t.is(readAll(a, early), 'reset', 'it may have been shown k3')
  t.not(readAll(a, late), 'reset', 'it was not')
  const begun = begin()
  a.write(put('k4', 60, { n: 4 }))
  t.not(readAll(a, begun), 'reset', 'one that began after the drop goes on')
})

test('old tombstones stop waiting for replicas, but not for consumer groups (SPEC E21)', t => {
  const a = openShard(1)
  const unseen = { stable: new Map<number, number>(), ...ALWAYS }
  for (let i = 0; i < 12; i++) a.write(del(`k${i}`, 100 + i))
  const overdue = (before: number, read: number) =>
    a.collect({ ...unseen, overdue: { before, positions: [a.known, new Map([[1, read]])] } })
  t.deepEqual([a.collect(unseen), overdue(200, 0), overdue(200, 3), overdue(105, 12)], [0, 0, 3, 2])
})

test('an incarnation owning nothing live is retired, and returns whole if alive (SPEC E22)', t => {
  const [a, b, old] = [openShard(1), openShard(2), openShard(7)]
  old.write(put('k', 10, { n: 1 }))
  old.flush()
  for (const shard of [a, b]) tell(old, shard)
  a.write(put('k', 20, { n: 2 }))
  a.flush()
  tell(a, b)
  t.deepEqual(a.retire(new Map(), new Set()), [])
  t.deepEqual(a.retire(meet(a.known, b.known), new Set([7])), [], 'it may write again')
  t.deepEqual(a.retire(meet(a.known, b.known), new Set()), [7])
  t.deepEqual([...a.stateVector.keys()], [1])
  assertWhole(t, a)
  for (const delta of old.deltas) t.is(a.merge(delta).outcome, 'known')
  t.is(tell(b, a), 'patched')
  t.deepEqual([...a.stateVector.keys()], [1], 'b does not hand it back')
  t.is(tell(a, b), 'patched')
  t.deepEqual([...b.stateVector.keys()], [1], 'it hears that the incarnation was retired')
  t.is(a.digest, b.digest)
  t.deepEqual(a.encode(), b.encode())
  old.write(put('l', 30, { n: 3 }))
  old.flush()
  t.is(a.merge(old.deltas[1] as Uint8Array).outcome, 'merged')
  t.deepEqual(dump(a), { k: { n: 2 }, l: { n: 3 } })
  assertWhole(t, a)
  a.compact()
  assertWhole(t, a)
  const late = openShard(9)
  t.is(tell(a, late), 'reset')
  t.deepEqual(late.encode(), a.encode())
})

test('a GC horizon is the same after a journey as bytes', t => {
  const eras = [writerSummaryOf(new Map([[5, 1], [9, 2 ** 40]]))]
  const horizons = [NO_HORIZON, { ...NO_HORIZON, eras }, {
    eras,
    below: new Map([[0xffffffff, 2 ** 40], [7, 3]]),
    archive: archiveOf(
      tableOf([{ hash: 0n, version: 1.6e15, stamp: 1.7e15, sinceS: 1.7e9 }, {
        hash: 2n ** 64n - 1n,
        version: 0,
        stamp: 0,
        sinceS: 0
      }])
    ),
    sketch: sketchOf([{ hash: 2n ** 64n - 1n, version: 12 }]),
    forgotten: 12,
    newest: 1.7e15
  }]
  for (const horizon of horizons) {
    t.deepEqual(decodeHorizon(encodeHorizon(horizon), limits), horizon)
  }
  for (
    const bytes of [new Uint8Array(0), Uint8Array.of(200), Uint8Array.of(1, 0, 5),
      Uint8Array.of(1, 0, 0, 0, 200, 200, 2)]
  ) t.throws(() => decodeHorizon(bytes, limits), { instanceOf: RangeError })
})

test('a replica that returns forgets an incarnation retired meanwhile (SPEC E22)', t => {
  const [writer, stayed, away] = [openShard(5), openShard(1), openShard(2)]
  writer.write(put('k', 10, { x: 1 }))
  tell(writer, stayed)
  tell(writer, away)
  writer.write(put('k', 20, { x: 2 }))
  tell(writer, stayed)
  stayed.write(put('k', 30, { x: 3 }))
  t.deepEqual(stayed.retire(new Map(stayed.stateVector), new Set([1])), [5])
  away.reset(stayed.encode(), stayed.horizon)
  t.deepEqual([...away.stateVector], [...stayed.stateVector])
  writer.write(put('later', 40, { y: 1 }))
  t.is(away.merge(writer.encode(away.known)).outcome, 'merged')
  t.deepEqual(away.get('later'), { y: 1 })
})

test('a process whose incarnation was retired elsewhere goes on writing under it (SPEC E22)', t => {
  const [a, b] = [openShard(1), openShard(2)]
  a.write(put('k', 10, { n: 1 }))
  tell(a, b)
  b.write(put('k', 20, { n: 2 }))
  tell(b, a)
  for (const shard of [a, b]) t.deepEqual(shard.retire(meet(a.known, b.known), new Set([2])), [1])
  t.is(a.digest, b.digest)
  a.write(put('k', 30, { n: 3 }))
  a.flush()
  t.is(b.merge(a.deltas.at(-1) as Uint8Array).outcome, 'merged')
  t.deepEqual(b.encode(), a.encode())
  t.deepEqual(b.get('k'), { n: 3 })
  for (const shard of [a, b]) assertWhole(t, shard)
})

test('a tombstone logged again for a late event shows no reader an older version (SPEC E21)', t => {
  const owner = openShard(1)
  owner.write(put('k', 10, { a: 1, b: 1 }))
  owner.write({ key: 'k', version: 40, stamp: 40, row: rowOf({ b: undefined }) })
  owner.write(del('k', 50))
  const before = readAll(owner, startOf(0)) as Cursor
  owner.collect(FORCED)
  owner.write(put('k', 20, { a: 2, b: 2 }, 60), true)
  const page = changesSince(owner, before, 10)
  t.deepEqual(
    page.outcome === 'changes'
      ? page.changes.map(({ key, deleted, version }) => [key, deleted, version])
      : page,
    [['k', true, 50]]
  )
})

// The tombstone was once logged with a later write time, and so hid a write of the same event time
// that came right after it.
test('a tombstone logged again for a late event hides nothing written later (SPEC E3, E21)', t => {
  const [a, b] = [openShard(9), openShard(1)]
  a.write(put('k', 10, { x: 1 }))
  a.write(del('k', 50))
  a.write(put('l', 10, { x: 1, y: 1 }))
  a.write({ key: 'l', version: 50, stamp: 50, row: rowOf({ x: undefined }) })
  a.flush()
  b.write(put('k', 50, { x: 2 }, 51))
  b.write(put('l', 50, { x: 2 }, 51))
  for (let i = 0; i < 3; i++) {
    t.false(a.write(put('k', 20, { x: 3 }, 60 + i), true))
    t.false(a.write(put('l', 20, { x: 3 }, 60 + i), true))
  }
  t.is(a.stateVector.get(9), 3 + 2, 'there is one retry of each tombstone to confirm')
  tell(a, b)
  tell(b, a)
  for (const shard of [a, b]) {
    t.deepEqual(dump(shard), { k: { x: 2 }, l: { x: 2, y: 1 } })
    assertWhole(t, shard)
  }
  t.deepEqual(a.encode(), b.encode())
})

for (const keepLoser of [false, true]) {
  const outlived = keepLoser ? 'confirmed older events' : 'older events'
  test(`a later write of a tombstone's version outlives it and ${outlived} (SPEC E3, E21)`, t => {
    const [a, b] = [openShard(9), openShard(1)]
    for (const key of ['deleted', 'written']) {
      a.write(put(key, 10, { x: 1 }))
      a.write(del(key, 50))
      a.write(put(key, 50, { x: 2 }, 60))
    }
    tell(a, b)
    t.is(a.collect({ stable: a.known, ...ALWAYS }), 2)
    t.false(a.write(del('deleted', 20, 70), keepLoser))
    t.false(a.write(put('written', 20, { x: 3 }, 70), keepLoser))
    tell(a, b)
    for (const shard of [a, b]) {
      t.deepEqual(dump(shard), { deleted: { x: 2 }, written: { x: 2 } })
      assertWhole(t, shard)
    }
    a.write(replace('written', 50, { y: 4 }, 75), keepLoser)
    t.deepEqual(a.get('written'), { y: 4 }, 'a replacement of that version comes later as well')
    for (const key of ['deleted', 'written']) {
      t.true(
        a.write(del(key, 50, 80), keepLoser),
        'a delete of that version which comes later still is one'
      )
    }
    tell(a, b)
    for (const shard of [a, b]) t.deepEqual(dump(shard), {})
  })
}

test('a reset peer gives up only those parts of an entry that were history (SPEC E21)', t => {
  const [a, b] = [openShard(1), openShard(2)]
  const elements = ['red', 'blue'] as const
  a.write(put('k', 10, { x: 1, y: 1 }))
  a.write({
    key: 's',
    version: 11,
    stamp: 11,
    row: NO_ROW,
    operations: elements.map(element => ({ kind: 'add', field: 'tags', element }))
  })
  tell(a, b)
  a.write({ key: 'k', version: 20, stamp: 20, row: rowOf({ y: undefined }) })
  a.write({
    key: 's',
    version: 21,
    stamp: 21,
    row: NO_ROW,
    operations: [{ kind: 'remove', field: 'tags', element: 'red' }]
  })
  t.is(a.collect(FORCED), 2)
  t.is(tell(a, b), 'reset')
  t.deepEqual(dump(b), { k: { x: 1 }, s: { tags: ['blue'] } })
  t.is(b.digest, a.digest)
  t.deepEqual(b.encode(), a.encode())
  assertWhole(t, b)
})

test('a tombstone whose clock was ahead keeps no counter of another record alive (SPEC E18)', t => {
  const shard = openShard(1)
  const increment = (version: number, by: number) =>
    shard.write({
      key: 'k',
      version,
      stamp: version,
      row: NO_ROW,
      operations: [{ kind: 'increment', field: 'n', by }]
    })
  shard.write(del('other', 1000))
  shard.collect(FORCED)
  increment(100, 5)
  shard.write(del('k', 110))
  shard.collect(FORCED)
  increment(120, 7)
  t.deepEqual(shard.get('k'), { n: 7 })
  shard.write({ key: 'k', version: 130, stamp: 130, row: rowOf({ n: undefined }) })
  increment(140, 9)
  t.deepEqual(shard.get('k'), { n: 9 })
})

test('no reader is shown an older version than that of a dropped tombstone (SPEC C2, E21)', t => {
  const [a, old] = [openShard(1), openShard(2)]
  a.write(put('k', 10, { a: 1, b: 1 }))
  a.write({ key: 'k', version: 50, stamp: 50, row: rowOf({ b: undefined }) })
  a.write(put('l', 10, { a: 1 }))
  a.write(del('l', 50))
  const before = readAll(a, startOf(0)) as Cursor
  a.collect(FORCED)
  old.write(put('k', 20, { c: 3 }, 60))
  old.write(del('l', 30, 61))
  old.flush()
  for (const delta of old.deltas) a.merge(delta)
  const page = changesSince(a, before, 10)
  t.deepEqual(
    page.outcome === 'changes'
      ? page.changes.map(({ key, deleted, version }) => [key, deleted, version])
      : page,
    [['k', false, 50], ['l', true, 50]]
  )
  t.deepEqual(dump(a), { k: { a: 1, c: 3 } })
})

test('an add below an unseen tombstone is unset by replicas that dropped it (SPEC E21)', t => {
  const [dropped, kept, outsider] = [openShard(1), openShard(2), openShard(3)]
  const all = [dropped, kept, outsider]
  dropped.write(put('k', 10, { a: 1 }))
  dropped.write(del('k', 50))
  dropped.write(del('l', 50))
  tell(dropped, kept)
  dropped.collect(FORCED)
  outsider.write(put('k', 20, { a: 2, b: 2 }, 60))
  outsider.write(put('k', 55, { c: 3 }, 61))
  outsider.write({
    key: 'l',
    version: 42, // one that is timestamped after the delete is taken again (SPEC E18)
    stamp: 42,
    row: NO_ROW,
    operations: [{ kind: 'increment', field: 'n', by: 1 }]
  })
  outsider.flush()
  for (const shard of [dropped, kept]) {
    for (const delta of outsider.deltas) t.is(shard.merge(delta).outcome, 'merged')
  }
  for (const shard of [dropped, kept]) t.deepEqual(dump(shard), { k: { c: 3 } })
  for (let round = 0; round < 3; round++) {
    for (const to of all) for (const from of all) if (from !== to) tell(from, to)
  }
  for (const shard of all) {
    t.deepEqual(dump(shard), { k: { c: 3 } })
    t.is(shard.digest, dropped.digest)
    assertWhole(t, shard)
  }
})

function run (t: ExecutionContext, seed: number): void {
  const random = seededRandom(seed)
  const below = (end: number): number => random.uint32() % end
  const replicas = [1, 2, 3].map(incarnation => openShard(incarnation))
  const pick = (): TestShard => replicas[below(3)] as TestShard
  /** Per key and field, when it was deleted or unset last. */
  const deleted = new Map<string, number>()
  const names = ['n', 'm'] as const
  let version = 0
  for (let step = 0; step < 200; step++) {
    const shard = pick()
    const key = `k${below(8)}`
    version++
    const some = names.filter(() => below(2) === 0)
    switch (below(10)) {
      case 0:
      case 1:
        shard.write(
          put(
            key,
            version,
            Object.fromEntries((some.length === 0 ? names : some).map(name => [name, version]))
          )
        )
        break
      case 2:
        shard.write(del(key, version))
        for (const name of names) deleted.set(`${key} ${name}`, version)
        break
      case 8:
        if (some.length > 0) {
          shard.write({
            key,
            version,
            stamp: version,
            row: rowOf(Object.fromEntries(some.map(name => [name, undefined])))
          })
        }
        for (const name of some) deleted.set(`${key} ${name}`, version)
        break
      case 9:
        shard.write({
          key: `s${below(3)}`,
          version,
          stamp: version,
          row: NO_ROW,
          operations: Array.from(
            { length: 1 + below(3) },
            () => ({ kind: below(2) === 0 ? 'add' : 'remove', field: 'tags', element: below(4) })
          )
        })
        break
      case 3:
        shard.flush()
        break
      case 4: {
        const stable = replicas.map(({ known }): StateVector => known).reduce(meet)
        shard.collect({ stable, ...ALWAYS })
        break
      }
      case 5:
        shard.retire(
          replicas.map(({ known }): StateVector => known).reduce(meet),
          new Set(below(2) === 0 ? [1, 2, 3] : [])
        )
        break
      case 6:
        if (below(10) === 0) shard.collect(FORCED)
        break
      default:
        tell(pick(), shard)
    }
  }
  for (let round = 0; round < 5; round++) {
    for (const to of replicas) for (const from of replicas) if (from !== to) tell(from, to)
  }
  const [first] = replicas as [TestShard]
  for (const replica of replicas) {
    assertWhole(t, replica)
    t.deepEqual(dump(replica), dump(first), describeSeed(seed))
    t.is(replica.digest, first.digest, describeSeed(seed))
    for (const [id, at] of deleted) {
      const [key = '', name = ''] = id.split(' ')
      const value = replica.get(key)?.[name]
      if (value !== undefined) t.true(Number(value) > at, `${describeSeed(seed)}: ${id} came back`)
    }
  }
}

test('replicas that drop tombstones agree, and nothing deleted comes back (SPEC E21)', t => {
  for (const seed of seedsWithinBudget(t, 300)) run(t, seed)
})

// The same late events enter at an owner that has dropped a tombstone and at one that has not.
for (const [what, drops] of [['dropped', true], ['not dropped', false]] as const) {
  test(`a late event where the tombstone was ${what} reads the same everywhere (SPEC E21)`, t => {
    const [owner, dropped, kept] = [openShard(1), openShard(2), openShard(3)]
    const all = [owner, dropped, kept]
    owner.write(put('k', 10, { a: 1 }))
    owner.write(put('l', 10, { a: 1, b: 1 }))
    owner.write(del('k', 50, 51))
    owner.write({ key: 'l', version: 50, stamp: 51, row: rowOf({ b: undefined }) })
    for (const shard of all) tell(owner, shard)
    const stable = all.map(({ known }) => known).reduce(meet)
    for (const shard of drops ? [owner, dropped] : [dropped]) {
      t.is(shard.collect({ stable, ...ALWAYS }), 2)
    }
    for (const keepLoser of [false, true]) {
      const base = keepLoser ? 200 : 100
      owner.write(put('k', 20, { a: base + 2 }, base), keepLoser)
      owner.write(put('k', 19, { a: base + 1 }, base + 1), keepLoser)
      owner.write(put('l', 30, { a: base + 3, b: base + 3 }, base + 2), keepLoser)
      owner.write(put('new', 5, { a: base }, base + 3), keepLoser)
      owner.write({
        key: 'k',
        version: base + 4,
        stamp: base + 4,
        row: NO_ROW,
        operations: [{ kind: 'increment', field: 'n', by: 1 }]
      }, keepLoser)
      for (const shard of all) tell(owner, shard)
      for (const shard of all) {
        t.deepEqual(dump(shard), dump(owner))
        assertWhole(t, shard)
      }
    }
    t.is(owner.get('new')?.['a'], 200)
    t.is(owner.get('k')?.['n'], 2)
    t.is(owner.get('k')?.['a'], undefined, 'deleted stays deleted')
  })
}

const increment = (key: string, version: number, by = 1) => ({
  ...put(key, version, {}),
  row: NO_ROW,
  operations: [{ kind: 'increment', field: 'b', by } as const]
})

// Each increment that came after the delete of another record had ended the whole count.
test('a compacted tombstone takes nothing from a counter of another name (SPEC E15)', t => {
  const [a, b] = [openShard(1), openShard(2)]
  a.write(increment('a', 10, 5))
  a.write(put('a\0b', 11, { n: 1 }))
  a.write(del('a\0b', 20))
  tell(a, b)
  for (const shard of [a, b]) t.is(shard.collect(FORCED), 1)
  a.write(increment('a', 30))
  tell(a, b)
  for (const shard of [a, b]) t.deepEqual(dump(shard), { a: { b: 6 } })
})

test('a live field state proves that an equal hash belongs to another name (SPEC E15)', t => {
  const [a, b] = [openShard(1), openShard(2)]
  a.write(increment('a', 10, 5))
  a.write(put('x', 11, { n: 1 }))
  a.write(del('x', 20))
  tell(a, b)
  for (const shard of [a, b]) {
    t.is(shard.collect(FORCED), 1)
    // As if the hash of x were that of the field b of a.
    const unset = {
      key: 'a',
      incarnation: 1,
      clock: 0,
      version: 20,
      stamp: 20,
      clears: false,
      shape: { names: ['b'] }
    }
    const { archive } = horizonOf([{ ...unset, extra: null } as unknown as Entry])
    shard.restoreHorizon({ ...shard.horizon, archive })
  }
  a.write(increment('a', 30))
  tell(a, b)
  for (const shard of [a, b]) t.deepEqual(dump(shard), { a: { b: 6 } })
})

test('a removal that stands proves nothing about a compacted tombstone (SPEC E16)', t => {
  const [a, b, c] = [openShard(1), openShard(2), openShard(3)]
  const change = (kind: 'add' | 'remove', element: string, version: number) => ({
    ...put('k', version, {}),
    row: NO_ROW,
    operations: [{ kind, field: 's', element } as const]
  })
  a.write(change('add', 'x', 10))
  for (const shard of [b, c]) tell(a, shard)
  const from = a.deltas.length
  a.write(change('remove', 'x', 20))
  a.flush()
  a.write(change('add', 'y', 30))
  a.flush()
  b.write(del('k', 100))
  tell(b, c)
  b.collect(FORCED)
  for (const delta of a.deltas.slice(from)) {
    b.merge(delta)
    c.merge(delta)
  }
  b.flush()
  tell(b, c)
  t.deepEqual(dump(b), dump(c))
  t.deepEqual(dump(b), {})
})

// Nothing had told such a reader of the delete before the shard changed again.
test('a reader that missed a retired incarnation finds a difference (SPEC C6, C11)', t => {
  const [a, j] = [openShard(1), openShard(2)]
  a.write(put('k', 10, { n: 1 }))
  a.write(put('other', 11, { n: 1 }))
  a.flush()
  const cursor = readAll(a, startOf(0)) as Cursor
  t.is(a.digest, digestOf(join(cursor.seen, cursor.retired)))
  j.merge(a.encode())
  j.write(del('k', 20))
  a.merge(j.encode(a.known))
  a.collect({ stable: a.known, ...ALWAYS })
  t.deepEqual(a.retire(a.known, new Set([1])), [2])
  t.is(readAll(a, cursor), 'reset')
  t.not(a.digest, digestOf(join(cursor.seen, cursor.retired)))
  const end = readAll(a, startOf(0)) as Cursor
  t.is(a.digest, digestOf(join(end.seen, end.retired)))
})

test('a shard with more writers than it may list is stored and read back (SPEC E22)', t => {
  const narrow = limitsWith({ maxIncarnationsPerShard: 16 })
  const shard = openShardWithClock(1, () => 0, narrow)
  for (let incarnation = 2; incarnation < 40; incarnation++) {
    const writer = openShard(incarnation)
    writer.write(put('k', incarnation * 10, { incarnation }))
    t.is(shard.merge(writer.encode()).outcome, 'merged')
    shard.write(put('k', incarnation * 10 + 1, { incarnation }))
    shard.retire(shard.known, new Set([1]))
  }
  t.is(shard.stateVector.size, 1)
  const stored = decodeSnapshot(compactWhole(shard, narrow).snapshot, narrow)
  t.is(stored?.horizon.below.size, 38)
})
