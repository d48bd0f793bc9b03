/** Decodes the values of a row as the schema of its Debezium message says. */
import { isDeepStrictEqual } from 'node:util'
import type { Fields, Value } from '../../engine/base/values.js'
import { isBytes, isPlainObject } from '../../engine/checks/plain.js'
import { readsBack } from '../files/numbers.js'

/** A schema of Kafka Connect, as its JSON converter writes it. */
export interface ConnectSchema {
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
