/**
 * Updates: the format in which a shard's log is sent and stored, and the special kinds of delta.
 *
 *   update    format byte, layouts, base, sections
 *   layouts   count, then for each: field names, how many of them have a value
 *   base      the version of the first entry. Other versions are stored relative to it
 *   section   incarnation, first clock, runs    one for each incarnation, descending
 *   run       length * 2 for superseded entries; or length * 2 + 1, then the entries
 *   entry     flags, key, lineage?, version - base, stamp - version?, layout?, values?, extra?
 *
 * The encoding is canonical: field layouts are numbered by first use, and sections and runs have
 * one order. Two replicas with equal state vectors and equal GC horizons produce the same bytes.
 * Encoded values are copied unchanged (row.ts). Only nested values are decoded, once, to validate
 * them.
 *
 * The decoder accepts whatever it can read safely, even if it is not canonical. A malformed update
 * is refused before anything changes, and the work is bounded by the length of the input.
 */
import { ByteReader, ByteWriter } from '../base/bytes.js'
import { decodeStateVector, EMPTY_VECTOR, encodeStateVector,
  type StateVector } from '../base/state-vector.js'
import { isIncarnation } from '../checks/decoded-values.js'
import { UpdateRefusedError } from '../errors.js'
import type { Limits } from '../limits.js'
import { peekKey, readEntry, skipEntry, writeEntry } from '../record/entry-codec.js'
import type { Entry } from '../record/entry.js'
import { readShapes, ShapeTable } from '../row/row.js'
import { bytesOfTable, readTable, type TombstoneTable } from '../tombstones/archive.js'
import { canBeWriterSummary } from '../tombstones/writer-summaries.js'
import { UPDATE_FORM } from './update-heads.js'

/*
 * A run is a range of consecutive clocks of one incarnation, whose entries are either all live or
 * all superseded. The canonical form of a log is a sequence of maximal runs for each incarnation.
 */

export interface Run {
  readonly incarnation: number
  readonly clock: number
  readonly length: number
  /** The live entries in clock order, or null for `length` superseded ones. */
  readonly entries: readonly Entry[] | null
}

/**
 * The maximal runs of the clocks [start, end). `live` are the entries within it that are not
 * superseded, in ascending order.
 */
export function runsOf (
  incarnation: number,
  start: number,
  end: number,
  live: readonly Entry[]
): Run[] {
  const runs: Run[] = []
  let clock = start
  for (let i = 0; i < live.length;) {
    const first = (live[i] as Entry).clock
    if (first > clock) runs.push({ incarnation, clock, length: first - clock, entries: null })
    let j = i + 1
    while (j < live.length && (live[j] as Entry).clock === first + (j - i)) j++
    runs.push({ incarnation, clock: first, length: j - i, entries: live.slice(i, j) })
    clock = first + (j - i)
    i = j
  }
  if (clock < end) runs.push({ incarnation, clock, length: end - clock, entries: null })
  return runs
}

/** The part of a run at or above `clock`, or null if the whole run lies below. */
export function runFrom (run: Run, clock: number): Run | null {
  const skip = clock - run.clock
  if (skip <= 0) return run
  if (skip >= run.length) return null
  return {
    incarnation: run.incarnation,
    clock,
    length: run.length - skip,
    entries: run.entries === null ? null : run.entries.slice(skip)
  }
}

export function entriesIn (runs: readonly Run[]): Entry[] {
  const all: Entry[] = []
  for (const { entries } of runs) for (const entry of entries ?? []) all.push(entry)
  return all
}

/** The live entry at a clock. @param runs of one incarnation, ascending */
export function entryAt (runs: readonly Run[], wanted: number): Entry | undefined {
  for (let from = 0, to = runs.length; from < to;) {
    const middle = (from + to) >>> 1
    const { clock, length, entries } = runs[middle] as Run
    if (wanted < clock) to = middle
    else if (wanted >= clock + length) from = middle + 1
    else return entries?.[wanted - clock]
  }
  return undefined
}

export { UPDATE_FORM }
/** Every clock is below this. It bounds the entries that one incarnation adds to one shard. */
export const MAX_CLOCK = 2 ** 48

/** Encodes runs. Those of one incarnation must be adjacent, in clock order and without gaps. */
export function encodeUpdate (runs: readonly Run[]): Uint8Array {
  const sections = sectionsOf(runs)
  const shapes = new ShapeTable()
  let base = 0
  for (const { entries } of sections.length === 1 ? runs : sections.flat()) {
    for (const entry of entries ?? []) {
      if (base === 0) base = entry.version
      shapes.add(entry.shape)
    }
  }
  const writer = ByteWriter.begin()
  writer.byte(UPDATE_FORM)
  shapes.write(writer)
  writer.count(base)
  writer.count(sections.length)
  for (const section of sections) {
    const { incarnation, clock } = section[0] as Run
    writer.count(incarnation)
    writer.count(clock)
    writer.count(section.length)
    for (const { length, entries } of section) {
      writer.count(length * 2 + (entries === null ? 0 : 1))
      for (const entry of entries ?? []) writeEntry(writer, entry, base, shapes)
    }
  }
  return writer.end()
}

function sectionsOf (runs: readonly Run[]): Run[][] {
  const sections: Run[][] = []
  for (const run of runs) {
    const section = sections[sections.length - 1]
    if (section !== undefined && section[0]?.incarnation === run.incarnation) section.push(run)
    else sections.push([run])
  }
  if (sections.length === 1) return sections
  return sections.sort((a, b) => (b[0] as Run).incarnation - (a[0] as Run).incarnation)
}

/**
 * The runs of an update, in order.
 * @throws UpdateRefusedError if the bytes are not a valid update; NewerReleaseError
 */
export function decodeUpdate (bytes: Uint8Array, limits: Limits): Run[] {
  return decodeRuns(bytes, limits, undefined)
}

/** Decides whether to decode a live entry. `place` counts the live entries from 0. */
type WantsEntry = (place: number, key: () => string) => boolean

/**
 * The live entries of an update. Unwanted ones are skipped without being decoded.
 * @throws like `decodeUpdate`
 */
export function decodeEntries (bytes: Uint8Array, limits: Limits, wants?: WantsEntry): Entry[] {
  return entriesIn(decodeRuns(bytes, limits, wants))
}

function decodeRuns (bytes: Uint8Array, limits: Limits, wants: WantsEntry | undefined): Run[] {
  if (bytes.length > limits.maxUpdateBytes) {
    throw new UpdateRefusedError(
      'too-large',
      `${bytes.length} bytes, at most ${limits.maxUpdateBytes} are allowed`
    )
  }
  const reader = new ByteReader(bytes)
  try {
    const form = reader.byte()
    if (form !== UPDATE_FORM) {
      throw new UpdateRefusedError(
        'form',
        `it has format ${form}, but this release reads format ${UPDATE_FORM}`
      )
    }
    const runs = readSections(reader, limits, wants)
    if (reader.left > 0) {
      throw new UpdateRefusedError('trailing-bytes', 'unexpected bytes at the end')
    }
    return runs
  } catch (error) {
    if (!(error instanceof RangeError)) throw error
    throw new UpdateRefusedError('malformed', error.message)
  }
}

function readSections (reader: ByteReader, limits: Limits, wants: WantsEntry | undefined): Run[] {
  const shapes = readShapes(reader, limits)
  const base = reader.count()
  const sections = reader.count()
  if (sections > limits.maxIncarnationsPerShard) {
    throw new UpdateRefusedError(
      'too-many-incarnations',
      `invalid number of incarnations: ${sections}`
    )
  }
  const runs: Run[] = []
  let previous = Infinity
  let place = 0
  const key = (): string => peekKey(reader)
  for (let i = 0; i < sections; i++) {
    const incarnation = reader.count()
    let clock = reader.count()
    const count = reader.count()
    if (incarnation >= previous || !isIncarnation(incarnation)) {
      throw new UpdateRefusedError(
        'incarnation',
        `incarnation ${incarnation} is out of order after ${previous}`
      )
    }
    previous = incarnation
    const dot = { of: incarnation, clock } // Reused for all entries, since none retains it.
    if (count === 0 || count > reader.left || runs.length + count > limits.maxRunsPerUpdate) {
      throw new UpdateRefusedError('run-count', `${count} runs, with ${reader.left} bytes left`)
    }
    for (let j = 0; j < count; j++) {
      const head = reader.count()
      const length = Math.floor(head / 2)
      const isLive = head % 2 === 1
      if (length === 0 || (isLive && length > reader.left)) {
        throw new UpdateRefusedError('length', `${length} entries, with ${reader.left} bytes left`)
      }
      if (clock + length > MAX_CLOCK) {
        throw new UpdateRefusedError('clock', `invalid clock: ${clock + length}`)
      }
      // The length is untrusted, so preallocate no more than one flush needs.
      const entries = isLive ? new Array<Entry>(Math.min(length, limits.maxPendingEntries)) : null
      let kept = 0
      for (let k = 0; entries !== null && k < length; k++) {
        if (wants?.(place++, key) === false) {
          skipEntry(reader)
          continue
        }
        dot.clock = clock + k
        const entry = readEntry(reader, dot, base, shapes, limits)
        if (entry === null) {
          throw new UpdateRefusedError(
            'entry',
            `entry ${clock + k} of incarnation ${incarnation} is not a write`
          )
        }
        entries[kept++] = entry
      }
      if (entries !== null && kept < entries.length) entries.length = kept
      runs.push({ incarnation, clock, length, entries })
      clock += length
    }
  }
  return runs
}

/*
 * Deltas with a causal dependency. A replica applies one only if it has seen the entries that the
 * delta names, and otherwise treats it as a gap. Maintenance tasks create them, and they are sent
 * and stored like other deltas.
 *
 *   format, dependency, update   copies of entries (engine/blocks/writer-compaction.ts)
 *   format, dependency           a writer summary, whose members the dependency names
 */

/** No plain update begins with this byte. */
const DEPENDENT_FORM = 0xd1
/**
 * Marks a journal, which is stored among the deltas of a shard but is not a delta
 * (storage/long-merges.ts).
 */
export const JOURNAL_FORM = 0xd2
/** Marks a purge record, which is stored in the same way (engine/tombstone-gc.ts). */
export const PURGE_FORM = 0xd3

export function isDelta ([form]: Uint8Array): boolean {
  return form !== JOURNAL_FORM && form !== PURGE_FORM
}

export interface DeltaParts {
  readonly dependency: StateVector
  /** Null for a writer summary. */
  readonly update: Uint8Array | null
}

export function withDependency ({ dependency, update }: DeltaParts): Uint8Array {
  const writer = ByteWriter.begin()
  writer.byte(DEPENDENT_FORM)
  writer.bytes(encodeStateVector(dependency))
  if (update !== null) writer.bare(update)
  return writer.end()
}

/** A plain update has an empty causal dependency. @throws UpdateRefusedError */
export function partsOfDelta (delta: Uint8Array, limits: Limits): DeltaParts {
  if (delta[0] !== DEPENDENT_FORM) return { dependency: EMPTY_VECTOR, update: delta }
  const reader = new ByteReader(delta.subarray(1))
  try {
    const dependency = decodeStateVector(reader.bytes(), limits)
    if (reader.left > 0) return { dependency, update: delta.subarray(-reader.left) }
    if (canBeWriterSummary(dependency, limits)) return { dependency, update: null }
    throw new RangeError(`a summary of retired writers has an invalid size: ${dependency.size}`)
  } catch (error) {
    if (!(error instanceof RangeError)) throw error
    throw new UpdateRefusedError('malformed', error.message)
  }
}

/*
 * Imported tombstones: a delta that adds compacted tombstones to a shard (SPEC I6). They have no
 * keys, so they cannot be entries.
 *
 *   delta   format, incarnation, number, newest version, tombstone table
 *
 * The delta raises the GC horizon by one dot of the import's own incarnation. A replica that misses
 * it is thus below the GC horizon, and gets the tombstones with a full resync. Consumers cannot
 * miss anything through it, so its clocks lie in a range that cursors skip (engine/changes.ts).
 */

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
