/**
 * Events that are older than tombstones which were dropped: above all the log of a source that is
 * read again from its start, with the times that its events have had from the beginning.
 */
import test, { type ExecutionContext } from 'ava'
import { VERSION_UNITS_PER_MS } from '../../../engine/base/hlc.js'
import type { Write } from '../../../engine/write/write.js'
import { describeSeed, seededRandom } from '../../support/ports.js'
import { seedsWithinBudget } from '../../support/properties.js'
import { forgetIntoSketch } from '../legacy-horizons.js'
import { del, dump, openShardWithClock, type TestShard } from '../shards.js'
import { NO_ROW, rowOf, type EntryFields } from '../../../engine/row/row.js'

const MINUTE = 60_000 * VERSION_UNITS_PER_MS
const HOUR = 60 * MINUTE
const BEGIN = 1000 * HOUR

/** Replicas with a clock that only goes on when it is told to. */
class World {
  now = BEGIN
  readonly replicas: readonly TestShard[]

  /** @param cells of the sketch into which deletes are forgotten; 0 to remember them */
  constructor (replicas: number, private readonly cells: number, deleted: number) {
    this.replicas = Array.from(
      { length: replicas },
      (_, i) => openShardWithClock(i + 1, () => this.now)
    )
    for (let i = 0; i < deleted; i++) this.replicas[0]?.write(del(`other ${i}`, this.now + i))
    this.exchange()
    this.collect()
  }

  exchange (): void {
    for (const to of this.replicas) {
      for (const from of this.replicas) to.merge(from.encode(to.stateVector))
    }
  }

  collect (): void {
    this.now += 11 * MINUTE
    for (const shard of this.replicas) {
      shard.collect({
        stable: new Map(shard.stateVector),
        before: this.now - 10 * MINUTE,
        forcedBefore: 0
      })
      if (this.cells > 0) forgetIntoSketch(shard, this.cells)
    }
  }
}

/** An event as it is written down again each time that it is read. */
type Event = Omit<Write, 'stamp'>

/**
 * The write time before it is the write's as well (node/cache/write-dispatcher.ts). All are written
 * as by a backfill: forgotten-deletes.test.ts has the events that are refused.
 */
const written = (event: Event, stamp: number): Write => ({ ...event, stamp, takesForgotten: true })

test('the delete of an event ends older events, however old they are (SPEC E3)', t => {
  const put = (version: number, fields: EntryFields): Event => ({
    key: 'k',
    version,
    row: rowOf(fields)
  })
  for (
    const [event, expected] of [
      [put(30, {}), undefined],
      [{ ...put(30, { name: 'new' }), clears: true }, { name: 'new' }],
      [put(30, { old: undefined }), { name: 'n' }],
      [put(10, {}), { name: 'n', old: 1 }]
    ] as const
  ) {
    // All these events are older than a forgotten delete.
    const world = new World(2, 1, 3)
    const [a] = world.replicas as [TestShard]
    a.write(written(put(20, { name: 'n', old: 1 }), BEGIN + HOUR))
    a.write(written(event, BEGIN + HOUR + 2))
    world.exchange()
    for (const shard of world.replicas) t.deepEqual(shard.get('k'), expected)
  }
})

// The tombstone was logged again with the write time of the late event.
for (const keepLoser of [false, true]) {
  const confirmed = keepLoser ? ', confirmed by replicas,' : ''
  test(`a late event${confirmed} ends no other write (SPEC E3)`, t => {
    const world = new World(2, 0, 0)
    const [a, b] = world.replicas as [TestShard, TestShard]
    const at = world.now
    a.write(del('k', at, at + 5))
    world.exchange()
    world.collect()
    a.write({ key: 'k', version: at, stamp: world.now, row: rowOf({ n: 'acknowledged' }) }, true)
    b.write(
      { key: 'k', version: at - 1000, stamp: world.now + 100, row: rowOf({ n: 'late' }) },
      keepLoser
    )
    world.exchange()
    for (const shard of world.replicas) t.deepEqual(shard.get('k'), { n: 'acknowledged' })
  })
}

test('the next write of one event time is a write of its own (SPEC E10)', t => {
  const world = new World(1, 0, 1)
  const [shard] = world.replicas as [TestShard]
  const version = BEGIN - HOUR
  shard.write({ key: 'k', version, stamp: BEGIN + 2, row: rowOf({ a: 1 }), clears: true })
  shard.write({ key: 'k', version, stamp: BEGIN + 4, row: NO_ROW })
  t.is(shard.get('k'), undefined)
})

test('an event beats an earlier one that another replica had to raise (SPEC E3)', t => {
  for (const isDelete of [false, true]) {
    const world = new World(2, 0, 0)
    const [forgetful, other] = world.replicas as [TestShard, TestShard]
    const begin = world.now
    for (let i = 0; i < 30; i++) forgetful.write(del(`other ${i}`, begin + i * MINUTE))
    world.exchange()
    world.now = begin + HOUR
    const stable = new Map(forgetful.stateVector)
    forgetful.collect({ stable, before: world.now, forcedBefore: 0 }) // the other one is not due
    forgetIntoSketch(forgetful)
    const put = (version: number, fields: EntryFields): Event => ({
      key: 'k',
      version,
      row: rowOf(fields)
    })
    forgetful.write(written(put(begin - HOUR, { n: 'earlier' }), world.now += 2))
    world.exchange()
    const later = isDelete
      ? { key: 'k', version: begin + MINUTE, row: NO_ROW }
      : put(begin + MINUTE, { n: 'later' })
    other.write(written(later, world.now += 2))
    world.exchange()
    for (const shard of world.replicas) {
      t.deepEqual(shard.get('k'), isDelete ? undefined : { n: 'later' })
    }
  }
})

/** Reads a log three times, and holds its records against a replica that drops no tombstone. */
function replay (t: ExecutionContext, seed: number): void {
  const random = seededRandom(seed)
  const below = (end: number): number => random.uint32() % end
  const pick = <T>(items: readonly T[]): T => items[below(items.length)] as T
  const cells = pick([1, 2, 0])
  const world = new World(1 + below(2), cells, pick([1, 12]))
  let version = BEGIN - 24 * HOUR
  const log = Array.from({ length: 2 + below(4) }, (_, i): Event => {
    if (below(6) > 0) version += HOUR
    const event = { key: 'k', version }
    const fields = below(2) === 0 ? { a: i, b: i } : { [pick(['a', 'b'])]: i }
    const expiring = below(5) === 0 ? { expires: version + MINUTE } : {}
    return pick<() => Event>([
      () => ({ ...event, row: rowOf(fields), ...expiring }),
      () => ({ ...event, row: rowOf(fields), ...expiring }),
      () => ({ ...event, row: rowOf(fields), ...expiring, clears: true }),
      () => ({ ...event, row: rowOf({ [pick(['a', 'b'])]: undefined }) }),
      () => ({ ...event, row: NO_ROW })
    ])()
  })
  const whole = openShardWithClock(9, () => world.now)
  for (const event of log) {
    whole.write(written(event, world.now += 2))
    whole.expire()
  }
  const isConfirmed = below(2) === 0
  for (let pass = 1; pass <= 3; pass++) {
    for (const event of log) {
      pick(world.replicas).write(written(event, world.now += 2), isConfirmed)
      world.exchange()
      if (below(2) === 0) pick(world.replicas).expire()
      world.exchange()
      if (below(8) === 0) world.collect()
    }
    for (const shard of world.replicas) {
      t.deepEqual(dump(shard), dump(whole), `${describeSeed(seed)}, pass ${pass}`)
    }
    world.collect()
  }
}

test('a log that is read again changes nothing (SPEC E3, E10, E21)', t => {
  for (const seed of seedsWithinBudget(t, 400)) replay(t, seed)
})
