import test from 'ava'
import { Entry } from '../../../engine/record/entry.js'
import { decodeEntry, encodeEntry } from '../../../engine/record/entry-codec.js'
import { limits } from '../../../engine/limits.js'
import type { Value } from '../../../engine/base/values.js'
import { NO_ROW, rowOf } from '../../../engine/row/row.js'
import { putOf, updateOf } from '../../fuzz/wire.js'
import { openShard } from '../shards.js'

const decoded = (bytes: Uint8Array, of = 1, clock = 0): Entry | null =>
  decodeEntry(bytes, { of, clock }, limits)

const SAMPLES: readonly (readonly [what: string, entry: Entry])[] = [
  ['a put', new Entry('k', 7, 7, rowOf({ a: 1 }), false, 3, 4)],
  ['a put with a stamp of its own', new Entry('k', 7, 9, rowOf({ a: 1, b: [null] }), false, 3, 4)],
  ['a delete', new Entry('k', 7, 7, NO_ROW, true, 3, 4)],
  ['a delete with a stamp of its own', new Entry('k', 7, 9, NO_ROW, true, 3, 4)],
  ['a replacement', new Entry('k', 7, 7, rowOf({ a: 1 }), true, 3, 4)],
  ['the largest version', new Entry('k', Number.MAX_SAFE_INTEGER, 0, rowOf({ a: 1 }), false, 3, 4)],
  ['the largest stamp', new Entry('k', 0, Number.MAX_SAFE_INTEGER, rowOf({ a: 1 }), true, 3, 4)],
  ['an event written down years later',
    new Entry('k', 1.3e15, 1.8e15, rowOf({ a: 1 }), false, 3, 4)],
  ['version zero', new Entry('k', 0, 0, rowOf({ a: 1 }), false, 3, 4)]
]

for (const [what, entry] of SAMPLES) {
  test(`${what} reads back as it was written`, t => {
    t.deepEqual(decoded(encodeEntry(entry), entry.incarnation, entry.clock), entry)
  })
}

test('a decoded delete has the one object that stands for no fields', t => {
  t.is(decoded(encodeEntry(new Entry('k', 1, 1, NO_ROW, true)))?.row, NO_ROW)
})

test('an entry with a byte behind its end is none', t => {
  const bytes = encodeEntry(new Entry('k', 1, 1, rowOf({ a: 1 }), false))
  t.is(decoded(Uint8Array.of(...bytes, 0)), null)
})

test('a forged __proto__ reaches no prototype', t => {
  const value = Buffer.concat([Buffer.of(0xa1, 0x69), Buffer.from('__proto__'),
    Buffer.of(0xa1, 0x61, 0x78, 0x01)])
  const shard = openShard(1)
  shard.merge(updateOf(5, 0, [putOf(value)]))
  const fields = shard.get('k') as Record<string, Record<string, unknown>> | undefined
  t.is(Object.values(fields ?? {})[0]?.['x'], undefined)
  t.is(({} as Record<string, unknown>)['x'], undefined)
})

test('writes are ordered by version, then write time, then incarnation, then clock', t => {
  const at = (version: number, stamp: number, incarnation: number, clock: number): Entry =>
    new Entry('k', version, stamp, rowOf({ a: 1 }), false, incarnation, clock)
  const ascending = [at(1, 9, 9, 9), at(2, 0, 0, 0), at(2, 0, 0, 1), at(2, 0, 1, 0), at(2, 1, 0, 0),
    at(3, 0, 0, 0)]
  ascending.forEach((a, i) => {
    ascending.forEach((b, j) => t.is(a.isLaterThan(b), i > j, `${i} and ${j}`))
  })
})

test('a write that is still buffered loses a tie against every logged one', t => {
  t.false(
    new Entry('k', 1, 1, rowOf({ a: 1 }), false).isLaterThan(
      new Entry('k', 1, 1, rowOf({ a: 1 }), false, 1, 0)
    )
  )
})

test('the deepest value that can be written can be decoded', t => {
  let value: Value = 1
  for (let depth = 0; depth < limits.maxValueDepth; depth++) value = [value]
  const entry = new Entry('k', 1, 1, rowOf({ value }), false)
  t.deepEqual(decoded(encodeEntry(entry), 0, 0), entry)
})

/**
 * Around every power of two, and around the distances at which a write time is kept in another way.
 */
const EDGES = [0, 1, 2 ** 31 - 1, 2 ** 31, 2 ** 32 - 1, 2 ** 32, 30 * 2 ** 32, 31 * 2 ** 32,
  2 ** 37 - 1, 2 ** 37, 33 * 2 ** 32, 62 * 2 ** 32, 63 * 2 ** 32, 2 ** 38 - 1, 2 ** 38,
  65 * 2 ** 32, 128 * 2 ** 32, 2 ** 51, 2 ** 52 - 1, 2 ** 52, Number.MAX_SAFE_INTEGER]

test('entries keep any version and write time through every change', t => {
  const extra = { expires: 5, late: 0, fieldStates: [] }
  const other = new Entry('k', 1, 1, rowOf({ b: 1 }), false)
  for (const version of EDGES) {
    for (const stamp of EDGES) {
      for (const clears of [false, true]) {
        const entry = new Entry('k', version, stamp, rowOf({ a: 1 }), clears, 0xffffffff, 4)
        const holds = (
          more: { extra: typeof extra | null, next: Entry | null, live?: boolean }
        ): void => {
          const { extra: hasExtra, next, live = true } = more
          t.true(
            entry.version === version && entry.stamp === stamp && entry.clears === clears &&
              entry.live === live && entry.extra === hasExtra && entry.next === next &&
              entry.incarnation === 0xffffffff,
            `${version} ${stamp}`
          )
          t.is(entry.isPlain, hasExtra === null && next === null)
        }
        holds({ extra: null, next: null })
        entry.next = other
        holds({ extra: null, next: other })
        entry.extra = extra
        holds({ extra, next: other })
        entry.live = false
        holds({ extra, next: other, live: false })
        entry.next = null
        holds({ extra, next: null, live: false })
        entry.live = true
        entry.extra = null
        holds({ extra: null, next: null })
        entry.become(stamp, version, rowOf({ a: 2 }), !clears, extra)
        t.deepEqual(
          [entry.version, entry.stamp, entry.clears, entry.extra, entry.next, entry.incarnation],
          [stamp, version, !clears, extra, null, 0]
        )
        entry.moveTo(version, stamp)
        t.deepEqual(
          [entry.version, entry.stamp, entry.clears, entry.extra],
          [version, stamp, !clears, extra]
        )
      }
    }
  }
})

test('versions and write times of any size are ordered', t => {
  const entries = EDGES.flatMap(version =>
    EDGES.map(stamp => new Entry('k', version, stamp, rowOf({ a: 1 }), false, 1, 0))
  )
  entries.forEach((a, i) => {
    entries.forEach((b, j) => {
      if (a.isLaterThan(b) !== i > j) t.fail(`${i} and ${j}`)
    })
    t.is(a.isOlderThan(a.version, a.stamp), false)
    t.is(a.isOlderThan(a.version, a.stamp + 1), true)
  })
})
