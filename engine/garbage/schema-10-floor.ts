/**
 * The GC horizon in a snapshot of schema 10:
 *
 *   [state vector, newest, compacted tombstones, sketch, removals from sets?, summaries?]
 *
 * Its tombstones have 28 bytes: hash (8), version (8), stamp (8) and the second of the purge (4).
 */
import { archiveOf } from '../archive/archive.js'
import { isTime, tableOf, type CompactedTombstone } from '../archive/table.js'
import { VERSION_UNITS_PER_MS } from '../base/hlc.js'
import { decodeStateVector } from '../base/state-vector.js'
import { ByteReader } from '../bytes/byte-reader.js'
import type { Limits } from '../limits.js'
import { readWriterSummaries } from './eras.js'
import type { Horizon } from './floor.js'
import { newestSketched, readSketch } from './grave-sketch.js'

const SCHEMA_10_ROW_BYTES = 28

/** @throws RangeError */
export function decodeSchema10Horizon (bytes: Uint8Array, limits: Limits): Horizon {
  const reader = new ByteReader(bytes)
  const below = decodeStateVector(reader.bytes(), limits)
  const newest = reader.count()
  const deletes = readDeletes(reader.bytes())
  const sketch = readSketch(reader)
  const removals = reader.left === 0 ? [] : reader.list(() => readRemoval(reader))
  const eras = readWriterSummaries(reader, limits)
  const archive = archiveOf(tableOf([...deletes, ...removals]))
  return { below, eras, archive, sketch, forgotten: newestSketched(sketch), newest }
}

function readDeletes ({ buffer, byteOffset, length }: Uint8Array): CompactedTombstone[] {
  const rows = new DataView(buffer, byteOffset, length)
  return Array.from({ length: Math.ceil(length / SCHEMA_10_ROW_BYTES) }, (_, row) => {
    const at = row * SCHEMA_10_ROW_BYTES
    const [version, stamp] = [rows.getFloat64(at + 8), rows.getFloat64(at + 16)]
    if (!isTime(version) || !isTime(stamp)) {
      throw new RangeError(`the list of compacted tombstones is malformed at row ${row}`)
    }
    return { hash: rows.getBigUint64(at), version, stamp, sinceS: rows.getUint32(at + 24) }
  })
}

function readRemoval (reader: ByteReader): CompactedTombstone {
  const [hash, sequence, epoch] = [BigInt(reader.count()), reader.count(), reader.count()]
  const sinceS = Math.ceil(epoch / VERSION_UNITS_PER_MS / 1000)
  return { hash, version: sequence, stamp: epoch, sinceS }
}
