/**
 * A compacted tombstone decides between writes of one event time as its tombstone did (SPEC E2, E3,
 * E21).
 */
import test from 'ava'
import { mostRows } from '../../../engine/tombstones/archive.js'
import { hash32 } from '../../../engine/base/hash.js'
import { decodeHorizon, encodeHorizon, horizonOf, isPurged, joinHorizons,
  type Horizon } from '../../../engine/tombstones/horizon.js'
import { limits } from '../../../engine/limits.js'
import { Entry } from '../../../engine/record/entry.js'
import { NO_ROW, rowOf } from '../../../engine/row/row.js'
import { del, openShard, type TestShard } from '../shards.js'

const AT = 100
const put = (stamp: number) => ({ key: 'k', version: AT, stamp, row: rowOf({ v: 1 }) })
const ENDS = {
  'a delete': { ...del('k', AT), stamp: 300 },
  'an unset': { ...put(300), row: rowOf({ v: undefined }) }
}

function collect (shard: TestShard): void {
  shard.collect({ stable: shard.stateVector, before: 1000, forcedBefore: 0 })
}

function horizonWith (key: string, version: number, stamp: number): Horizon {
  const tombstone = { key, version, stamp, incarnation: 1, clock: 0, clears: true, extra: null }
  return horizonOf([{ ...tombstone, fields: {} } as unknown as Entry])
}

for (const [name, end] of Object.entries(ENDS)) {
  for (const [when, stamp, left] of [['before', 200], ['after', 400, { v: 1 }]] as const) {
    for (const way of ['a reset', 'a merge', 'a late write']) {
      test(`a put written ${when} ${name} of its time meets it, compacted, by ${way}`, t => {
        const [dropped, kept, away] = [openShard(1), openShard(2), openShard(3)]
        dropped.write(end)
        kept.merge(dropped.encode())
        collect(dropped)
        if (way === 'a late write') dropped.write(put(stamp))
        else away.write(put(stamp))
        if (way === 'a merge') dropped.merge(away.encode())
        away.reset(dropped.encode(), dropped.horizon)
        for (const shard of [dropped, kept]) shard.merge(away.encode())
        t.deepEqual([dropped, kept, away].map(shard => shard.get('k')), [left, left, left])
      })
    }
  }
}

test('the later of two compacted tombstones of a name stays, in any order', t => {
  const horizons = [horizonWith('k', 9, 900), horizonWith('k', 10, 10), horizonWith('k', 10, 30),
    horizonWith('k', 10, 5)]
  for (const order of [horizons, horizons.toReversed()]) {
    const horizon = order.reduce((a, b) => joinHorizons(a, b, limits))
    const purged = (stamp: number): boolean =>
      isPurged(horizon, { key: 'k', version: 10, stamp }, 'v')
    t.deepEqual([29, 30].map(purged), [true, false])
    t.deepEqual(
      encodeHorizon(decodeHorizon(encodeHorizon(horizon), limits)),
      encodeHorizon(horizon)
    )
  }
})

test('a compacted tombstone hides no other key with the same routing hash (SPEC E3)', t => {
  const [deleted, other] = ['order-59478', 'order-109356']
  t.is(hash32(deleted), hash32(other))
  const shard = openShard(1)
  shard.write(del(deleted, AT + 1))
  collect(shard)
  shard.write({ ...put(AT), key: other })
  t.deepEqual(shard.get(other), { v: 1 })
})

test('300,000 names get distinct compacted tombstones, which 32 bits would not give', t => {
  const tombstones = Array.from(
    { length: 300_000 },
    (_, i) => new Entry(`order-${i}`, AT, AT, NO_ROW, true, 1, i)
  )
  t.is(mostRows(horizonOf(tombstones).archive), tombstones.length)
})
