/**
 * The event time a row states, as milliseconds since 1970, to the microsecond (SPEC I2).
 *
 *   ISO 8601, and SQL       '2010-12-01T08:26:00.5+01:00', '2010-12-01 08:26', '2010-12-01',
 *                           '20101201T082600Z', '2010/12/01 08:26:00'. Without a zone it is UTC,
 *                           wherever this runs
 *   its zone                'Z', ' UTC', '+01', ' +0100', '+01:00'; behind an offset its name may
 *                           follow, as Go (' CET') and Java ('[Europe/Paris]') print it
 *   mail and HTTP           'Wed, 01 Dec 2010 08:26:00 GMT'
 *   a number, as text too   seconds below 1e11 (they reach to the year 5138), milliseconds from
 *                           there on (they start in March 1973), microseconds from 1e14,
 *                           nanoseconds from 1e17
 *
 * So '20101201' is a count of seconds, not a date. Forms that can be read in two ways are refused,
 * as '01/12/2010' and a zone that has only a name. So are times before 1970 and after 9999.
 */
const CLOCK = String.raw`(\d\d):(\d\d)(?::(\d\d)(?:[.,](\d{1,9}))?)?`
const OFFSET = String.raw`([+-]\d\d(?::?\d\d)?)(?: [a-z]{2,5}| [+-]\d{2,4}|\[[\w/+-]+\])?`
const UTC = String.raw`Z(?:\[[\w/+-]+\])?|UTC|GMT`
const ISO = new RegExp(
  String.raw`^(\d{4})[-/](\d\d)[-/](\d\d)(?:[T ]${CLOCK}(?: ?(?:${UTC}|${OFFSET}))?)?$`,
  'i'
)
const BASIC = /^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)/i
const MAIL = /^(?:[a-z]{3}, )?(\d\d?) ([a-z]{3}) (\d{4}) /i
const MONTHS = 'jan feb mar apr may jun jul aug sep oct nov dec'.split(' ')
const NUMBER = /^\d+(\.\d+(e\+?\d\d?)?)?$/i

const MAX_TIME_MS = Date.UTC(9999, 11, 31, 23, 59, 59, 999)

/** undefined when the value is no time. */
export function parseEventTime (value: unknown): number | undefined {
  const timeMs = typeof value === 'number'
    ? fromNumber(value)
    : typeof value === 'string'
    ? fromText(value.trim())
    : undefined
  return timeMs !== undefined && timeMs >= 0 && timeMs <= MAX_TIME_MS ? timeMs : undefined
}

function fromNumber (value: number): number | undefined {
  if (value < 1e11) return value * 1000
  if (value < 1e14) return value
  return value < 1e17 ? value / 1000 : value < 1e20 ? value / 1e6 : undefined
}

function fromText (text: string): number | undefined {
  if (NUMBER.test(text)) return fromNumber(Number(text))
  const match = ISO.exec(asIso(text))
  if (match === null) return undefined
  const [year, month, day, hour, minute, second] = match.slice(1, 7).map(digits =>
    Number(digits ?? 0)
  ) as [number, number, number, number, number, number]
  // Date.UTC would carry these over into the next unit: February 30 into March; and 99 into 1999.
  if (
    year < 100 || month < 1 || month > 12 || day < 1 || day > daysIn(year, month) || hour > 23 ||
    minute > 59 ||
    second > 59
  ) return undefined
  const microseconds = Number((match[7] ?? '').slice(0, 6).padEnd(6, '0'))
  const offsetMinutes = fromOffset(match[8])
  return offsetMinutes === undefined
    ? undefined
    : Date.UTC(year, month - 1, day, hour, minute - offsetMinutes, second) + microseconds / 1000
}

function asIso (text: string): string {
  const twoDigits = (number: number | string): string => String(number).padStart(2, '0')
  return text.replace(BASIC, '$1-$2-$3T$4:$5:$6').replace(
    MAIL,
    (_, day: string, month: string, year: string) =>
      `${year}-${twoDigits(MONTHS.indexOf(month.toLowerCase()) + 1)}-${twoDigits(day)} `
  )
}

function daysIn (year: number, month: number): number {
  return new Date(Date.UTC(year, month, 0)).getUTCDate()
}

/** Minutes east of UTC. */
function fromOffset (offset = '+00'): number | undefined {
  const hours = Number(offset.slice(1, 3))
  const minutes = offset.length > 3 ? Number(offset.slice(-2)) : 0
  if (hours > 23 || minutes > 59) return undefined
  return (offset.startsWith('-') ? -1 : 1) * (hours * 60 + minutes)
}
