/**
 * The types and validation of the arguments of writes: options, event times, source positions,
 * patches and the records of `putMany`.
 */
import { NONE } from '../../engine/async/call.js'
import { hash53 } from '../../engine/base/hash.js'
import { VERSION_UNITS_PER_MS, type HybridClock } from '../../engine/base/hlc.js'
import { checkKey, checkName, checkText, type Value } from '../../engine/base/values.js'
import { assertKnown, describe, isClassless, isPlainObject,
  readOptions } from '../../engine/checks/arguments.js'
import { assertInteger, assertString } from '../../engine/checks/options.js'
import { KindError, LimitError, ValueError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Row } from '../../engine/row/row.js'
import { checkBody, type Write, type WriteBody } from '../../engine/write/write.js'
import type { WriteConcern } from '../../replication/deltas/write-concern.js'
import { sizeOf } from '../../replication/writes/outgoing-write.js'
import type { FieldKinds, NameOf, Schema } from './schema.js'

/** The options of every write: when it is acknowledged, and how long it may take. */
export interface AckOptions {
  /**
   * The write concern, which decides when the promise resolves.
   *
   * - 'in-sync' (default): when every in-sync replica has stored the write.
   * - 'majority', 'all' or a number: when that many replicas have stored it. The write fails while
   *   there are fewer.
   * - 'durable' or `{ durable: 2 }`: when it is on one disk, or on two. Nodes without a disk refuse
   *   both.
   * - 'buffered': when it is in the memory of one node. This is the fastest, but a crash loses the
   *   last writes.
   */
  readonly ack?: WriteConcern
  /**
   * How long the write may take with all its attempts, in milliseconds from 0 to 3,600,000. A long
   * timeout lets it fail over to another replica. With 0, the write succeeds only if this process
   * has a replica of the record and there is nothing to wait for. Default: the failure timeout plus
   * 5 s, so 8000. The default does not count time spent queued behind earlier writes that are
   * succeeding.
   */
  readonly timeoutMs?: number
  /** Aborts the call with AbortedError. A write that was already sent may still take effect. */
  readonly signal?: AbortSignal
}

/** Whether the caller will retry a write that failed with this error. */
export type IsRetried = (error: unknown) => boolean

/** An option for connectors. No flush reports a failure that the caller is going to retry. */
export const IS_RETRIED = Symbol('isRetried')

export interface RetriedOptions {
  readonly [IS_RETRIED]?: IsRetried
}

export const ACK_OPTIONS = ['ack', 'timeoutMs', 'signal'] as const satisfies ReadonlyArray<
  keyof AckOptions
>

export interface WriteOptions extends AckOptions {
  /**
   * The event time, as a Date or milliseconds since 1970, at most `limits.maxFutureMs` (60 s) in
   * the future. Of two writes to a field, the later time wins. A write that loses still resolves. A
   * number of ten digits probably counts seconds, and is refused with the code VALUE_REFUSED.
   * Default: the current time, raised above the record's timestamps if needed, so that the write
   * takes effect even if the clock of this process is slow.
   */
  readonly at?: Date | number
  /**
   * What to do with an event whose effect the cache can no longer tell: a delete that is dated
   * among compacted operations on a counter, maximum or minimum, or an event that may be older than
   * a delete which an earlier release had forgotten. 'refuse' (default) rejects with the code
   * EVENT_TOO_OLD and changes nothing. 'take' applies the event: the delete then leaves those
   * operations, and the other event may bring deleted data back.
   */
  readonly ifForgotten?: IfForgotten
}

export interface PutOptions extends WriteOptions {
  /**
   * The time to live of the written fields, in milliseconds counted from `at`. It must be above 0
   * and end by the year 2255. Afterwards the fields read as absent. A later write to a field
   * replaces its expiry too. An old event may already be expired when it is written. Consumers get
   * the expiry within two seconds, or later if the shard is only on disk. Default: no expiry.
   */
  readonly ttlMs?: number
}

export interface PositionedWriteOptions extends WriteOptions {
  /**
   * Where the event stands in its source. Of two puts, unsets or deletes with equal `at`, the one
   * with the greater offset wins, in any order of arrival. A write without a position wins over
   * both. It needs `at`, and an offset below 2^48.
   */
  readonly position?: SourcePosition
}

export interface PositionedPutOptions extends PutOptions, PositionedWriteOptions {}

export interface OperationOptions extends AckOptions, Pick<WriteOptions, 'ifForgotten'> {
  /**
   * The event time, as in `put`. A delete ends only the operations that are dated before it. Of the
   * adds and removals of an element that have an event time, the latest decides. Default: the
   * current time, raised above a delete of the field if needed.
   */
  readonly at?: Date | number
}

export interface RepeatableOptions extends OperationOptions {
  /**
   * An idempotency key, so that you can repeat a call. Of all calls with the same id on the same
   * counter or set element, from any process, only one counts. It is a string of 1 to
   * `limits.maxIdBytes` bytes, such as an order number. A counter remembers any number of ids, for
   * `timing.replayWindowMs` (7 days) at least, also across a delete. A set remembers an id only
   * until it is cleared, or for 10 minutes after the element was removed: replay adds with their
   * `at`. Default: every call counts.
   */
  readonly id?: string
}

export interface IncrementOptions extends RepeatableOptions {
  /**
   * Where the event stands in its source. It serves as an `id`. After the replay window the counter
   * keeps the highest offset of the partition, and ignores that one and all below it for ever.
   */
  readonly position?: SourcePosition
  /**
   * The increment counts for so many milliseconds from `at`, and then drops out of the sum. Each
   * increment has its own expiry. Default: it never expires.
   */
  readonly ttlMs?: number
}

export interface UpdateOptions extends AckOptions {
  /**
   * The generation of the document that the update was made for, from `getDocument`. If that
   * document was deleted since, the update is refused with the code DOCUMENT_DELETED. Default: it
   * goes into the current document, or creates one.
   */
  readonly generation?: number | undefined
}

/** An option of `applyUpdate` for writers that have the whole document (fields/document.ts). */
export const MUST_APPLY = Symbol('mustApply')

export const ACK: ReadonlySet<string> = new Set(ACK_OPTIONS)
export const UPDATE: ReadonlySet<string> = new Set([...ACK, 'generation'])
const WRITE_OPTIONS = [...ACK_OPTIONS, 'at', 'ifForgotten'] as const
export const WRITE: ReadonlySet<string> = new Set<keyof WriteOptions>(WRITE_OPTIONS)
export const PUT: ReadonlySet<string> = new Set<keyof PutOptions>([...WRITE_OPTIONS, 'ttlMs'])
export const POSITIONED_WRITE: ReadonlySet<string> = new Set([...WRITE, 'position'])
export const POSITIONED_PUT: ReadonlySet<string> = new Set([...PUT, 'position'])
export const REPEATABLE: ReadonlySet<string> = new Set([...WRITE, 'id'])
export const INCREMENT: ReadonlySet<string> = new Set([...POSITIONED_PUT, 'id'])

/** Copies the options of a call that puts later. @throws TypeError for an unknown option */
export function readPutOptions (options: PutOptions, where: string): PutOptions {
  assertOptions(options, PUT, where)
  const given = readOptions(options, PUT)
  return given.at instanceof Date ? { ...given, at: new Date(given.at) } : given
}

export function assertOptions (options: object, known: ReadonlySet<string>, where: string): void {
  if (options !== NONE) assertKnown(options, known, where)
}

/** Rejects an option that the call does not support, which the types do not always catch. */
export function rejectOption (options: object | null, option: 'at' | 'ttlMs', where: string): void {
  // Only an own property counts. An array inherits a method `at`, and assertOptions rejects arrays.
  if (options !== null && Object.hasOwn(options, option) && isGiven(options, option)) {
    throw new TypeError(`${option} is not an option of ${where}`)
  }
}

function isGiven (options: object, option: string): boolean {
  return (options as { readonly [name: string]: unknown })[option] !== undefined
}

/* Event times and expiry. */

export interface WriteTimeOptions {
  readonly at?: Date | number | undefined
  readonly ttlMs?: number | undefined
  readonly ifForgotten?: IfForgotten | undefined
}

export const IF_FORGOTTEN = ['refuse', 'take'] as const
export type IfForgotten = typeof IF_FORGOTTEN[number]

/** @throws TypeError if it is set to an invalid value */
export function assertIfForgotten (given: IfForgotten | undefined): void {
  if (given === undefined || IF_FORGOTTEN.includes(given)) return
  throw new TypeError(`ifForgotten must be 'refuse' or 'take', got ${describe(given)}`)
}

/**
 * Seconds since 1970 have ten digits from 2001 to 2286. As milliseconds these are January 12 to
 * April 26 of 1970. Smaller numbers stay usable: programs and tests count events with them.
 */
const SECONDS = { from: 1e9, below: 1e10 }

/**
 * Converts the event time of a write to a version.
 * @throws ValueError if it looks like seconds; the errors of HybridClock.versionAt
 */
export function eventVersion (clock: HybridClock, at: Date | number): number {
  const version = clock.versionAt(at)
  const ms = Number(at)
  if (ms < SECONDS.from || ms >= SECONDS.below) return version
  throw new ValueError(
    `at is ${ms} ms since 1970 (${new Date(ms).toISOString()}), so the write would lose to ` +
      `every recent one. If the number is in seconds (${new Date(ms * 1000).toISOString()}), ` +
      'multiply it by 1000'
  )
}

/**
 * @param from the start of the time to live, as a version
 * @returns the expiry time, as a version
 * @throws TypeError, LimitError for an invalid time to live
 */
export function expiryOf (from: number, ttlMs: number): number {
  if (typeof ttlMs !== 'number' || !Number.isFinite(ttlMs) || ttlMs <= 0) {
    throw new TypeError(`ttlMs must be a number of milliseconds above 0, got ${describe(ttlMs)}`)
  }
  const expires = from + Math.ceil(ttlMs * VERSION_UNITS_PER_MS)
  if (!Number.isSafeInteger(expires)) {
    throw new LimitError(
      `ttlMs ${ttlMs} would expire after the year 2255. Leave it out for fields that never ` +
        'expire'
    )
  }
  return expires
}

export function withExpiry (write: Write, expires: number | undefined): Write {
  return expires === undefined ? write : { ...write, expires }
}

/* The position of an event in the log that it came from. */

export interface SourcePosition {
  /** The name of the log, such as a topic. Use a new name if its offsets ever start over. */
  readonly source: string
  /** Default: 0. */
  readonly partition?: number
  /** An integer from 0 up that grows within the partition. */
  readonly offset: number
}

const POSITION_KEYS: ReadonlySet<string> = new Set<keyof SourcePosition>(['source', 'partition',
  'offset'])

/** @throws TypeError, ValueError, LimitError naming the invalid property */
export function checkPosition (given: unknown, { maxIdBytes }: Limits): Required<SourcePosition> {
  if (!isPlainObject(given)) {
    throw new TypeError(`position must be { source, partition?, offset }, got ${describe(given)}`)
  }
  assertKnown(given, POSITION_KEYS, 'position')
  const { source, partition = 0, offset } = given
  assertString('position.source', source)
  if (source === '') throw new ValueError('position.source must not be empty')
  checkText(source, 'position.source', maxIdBytes)
  assertInteger('position.partition', partition, 0, Infinity, TypeError)
  assertInteger('position.offset', offset, 0, Infinity, TypeError)
  return { source, partition, offset }
}

export function partitionNumberOf ({ source, partition }: Required<SourcePosition>): number {
  return hash53(`${partition} ${source}`)
}

/*
 * A patch, cut into the writes it takes: a write has one event time for all it sets, and either
 * sets registers or operates. So the registers of one event time share a write, and so do its
 * sequenced fields.
 */

/** A field ordered by event time. Without a value it is unset. */
export interface RegisterPatch {
  readonly value?: Value | undefined
  /**
   * The event time of this field, as a Date or milliseconds since 1970. Default: `at` of the whole
   * patch, or the current time.
   */
  readonly at?: Date | number
}

/**
 * A field ordered by a sequence number from its source, regardless of clocks. Without a value it is
 * unset, and its number is remembered like a delete.
 */
export interface SequencedPatch {
  readonly value?: Value | undefined
  /** The position in the source's log, an integer from 0 up. The greatest wins. */
  readonly sequence: number
  /** As for a register. It only decides which deletes end the value. */
  readonly at?: Date | number
}

/** The fields that `patch` takes. */
export type Patch<S extends Schema> = S extends infer T extends Schema ?
  string extends keyof T ? { readonly [field: string]: RegisterPatch | SequencedPatch }
  :
    & { readonly [F in NameOf<T, 'register'>]?: RegisterPatch }
    & { readonly [F in NameOf<T, 'sequenced'>]?: SequencedPatch }
  : never

export interface PatchPart {
  readonly body: WriteBody
  /** The event time of its fields. If undefined, the time of the whole patch applies. */
  readonly at: Date | number | undefined
}

/**
 * @throws TypeError, ValueError, LimitError, KindError naming the field that cannot be written
 */
export function splitPatch (patch: unknown, kinds: FieldKinds, limits: Limits): PatchPart[] {
  if (
    typeof patch !== 'object' || patch === null || Array.isArray(patch) || isOpaqueObject(patch)
  ) {
    throw new TypeError(`a patch must be an object of fields, got ${describe(patch)}`)
  }
  const sequenced = new Map<number | undefined, { at: PatchPart['at'], operations: unknown[] }>()
  const byTime = new Map<
    number | undefined,
    { at: Date | number | undefined, fields: Record<string, unknown>, unset: string[] }
  >()
  for (const [name, how] of Object.entries(patch as Record<string, unknown>)) {
    const { value, at, sequence } = parseFieldPatch(checkName(name, limits), how)
    kinds.assert(name, sequence === undefined ? 'register' : 'sequenced')
    const time = at instanceof Date ? at.getTime() : at
    if (sequence !== undefined) {
      sequenced.getOrInsert(time, { at, operations: [] }).operations
        .push({ kind: 'sequenced', field: name, sequence, value })
      continue
    }
    const part = byTime.get(time) ?? { at, fields: {}, unset: [] }
    byTime.set(time, part)
    if (value === undefined) part.unset.push(name)
    else part.fields[name] = value
  }
  if (sequenced.size + byTime.size === 0) throw new TypeError('a patch needs at least one field')
  const parts = [...byTime.values()].map(({ at, fields, unset }): PatchPart => ({
    at,
    body: checkBody({
      ...Object.keys(fields).length === 0 ? {} : { fields },
      ...unset.length === 0 ? {} : { unset }
    }, limits)
  }))
  for (const { at, operations } of sequenced.values()) {
    parts.push({ at, body: checkBody({ operations }, limits) })
  }
  return parts
}

/** Detects a Date, Map or promise, which has no own keys but is not an empty object. */
function isOpaqueObject (given: object): boolean {
  return Object.keys(given).length === 0 && !isClassless(given)
}

function parseFieldPatch (
  name: string,
  how: unknown
): { value?: unknown, at?: Date | number, sequence?: unknown } {
  const shape = '{ value, at } or { value, sequence, at }'
  if (typeof how !== 'object' || how === null || Array.isArray(how) || isOpaqueObject(how)) {
    throw new TypeError(`field ${name} of a patch must be ${shape}, got ${describe(how)}`)
  }
  for (const part of Object.keys(how)) {
    if (part !== 'value' && part !== 'at' && part !== 'sequence') {
      throw new TypeError(`field ${name} of a patch must be ${shape}, and has ${describe(part)}`)
    }
  }
  return how
}

type CheckedRecord = Pick<Write, 'key' | 'row'>

const VALIDATION_ERRORS = [TypeError, ValueError, LimitError, KindError] as const

/**
 * Reads and validates all records of a `putMany` before the first one is sent.
 * @throws TypeError, ValueError, LimitError or KindError with the index of the record; LimitError
 *   if the call could never fit into the write window
 */
export function checkRecords (
  records: unknown,
  checkedRow: (fields: unknown) => Row,
  limits: Limits
): CheckedRecord[] {
  if (typeof records !== 'object' || records === null || !(Symbol.iterator in records)) {
    throw new TypeError(`putMany needs a list of [key, fields], or a Map, got ${describe(records)}`)
  }
  const { maxRecordsPerCall, maxWritesInFlight, maxWriteBytesInFlight } = limits
  const maxRecords = Math.min(maxRecordsPerCall, maxWritesInFlight)
  const checked: CheckedRecord[] = []
  let bytes = 0
  for (const pair of records as Iterable<unknown>) {
    try {
      if (!Array.isArray(pair) || pair.length !== 2) {
        const items = Array.isArray(pair) ? ` of length ${pair.length}` : ''
        throw new TypeError(`it must be [key, fields], got ${describe(pair)}${items}`)
      }
      const record = { key: checkKey(pair[0], limits), row: checkedRow(pair[1]) }
      checked.push(record)
      bytes += sizeOf(record)
    } catch (error) {
      throw withRecordIndex(error, checked.length)
    }
    if (checked.length > maxRecords || bytes > maxWriteBytesInFlight) {
      throw new LimitError(
        `putMany takes at most ${maxRecords} records and ${maxWriteBytesInFlight} bytes, and the ` +
          `first ${checked.length} records already exceed that. Split the call`
      )
    }
  }
  return checked
}

function withRecordIndex (error: unknown, index: number): unknown {
  const ErrorClass = VALIDATION_ERRORS.find(kind =>
    error instanceof kind && error.constructor === kind
  )
  if (ErrorClass === undefined) return error
  const wrapped = new ErrorClass(
    `the record at index ${index} of putMany: ${(error as Error).message}`
  )
  return Object.assign(wrapped, { cause: error })
}
