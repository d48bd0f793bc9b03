/**
 * Imported tombstones: a delta that adds compacted tombstones to a shard (SPEC I6). They have no
 * keys, so they cannot be entries.
 *
 *   delta   format, incarnation, number, newest version, tombstone table
 *
 * The delta raises the GC horizon by one dot of the import's own incarnation. A replica that misses
 * it is thus below the GC horizon, and gets the tombstones with a full resync. Consumers cannot
 * miss anything through it, so its clocks lie in a range that cursors skip (cursor-floors.ts).
 */
import { bytesOfTable, readTable, type TombstoneTable } from '../archive/table.js'
import { ByteReader } from '../bytes/byte-reader.js'
import { ByteWriter } from '../bytes/byte-writer.js'
import { isIncarnation } from '../checks/decoded-values.js'
import { UpdateRefusedError } from '../errors.js'

export const IMPORTED_TOMBSTONES_FORM = 0xd4
/** No process writes this many entries to one shard. */
export const FIRST_IMPORT_CLOCK = 2 ** 46

export interface ImportedTombstones {
  readonly incarnation: number
  /** From FIRST_IMPORT_CLOCK up, without gaps. */
  readonly clock: number
  /** No delete among them has a greater version. */
  readonly newest: number
  readonly table: TombstoneTable
}

export function encodeImported (
  { incarnation, clock, newest, table }: ImportedTombstones
): Uint8Array {
  const writer = ByteWriter.begin()
  writer.byte(IMPORTED_TOMBSTONES_FORM)
  for (const number of [incarnation, clock - FIRST_IMPORT_CLOCK, newest]) writer.count(number)
  writer.bytes(bytesOfTable(table))
  return writer.end()
}

/**
 * @returns undefined for a delta of another format
 * @throws UpdateRefusedError
 */
export function decodeImported (delta: Uint8Array): ImportedTombstones | undefined {
  if (delta[0] !== IMPORTED_TOMBSTONES_FORM) return undefined
  const reader = new ByteReader(delta.subarray(1))
  try {
    const [incarnation, number, newest] = [reader.count(), reader.count(), reader.count()]
    const table = readTable(reader.bytes())
    if (isIncarnation(incarnation) && number < FIRST_IMPORT_CLOCK && reader.left === 0) {
      return { incarnation, clock: FIRST_IMPORT_CLOCK + number, newest, table }
    }
    throw new RangeError('imported tombstones are malformed')
  } catch (error) {
    if (!(error instanceof RangeError)) throw error
    throw new UpdateRefusedError('malformed', error.message)
  }
}
