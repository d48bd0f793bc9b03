/** Event times in a format and zone that the user names. Only this file imports luxon. */
import { DateTime, FixedOffsetZone } from 'luxon'
import { messageOf } from '../../engine/base/thrown.js'
import { describe } from '../../engine/checks/arguments.js'
import { ConfigError } from '../../engine/errors.js'
import { countOf, parseEventTime } from './values.js'

export interface TimeOptions {
  /**
   * The format of event times: a Luxon pattern such as 'd/M/yyyy H:mm', 'excel' for the serial
   * numbers of spreadsheets, or 'unix' or 'unix-ms' for any Unix time. Default: ISO 8601, or a Unix
   * time from 1980 on.
   */
  readonly atFormat?: string
  /** The zone of times that have none, such as 'Europe/Berlin' or '+01:00'. Default: UTC. */
  readonly atZone?: string
}

const UNIT_MS = new Map([['unix', 1000], ['unix-ms', 1]])
/** Spreadsheets count days, and this one is 1970-01-01. */
const EXCEL_1970 = 25_569
/** Marks a time that has no offset of its own. It never enters the result. */
const NO_ZONE = FixedOffsetZone.instance(1)

/**
 * @returns a function that returns milliseconds since 1970, or the reason why it cannot
 * @throws ConfigError
 */
export function timeReader (
  { atFormat, atZone }: TimeOptions
): (value: unknown) => number | string {
  if (atZone !== undefined && parseEventTime('2000-01-15 12:00', atZone) === undefined) {
    throw new ConfigError(`--at-zone ${describe(atZone)}: give a zone such as Europe/Berlin`)
  }
  const unitMs = UNIT_MS.get(atFormat ?? '')
  const toIso = atFormat === undefined || unitMs ? (value: unknown) => value : isoOf(atFormat)
  return value => {
    const ms = unitMs ? countOf(value) * unitMs : parseEventTime(toIso(value), atZone)
    if (ms !== undefined && ms >= 0) return ms
    const why = atZone !== undefined && !unitMs && parseEventTime(toIso(value)) !== undefined
      ? `is skipped or repeated by a clock change in ${atZone}: write it with its offset`
      : atFormat === undefined
      ? 'is neither ISO 8601 nor a Unix timestamp between 1980 and 2099: give --at-format, ' +
        "such as 'd/M/yyyy H:mm', yyyyMMdd, excel or unix"
      : `does not match --at-format ${describe(atFormat)}, or is before 1970`
    return `${describe(value)} ${why}`
  }
}

function isoOf (format: string): (value: unknown) => string | null {
  if (format === 'excel') {
    return value => {
      // Days have about ten decimals, which is less than a millisecond.
      const ms = Math.round((countOf(value) - EXCEL_1970) * 86_400_000)
      return DateTime.fromMillis(ms, { zone: 'utc' }).toISO({ includeOffset: false })
    }
  }
  const refuse = (advice: string): never => {
    throw new ConfigError(`--at-format ${describe(format)}: ${advice}`)
  }
  // Luxon takes today's date for a part that is missing.
  if (![/y/, /[ML]/, /d/].every(part => part.test(format))) {
    refuse(
      'give excel, unix, unix-ms, or a pattern with the year (yyyy), month (M) and day (d), ' +
        "such as 'd/M/yyyy H:mm'"
    )
  }
  if (/[Hh][:.]?M/.test(format)) refuse('M is the month, and the minute is mm')
  const options = { zone: NO_ZONE, setZone: true, locale: 'en-US' }
  try {
    DateTime.fromFormat(DateTime.fromMillis(0, options).toFormat(format), format, options)
  } catch (error) {
    refuse(`${messageOf(error)}. With AM and PM, write 'h:mm a'`)
  }
  const parser = DateTime.buildFormatParser(format, options)
  return value => {
    if (typeof value !== 'string' && typeof value !== 'number') return null
    const time = DateTime.fromFormatParser(String(value).trim(), parser, options)
    return time.toISO({ includeOffset: time.zone !== NO_ZONE })
  }
}
