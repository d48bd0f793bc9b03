/**
 * Converts numbers, bytes and event times between values and text.
 *
 * JavaScript silently rounds numbers to 53 bits, which could turn two ids into one. So a number
 * that would not survive the round trip is kept as text (SPEC I1).
 */
import type { Fields, Value } from '../../engine/base/values.js'

/** Longer numbers have more digits than a double can be printed with. */
const MOST_CHARS = 100
/** Every number that may be rounded matches this, and most lines do not. */
const MAY_BE_ROUNDED = /\d(?:[\d.]{15}|[eE][+-]?\d{3})/

/**
 * Whether a number survives parsing: an integer must be safe, and any other number must match a
 * double in all its digits.
 * @param text a JSON number
 */
export function readsBack (text: string): boolean {
  const number = Number(text)
  if (!MAY_BE_ROUNDED.test(text)) return true
  if (text.length > MOST_CHARS) return false
  if (/^-?\d+$/.test(text)) return Number.isSafeInteger(number)
  const digits = digitsOf(text)
  if (digits === digitsOf(String(number))) return true
  // A double may be printed with more digits than it needs. A large whole one reads as an id.
  return digits !== '' && Math.abs(number) <= Number.MAX_SAFE_INTEGER &&
    digits === digitsOf(number.toPrecision(digits.length))
}

/** The significant digits. */
function digitsOf (text: string): string {
  return text.replace(/e.*|[-.]/gi, '').replace(/^0+|0+$/g, '')
}

/** A dump prints doubles as JavaScript does, including large whole ones. */
export function readsBackInDump (text: string): boolean {
  return String(Number(text)) === text || readsBack(text)
}

/** Numbers that are not exact become text. @throws SyntaxError; RangeError for deep nesting */
export function parseJson (json: string, isExact = readsBack): unknown {
  return MAY_BE_ROUNDED.test(json) ? parseWithTexts(json, isExact) : JSON.parse(json)
}

export function parseWithTexts (json: string, staysNumber: (text: string) => boolean): unknown {
  return JSON.parse(
    json,
    (_, value: unknown, { source = '' }: { source?: string } = {}) =>
      typeof value === 'number' && !staysNumber(source) ? source : value
  )
}

/** A large whole number gets an exponent. Its digits alone would be read back as an id. */
export function textOfNumber (number: number): string {
  return Math.abs(number) > Number.MAX_SAFE_INTEGER ? number.toExponential() : String(number)
}

/*
 * Fields as JSON. Bytes become `{"base64": "..."}`. Names are sorted, so that equal records give
 * equal text.
 */

export type JsonValue = null | boolean | number | string | readonly JsonValue[] | {
  readonly [name: string]: JsonValue
}

export function jsonFields (fields: Fields): { readonly [name: string]: JsonValue } {
  return Object.fromEntries(
    Object.keys(fields).sort().map(name => [name, jsonValue(fields[name] ?? null)])
  )
}

function jsonValue (value: Value): JsonValue {
  if (typeof value !== 'object' || value === null) return value
  if (value instanceof Uint8Array) return { base64: Buffer.from(value).toString('base64') }
  if (Array.isArray(value)) return (value as readonly Value[]).map(jsonValue)
  return jsonFields(value as Fields)
}

/** The inverse of `jsonFields`. An object with only a valid `base64` property is read as bytes. */
export function fieldsOfJson (fields: Fields, depth: number): Fields {
  return Object.fromEntries(
    Object.entries(fields).map(([name, value]) => [name, valueOfJson(value, depth)])
  )
}

/** @param depth deeper values are left unchanged, and the cache rejects them */
export function valueOfJson (value: Value, depth: number): Value {
  if (typeof value !== 'object' || value === null || depth < 0) return value
  if (Array.isArray(value)) return (value as Value[]).map(item => valueOfJson(item, depth - 1))
  const { base64, ...others } = value as Fields
  if (typeof base64 === 'string' && Object.keys(others).length === 0) {
    const bytes = Buffer.from(base64, 'base64')
    if (bytes.toString('base64') === base64) return new Uint8Array(bytes)
  }
  return fieldsOfJson(value as Fields, depth - 1)
}

/**
 * Event times that need no format, as milliseconds since 1970, to the microsecond (SPEC I2).
 *
 *   ISO 8601 and SQL   '2010-12-01T08:26:00.5+01:00', '2010-12-01 8:26', '2010/12/01',
 *                      '20101201T082600Z'. The name of a zone may follow its offset, as Go (' CET')
 *                      and Java ('[Europe/Paris]') print it
 *   mail and HTTP      'Wed, 01 Dec 2010 08:26:00 GMT', '1 Dec 2010'
 *   a number           of seconds, milliseconds, microseconds or nanoseconds since 1970, if that
 *                      falls between 1980 and 2100. Dates written as digits and the serial numbers
 *                      of spreadsheets lie outside
 */
const CLOCK = String.raw`(\d\d?)(:\d\d(?::\d\d(?:[.,]\d{1,9})?)?)`
const ZONE = String
  .raw`(Z|UTC|GMT|[+-]\d\d(?::?\d\d)?)(?:(?<=\d) (?:[a-z]{2,5}|[+-]\d{2,4})|\[[\w/+-]+\])?`
const ISO = new RegExp(
  String.raw`^(\d{4})[-/](\d\d?)[-/](\d\d?)(?:[T ]${CLOCK}(?: ?${ZONE})?)?$`,
  'i'
)
const BASIC = /^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)/i
const MAIL = /^(?:[a-z]{3}, )?(\d\d?) ([a-z]{3}) (\d{4})/i
const MONTHS = 'jan feb mar apr may jun jul aug sep oct nov dec'.split(' ')
const [EARLIEST_COUNT_MS, LATEST_COUNT_MS] = [Date.UTC(1980, 0), Date.UTC(2100, 0)]

/** Reads a number or a numeric string. Anything else gives NaN. */
export function countOf (value: unknown): number {
  const isText = typeof value === 'string' && /^\d+(?:\.\d+(?:e\+?\d\d?)?)?$/i.test(value.trim())
  return isText || typeof value === 'number' ? Number(value) : NaN
}

/**
 * @param zone applies to a time without an offset. Default: UTC
 * @returns undefined if the value is not a time from 1970 on, or a clock change in the zone skips
 *   or repeats it
 */
export function parseEventTime (value: unknown, zone?: string): number | undefined {
  const count = countOf(value)
  if (typeof value !== 'string' || !Number.isNaN(count)) {
    return [count * 1000, count, count / 1000, count / 1e6]
      .find(ms => ms >= EARLIEST_COUNT_MS && ms < LATEST_COUNT_MS)
  }
  const text = value.trim().replace(BASIC, '$1-$2-$3T$4:$5:$6').replace(
    MAIL,
    (_, day: string, month: string, year: string) =>
      `${year}-${MONTHS.indexOf(month.toLowerCase()) + 1}-${day}`
  )
  const [, year, month = '', day = '', hour = '0', rest = ':00', offset] = ISO.exec(text) ?? []
  const [mm, dd, hh] = [month, day, hour].map(digits => digits.padStart(2, '0'))
  const local = `${year}-${mm}-${dd}T${hh}${rest}`
  try {
    const { epochMilliseconds: ms, epochNanoseconds: ns } =
      offset === undefined && zone !== undefined
        ? Temporal.ZonedDateTime.from(`${local}[${zone}]`, { disambiguation: 'reject' })
        : Temporal.Instant.from(local + (offset?.replace(/UTC|GMT/i, 'Z') ?? 'Z'))
    return ms < 0 ? undefined : ms + Number(ns / 1000n % 1000n) / 1000
  } catch {
    return undefined
  }
}
