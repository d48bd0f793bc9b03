/** A grave decides between writes of one event time as its tombstone did (SPEC E2, E3, E21). */
import test from 'ava'
import { decodeFloor, encodeFloor, floorOf, isBuried, joinFloors,
  type Floor } from '../../../engine/garbage/floor.js'
import { limits, limitsWith } from '../../../engine/limits.js'
import type { Entry } from '../../../engine/record/entry.js'
import { rowOf } from '../../../engine/row/row.js'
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

function floorWith (key: string, version: number, stamp: number): Floor {
  const tombstone = { key, version, stamp, incarnation: 1, clock: 0, clears: true, extra: null }
  return floorOf([{ ...tombstone, fields: {} } as unknown as Entry])
}

for (const [name, end] of Object.entries(ENDS)) {
  for (const [when, stamp, left] of [['before', 200], ['after', 400, { v: 1 }]] as const) {
    for (const way of ['a reset', 'a merge', 'a late write']) {
      test(`a put that was written ${when} ${name} of its time meets the grave by ${way}`, t => {
        const [dropped, kept, away] = [openShard(1), openShard(2), openShard(3)]
        dropped.write(end)
        kept.merge(dropped.encode())
        collect(dropped)
        if (way === 'a late write') dropped.write(put(stamp))
        else away.write(put(stamp))
        if (way === 'a merge') dropped.merge(away.encode())
        away.reset(dropped.encode(), dropped.floor)
        for (const shard of [dropped, kept]) shard.merge(away.encode())
        t.deepEqual([dropped, kept, away].map(shard => shard.get('k')), [left, left, left])
      })
    }
  }
}

test('of two graves of a name the later one stays, in whichever order they are joined', t => {
  const floors = [floorWith('k', 9, 900), floorWith('k', 10, 10), floorWith('k', 10, 30),
    floorWith('k', 10, 5)]
  for (const order of [floors, floors.toReversed()]) {
    const floor = order.reduce((a, b) => joinFloors(a, b, limits))
    const buried = (stamp: number): boolean =>
      isBuried(floor, { key: 'k', version: 10, stamp }, 'v')
    t.deepEqual([29, 30].map(buried), [true, false])
    t.deepEqual(decodeFloor(encodeFloor(floor), limits), floor)
  }
})

test('a stamp is forgotten with its grave', t => {
  const one = limitsWith({ maxGravesPerShard: 1 })
  t.is(joinFloors(floorWith('a', 1, 50), floorWith('b', 2, 2), one).stamps.size, 0)
})

test('a floor with stamps that no replica would write is refused', t => {
  const bytes = encodeFloor(floorWith('k', 10, 10))
  t.notThrows(() => decodeFloor(Uint8Array.of(...bytes, 11), limits))
  for (const tail of [[10], [11, 11]]) {
    t.throws(() => decodeFloor(Uint8Array.of(...bytes, ...tail), limits), {
      instanceOf: RangeError
    })
  }
})
