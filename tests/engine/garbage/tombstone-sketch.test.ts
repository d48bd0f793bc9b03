/** The sketch of forgotten compacted tombstones errs in one direction only (SPEC E28). */
import test from 'ava'
import * as fc from 'fast-check'
import { ByteReader, ByteWriter } from '../../../engine/base/bytes.js'
import { joinSketches, NO_SKETCH, readSketch, sketchedVersion, sketchOf, writeSketch,
  type TombstoneSketch } from '../../../engine/tombstones/horizon.js'
import { assertProperty } from '../../support/properties.js'

const Tombstones = fc.array(
  fc.record({
    hash: fc.oneof(fc.bigInt(0n, 2n ** 64n - 1n), fc.bigInt(0n, 2n ** 32n - 1n)),
    version: fc.nat(50)
  }),
  { maxLength: 12 }
)

function bytesOf (sketch: TombstoneSketch): Uint8Array {
  const writer = ByteWriter.begin()
  writeSketch(writer, sketch)
  return writer.end()
}

test('a sketch is bounded, loses no tombstone, and ignores order (SPEC E28)', async t => {
  await assertProperty(
    t,
    'tests/engine/garbage/tombstone-sketch.test.ts',
    fc.property(fc.array(Tombstones), fc.integer({ min: 1, max: 40 }), (lists, most) => {
      const joined = (order: typeof lists): TombstoneSketch =>
        order.reduce((all, list) => joinSketches(all, sketchOf(list), most), NO_SKETCH)
      const sketch = readSketch(new ByteReader(bytesOf(joined(lists))))
      return lists.flat().every(({ hash, version }) => sketchedVersion(sketch, hash) >= version) &&
        Buffer.from(bytesOf(sketch)).equals(bytesOf(joined([...lists.toReversed(), ...lists])))
    }),
    200
  )
})

test('a sketch that no replica would write is refused', t => {
  const read = (...bytes: number[]) => readSketch(new ByteReader(Uint8Array.from(bytes)))
  t.is(sketchedVersion(read(2, 1, 0, 7, 1, 9), 2n ** 63n), 9)
  for (
    const bytes of [[2, 1, 1, 9, 0, 7], [1, 1, 2, 7], [1, 33, 0, 7], [9, 2, 0, 7], [1]]
  ) t.throws(() => read(...bytes), { instanceOf: RangeError })
})

test('a forgotten compacted tombstone with a short hash of schema 1 counts for every name', t => {
  const [migrated, recent, other] = [5n, 2n ** 63n, 2n ** 62n]
  const joined = joinSketches(
    sketchOf([{ hash: migrated, version: 7 }]),
    sketchOf([{ hash: recent, version: 9 }]),
    2
  )
  const sketch = readSketch(new ByteReader(bytesOf(joined)))
  t.deepEqual([migrated, recent, other].map(hash => sketchedVersion(sketch, hash)), [7, 9, 7])
  const firstCellBelowBase = Uint8Array.of(1, 0x81, 7, 0, 6)
  t.throws(() => readSketch(new ByteReader(firstCellBelowBase)), { instanceOf: RangeError })
})
