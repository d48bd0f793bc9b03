/**
 * Estimates of what a shard takes of the heap (SPEC S17). Its packed records are counted exactly,
 * by their pages. The figures are those of V8 with pointers of 8 bytes.
 * tests/storage/budget/account.long.ts compares them with the memory of a process.
 */
import { isAggregate } from '../fields/aggregate-claims.js'
import type { Entry } from '../record/entry.js'
import { NO_FLOOR, type Floor } from '../garbage/floor.js'
import { memoryOf } from '../archive/archive.js'
import { SKETCH_CELL_BYTES } from '../garbage/grave-sketch.js'
import type { Shard } from '../shard.js'
import type { ShardRow, Snapshot } from '../blocks/snapshot.js'
import type { Steps } from '../steps.js'
import { bytesOfClaims, bytesOfOperations } from '../record/entry-size.js'
import { crowdOf } from '../record/crowds.js'
import { membersOf } from '../garbage/eras.js'
import { claimsOf } from '../record/record.js'
import { someFieldsIn } from '../row/row.js'
import type { Shape } from '../row/shape.js'
import { heapOfShape } from '../table/shape-numbers.js'

/** An empty shard, and each incarnation in it. */
const SHARD_BYTES = 2900
const LIFE_HEAP_BYTES = 200
/** A packed entry beside its stored bytes: its header, its slots, and unused room. */
const PACKED_ENTRY_BYTES = 70
/** The object, the head of its row, and its handle. */
const ENTRY_BYTES = 135
/** The head of a key, and the handle of its record. */
const KEY_BYTES = 32
const EXTRA_BYTES = 64
const CLAIM_BYTES = 210
/** What a batch or a summary takes beyond that, for the numbers that follow from its rows. */
const AGGREGATE_BYTES = 190
/** The place of a claim or an entry in the index of a crowd. */
const CROWDED_BYTES = 80
/** A record in one secondary index. */
const INDEXED_BYTES = 90
/** An element of a set or array in one secondary index. */
const ELEMENT_BYTES = 60
const FLOOR_BYTES = 1200
const MAPPED_BYTES = 56
/** The reader of a snapshot, and each block in its directory. */
const READER_BYTES = 2048
const LISTED_BLOCK_BYTES = 80

/** The shard that each shape counts for: most shapes are shared by all. */
const payers = new WeakMap<Shape, number>()

export function heapOfEntry ({ bytes, extra, copied }: Entry): number {
  const plain = ENTRY_BYTES + bytes.length + (copied === null ? 0 : EXTRA_BYTES)
  if (extra === null) return plain
  return plain + EXTRA_BYTES +
    extra.claims.length * CLAIM_BYTES + extra.claims.filter(isAggregate).length * AGGREGATE_BYTES +
    bytesOfClaims(extra.claims) +
    bytesOfOperations(extra.claims)
}

export function heapOfKey (key: string): number {
  return KEY_BYTES + key.length
}

export function heapOfFloor (floor: Floor): number {
  if (floor === NO_FLOOR) return 0
  const { below, eras, archive, sketch } = floor
  return FLOOR_BYTES + memoryOf(archive) + sketch.cells.length * SKETCH_CELL_BYTES +
    (below.size + membersOf(eras).size) * MAPPED_BYTES
}

/** With its reader. A single block is kept with it. */
export function heapOfSnapshot (snapshot: Snapshot | null): number {
  const { checksums = [], floor = NO_FLOOR, blockBytes = 0 } = snapshot ?? {}
  return READER_BYTES + heapOfFloor(floor) +
    (checksums.length === 1 ? blockBytes : checksums.length * LISTED_BLOCK_BYTES)
}

function heapInIndexes (entry: Entry, indexed: ReadonlySet<string>): number {
  if (entry.hasClaims) {
    const adds = claimsOf(entry).filter(({ kind, field }) => kind === 'add' && indexed.has(field))
    return adds.length * ELEMENT_BYTES
  }
  let bytes = 0
  for (const value of Object.values(someFieldsIn(entry.row, indexed))) {
    bytes += INDEXED_BYTES + (Array.isArray(value) ? value.length * ELEMENT_BYTES : 0)
  }
  return bytes
}

/** A guess for packed entries of which only their number and their bytes in the store are known. */
export function heapOfStored (entries: number, storedBytes: number): number {
  return entries * PACKED_ENTRY_BYTES + storedBytes
}

/** The same for entries that are objects, or are in secondary indexes. */
export function heapOfObjects (entries: number, storedBytes: number): number {
  return entries * (ENTRY_BYTES + KEY_BYTES) + storedBytes
}

/** The same for a whole shard. */
export function heapOfRow (
  { stateVector, facts }: Omit<ShardRow, 'floor'>,
  storedBytes: number
): number {
  const { liveEntries, keys, records, claimedFields } = facts
  // Any record may have a counter or set, if one has. Deleted records are objects too.
  const objects = claimedFields?.length === 0 ? Math.max(0, keys - records) : liveEntries
  return SHARD_BYTES + stateVector.size * LIFE_HEAP_BYTES + heapOfObjects(objects, 0) +
    heapOfStored(Math.max(0, liveEntries - objects), storedBytes)
}

/**
 * All but `memory.tableBytes`. The shard may change between two steps.
 * @param indexed the fields that have a secondary index
 */
export function* heapOfShard (shard: Shard, indexed: readonly string[]): Steps<number> {
  let bytes = 0
  const shapes = new Set(shard.memory.shapes)
  const indexedNames = new Set(indexed)
  yield* shard.walking(entry => {
    if (indexed.length > 0) bytes += heapInIndexes(entry, indexedNames)
    if (entry.first !== null) return true
    shapes.add(entry.shape)
    bytes += heapOfEntry(entry) + (entry.next === null ? heapOfKey(entry.key) : 0)
    const crowd = entry.isPlain ? undefined : crowdOf(entry)
    if (crowd !== undefined) bytes += crowd.indexed * CROWDED_BYTES + crowd.identityBytes
    return true
  }, indexed.length > 0 ? 'all' : 'objects')
  for (const shape of shapes) {
    if (payers.getOrInsert(shape, shard.shard) === shard.shard) bytes += heapOfShape(shape)
  }
  return bytes + SHARD_BYTES + shard.loggedIncarnations * LIFE_HEAP_BYTES + heapOfFloor(shard.floor)
}
