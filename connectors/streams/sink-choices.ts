/** The options of a sink that stand for a function: `columns`, and the words of `onFailed`. */
import { randomUUID } from 'node:crypto'
import { errorCodeOf, messageOf } from '../../engine/base/thrown.js'
import { assertCalls } from '../../engine/checks/has-calls.js'
import { describe, isPlainObject } from '../../engine/checks/plain.js'
import { MillpondError, ValueError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import type { Value } from '../../engine/base/values.js'
import type { DeadLetters } from '../../pubsub/handling/handle-options.js'
import { assertOneOf, knownOptions } from '../common/options.js'
import { timeReader, type TimeOptions } from '../files/time-formats.js'
import type { SinkEvent } from './sink-events.js'

const NEVER_WRITTEN: ReadonlySet<string> = new Set(['VALUE_REFUSED', 'LIMIT_EXCEEDED', 'FIELD_KIND',
  'EVENT_TOO_OLD'])

/** The columns in which a plain row has its key, and its event time or sequence number. */
export interface SinkColumns extends TimeOptions {
  /** The column of the key, which is a string or a safe integer. It is not stored as a field. */
  readonly key: string
  /**
   * The column of the event time: a Date, or a time as `millpond ingest --at` reads it. A Date is
   * not stored as a field.
   */
  readonly at?: string
  /**
   * The column of the sequence number, which makes all fields sequenced. It is not stored as a
   * field.
   */
  readonly sequence?: string
}

export type OnFailedEvent = (error: Error & { readonly code?: string }, event: SinkEvent) => unknown

/** @returns makes the event of a row; that throws TypeError, ValueError. @throws TypeError */
export function eventsByColumns (given: SinkColumns): (row: unknown) => SinkEvent {
  const columns = knownOptions(given, ['key', 'at', 'atFormat', 'atZone', 'sequence'], 'columns')
  for (const [name, column] of Object.entries({ key: undefined, ...columns as object })) {
    if (typeof column === 'string') continue
    throw new TypeError(`columns.${name} must be a string, got ${describe(column)}`)
  }
  if (columns.at !== undefined && columns.sequence !== undefined) {
    throw new TypeError('columns has both `at` and `sequence`. Set only one of them')
  }
  const timeOf = timeReader(columns)
  return row => {
    if (!isPlainObject(row)) throw new TypeError(`this Sink takes rows, got ${describe(row)}`)
    const { [columns.key]: id, ...fields } = row as Record<string, Value>
    const key = Number.isSafeInteger(id) ? `${id as number}` : id as string
    if (columns.sequence !== undefined) {
      const { [columns.sequence]: sequence = null, ...others } = fields
      return { key, fields: others, sequence: sequence as number }
    }
    if (columns.at === undefined) return { key, fields }
    const { [columns.at]: time = null, ...others } = fields
    if (time instanceof Date) return { key, fields: others, at: time }
    const at = timeOf(time)
    if (typeof at === 'number') return { key, fields, at }
    throw new ValueError(`column ${columns.at} is not an event time: ${at}`)
  }
}

/** Only an event that can never be written is passed over. @throws TypeError, ConfigError */
export function onFailedOf (
  given: OnFailedEvent | 'fail' | 'skip' | DeadLetters
): OnFailedEvent | undefined {
  if (typeof given === 'function') return given
  if (typeof given === 'string') assertOneOf('onFailed', given, ['fail', 'skip'])
  else assertCalls('onFailed', given, ['replace'])
  if (given === 'fail') return undefined
  return (error, event) => {
    if (error instanceof MillpondError && !NEVER_WRITTEN.has(error.code)) throw error
    if (given === 'skip') return undefined
    const reason = messageOf(error).toWellFormed()
    const letter = { reason, code: errorCodeOf(error), event: textOfEvent(event) }
    // The event may have no key, and two events of one key are two letters.
    return given.replace(randomUUID(), letter)
  }
}

/** JSON, as far as it has that form and fits into a field. */
function textOfEvent (event: unknown): string {
  try {
    return JSON.stringify(event).slice(0, limits.maxEntryBytes / 4).toWellFormed()
  } catch {
    return describe(event)
  }
}
