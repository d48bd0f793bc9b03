/**
 * Decodes the snapshots and deltas of schema 1 into the types of the current engine.
 *
 *   snapshot     length of the GC horizon, GC horizon, update
 *   GC horizon   state vector, forgotten, newest, number of compacted tombstones, and the hash
 *                and version of each
 *   update       Yjs update format V1, with one run of consecutive clocks per incarnation
 *   entry        CBOR: [key, version, fields, stamp?, clears?, [expires, unset, states, late?]?]
 *
 * Each replica migrates its own store, and replicas may have stopped in different states. So an
 * entry is translated from its own bytes and its dot alone, and wins and loses against other
 * entries as it did before. Equal state vectors then still mean equal records: replicas exchange
 * only what they lack, a counter is counted once, and committed cursors stay valid as they are.
 *
 * Every decoder throws a RangeError if the bytes are not of this format.
 */
import { adoptValue } from '../../../engine/base/adopting.js'
import { VERSION_UNITS_PER_MS } from '../../../engine/base/hlc.js'
import { decodeStateVector } from '../../../engine/base/state-vector.js'
import type { Value } from '../../../engine/base/values.js'
import { ByteReader } from '../../../engine/bytes/byte-reader.js'
import { decodePlain } from '../../../engine/bytes/cbor.js'
import { isCount } from '../../../engine/checks/decoded-values.js'
import { isPlainObject } from '../../../engine/checks/plain.js'
import { NO_FIELD_STATES } from '../../../engine/fields/claims.js'
import type { Dot } from '../../../engine/fields/kind.js'
import type { FieldState } from '../../../engine/fields/kinds.js'
import { NO_HORIZON, type Horizon } from '../../../engine/garbage/floor.js'
import { NO_SKETCH, sketchOfUnknownNames } from '../../../engine/garbage/grave-sketch.js'
import { archiveOf } from '../../../engine/archive/archive.js'
import { tableOf } from '../../../engine/archive/table.js'
import type { Limits } from '../../../engine/limits.js'
import type { Run } from '../../../engine/log/run.js'
import { encodeUpdate } from '../../../engine/log/update.js'
import { readFieldStates } from '../../../engine/record/claim-tuples.js'
import { Entry } from '../../../engine/record/entry.js'
import { rowOf } from '../../../engine/row/row.js'

/** The limits of that release were fixed. Those of the node apply when the result is merged. */
const OLD_LIMITS = {
  maxFieldNameBytes: 128,
  maxValueDepth: 16,
  maxElementLength: 256,
  maxIncarnationsPerShard: 4096
}

const CONTENT_DELETED = 1
const CONTENT_ANY = 8
const HAS_ORIGIN = 0x80
const ANY_BYTES = 116

/** The codes of field states in schema 1, and the current codes that differ (engine/fields/). */
const OLD = { counter: 0, add: 1, remove: 2, max: 3, min: 4, sequenced: 5 } as const
const CURRENT = { add: 6, remove: 7, counter: 8 } as const

/**
 * @param now the version-time of the migration. Schema 1 did not record when a tombstone was
 *   dropped, so timing.deleteMemoryMs counts from now
 */
export function convertSnapshot (
  bytes: Uint8Array,
  limits: Limits,
  now: number
): { readonly horizon: Horizon, readonly update: Uint8Array } {
  const reader = new ByteReader(bytes)
  const old = { ...limits, ...OLD_LIMITS }
  const horizon = readHorizon(new ByteReader(reader.bytes()), old, now)
  return { horizon, update: encodeUpdate(readRuns(reader, old)) }
}

/** The same entries as an update of the current format. */
export function convertDelta (bytes: Uint8Array, limits: Limits): Uint8Array {
  return encodeUpdate(readRuns(new ByteReader(bytes), { ...limits, ...OLD_LIMITS }))
}

function readHorizon (reader: ByteReader, limits: Limits, now: number): Horizon {
  const below = decodeStateVector(reader.bytes(), limits)
  const forgotten = reader.count()
  const newest = reader.count()
  const sinceS = Math.ceil(now / VERSION_UNITS_PER_MS / 1000)
  const purgedVersions = reader.list(() => {
    const hash = BigInt(reader.count())
    const version = reader.count()
    // Schema 1 kept no write time. With this one, a later write with the same event time wins, as
    // it does against the tombstone itself.
    return { hash, version, stamp: version, sinceS }
  })
  const sketch = forgotten === 0 ? NO_SKETCH : sketchOfUnknownNames(forgotten)
  return { ...NO_HORIZON, below, archive: archiveOf(tableOf(purgedVersions)), sketch, forgotten, newest }
}

function readRuns (reader: ByteReader, limits: Limits): Run[] {
  const runs: Run[] = []
  for (let incarnations = reader.count(); incarnations > 0; incarnations--) {
    const structs = reader.count()
    const incarnation = reader.count()
    let clock = reader.count()
    for (let i = 0; i < structs; i++) {
      const run = readRun(reader, incarnation, clock, limits)
      runs.push(run)
      clock += run.length
    }
  }
  expect(reader.count() === 0 && reader.left === 0, 'the end of an update')
  return runs
}

function readRun (reader: ByteReader, incarnation: number, clock: number, limits: Limits): Run {
  const info = reader.byte()
  const content = info & ~HAS_ORIGIN
  expect(content === CONTENT_ANY || content === CONTENT_DELETED, 'a run')
  // The previous dot or the name of the root type. Both follow from the position of the run.
  reader.count()
  if ((info & HAS_ORIGIN) === 0) reader.text()
  else reader.count()
  const length = reader.count()
  if (content === CONTENT_DELETED) return { incarnation, clock, length, entries: null }
  const entries: Entry[] = []
  for (let i = 0; i < length; i++) {
    expect(reader.byte() === ANY_BYTES, 'an entry')
    entries.push(decodeEntry(reader.bytes(), { of: incarnation, clock: clock + i }, limits))
  }
  return { incarnation, clock, length, entries }
}

function decodeEntry (bytes: Uint8Array, dot: Dot, limits: Limits): Entry {
  const parts = arrayOf(decodePlain(bytes, limits.maxValueDepth + 4), 'an entry')
  const [key, version, values, stamp = version, clears, extra] = parts
  expect(typeof key === 'string' && isCount(version) && isCount(stamp), 'a key and a version')
  const [expires, unset, tuples, late = 0] = arrayOf(extra ?? [0, [], []], 'an extra')
  expect(isCount(expires) && isCount(late), 'an expiry')
  const isDelete = values === null && extra === undefined
  return new Entry(
    key,
    version,
    stamp,
    rowOf(decodeFields(values ?? {}, arrayOf(unset, 'unset fields'), limits)),
    isDelete || clears === 1,
    dot.of,
    dot.clock,
    { expires, late, fieldStates: decodeFieldStates(arrayOf(tuples, 'claims'), key, dot, limits) }
  )
}

function decodeFields (
  values: unknown,
  unset: unknown[],
  limits: Limits
): Record<string, Value | undefined> {
  expect(isPlainObject(values), 'fields')
  const fields: Record<string, Value | undefined> = {}
  for (const [name, value] of Object.entries(values)) {
    fields[name] = adoptValue(value, limits)
    expect(fields[name] !== undefined, 'a value')
  }
  for (const name of unset) {
    expect(typeof name === 'string', 'a field name')
    fields[name] = undefined
  }
  return fields
}

function decodeFieldStates (tuples: unknown[], key: string, dot: Dot, limits: Limits): readonly FieldState[] {
  if (tuples.length === 0) return NO_FIELD_STATES
  const current = tuples.map(tuple => currentTuple(arrayOf(tuple, 'a claim'), dot))
  const fieldStates = readFieldStates(current, key, dot, limits)
  expect(fieldStates !== null, 'claims')
  return fieldStates
}

/**
 * Every field state keeps its epoch, although new states of sets have their own time there. With
 * another epoch, a delete that ended the state on one replica before the upgrade would spare it on
 * a replica that receives the delete afterwards, and the two would differ forever.
 */
function currentTuple ([code, ...rest]: unknown[], dot: Dot): unknown[] {
  switch (code) {
    case OLD.counter:
      return [CURRENT.counter, ...rest, 0] // increments had no ids, so no id is compacted
    case OLD.add:
      // An add is now named by its writer and a sequence number. Old removals name it by its dot.
      return [CURRENT.add, ...rest, dot.of, dot.clock]
    case OLD.remove:
      return [CURRENT.remove, ...rest]
    default:
      expect(code === OLD.max || code === OLD.min || code === OLD.sequenced, 'a kind of claim')
      return [code, ...rest]
  }
}

function arrayOf (value: unknown, what: string): unknown[] {
  expect(Array.isArray(value), what)
  return value as unknown[]
}

function expect (isRight: boolean, what: string): asserts isRight {
  if (!isRight) throw new RangeError(`expected ${what} of schema 1`)
}
