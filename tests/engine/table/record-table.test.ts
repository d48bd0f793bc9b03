import test from 'ava'
import { limits } from '../../../engine/limits.js'
import { decodeEntries } from '../../../engine/log/update.js'
import type { Entry } from '../../../engine/record/entry.js'
import { admit, entriesOf, NO_SINKS } from '../../../engine/record/record.js'
import { describeSeed, pickSeed, seededRandom } from '../../support/ports.js'
import { assertWhole, del, openShard, openShardWithClock, put, replace } from '../shards.js'

const plain = (head: Entry | undefined) =>
  entriesOf(head).map(({ key, version, stamp, incarnation, clock, clears, fields, extra }) => [
    [key, version, stamp, incarnation, clock, clears, extra?.expires ?? 0],
    Object.entries(fields)
  ])

for (const [keys, longest] of [[6, 20], [300, 3000], [40, 20_000]] as const) {
  test(`${keys} packed records of up to ${longest} bytes merge as objects do (SPEC E24)`, t => {
    const seed = pickSeed()
    t.log(describeSeed(seed))
    const random = seededRandom(seed)
    const below = (end: number) => random.uint32() % end
    const value = () =>
      [below(70_000) - 300, below(100) / 7, null, 'é'.repeat(below(3)), 'x'.repeat(below(longest)),
        { list: [1, { deep: 'er' }], no: false }, Uint8Array.of(1, 2)][below(7)] ?? true
    const fields = () =>
      Object.fromEntries(Array.from({ length: 1 + below(4) }, () => [`f${below(7)}`, value()]))
    const shards = [openShard(1), openShard(2 ** 32 - 2)] as const
    const objects = new Map<string, Entry>()
    const exchange = () => {
      for (const shard of shards) shard.flush()
      for (const [from, to] of [shards, shards.toReversed()]) {
        for (const delta of from?.deltas.splice(0) ?? []) {
          t.is(to?.merge(delta).outcome, 'merged')
          for (const entry of decodeEntries(delta, limits)) admit(objects, entry, NO_SINKS)
        }
      }
    }
    for (let step = 1; step <= 4000; step++) {
      const key = `${['k', 'ключ', 'é'][below(3)]}${below(keys / 3 | 0)}`
      const version = 10 + Math.max(0, step - (below(4) === 0 ? below(keys * 5) : 0))
      const [stamp, kind] = [below(3) === 0 ? 2 ** 50 + step : version, below(20)]
      const write = kind === 0
        ? del(key, version, stamp)
        : (kind < 3 ? replace : put)(key, version, fields(), stamp)
      const expiry = kind > 0 && below(9) === 0 ? { expires: 2 ** 51 } : {}
      shards[below(2)]?.write({ ...write, ...expiry })
      if (below(30) === 0) exchange()
    }
    exchange()
    for (const shard of shards) {
      assertWhole(t, shard)
      t.is(shard.index.size, objects.size)
      for (const [key, head] of objects) t.deepEqual(plain(shard.index.get(key)), plain(head), key)
    }
  })
}

test('records of plain values leave no objects, also after late events and deletes', t => {
  const shard = openShard(1)
  for (let n = 0; n < 5000; n++) {
    shard.write(n % 7 === 0 ? del(`k${n}`, 5) : put(`k${n}`, 20, { a: n, b: n }))
    shard.write(put(`k${n}`, 10, { a: 0, c: n }))
    shard.write(n % 7 === 0 ? replace(`k${n}`, 30, { d: n }) : put(`k${n}`, 30, { b: 0 }))
  }
  shard.flush()
  t.is(shard.memory.objectEntries, 0)
  t.deepEqual([shard.get('k8'), shard.get('k7')], [{ c: 8, a: 8, b: 0 }, { d: 7 }])
})

test('the memory of a shard follows its data, up and down', t => {
  const shard = openShard(1)
  const fill = (version: number, text: string) => {
    for (let n = 0; n < 5000; n++) shard.write(put(`k${n}`, version, { text }))
    shard.flush()
    return shard.memory.tableBytes / 5000
  }
  for (let length = 100; length <= 400; length += 20) {
    t.true(fill(length, 'x'.repeat(length)) < (length + 40) * 1.5 + 60, `${length} bytes`)
  }
  t.true(fill(1000, '') < 200)
  for (let n = 0; n < 5000; n++) if (n % 50 > 0) shard.write(del(`k${n}`, 2000))
  shard.flush()
  t.true(shard.memory.tableBytes < 5000 * 90)
  t.deepEqual(shard.get('k50'), { text: '' })
  assertWhole(t, shard)
})

test('ever new field names are stored whole, and their layouts are given up again', t => {
  const shard = openShard(1)
  for (let n = 0; n < 9000; n++) shard.write(put(`k${n}`, 1, { [`f${n}`]: n }))
  for (let n = 0; n < 9000; n += 499) t.deepEqual(shard.get(`k${n}`), { [`f${n}`]: n })
  for (let n = 0; n < 9000; n++) shard.write(replace(`k${n}`, 2, { same: n }))
  shard.flush()
  t.deepEqual([[...shard.memory.shapes].length, shard.memory.objectEntries], [1, 0])
})

test('a sweep unsets what has expired, and no more than it may at once (SPEC B1, C10)', t => {
  let now = 0
  const shard = openShardWithClock(1, () => now, { ...limits, maxExpiredPerSweep: 100 })
  for (let n = 0; n < 3000; n++) {
    shard.write({ ...put(`k${n}`, 1, { a: n }), expires: 1_000_000 + n * 7 % 3000 * 1000 })
  }
  // A replacement that has lost its fields has nothing to unset, and must delay nobody.
  for (let n = 0; n < 200; n++) {
    shard.write({ ...replace(`r${n}`, 1, { a: 1 }), expires: 2 })
    shard.write(put(`r${n}`, 2, { a: 2 }))
  }
  const sweepsAt = (time: number) => {
    now = time
    const counts = [shard.expire()]
    while (counts.at(-1) !== 0) counts.push(shard.expire())
    return counts
  }
  t.deepEqual(sweepsAt(999_999), [0])
  t.deepEqual(sweepsAt(1_249_000), [100, 100, 50, 0])
  t.is(sweepsAt(9_000_000).reduce((sum, count) => sum + count), 2750)
  t.is(shard.countRecords(), 200)
})
