/**
 * About what a shard takes of the heap (SPEC S17). The figures are those of V8 with pointers of 8
 * bytes. tests/storage/budget/account.long.ts holds them against the heap.
 */
import type { Entry } from '../record/entry.js'
import { NO_FLOOR, type Floor } from '../garbage/floor.js'
import { GRAVE_BYTES } from '../garbage/graves.js'
import { SKETCH_CELL_BYTES } from '../garbage/grave-sketch.js'
import type { Shard } from '../shard.js'
import type { ShardRow } from '../blocks/snapshot.js'
import type { Steps } from '../steps.js'
import { bytesOfClaims } from '../record/entry-size.js'
import { crowdOf } from '../record/crowds.js'
import { membersOf } from '../garbage/eras.js'
import { claimsOf } from '../record/record.js'
import { someFieldsIn } from '../row/row.js'
import type { Shape } from '../row/shape.js'

/** An empty shard with its document, and each incarnation in it. */
const SHARD_BYTES = 1900
const LIFE_HEAP_BYTES = 700
/** The object, the head of its row, and its slot in a chunk. */
const ENTRY_BYTES = 130
/** The head of a key, and its place in the index. */
const KEY_BYTES = 62
const EXTRA_BYTES = 64
const EXPIRY_BYTES = 48
const CLAIM_BYTES = 140
/** The place of a claim or an entry in the index of a crowd. */
const CROWDED_BYTES = 40
/** A record in one secondary index. */
const INDEXED_BYTES = 90
/** An element of a set or array in one secondary index. */
const ELEMENT_BYTES = 60
const FLOOR_BYTES = 1200
const MAPPED_BYTES = 56
const HOLE_BYTES = 10

/** A shape with its text, and each name in it beside its characters. */
const SHAPE_BYTES = 230
const NAME_BYTES = 16

/** The shard that each shape counts for: most shapes are shared by all. */
const payers = new WeakMap<Shape, number>()

export function heapOfEntry ({ bytes, extra, copied }: Entry): number {
  const plain = ENTRY_BYTES + bytes.length + (copied === null ? 0 : EXTRA_BYTES)
  if (extra === null) return plain
  return plain + EXTRA_BYTES + (extra.expires > 0 ? EXPIRY_BYTES : 0) +
    extra.claims.length * CLAIM_BYTES + bytesOfClaims(extra.claims)
}

export function heapOfKey (key: string): number {
  return KEY_BYTES + key.length
}

export function heapOfFloor (floor: Floor): number {
  if (floor === NO_FLOOR) return 0
  const { below, eras, graves, sketch, removals } = floor
  return FLOOR_BYTES + graves.size * GRAVE_BYTES + sketch.cells.length * SKETCH_CELL_BYTES +
    (below.size + membersOf(eras).size) * MAPPED_BYTES + removals.size * CLAIM_BYTES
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

/** A guess for entries of which only their number and their bytes in the store are known. */
export function heapOfStored (entries: number, storedBytes: number): number {
  return entries * (ENTRY_BYTES + KEY_BYTES) + storedBytes
}

/** The same for a whole shard. */
export function heapOfRow (
  { stateVector, facts }: Omit<ShardRow, 'floor'>,
  storedBytes: number
): number {
  return SHARD_BYTES + stateVector.size * LIFE_HEAP_BYTES +
    heapOfStored(facts.liveEntries, storedBytes)
}

/**
 * The shard may change between two steps.
 * @param indexed the fields that have a secondary index
 * @throws LogError
 */
export function* heapOfShard (shard: Shard, indexed: readonly string[]): Steps<number> {
  let [bytes, keyBytes, entries] = [0, 0, 0]
  const shapes = new Set<Shape>()
  const indexedNames = new Set(indexed)
  yield* shard.walking(entry => {
    const { shape } = entry
    if (!shapes.has(shape) && (payers.get(shape) ?? shard.shard) === shard.shard) {
      payers.set(shape, shard.shard)
      bytes += SHAPE_BYTES + shape.names.length * NAME_BYTES + 2 * shape.nameBytes
    }
    shapes.add(shape)
    entries++
    bytes += heapOfEntry(entry)
    keyBytes += heapOfKey(entry.key)
    if (!entry.isPlain) bytes += (crowdOf(entry)?.size ?? 0) * CROWDED_BYTES
    if (indexed.length > 0) bytes += heapInIndexes(entry, indexedNames)
    return true
  })
  const { index, liveEntries, deadEntries, loggedIncarnations, floor } = shard
  // Entries that were written meanwhile count as the mean of the others.
  const ofRecords = (bytes * liveEntries + keyBytes * index.size) / Math.max(1, entries)
  return Math.round(ofRecords) + SHARD_BYTES + loggedIncarnations * LIFE_HEAP_BYTES +
    deadEntries * HOLE_BYTES + heapOfFloor(floor)
}
