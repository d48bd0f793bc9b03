/**
 * Updates: what a writer makes reads back, and whatever else arrives is refused before anything has
 * changed. Every truncation and every single-bit flip of a sample is tried.
 */
import test from 'ava'
import { UpdateRefusedError } from '../../../engine/errors.js'
import { limits } from '../../../engine/limits.js'
import { runsOf, type Run, decodeUpdate, encodeUpdate } from '../../../engine/log/update.js'
import { Entry } from '../../../engine/record/entry.js'
import { NO_ROW, rowOf } from '../../../engine/row/row.js'
import { FORM, putOf, updateOf, writeWire, type WireUpdate } from '../../fuzz/wire.js'
import { dump, openShard, put, type TestShard } from '../shards.js'

const BIG = 0xfffffff1

function sampleRuns (): Run[] {
  const entries = [
    new Entry('a', 7, 7, rowOf({ n: 1, text: 'größe' }), false, BIG, 2),
    new Entry('b', 8, 9, rowOf({ list: [1, { x: null }] }), false, BIG, 3),
    new Entry('c', 9, 9, NO_ROW, true, BIG, 6),
    new Entry('d', 9, 11, rowOf({ bytes: Uint8Array.of(1, 2) }), true, BIG, 7)
  ]
  return [...runsOf(BIG, 0, 9, entries),
    ...runsOf(5, 300, 301, [new Entry('e', 1, 1, rowOf({ n: 2, text: '' }), false, 5, 300)]),
    ...runsOf(3, 0, 1, [new Entry('f', 2, 2, rowOf({ t: true }), false, 3, 0)])]
}

const SAMPLE = encodeUpdate(sampleRuns())

/** A shard that knows everything the sample builds on. */
function receiver (): TestShard {
  const shard = openShard(77)
  shard.merge(encodeUpdate([{ incarnation: 5, clock: 0, length: 300, entries: null }]))
  shard.write(put('mine', 1, { x: 1 }))
  shard.flush()
  return shard
}

test('an update reads back as it was written', t => {
  t.deepEqual(decodeUpdate(SAMPLE, limits), sampleRuns())
  t.deepEqual(encodeUpdate(decodeUpdate(SAMPLE, limits)), SAMPLE)
  t.deepEqual(decodeUpdate(encodeUpdate([]), limits), [])
})

test('the order in which incarnations are given does not matter (SPEC E2)', t => {
  const runs = sampleRuns()
  const turned = [...runs.slice(4), ...runs.slice(0, 4)].sort((a, b) =>
    a.incarnation - b.incarnation || a.clock - b.clock
  )
  t.deepEqual(encodeUpdate(turned), SAMPLE)
})

test('names that many entries have in common are there once', t => {
  const entries = Array.from(
    { length: 100 },
    (_, i) => new Entry(`k${i}`, 1, 1, rowOf({ availability: i, price: 1 }), false, 1, i)
  )
  const text = Buffer.from(encodeUpdate(runsOf(1, 0, 100, entries))).toString('latin1')
  t.is(text.split('availability').length, 2)
})

test('every truncation of an update is refused', t => {
  for (let length = 0; length < SAMPLE.length; length++) {
    t.throws(
      () => decodeUpdate(SAMPLE.slice(0, length), limits),
      { instanceOf: UpdateRefusedError },
      `${length} bytes`
    )
  }
})

test('bytes behind an update are refused', t => {
  for (const extra of [0, 1, 127, 128, 255]) {
    t.throws(() => decodeUpdate(Uint8Array.of(...SAMPLE, extra), limits), {
      instanceOf: UpdateRefusedError,
      message: /trailing-bytes/
    })
  }
})

test('an update with any bit flipped is refused, or one that a writer could make (SPEC E6)', t => {
  let refused = 0
  for (let bit = 0; bit < SAMPLE.length * 8; bit++) {
    const flipped = SAMPLE.slice()
    flipped[bit >> 3] = (flipped[bit >> 3] as number) ^ (1 << (bit & 7))
    let runs: Run[]
    try {
      runs = decodeUpdate(flipped, limits)
    } catch (error) {
      if (!(error instanceof UpdateRefusedError)) throw error
      refused++
      continue
    }
    t.deepEqual(decodeUpdate(encodeUpdate(runs), limits), runs, `bit ${bit}`)
  }
  t.true(refused > SAMPLE.length, `${refused} of ${SAMPLE.length * 8} refused`)
})

test('a damaged update changes nothing, refused or a gap, and the right one still applies', t => {
  const clean = receiver()
  clean.merge(SAMPLE)
  for (let bit = 0; bit < SAMPLE.length * 8; bit += 3) {
    const flipped = SAMPLE.slice()
    flipped[bit >> 3] = (flipped[bit >> 3] as number) ^ (1 << (bit & 7))
    const shard = receiver()
    const before = shard.encode()
    const { outcome } = shard.merge(flipped)
    if (outcome === 'merged') continue
    t.deepEqual(shard.encode(), before, `bit ${bit}: ${outcome}`)
    t.is(shard.merge(SAMPLE).outcome, 'merged', `bit ${bit}: ${outcome}, then the right one`)
    t.deepEqual(shard.encode(new Map([[77, 1]])), clean.encode(new Map([[77, 1]])))
    t.deepEqual(dump(shard), dump(clean))
  }
})

const ONE = Uint8Array.of(1)

function forged (change: Partial<WireUpdate>): Uint8Array {
  const run = { length: 1, entries: null }
  const sections = [{ incarnation: 5, clock: 0, runs: [run] }]
  return writeWire({ form: FORM, shapes: [], base: 0, sections, ...change })
}

const dead = (
  incarnation: number,
  { clock = 0, length = 1, count = 1 } = {}
): WireUpdate['sections'] => [{ incarnation, clock, count, runs: [{ length, entries: null }] }]

const HOSTILE: readonly (readonly [what: string, bytes: Uint8Array, reason: RegExp])[] = [
  ['nothing at all', new Uint8Array(0), /malformed/],
  ['the form of another release', forged({ form: 1 }), /form/],
  ['more runs than it has bytes for', forged({ sections: dead(5, { count: 2 ** 31 }) }),
    /run-count/],
  ['an incarnation without runs', forged({ sections: dead(5, { count: 0 }) }), /run-count/],
  ['too many incarnations', forged({ count: 2 ** 20 }), /too-many-incarnations/],
  ['incarnation zero', forged({ sections: dead(0) }), /incarnation/],
  ['an incarnation beyond 32 bits', forged({ sections: dead(2 ** 32) }), /incarnation/],
  ['incarnations out of order', forged({ sections: [...dead(5), ...dead(6)] }), /incarnation/],
  ['an incarnation twice', forged({ sections: [...dead(5), ...dead(5)] }), /incarnation/],
  ['a run of nothing', forged({ sections: dead(5, { length: 0 }) }), /length/],
  ['a clock beyond all bounds', forged({ sections: dead(5, { clock: 2 ** 48 }) }), /clock/],
  ['more entries than bytes', forged({
    sections: [{ incarnation: 5, clock: 0, runs: [{ length: 2 ** 40, entries: [] }] }]
  }), /length/],
  ['a row without values', updateOf(5, 0, [putOf(new Uint8Array(0))]), /entry/],
  ['a row with a value too many', updateOf(5, 0, [putOf(Uint8Array.of(1, 1))]), /entry/],
  ['a row of no shape', updateOf(5, 0, [{ ...putOf(ONE), shape: 1 }]), /entry/],
  ['a shape that names a field twice',
    updateOf(5, 0, [putOf(ONE)], [{ names: ['x', 'x'], set: 1 }]), /malformed/],
  ['a shape that is there twice',
    updateOf(5, 0, [putOf(ONE)], [{ names: ['x'], set: 1 }, { names: ['x'], set: 1 }]),
    /malformed/],
  ['an entry without a key', updateOf(5, 0, [{ ...putOf(ONE), key: new Uint8Array(0) }]), /entry/],
  ['an entry from before the beginning of time', updateOf(5, 0, [putOf(ONE, -1)]), /entry/],
  ['an unending number', forged({ base: NaN }), /malformed/]
]

for (const [what, bytes, reason] of HOSTILE) {
  test(`an update with ${what} is refused, and the shard stays as it was`, t => {
    t.throws(() => decodeUpdate(bytes, limits), { instanceOf: UpdateRefusedError, message: reason })
    const shard = receiver()
    const before = shard.encode()
    t.is(shard.merge(bytes).outcome, 'refused')
    t.deepEqual(shard.encode(), before)
    t.is(shard.events.at(-1)?.type, 'update-refused')
  })
}

test('an update larger than the bound is refused unread', t => {
  t.throws(() => decodeUpdate(new Uint8Array(limits.maxUpdateBytes + 1), limits), {
    instanceOf: UpdateRefusedError,
    message: /too-large/
  })
})

test('a decoded entry does not share memory with the update it came in', t => {
  const bytes = SAMPLE.slice()
  const runs = decodeUpdate(bytes, limits)
  bytes.fill(0)
  t.deepEqual(runs, sampleRuns())
})
