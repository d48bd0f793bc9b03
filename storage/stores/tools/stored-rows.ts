/**
 * Iterates over the rows that a node would need, one at a time. This keeps only a few numbers per
 * shard in memory, while LiveDeltas and BlockLists keep some for each delta and block.
 */
import { isBytes } from '../../../engine/checks/plain.js'
import { splitIds } from '../blocks/block-lists.js'
import { descriptorsIn, intactDescriptors, type DeltaDescriptor } from '../commits/commit-row.js'
import { NO_SNAPSHOT } from '../sqlite-contents.js'
import { snapshotRowChecksum, snapshotChecksum } from '../stored-blobs.js'
import type { ToolFile } from './tool-file.js'

/** By shard, the sequence number of its snapshot or drop. Deltas up to that number are dead. */
export type SnapshotSeqs = ReadonlyMap<number, number>

/** A flipped bit may turn a blob into a text. */
export function bytesOrNone (column: unknown): Uint8Array {
  return isBytes(column) ? column : NO_SNAPSHOT
}

export function rowsOfQuery<Row extends unknown[]> ({ db }: ToolFile, sql: string): Iterable<Row> {
  return db.prepare<[], Row>(sql).raw().iterate()
}

export function readSnapshotSeqs (file: ToolFile): SnapshotSeqs {
  return new Map(rowsOfQuery<[number, number]>(file, 'SELECT shard, folded FROM snapshots'))
}

/** Yields the block ids of each snapshot, or undefined if its row is damaged. */
export function* namedBlocks (
  file: ToolFile
): Iterable<[shard: number, ids: number[] | undefined]> {
  const rows = rowsOfQuery<[number, number, number, number, unknown]>(
    file,
    'SELECT shard, folded, checksum, row_checksum, data FROM snapshots'
  )
  for (const [shard, folded, checksum, ofRow, data] of rows) {
    const isWhole = ofRow === snapshotRowChecksum(shard, folded, checksum) &&
      checksum === snapshotChecksum(bytesOrNone(data), shard, folded)
    if (!isWhole) yield [shard, undefined]
    else if (isBytes(data)) yield [shard, splitIds(data).ids]
  }
}

/** The descriptors of a commit that are intact, and belong to the delta log of their shard. */
export function liveDescriptors (places: unknown, folded: SnapshotSeqs): DeltaDescriptor[] {
  return descriptorsIn(intactDescriptors(bytesOrNone(places)))
    .filter(({ shard, seq }) => seq > (folded.get(shard) ?? 0))
}
