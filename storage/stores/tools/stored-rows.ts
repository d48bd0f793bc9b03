/**
 * Goes through the rows that a node would need, one at a time. Memory has a few numbers for each
 * shard; LiveDeltas and BlockLists would have some for each delta and block.
 */
import { isBytes } from '../../../engine/checks/plain.js'
import { splitIds } from '../blocks/block-lists.js'
import { placesIn, wholePlaces, type DeltaPlace } from '../commits/commit-row.js'
import { NO_SNAPSHOT } from '../sqlite-contents.js'
import { placeChecksum, snapshotChecksum } from '../stored-blobs.js'
import type { ToolFile } from './tool-file.js'

/** By shard, the number of its snapshot or drop: deltas up to that one are dead. */
export type FoldedNumbers = ReadonlyMap<number, number>

/** One bit may turn a blob into a text. */
export function bytesOrNone (column: unknown): Uint8Array {
  return isBytes(column) ? column : NO_SNAPSHOT
}

export function rowsOfQuery<Row extends unknown[]> ({ db }: ToolFile, sql: string): Iterable<Row> {
  return db.prepare<[], Row>(sql).raw().iterate()
}

export function readFoldedNumbers (file: ToolFile): FoldedNumbers {
  return new Map(rowsOfQuery<[number, number]>(file, 'SELECT shard, folded FROM snapshots'))
}

/** The ids of the blocks of each snapshot; undefined for one whose row is damaged. */
export function* namedBlocks (
  file: ToolFile
): Iterable<[shard: number, ids: number[] | undefined]> {
  const rows = rowsOfQuery<[number, number, number, number, unknown]>(
    file,
    'SELECT shard, folded, checksum, row_checksum, data FROM snapshots'
  )
  for (const [shard, folded, checksum, ofRow, data] of rows) {
    const isWhole = ofRow === placeChecksum(shard, folded, checksum) &&
      checksum === snapshotChecksum(bytesOrNone(data), shard, folded)
    if (!isWhole) yield [shard, undefined]
    else if (isBytes(data)) yield [shard, splitIds(data).ids]
  }
}

/** Those places of a commit that are whole, and in the tail of their shard. */
export function livePlaces (places: unknown, folded: FoldedNumbers): DeltaPlace[] {
  return placesIn(wholePlaces(bytesOrNone(places)))
    .filter(({ shard, seq }) => seq > (folded.get(shard) ?? 0))
}
