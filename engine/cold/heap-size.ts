/**
 * Estimates the heap size of a shard (SPEC S17). Packed records are counted exactly, by their
 * pages. The constants are for V8 with 8-byte pointers. tests/storage/budget/account.long.ts
 * compares them with the real memory of a process.
 */
import { isAggregate } from '../fields/aggregates.js'
import { type Entry, bytesOfFieldStates, bytesOfOperations } from '../record/entry.js'
import { NO_HORIZON, type Horizon, SKETCH_CELL_BYTES } from '../tombstones/horizon.js'
import { memoryOf } from '../tombstones/archive.js'
import type { Shard } from '../shard.js'
import type { ShardMetadata, Snapshot } from '../blocks/snapshot.js'
import type { Steps } from '../time-slices.js'
import { wideRecordOf } from '../record/wide-record.js'
import { membersOf } from '../tombstones/writer-summaries.js'
import type { IndexCounts } from '../query/secondary-index.js'
import type { Shape } from '../row/shape.js'
import { heapOfShape } from '../record/record-table.js'

/** An empty shard, and each incarnation in it. */
const SHARD_BYTES = 2900
const INCARNATION_HEAP_BYTES = 200
/** The overhead of a packed entry: its header, its slots and unused space. */
const PACKED_ENTRY_BYTES = 70
/** The entry object, the string header of its encoded values, and its handle. */
const ENTRY_BYTES = 135
/** The string header of a key, and the handle of its record. */
const KEY_BYTES = 32
const EXTRA_BYTES = 64
const FIELD_STATE_BYTES = 210
/** The additional size of a batch or a summary, for the numbers derived from its operations. */
const AGGREGATE_BYTES = 190
/** A field state or an entry in the index of a wide record. */
const WIDE_INDEX_BYTES = 80
/** A record in one secondary index. */
const INDEXED_BYTES = 90
/** An element of a set or array in one secondary index. */
const ELEMENT_BYTES = 60
const HORIZON_BYTES = 1200
const MAPPED_BYTES = 56
/** The reader of a snapshot, and each block in its directory. */
const READER_BYTES = 2048
const LISTED_BLOCK_BYTES = 80

/** The shard to which each field layout is charged, since most layouts are shared by all shards. */
const layoutOwners = new WeakMap<Shape, number>()

export function heapOfEntry ({ bytes, extra, copied }: Entry): number {
  const plain = ENTRY_BYTES + bytes.length + (copied === null ? 0 : EXTRA_BYTES)
  if (extra === null) return plain
  return plain + EXTRA_BYTES +
    extra.fieldStates.length * FIELD_STATE_BYTES +
    extra.fieldStates.filter(isAggregate).length * AGGREGATE_BYTES +
    bytesOfFieldStates(extra.fieldStates) +
    bytesOfOperations(extra.fieldStates)
}

export function heapOfKey (key: string): number {
  return KEY_BYTES + key.length
}

export function heapOfHorizon (horizon: Horizon): number {
  if (horizon === NO_HORIZON) return 0
  const { below, eras, archive, sketch } = horizon
  return HORIZON_BYTES + memoryOf(archive) + sketch.cells.length * SKETCH_CELL_BYTES +
    (below.size + membersOf(eras).size) * MAPPED_BYTES
}

/** Includes the snapshot's reader. If there is only one block, that is kept in memory too. */
export function heapOfSnapshot (snapshot: Snapshot | null): number {
  const { checksums = [], horizon = NO_HORIZON, blockBytes = 0 } = snapshot ?? {}
  return READER_BYTES + heapOfHorizon(horizon) +
    (checksums.length === 1 ? blockBytes : checksums.length * LISTED_BLOCK_BYTES)
}

export function heapOfIndexes ({ keys, elements }: IndexCounts): number {
  return keys * INDEXED_BYTES + elements * ELEMENT_BYTES
}

/** An estimate for packed entries, from their number and their stored size alone. */
export function heapOfStored (entries: number, storedBytes: number): number {
  return entries * PACKED_ENTRY_BYTES + storedBytes
}

/** The same for entries that are objects. */
export function heapOfObjects (entries: number, storedBytes: number): number {
  return entries * (ENTRY_BYTES + KEY_BYTES) + storedBytes
}

/** The same for a whole shard, from its metadata. */
export function heapOfMetadata (
  { stateVector, facts }: Omit<ShardMetadata, 'horizon'>,
  storedBytes: number
): number {
  const { liveEntries, keys, records, claimedFields } = facts
  // Any record may have a counter or set, if one has. Deleted records are objects too.
  const objects = claimedFields?.length === 0 ? Math.max(0, keys - records) : liveEntries
  return SHARD_BYTES + stateVector.size * INCARNATION_HEAP_BYTES + heapOfObjects(objects, 0) +
    heapOfStored(Math.max(0, liveEntries - objects), storedBytes)
}

/**
 * Estimates everything except `memory.tableBytes` and the secondary indexes. The shard may change
 * between two steps.
 */
export function* heapOfShard (shard: Shard): Steps<number> {
  let bytes = 0
  const shapes = new Set(shard.memory.shapes)
  yield* shard.walking(entry => {
    if (entry.first !== null) return true
    shapes.add(entry.shape)
    bytes += heapOfEntry(entry) + (entry.next === null ? heapOfKey(entry.key) : 0)
    const wideRecord = entry.isPlain ? undefined : wideRecordOf(entry)
    if (wideRecord !== undefined) {
      bytes += wideRecord.indexed * WIDE_INDEX_BYTES + wideRecord.identityBytes
    }
    return true
  }, 'objects')
  for (const shape of shapes) {
    if (layoutOwners.getOrInsert(shape, shard.shard) === shard.shard) bytes += heapOfShape(shape)
  }
  return bytes + SHARD_BYTES + shard.loggedIncarnations * INCARNATION_HEAP_BYTES +
    heapOfHorizon(shard.horizon)
}
