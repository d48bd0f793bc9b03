/** Compacted tombstones, in tables and in pages, behave as a map of them would (SPEC E28). */
import test from 'ava'
import * as fc from 'fast-check'
import { isDeepStrictEqual } from 'node:util'
import { archiveOf, EMPTY_ARCHIVE, findTombstone, joinArchives, rowsAfter, withPagesLoaded,
  type TombstoneArchive, DirectoryBuilder, BEFORE_ALL, bytesOfTable, readTable, ROW_BYTES, rowsOf,
  sliceOf, tableOf, type TombstoneTable } from '../../../engine/tombstones/archive.js'
import { hashOfText } from '../../../engine/base/hash.js'
import { assertProperty } from '../../support/properties.js'

function paged (table: TombstoneTable, rowsPerPage: number, onRead = () => {}): TombstoneArchive {
  if (table.size === 0) return EMPTY_ARCHIVE
  const [directory, blocks] = [new DirectoryBuilder(table.size), [] as TombstoneTable[]]
  for (let from = 0; from < table.size; from += rowsPerPage) {
    blocks.push(sliceOf(table, from, from + rowsPerPage))
    directory.add(blocks.at(-1) as TombstoneTable)
  }
  const read = (_: number, block: number): TombstoneTable => {
    onRead()
    return blocks[block] as TombstoneTable
  }
  const source = { shard: 0, reader: { read, onLost: () => {} } }
  const checksums = blocks.map(() => 0)
  return { tables: [], pages: { ...directory.build(), firstBlock: 0, checksums, from: 0, source } }
}

const Hash = fc.bigInt(0n, 15n).map(n => n % 4n << 62n | n / 4n << 30n)
const Some = fc.array(fc.record(
  {
    hash: Hash,
    version: fc.nat(3),
    stamp: fc.nat(1),
    sinceS: fc.nat(3),
    route: fc.nat(2),
    isExpiry: fc.constant(true as const)
  },
  { requiredKeys: ['hash', 'version', 'stamp', 'sinceS'] }
))

test('lookups and ranges do not depend on how the rows are divided', async t => {
  await assertProperty(
    t,
    'tests/engine/archive/archive.test.ts',
    fc.property(
      Some,
      fc.array(Some),
      fc.nat(3),
      Hash,
      fc.nat(6),
      (old, lists, loaded, hash, most) => {
        const joined = lists.map(list => archiveOf(tableOf(list)))
          .reduce(joinArchives, paged(tableOf(old), 2))
        const archive = withPagesLoaded(joined, loaded)
        const all = [...rowsOf(tableOf([...lists.flat().toReversed(), ...old]))]
        return isDeepStrictEqual(
          findTombstone(archive, hash),
          all.find(row => row.hash === hash)
        ) &&
          isDeepStrictEqual([...rowsOf(rowsAfter(archive, BEFORE_ALL))], all) &&
          isDeepStrictEqual(
            [...rowsOf(rowsAfter(archive, hash, most))],
            all.filter(row => row.hash > hash).slice(0, most)
          )
      }
    ),
    300
  )
})

test('under one in 100 lookups of names that were never deleted reads a page', t => {
  const names = Array.from({ length: 20_000 }, (_, i) => `k${i}`)
  const rows = names.map(name => ({ hash: hashOfText(name), version: 1, stamp: 1, sinceS: 1 }))
  let reads = 0
  const archive = paged(tableOf(rows), 128, () => reads++)
  t.false(names.some(name => findTombstone(archive, hashOfText(`other ${name}`))))
  t.true(reads < names.length / 100, `${reads} reads`)
  t.true(rows.every(({ hash }) => findTombstone(archive, hash)))
})

test('rows that no replica would write are refused', t => {
  const table = tableOf([1n, 2n].map(hash => ({ hash, version: 1, stamp: 50, sinceS: 3 })))
  const rows = Buffer.from(bytesOfTable(table))
  t.deepEqual([...rowsOf(readTable(rows))], [...rowsOf(table)])
  const [first, second] = [rows.subarray(0, ROW_BYTES), rows.subarray(ROW_BYTES)]
  const withTimes = [NaN, -1, -0, 0.5, 2 ** 53].flatMap(time =>
    [8, 16].map(at => {
      const row = Buffer.from(first)
      row.writeDoubleBE(time, at)
      return row
    })
  )
  const misplaced = [Buffer.concat([second, first]), Buffer.concat([first, first])]
  const unknownFlag = Buffer.concat([first.subarray(0, -1), Uint8Array.of(8)])
  for (const bytes of [...withTimes, ...misplaced, unknownFlag, rows.subarray(1)]) {
    t.throws(() => readTable(bytes), { instanceOf: RangeError })
  }
})
