/**
 * Decodes Debezium messages: the change event, the values of its rows, and its log position.
 *
 * A message is skipped only if it is known to carry no row. Any other unsupported form is rejected
 * with an error that names it, so that no stream is dropped silently.
 */
import { isDeepStrictEqual } from 'node:util'
import { messageOf } from '../../engine/base/thrown.js'
import type { Fields, Value } from '../../engine/base/values.js'
import { describe, isBytes, isPlainObject } from '../../engine/checks/arguments.js'
import { isCount } from '../../engine/checks/decoded-values.js'
import { ValueError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import { parseJson, readsBack } from '../files/values.js'

/** The value of a message of Debezium, with or without `{ schema, payload }` around it. */
export interface ChangeEvent {
  /** The operation: 'r' (snapshot read), 'c' (create), 'u' (update) or 'd' (delete). */
  readonly op: string
  readonly before?: Fields | null
  readonly after?: Fields | null
  readonly source: Fields
}

export interface Message {
  readonly event: ChangeEvent
  readonly schema: ConnectSchema | undefined
  /** An Avro decoder gives instances of classes, in which bytes are never text. */
  readonly isAvro: boolean
}

/** The name under which Avro's JSON form wraps a value that may be null. */
const AVRO_BRANCH = /^(?:string|int|long|float|double|boolean|bytes|array|map|[\w.]+\.[A-Z]\w*)$/

/** @returns undefined for a message without a row. @throws ValueError */
export function messageOfItem (item: unknown): Message | undefined {
  const given = typeof item === 'string' || isBytes(item) ? parseMessage(item) : item
  const isWrapped = isPlainObject(given) && 'payload' in given && !('op' in given) &&
    ('schema' in given || Object.keys(given).length === 1 || hasOp(given['payload']))
  const value = toPlainValue(isWrapped ? given['payload'] : given, limits.maxValueDepth + 2)
  if (value === null) return undefined
  if (!isPlainObject(value)) throw new ValueError(`${describe(value)} is not a change event`)
  if ('specversion' in value) {
    throw new ValueError(
      'the message is a CloudEvent. Configure Debezium with the JSON or Avro converter'
    )
  }
  const { op, source } = value
  if (op === undefined ? hasNoRow(value) : op === 'm') return undefined
  if (typeof op !== 'string' || !isPlainObject(source)) {
    throw new ValueError(
      'the message is not a change event, because it lacks op or source. If it is a ' +
        'flattened row, remove the transformation ExtractNewRecordState'
    )
  }
  if ('collection' in source) {
    throw new ValueError('the message is from MongoDB, whose documents ChangeCapture does not map')
  }
  const isAvroJson = [value['before'], value['after']].some(row => unwrapped(row) !== row)
  const event = isAvroJson
    ? {
      ...value,
      ...Object.fromEntries(
        ['before', 'after', 'source'].map(it => [it, unwrapAvroRecord(value[it])])
      )
    }
    : value
  const { table } = event['source'] as Fields
  if (typeof table !== 'string') throw new ValueError('the change event has no source.table')
  const schema = isWrapped && isPlainObject(given['schema']) ? given['schema'] : undefined
  return { event: event as unknown as ChangeEvent, schema, isAvro: !isPlainObject(given) }
}

function hasOp (value: unknown): boolean {
  return isPlainObject(value) && 'op' in value
}

/** Detects a heartbeat, a transaction boundary or a schema change. */
function hasNoRow (value: Record<string, unknown>): boolean {
  return ('ts_ms' in value && Object.keys(value).every(name => /^ts_[mun]s$/.test(name))) ||
    (/^(?:BEGIN|END)$/.test(String(value['status'])) && 'event_count' in value) ||
    (isPlainObject(value['source']) && ('ddl' in value || 'tableChanges' in value))
}

function parseMessage (json: string | Uint8Array): unknown {
  try {
    return parseJson(
      typeof json === 'string' ? json : new TextDecoder('utf-8', { fatal: true }).decode(json)
    )
  } catch (error) {
    throw new ValueError(`the message is not JSON (${messageOf(error)}): decode Avro first`)
  }
}

/** Decoders of Avro give instances of classes, Buffers, bigints and Dates. */
function toPlainValue (value: unknown, depth: number): unknown {
  if (typeof value === 'bigint') {
    return Number.isSafeInteger(Number(value)) ? Number(value) : String(value)
  }
  if (typeof value !== 'object' || value === null || depth === 0) return value
  if (isBytes(value)) return new Uint8Array(value)
  if (value instanceof Date) return value.toJSON()
  if (Array.isArray(value)) return value.map(item => toPlainValue(item, depth - 1))
  return Object.fromEntries(
    Object.entries(value).map(([name, it]) => [name, toPlainValue(it, depth - 1)])
  )
}

/** A row is wrapped in the name of its record, which has dots, unlike the names of columns. */
function unwrapped (value: unknown, branch = /\.Value$/): unknown {
  const [only, second] = isPlainObject(value) ? Object.entries(value) : []
  return only !== undefined && second === undefined && branch.test(only[0]) ? only[1] : value
}

function unwrapAvroRecord (wrapped: unknown): unknown {
  const record = unwrapped(wrapped)
  if (!isPlainObject(record)) return record
  return Object.fromEntries(
    Object.entries(record).map(([name, value]) => [name, unwrapped(value, AVRO_BRANCH)])
  )
}

/* Decodes the values of a row as the schema of its Debezium message says. */

/** A schema of Kafka Connect, as its JSON converter writes it. */
interface ConnectSchema {
  readonly type?: string
  readonly name?: string
  readonly field?: string
  readonly optional?: boolean
  readonly default?: unknown
  readonly fields?: readonly ConnectSchema[]
  readonly items?: ConnectSchema
  readonly parameters?: { readonly scale?: string }
}

export interface DecodedRow {
  readonly values: Fields
  /** The columns that hold a placeholder, for a large value that an update has left as it was. */
  readonly unchanged: ReadonlySet<string>
  /** For each column whose value may not be that of the database, why, and what to do. */
  readonly doubts: ReadonlyMap<string, string>
}

/** What cannot be determined about a row from the message and the Debezium settings. */
export interface Unknowns {
  /** Whether null may have been replaced by the default of its column. */
  readonly defaults: boolean
  /** Whether large values may have been left out. */
  readonly largeValues: boolean
  /** The type that an encoded decimal would have, in a column without a schema. */
  readonly decimals: 'text or bytes' | 'bytes' | undefined
}

export const NEEDS_FULL = 'set REPLICA IDENTITY FULL on the table'
export const ROUNDED = 'which is too large for a number and was rounded. Pass the unparsed ' +
  'message to ChangeCapture, or parse such integers as bigints or strings'

const PLACEHOLDER = '__debezium_unavailable_value'
const PLACEHOLDER_BYTES = Buffer.from(PLACEHOLDER)
/**
 * The placeholder as JSON, for text, bytes, hstore, and arrays of text, bytes, UUIDs and integers.
 */
const PLACEHOLDERS: ReadonlySet<string> = new Set([
  ...[PLACEHOLDER, btoa(PLACEHOLDER), PLACEHOLDER_BYTES.toString('hex')].flatMap(it => [it, [it]]),
  { [PLACEHOLDER]: PLACEHOLDER },
  JSON.stringify({ [PLACEHOLDER]: PLACEHOLDER }),
  ['b68a35a7-17ad-35b3-af2a-ae46edb4545a'],
  [...PLACEHOLDER_BYTES]
].map(form => JSON.stringify(form)))

/** The item types for which an array has a placeholder. For other arrays, Debezium sends null. */
const HAS_PLACEHOLDER = /^(?:string|bytes|int32|int64|io\.debezium\.\w+\.(?:Json|Uuid|Date))$/
const TIME_TYPE =
  /^(?:io\.debezium\.time|org\.apache\.kafka\.connect\.data)\.(Micro|Nano)?(Date|Time|Timestamp)$/
const NS_OF = { Nano: 1n, Micro: 1000n, Milli: 1_000_000n, Day: 86_400_000_000_000n }
/** About the year 280,000. Debezium writes PostgreSQL's infinity as a count beyond it. */
const INFINITE_NS = 100_000_000n * NS_OF.Day

/** @param schema of the row, if the message has one */
export function decodeRow (
  row: Fields,
  schema: ConnectSchema | undefined,
  unknowns: Unknowns
): DecodedRow {
  const [unchanged, doubts] = [new Set<string>(), new Map<string, string>()]
  const schemas = new Map(schema?.fields?.map(it => [it.field, it]))
  const values = Object.entries(row).map(([column, value]) => {
    const own = schemas.get(column)
    if (isPlaceholder(value)) {
      unchanged.add(column)
      return [column, PLACEHOLDER] as const
    }
    const decoded = decode(value, own)
    const doubt = doubtOf(column, value, decoded, own, unknowns)
    if (doubt !== undefined) doubts.set(column, doubt)
    return [column, decoded] as const
  })
  return { values: Object.fromEntries(values), unchanged, doubts }
}

function doubtOf (
  column: string,
  sent: Value,
  decoded: Value,
  schema: ConnectSchema | undefined,
  { defaults, largeValues, decimals }: Unknowns
): string | undefined {
  if (schema === undefined) {
    // An integer that a number cannot hold has become text when the message was parsed.
    const mayBeDecimal = (it: Value): boolean =>
      isBytes(it) || (decimals !== 'bytes' && typeof it === 'string' && !/^-?\d{16,}$/.test(it))
    if (decimals === undefined || ![sent].flat().some(mayBeDecimal)) return undefined
    return `has no schema, so ${column} may be an encoded decimal. Keep { schema, payload } ` +
      'around it (schemas.enable=true), or set decimal.handling.mode=double or string in ' +
      'Debezium and pass `plainDecimals: true`'
  }
  const { optional, items } = schema
  if (sent === null) {
    if (!largeValues || !items || HAS_PLACEHOLDER.test(items.name ?? items.type ?? '')) {
      return undefined
    }
    return `has null in ${column}, which Debezium also sends for a large array that has not ` +
      `changed: ${NEEDS_FULL}`
  }
  if (defaults && optional === true && isDeepStrictEqual(sent, schema.default)) {
    return `has the default of ${column}, which Debezium also sends for null. Set ` +
      'replace.null.with.default=false in its converter, and pass `keepsNulls: true`'
  }
  const isRounded = (items ?? schema).type === 'int64' &&
    [decoded].flat().some(it => typeof it === 'number' && !Number.isSafeInteger(it))
  return isRounded ? `has an integer in ${column}, ${ROUNDED}` : undefined
}

function isPlaceholder (value: Value): boolean {
  const only: unknown = Array.isArray(value) && value.length === 1 ? value[0] : value
  if (isBytes(only)) return PLACEHOLDER_BYTES.equals(only)
  const mayBe = typeof value === 'object' ||
    (typeof value === 'string' && value.length >= PLACEHOLDER.length && value.length < 100)
  return mayBe && PLACEHOLDERS.has(JSON.stringify(value))
}

function decode (value: Value, schema: ConnectSchema | undefined): Value {
  if (value === null) return null
  if (Array.isArray(value)) return (value as Value[]).map(item => decode(item, schema?.items))
  if (isPlainObject(value)) {
    // A decimal without a fixed scale carries its own, so it needs no schema.
    const { scale, value: digits, ...others } = value
    const isDecimal = typeof scale === 'number' && Object.keys(others).length === 0 &&
      (typeof digits === 'string' || isBytes(digits))
    return isDecimal ? decimalOf(bytesOf(digits), scale) : value
  }
  if (schema?.type === 'bytes' && (typeof value === 'string' || isBytes(value))) {
    return schema.name === 'org.apache.kafka.connect.data.Decimal'
      ? decimalOf(bytesOf(value), Number(schema.parameters?.scale ?? 0))
      : bytesOf(value)
  }
  const [, unit = 'Milli', kind] = TIME_TYPE.exec(schema?.name ?? '') ?? []
  const isInteger = Number.isInteger(value) || (typeof value === 'string' && /^-?\d+$/.test(value))
  if (kind === undefined || !isInteger) return value
  const ns = BigInt(value as number) * NS_OF[kind === 'Date' ? 'Day' : unit as keyof typeof NS_OF]
  return kind === 'Time' ? clockOf(ns) : dateOf(ns, kind === 'Timestamp')
}

function bytesOf (value: string | Uint8Array): Uint8Array {
  return typeof value === 'string' ? new Uint8Array(Buffer.from(value, 'base64')) : value
}

/** A number, or text if a number would lose digits (SPEC I1). @param bytes in two's complement */
function decimalOf (bytes: Uint8Array, scale: number): number | string {
  const unscaled = BigInt.asIntN(
    bytes.length * 8,
    BigInt(`0x0${Buffer.from(bytes).toString('hex')}`)
  )
  const digits = String(unscaled < 0n ? -unscaled : unscaled).padStart(scale + 1, '0')
  const text = (unscaled < 0n ? '-' : '') + (scale > 0
    ? `${digits.slice(0, -scale)}.${digits.slice(-scale)}`
    : digits + '0'.repeat(unscaled === 0n ? 0 : -scale))
  const shortest = scale > 0 ? text.replace(/\.?0*$/, '') : text
  return readsBack(shortest) ? Number(shortest) : text
}

/** Without a zone, as the column has none. */
function dateOf (ns: bigint, hasTime: boolean): string {
  if (ns >= INFINITE_NS || ns <= -INFINITE_NS) return ns > 0n ? 'infinity' : '-infinity'
  const time = new Temporal.ZonedDateTime(ns, 'UTC')
  return (hasTime ? time.toPlainDateTime() : time.toPlainDate()).toString()
}

/** A time of MySQL may be negative, or longer than a day. */
function clockOf (ns: bigint): string {
  const [size, hourNs] = [ns < 0n ? -ns : ns, NS_OF.Day / 24n]
  const rest = new Temporal.ZonedDateTime(size % hourNs, 'UTC').toPlainTime().toString().slice(2)
  return `${ns < 0n ? '-' : ''}${String(size / hourNs).padStart(2, '0')}${rest}`
}

/*
 * Turns the positions of one table's events into sequence numbers (SPEC P8). Of two writes with the
 * same number the later one wins, so events that share a number are applied in order of arrival.
 *
 *   a change at the position p     2p + 1 for what it removes, 2p + 2 for its row. A changed
 *                                  primary key is a delete and a row at one position
 *   a snapshot at the position s   2s + 1, so that it wins over all that was streamed before
 *   a new change below s           2s + 1 too: PostgreSQL streams a transaction when it commits, so
 *                                  one that was open during the snapshot has earlier positions
 *   a new change below r           2r + 1, where r is the last commit before this object's first
 *                                  change: a snapshot that it has not seen lies at r or below
 *   a change in MariaDB            2p + 2 for both, as a whole transaction may have one position
 *   no position                    0
 */

export interface Sequences {
  readonly removal: number
  readonly row: number
}

/** A database change that is this much later than another one cannot precede it in the log. */
const CHANGE_TIME_MARGIN_MS = 60_000

export class LogPositions {
  /** The position of the latest snapshot, and how far the stream had come before it. */
  #snapshot = { position: -1, streamed: -1 }
  /** The last commit before the first change, unless a snapshot came first. */
  #resumed: number | undefined
  /** How far the stream has come, in the order of commits. */
  #streamed = -1
  /** The furthest event, and the latest time of a change up to then. */
  #furthest = { position: -1, timeMs: 0 }

  constructor (private readonly table: string, private readonly warn: (message: string) => void) {}

  /** @param given the result of the option `position`. @throws ValueError */
  sequencesOf ({ op, source }: ChangeEvent, given?: number | null): Sequences {
    const position = given === undefined ? positionOf(source) : given
    if (position === null || (op === 'r' && Number.isNaN(position))) return { removal: 0, row: 0 }
    if (!isCount(position) || !isCount(position * 2 + 2)) {
      throw new ValueError(
        `an event of ${this.table} has the unusable log position ${describe(position)}. Pass ` +
          'the option `position`'
      )
    }
    const own = { removal: position * 2 + 1, row: position * 2 + 2 }
    if (given !== undefined) return own
    const [lastCommit] = sequenceOf(source)
    const reached = Math.max(position, lastCommit || 0)
    // The first transaction after a start names no commit before it, and may have begun long ago.
    const isOrdered = op === 'r' ? source['snapshot'] !== 'incremental' : !Number.isNaN(lastCommit)
    if (isOrdered) this.#assertOrder(reached, source)
    if (op === 'r') {
      if (position > this.#snapshot.position) this.#beginSnapshot(position)
      return { removal: own.removal, row: own.removal }
    }
    this.#streamed = Math.max(this.#streamed, reached)
    if (lastCommit && this.#snapshot.position < 0) this.#resumed ??= lastCommit
    const lowerBound = Math.max(
      reached > this.#snapshot.streamed ? this.#snapshot.position : -1,
      this.#resumed !== undefined && reached >= this.#resumed ? this.#resumed : -1
    )
    if (position < lowerBound) return { removal: lowerBound * 2 + 1, row: lowerBound * 2 + 1 }
    return isMariaDb(source) ? { removal: own.row, row: own.row } : own
  }

  #beginSnapshot (position: number): void {
    if (this.#snapshot.position >= 0 || (this.#streamed >= 0 && this.#streamed <= position)) {
      this.warn(
        `${this.table} has a new snapshot, which does not list deleted rows. If Debezium has ` +
          'missed changes, load the snapshot into a new cache'
      )
    }
    this.#snapshot = { position, streamed: this.#streamed }
  }

  /**
   * Detects a log that has started over. A repeated or reordered event has both a lower position
   * and an earlier time, but an event of a new log has a later time.
   */
  #assertOrder (position: number, source: Fields): void {
    const timeMs = Number(source['ts_ms'] ?? NaN)
    const furthest = this.#furthest
    if (position >= furthest.position) {
      if (timeMs >= 0) this.#furthest = { position, timeMs: Math.max(timeMs, furthest.timeMs) }
    } else if (timeMs > furthest.timeMs + CHANGE_TIME_MARGIN_MS) {
      throw new ValueError(
        `the log of ${this.table} went back from ${furthest.position} to ${position}, as ` +
          'after a restore or failover, so old values would win. Load a snapshot into a new ' +
          'cache'
      )
    }
  }
}

/** NaN if the source has none. */
function positionOf (source: Fields): number {
  const { lsn, file, pos, row } = source
  // A row of an incremental snapshot has no lsn of its own.
  if (typeof file !== 'string') return Number(lsn ?? sequenceOf(source)[1])
  // Each row takes at least one byte, so the result stays below the next position. MariaDB numbers
  // the rows of each statement from 0 under a single position.
  const offset = isMariaDb(source) ? 0 : Number(row ?? 0)
  return Number(/\d+$/.exec(file)?.[0]) * 2 ** 32 + Number(pos ?? NaN) + offset
}

/**
 * For PostgreSQL: the position of the previous commit, and the current position. NaN stands for
 * null.
 */
function sequenceOf ({ sequence }: Fields): number[] {
  return typeof sequence === 'string' ? sequence.match(/\d+|null/g)?.map(Number) ?? [] : []
}

/** The connector for MySQL reads MariaDB too, whose GTIDs are three numbers. */
function isMariaDb ({ connector, gtid }: Fields): boolean {
  return connector === 'mariadb' || (typeof gtid === 'string' && /^\d+-\d+-\d+$/.test(gtid))
}
