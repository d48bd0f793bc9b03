/**
 * The GC horizon of a shard: what it remembers of the tombstones that it has purged.
 *
 *   below     a state vector above all their dots
 *   eras      the writer summaries in `below`, with their members (writer-summaries.ts)
 *   archive   for each deleted name, a hash and the timestamp of its tombstone. An older event
 *             is known to be deleted. A reader that saw the tombstone is never shown an older
 *             version of the record
 *   sketch    the deletes that an earlier release had forgotten. An event that is older than
 *             its cell may have been deleted (engine/write/registers.ts)
 */
import { ByteReader, ByteWriter } from '../base/bytes.js'
import { hash32, hash53, hashOfText } from '../base/hash.js'
import { VERSION_UNITS_PER_MS } from '../base/hlc.js'
import { covers, decodeStateVector, encodeStateVector, join,
  type StateVector } from '../base/state-vector.js'
import { isAggregate, rowsOf } from '../fields/aggregates.js'
import type { Identity } from '../fields/operation-rows.js'
import { kindOf, type FieldState } from '../fields/registry.js'
import type { SequencedState } from '../fields/sequenced.js'
import { cancelsAdd, type SetState } from '../fields/set.js'
import type { Limits } from '../limits.js'
import type { Entry } from '../record/entry.js'
import { fieldStatesOf } from '../record/record.js'
import { routeOf } from '../topology/topology.js'
import { archiveOf, assertReadable, BEFORE_ALL, bytesOfTable, EMPTY_ARCHIVE, findTombstone, isAfter,
  isEmpty, isTime, joinArchives, readTable, readTombstone, rowsAfter, tableOf,
  type CompactedTombstone, type Timestamped, type TombstoneArchive } from './archive.js'
import { endInWriterSummaries, joinWriterSummaries, NO_WRITER_SUMMARIES, readWriterSummaries,
  withoutMembers, writeWriterSummaries, type WriterSummaries } from './writer-summaries.js'

/*
 * A sketch of the deletes that an earlier release had forgotten (SPEC E28). Only migrated stores
 * have one, and the replicas that have fetched from them. A cell stands for all names whose hashes
 * begin with the same bits, and holds the greatest version of their tombstones. A sketch with too
 * many cells drops a bit, which merges neighbouring cells. It is a count-min sketch with one row,
 * and with maxima in place of counts (Cormode and Muthukrishnan, 2005).
 *
 * A store of schema 1 has tombstones whose cell is unknown, because it kept a short hash of their
 * names or no name at all. Their greatest version is the `base`, which applies to every name.
 *
 * Invariants:
 * - No forgotten tombstone is newer than its cell, so the sketch errs only towards "deleted".
 * - The result of joining sketches does not depend on their order.
 */

export interface TombstoneSketch {
  /** How many leading bits of a hash select its cell. */
  readonly bits: number
  /** The cells in use, ascending. */
  readonly cells: Uint32Array
  readonly versions: Float64Array
  /** Absent unless the shard was migrated. Cell 0 is then in use, with at least this version. */
  readonly base?: number
}

export const SKETCH_CELL_BYTES = 12
const MOST_BITS = 32
/** No release wrote more by default. */
const MOST_CELLS = 4096
/** Added to the encoded `bits` if a base follows. */
const HAS_BASE = 0x80

export const NO_SKETCH: TombstoneSketch = {
  bits: MOST_BITS,
  cells: new Uint32Array(0),
  versions: new Float64Array(0)
}

type Cell = [cell: number, version: number]

/** Schema 1 hashed names to 32 bits. Its tombstones keep these hashes, with zeros above them. */
function isShortHash (hash: bigint): boolean {
  return hash <= 0xffffffffn
}

export function sketchOf (
  purgedVersions: ReadonlyArray<Pick<CompactedTombstone, 'hash' | 'version'>>
): TombstoneSketch {
  if (purgedVersions.length === 0) return NO_SKETCH
  const cells = purgedVersions.map(({ hash, version }): Cell => [cellOf(hash, MOST_BITS), version])
  let base = -1
  for (const { hash, version } of purgedVersions) {
    if (isShortHash(hash)) base = Math.max(base, version)
  }
  return withBase(sketchOfCells(MOST_BITS, cells), base)
}

/** A sketch for tombstones with unknown names, none of which is newer than `version`. */
export function sketchOfUnknownNames (version: number): TombstoneSketch {
  return withBase(sketchOfCells(MOST_BITS, [[0, version]]), version)
}

/** @param base -1 for none */
function withBase (sketch: TombstoneSketch, base: number): TombstoneSketch {
  return base < 0 ? sketch : { ...sketch, base }
}

function cellOf (hash: bigint, bits: number): number {
  return Number(hash >> BigInt(64 - bits))
}

/** @param mostCells at least 1 */
export function joinSketches (
  a: TombstoneSketch,
  b: TombstoneSketch,
  mostCells = MOST_CELLS
): TombstoneSketch {
  const bits = Math.min(a.bits, b.bits)
  const both = b === NO_SKETCH ? a : mergeSketches(a, b, bits)
  if (both.cells.length <= mostCells) return both
  return mergeSketches(both, NO_SKETCH, bitsFor(both, mostCells))
}

/** @param bits must not exceed the bits of either sketch */
function mergeSketches (a: TombstoneSketch, b: TombstoneSketch, bits: number): TombstoneSketch {
  const most = a.cells.length + b.cells.length
  const [cells, versions] = [new Uint32Array(most), new Float64Array(most)]
  const [widthOfA, widthOfB] = [2 ** (a.bits - bits), 2 ** (b.bits - bits)]
  let count = 0
  for (let i = 0, j = 0; i + j < most;) {
    const ofA = i < a.cells.length ? Math.floor((a.cells[i] as number) / widthOfA) : Infinity
    const ofB = j < b.cells.length ? Math.floor((b.cells[j] as number) / widthOfB) : Infinity
    const version = (ofA <= ofB ? a.versions[i++] : b.versions[j++]) as number
    if (count === 0 || cells[count - 1] !== Math.min(ofA, ofB)) cells[count++] = Math.min(ofA, ofB)
    versions[count - 1] = Math.max(versions[count - 1] as number, version)
  }
  const sketch = { bits, cells: cells.slice(0, count), versions: versions.slice(0, count) }
  return withBase(sketch, Math.max(a.base ?? -1, b.base ?? -1))
}

/** The most bits with which the sketch has at most `mostCells` cells. */
function bitsFor ({ bits, cells }: TombstoneSketch, mostCells: number): number {
  /** For each bit, the number of neighbouring cells that first differ in it. */
  const splitsAtBit = new Uint32Array(bits)
  for (let i = 1; i < cells.length; i++) {
    const bit = Math.clz32((cells[i] as number) ^ (cells[i - 1] as number)) - (MOST_BITS - bits)
    splitsAtBit[bit] = (splitsAtBit[bit] as number) + 1
  }
  let count = 1
  return splitsAtBit.findIndex(more => (count += more) > mostCells)
}

function sketchOfCells (bits: number, given: Cell[]): TombstoneSketch {
  const kept = given.sort((a, b) => a[0] - b[0] || b[1] - a[1])
    .filter((pair, i) => i === 0 || pair[0] !== given[i - 1]?.[0])
  const cells = new Uint32Array(kept.map(pair => pair[0]))
  return { bits, cells, versions: new Float64Array(kept.map(pair => pair[1])) }
}

/** An upper bound on the versions of the name's forgotten tombstones, or -1 if it had none. */
export function sketchedVersion (sketch: TombstoneSketch, hash: bigint): number {
  const { bits, cells, versions, base = -1 } = sketch
  const wanted = cellOf(hash, bits)
  for (let from = 0, to = cells.length; from < to;) {
    const middle = (from + to) >>> 1
    const cell = cells[middle] as number
    if (cell === wanted) return Math.max(base, versions[middle] as number)
    if (cell < wanted) from = middle + 1
    else to = middle
  }
  return base
}

/** An upper bound on the versions of all forgotten tombstones, or 0 if there are none. */
function newestSketched ({ versions }: TombstoneSketch): number {
  let newest = 0
  for (let i = 0; i < versions.length; i++) newest = Math.max(newest, versions[i] as number)
  return newest
}

/** [number of cells, bits if there are any, base if there is one, cell and version of each] */
export function writeSketch (writer: ByteWriter, sketch: TombstoneSketch): void {
  const { bits, cells, versions, base } = sketch
  writer.count(cells.length)
  if (cells.length > 0) writer.byte(base === undefined ? bits : bits + HAS_BASE)
  if (base !== undefined) writer.count(base)
  cells.forEach((cell, i) => {
    writer.count(cell)
    writer.count(versions[i] as number)
  })
}

/** @throws RangeError when the bytes are not one canonical sketch */
export function readSketch (reader: ByteReader): TombstoneSketch {
  const count = reader.count()
  if (count === 0) return NO_SKETCH
  const head = reader.byte()
  const bits = head & ~HAS_BASE
  const base = head === bits ? -1 : reader.count()
  if (count > reader.left || bits > MOST_BITS) {
    throw new RangeError(`a filter of purged tombstones has ${count} cells and ${bits} bits`)
  }
  const [cells, versions] = [new Uint32Array(count), new Float64Array(count)]
  for (let i = 0, previous = -1; i < count; i++) {
    const cell = reader.count()
    if (cell <= previous || cell >= 2 ** bits) {
      throw new RangeError(`a filter of purged tombstones is malformed at cell ${cell}`)
    }
    cells[i] = previous = cell
    versions[i] = reader.count()
  }
  if (base >= 0 && (cells[0] !== 0 || (versions[0] as number) < base)) {
    throw new RangeError(
      `a filter of purged tombstones is malformed: its first cell lacks the base ${base}`
    )
  }
  return withBase({ bits, cells, versions }, base)
}

/*
 * The identities of increments in the archive (SPEC E9). Like expiries, they are kept for the
 * replay window. After that, only the highest offset of each source partition remains, forever.
 *
 *   id          version: 0        stamp: 0
 *   position    version: offset   stamp: the hash of the row that keeps the highest offset
 *   partition   version: the highest offset whose row was forgotten
 */

function rowOfIdentity (
  key: string,
  field: string,
  identity: Identity
): Omit<CompactedTombstone, 'sinceS' | 'route'> {
  const row = { hash: archivedHashOf(key, field, identity), isExpiry: true } as const
  if (identity.identity !== 'position') return { ...row, version: 0, stamp: 0 }
  const stamp = highestOffsetHashOf(key, field, identity)
  return { ...row, version: identity.sequence, stamp, isPosition: true }
}

export function hasIdentity (
  archive: TombstoneArchive,
  key: string,
  field: string,
  identity: Identity
): boolean {
  return findTombstone(archive, archivedHashOf(key, field, identity)) !== undefined
}

/**
 * Whether a new increment was seen before, or counts as a replay because of its offset.
 * @throws StoreError if the archive cannot be read now
 */
export function isReplay (
  archive: TombstoneArchive,
  key: string,
  field: string,
  identity: Identity
): boolean {
  const find = (hash: bigint) => readTombstone(archive, hash)
  if (find(archivedHashOf(key, field, identity)) !== undefined) return true
  return identity.identity === 'position' &&
    identity.sequence <= (find(BigInt(highestOffsetHashOf(key, field, identity)))?.version ?? -1)
}

/** The prefixes keep these apart from the other hashes in the archive. */
function archivedHashOf (key: string, field: string, { writer, sequence }: Identity): bigint {
  return hashOfText(`\u0000i${writer} ${sequence} ${key.length} ${key}${field}`)
}

/** It has 53 bits, to fit into a stamp. */
function highestOffsetHashOf (key: string, field: string, { writer }: Identity): number {
  return hash53(`\u0000p${writer} ${key.length} ${key}${field}`)
}

/*
 * Compacted tombstones of removals from sets and of sequenced fields (SPEC E21, E31). If an add or
 * a value arrives that such a removal cancels, the removal is rebuilt from its row and written
 * again (engine/merge.ts).
 *
 *   removal from a set    version: the sequence number of the add    stamp: the epoch
 *   of a sequenced field  version: the epoch                         stamp: the sequence number
 *
 * In both cases, the greater row cancels everything that the smaller one did. For a sequenced
 * field, this holds because a purged removal is also written again next to a removal that does not
 * supersede it. The two are compacted into one before the next purge.
 */

/** Returns undefined if the field state is not a removal. */
function rowOfRemoval (
  key: string,
  fieldState: FieldState
): Pick<CompactedTombstone, 'hash' | 'version' | 'stamp'> | undefined {
  if (fieldState.kind === 'remove') {
    return {
      hash: hashOfAdd(key, fieldState),
      version: fieldState.sequence,
      stamp: fieldState.epoch
    }
  }
  return fieldState.kind === 'sequenced' && fieldState.value === undefined
    ? {
      hash: hashOfSequenced(key, fieldState.field),
      version: fieldState.epoch,
      stamp: fieldState.sequence
    }
    : undefined
}

/** The purged removal that cancels this add, if there is one. */
export function purgedRemovalOf (
  archive: TombstoneArchive,
  key: string,
  add: SetState
): SetState | undefined {
  const row = isEmpty(archive) ? undefined : findTombstone(archive, hashOfAdd(key, add))
  if (row === undefined) return undefined
  const removal: SetState = { ...add, kind: 'remove', sequence: row.version, epoch: row.stamp }
  return cancelsAdd(removal, add) ? removal : undefined
}

/** The purged removal of a sequenced field, if it has a greater number or a later timestamp. */
export function purgedRemovalAbove (
  archive: TombstoneArchive,
  key: string,
  { field, sequence, epoch }: Pick<SequencedState, 'field' | 'sequence' | 'epoch'>
): SequencedState | undefined {
  const row = isEmpty(archive) ? undefined : findTombstone(archive, hashOfSequenced(key, field))
  return row === undefined || (row.stamp <= sequence && row.version <= epoch)
    ? undefined
    : { kind: 'sequenced', field, epoch: row.version, sequence: row.stamp, value: undefined }
}

/** Stores of schema 10 have these hashes, so they keep their 53 bits. */
function hashOfAdd (key: string, { field, element, writer }: SetState): bigint {
  return BigInt(hash53(JSON.stringify([key, field, element, writer])))
}

/** The prefix keeps these apart from the hashes of keys and fields. */
function hashOfSequenced (key: string, field: string): bigint {
  return hashOfText(`\u0000${JSON.stringify([key, field])}`)
}

export interface Horizon {
  readonly below: StateVector
  readonly eras: WriterSummaries
  readonly archive: TombstoneArchive
  readonly sketch: TombstoneSketch
  /** The greatest version in the sketch; 0 where that is empty. */
  readonly forgotten: number
  /** The greatest version of a purged tombstone. */
  readonly newest: number
}

/**
 * A GC horizon without its compacted tombstones. It is enough to decide who needs a full resync,
 * and whether an event is newer than all purged tombstones.
 */
export type HorizonBounds = Pick<Horizon, 'below' | 'eras' | 'newest'>

export function horizonBoundsOf ({ below, eras, newest }: HorizonBounds): HorizonBounds {
  return { below, eras, newest }
}

/** The state vector of a shard, and the GC horizon that lists the members of its summaries. */
export interface SeenAbove {
  readonly known: StateVector
  readonly horizon: HorizonBounds
}

const NUL = '\u0000'
/**
 * The field name of a compacted tombstone which records that some field of the record was unset. No
 * real field has an empty name.
 */
const ANY_FIELD = ''
const NO_TIMESTAMP: Timestamped = { version: -1, stamp: -1 }
const SECOND = 1000 * VERSION_UNITS_PER_MS

export const NO_HORIZON: Horizon = {
  below: new Map(),
  eras: NO_WRITER_SUMMARIES,
  archive: EMPTY_ARCHIVE,
  sketch: NO_SKETCH,
  forgotten: 0,
  newest: 0
}

/**
 * Whether a replica or reader that has seen this much can catch up incrementally on a shard with
 * this GC horizon. If not, it needs a full resync.
 */
export function canPatch ({ below }: HorizonBounds, seen: StateVector): boolean {
  return covers(seen, below)
}

/** Whether a shard has seen all of a vector, which may predate its latest writer summaries. */
export function hasSeen ({ known, horizon }: SeenAbove, vector: StateVector): boolean {
  return covers(known, vector) || covers(known, withoutMembers(horizon.eras, vector))
}

/** Up to which clock an incarnation lies below the GC horizon. */
export function endBelow ({ below, eras }: HorizonBounds, incarnation: number): number {
  return below.get(incarnation) ?? endInWriterSummaries(eras, incarnation)
}

export function joinHorizons (a: Horizon, b: Horizon, limits: Limits): Horizon {
  const sketch = joinSketches(a.sketch, b.sketch)
  const writerSummaries = joinWriterSummaries(a.eras, b.eras)
  return {
    below: withoutMembers(writerSummaries, join(a.below, b.below)),
    eras: writerSummaries.length > limits.maxEras
      ? writerSummaries.slice(-limits.maxEras)
      : writerSummaries,
    archive: joinArchives(a.archive, b.archive),
    sketch,
    forgotten: sketch === a.sketch ? a.forgotten : newestSketched(sketch),
    newest: Math.max(a.newest, b.newest)
  }
}

/**
 * Builds the GC horizon of exactly these tombstones. If a tombstone's version was raised
 * (engine/write/registers.ts), it says nothing about the events that it hid, so it goes into the
 * sketch.
 * @param purgedAt the time from which the retention of an entry's compacted tombstone counts
 */
export function horizonOf (
  dropped: readonly Entry[],
  purgedAt: (entry: Entry) => number = ({ writtenAt }) => writtenAt
): Horizon {
  const below = new Map<number, number>()
  const [rows, raised]: [CompactedTombstone[], CompactedTombstone[]] = [[], []]
  let newest = 0
  for (const entry of dropped) {
    const { key, incarnation, clock, version, stamp, clears, shape, extra } = entry
    below.set(incarnation, Math.max(clock + 1, below.get(incarnation) ?? 0))
    newest = Math.max(newest, version)
    const origin = {
      sinceS: Math.ceil(purgedAt(entry) / SECOND),
      route: routeOf(key),
      ...isExpiry(entry) && { isExpiry: true as const }
    }
    const rowFor = (field?: string) => ({ hash: hashOf(key, field), version, stamp, ...origin })
    rows.push(clears ? rowFor() : rowFor(ANY_FIELD))
    const into = extra !== null && extra.late > 0 ? raised : rows
    for (const field of clears ? [] : shape.names) into.push(rowFor(field))
    for (const fieldState of fieldStatesOf(entry)) {
      const removal = rowOfRemoval(key, fieldState)
      if (removal !== undefined) rows.push({ ...removal, ...origin })
      for (const row of isAggregate(fieldState) ? rowsOf(fieldState) : []) {
        rows.push({ ...rowOfIdentity(key, fieldState.field, row), ...origin })
      }
    }
  }
  const [archive, sketch] = [archiveOf(tableOf(rows)), sketchOf(raised)]
  return {
    below,
    eras: NO_WRITER_SUMMARIES,
    archive,
    sketch,
    forgotten: newestSketched(sketch),
    newest
  }
}

/** Whether a tombstone deletes nothing: it ends what has expired, or only has identities. */
function isExpiry ({ extra }: Entry): boolean {
  if (extra === null) return false
  const { expires, fieldStates } = extra
  return fieldStates.length === 0
    ? expires > 0
    : fieldStates.every(it => kindOf(it).name === 'counter')
}

/** @throws StoreError if a tombstone that a write to these fields may need cannot be read now */
export function assertTombstonesReadable (
  { archive }: Horizon,
  key: string,
  fields: readonly string[],
  areSequenced: boolean
): void {
  for (const field of [undefined, ...fields]) assertReadable(archive, hashOf(key, field))
  for (const field of areSequenced ? fields : []) {
    assertReadable(archive, hashOfSequenced(key, field))
  }
}

/**
 * The version of the purged tombstone of a record or one of its fields, or -1 if none is archived.
 */
export function purgedVersionOf (horizon: Horizon, key: string, field?: string): number {
  return purgedTimestampOf(horizon, key, field).version
}

/**
 * The version and stamp of the latest compacted tombstone of a record or field. Both -1 for none.
 */
export function purgedTimestampOf ({ archive }: Horizon, key: string, field?: string): Timestamped {
  if (isEmpty(archive)) return NO_TIMESTAMP
  const ofRecord = timestampOfName(archive, key)
  const ofField = field === undefined ? NO_TIMESTAMP : timestampOfName(archive, key, field)
  const { version, stamp } = isAfter(ofField, ofRecord) ? ofField : ofRecord
  return { version, stamp }
}

/** Whether the compacted tombstone of a record is that of an expiry, and will be forgotten. */
export function hasOnlyExpired ({ archive }: Horizon, key: string): boolean {
  return findTombstone(archive, hashOf(key))?.isExpiry === true
}

function timestampOfName (archive: TombstoneArchive, key: string, field?: string): Timestamped {
  const found = findTombstone(archive, hashOf(key, field)) ?? NO_TIMESTAMP
  if (!hasShortHashes(archive)) return found
  const migrated = findTombstone(archive, shortHashOf(key, field)) ?? NO_TIMESTAMP
  return isAfter(migrated, found) ? migrated : found
}

/** Short hashes sort before all others, so only the first rows are checked. */
function hasShortHashes ({ tables, pages }: TombstoneArchive): boolean {
  return tables.some(({ rows }) => rows.getUint32(0) === 0) ||
    (pages !== undefined && isShortHash(pages.firstHashes[0] as bigint))
}

/** Whether a purged tombstone would have hidden this field of an entry or a write (SPEC E3). */
export function isPurged (
  horizon: Horizon,
  written: Timestamped & Pick<Entry, 'key'>,
  field: string
): boolean {
  return isAfter(purgedTimestampOf(horizon, written.key, field), written)
}

/** An upper bound on the versions of the field's tombstones in the sketch, or -1 for none. */
export function forgottenOf ({ sketch }: Horizon, key: string, field: string): number {
  if (sketch.cells.length === 0) return -1
  return Math.max(sketchedVersion(sketch, hashOf(key)), sketchedVersion(sketch, hashOf(key, field)))
}

/**
 * An upper bound on the versions of the field's purged tombstones, and so the epoch for a new state
 * of the field. `newest` would be a worse epoch, because it may come from any record, and from a
 * writer whose clock is ahead. A delete by a writer whose clock is behind would then not end the
 * state.
 */
export function lastDropped (horizon: Horizon, key: string, field: string): number {
  return Math.max(0, purgedVersionOf(horizon, key, field), forgottenOf(horizon, key, field))
}

/** The greatest version that the archived tombstones of a record had, or -1 for none. */
export function lastArchivedVersion (horizon: Horizon, key: string): number {
  return purgedVersionOf(horizon, key, ANY_FIELD)
}

/** An upper bound on the versions of the record's purged tombstones, of any field. 0 for none. */
export function lastPurged (horizon: Horizon, key: string): number {
  return lastDropped(horizon, key, ANY_FIELD)
}

/** Like lastPurged, but only for the tombstones in the sketch. -1 for none. */
export function lastForgotten (horizon: Horizon, key: string): number {
  return forgottenOf(horizon, key, ANY_FIELD)
}

/**
 * Two names may share a hash, with a chance of one in 2^64 per compacted tombstone. An event of one
 * name then counts as deleted if it is older than the tombstone of the other. If a field already
 * has live states that are older than the tombstone, the tombstone is known to belong to another
 * name (engine/merge.ts).
 *
 * This must not be the hash that routes keys, with any seed, because the keys of one shard agree in
 * part of that hash.
 */
function hashOf (key: string, field?: string): bigint {
  // Without escaping, a key that contains NUL would collide with a key and a field.
  const name = key.includes(NUL) ? `${NUL}${key.length}${NUL}${key}` : key
  return hashOfText(field === undefined ? name : `${name}${NUL}${field}`)
}

/** The hash that tombstones have in a store of schema 1, and keep when it is migrated. */
function shortHashOf (key: string, field?: string): bigint {
  return BigInt(hash32(field === undefined ? key : `${key}${NUL}${field}`))
}

/**
 * Encodes [state vector, newest, compacted tombstones, sketch, writer summaries].
 * @throws StoreError if the pages of the archive cannot be read
 */
export function encodeHorizon ({ below, eras, archive, sketch, newest }: Horizon): Uint8Array {
  const rows = bytesOfTable(rowsAfter(archive, BEFORE_ALL))
  const writer = ByteWriter.begin()
  writer.bytes(encodeStateVector(below))
  writer.count(newest)
  writer.bytes(rows)
  writeSketch(writer, sketch)
  writeWriterSummaries(writer, eras)
  return writer.end()
}

/** @throws RangeError when the bytes are not one canonical GC horizon within limits */
export function decodeHorizon (bytes: Uint8Array, limits: Limits): Horizon {
  const reader = new ByteReader(bytes)
  const below = decodeStateVector(reader.bytes(), limits)
  const newest = reader.count()
  const archive = archiveOf(readTable(reader.bytes()))
  const sketch = readSketch(reader)
  const eras = readWriterSummaries(reader, limits)
  return { below, eras, archive, sketch, forgotten: newestSketched(sketch), newest }
}

/*
 * The GC horizon in a snapshot of schema 10:
 *
 *   [state vector, newest, compacted tombstones, sketch, removals from sets?, summaries?]
 *
 * Its tombstones have 28 bytes: hash (8), version (8), stamp (8) and the second of the purge (4).
 */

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
