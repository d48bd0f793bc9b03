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
