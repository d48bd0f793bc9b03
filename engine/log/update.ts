/**
 * Updates: the form in which a shard's log travels and rests.
 *
 *   update    form, shapes, base, sections      one byte tells the form
 *   shapes    count, then for each: names, how many of them have a value
 *   base      the version of the first entry: others are told by their distance from it
 *   section   incarnation, first clock, runs    one for each incarnation, descending
 *   run       length * 2, for so many superseded entries; or length * 2 + 1, then the entries
 *   entry     marks, key, lineage?, version - base, stamp - version?, shape?, row?, extra?
 *
 * The encoding is canonical: shapes are numbered by their first use, sections and runs have one
 * order. Two replicas with equal state vectors and equal GC horizons encode to the same bytes. A
 * row is copied as it is (row.ts). Only a nested value is decoded, once, to check it.
 *
 * The decoder takes what can be read safely, also where the encoder would have written the same
 * otherwise. A malformed update is refused before anything is changed, and the work is bounded by
 * the length of the input.
 */
import { ByteReader } from '../bytes/byte-reader.js'
import { ByteWriter } from '../bytes/byte-writer.js'
import { isIncarnation } from '../checks/decoded-values.js'
import { UpdateRefusedError } from '../errors.js'
import type { Limits } from '../limits.js'
import { peekKey, readEntry, skipEntry, writeEntry } from '../record/entry-bytes.js'
import type { Entry } from '../record/entry.js'
import { readShapes, ShapeTable } from '../row/shape-table.js'
import { entriesIn, type Run } from './run.js'
import { UPDATE_FORM } from './update-heads.js'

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
