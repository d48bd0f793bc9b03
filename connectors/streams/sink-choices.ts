/** The options that are converted to functions: `columns` and `onFailed`. */
import { randomUUID } from 'node:crypto'
import { errorCodeOf, messageOf } from '../../engine/base/thrown.js'
import { assertMethods } from '../../engine/checks/has-calls.js'
import { describe, isPlainObject } from '../../engine/checks/plain.js'
import { MillpondError, ValueError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import { checkName } from '../../engine/base/values.js'
import { checkPosition } from '../../node/cache/source-position.js'
import type { DeadLetters } from '../../pubsub/handling/handle-options.js'
import { assertOneOf, knownOptions } from '../common/options.js'
import { timeReader, type TimeOptions } from '../files/time-formats.js'
import type { SinkEvent } from './sink-events.js'

const NEVER_WRITTEN: ReadonlySet<string> = new Set(['VALUE_REFUSED', 'LIMIT_EXCEEDED', 'FIELD_KIND',
  'EVENT_TOO_OLD'])

/** How a plain row becomes an event. */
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
  /** The name of a counter. Each row then adds to it, and none of its columns is stored. */
  readonly increment?: string
  /** The column of the amount to add. Default: each row adds 1. */
  readonly by?: string
  /** The column of the id of an increment, which is a string or a safe integer. */
  readonly id?: string
  /** The source position of an increment, or of a put with `at`. */
  readonly position?: PositionColumns
}

interface PositionColumns {
  /** The name of the log, such as a topic. It is no column. */
  readonly source: string
  /** The column of the partition, which is not stored as a field. Default: partition 0. */
  readonly partition?: string
  /** The column of the offset, which is not stored as a field. */
  readonly offset: string
}

const EXCLUSIVE = [['id', 'position'], ['sequence', 'increment'], ['sequence', 'position']] as const

export type OnFailedEvent = (error: Error & { readonly code?: string }, event: SinkEvent) => unknown

/**
 * @returns a function that converts a row to an event, and may throw TypeError or ValueError
 * @throws TypeError
 */
export function eventsByColumns (given: SinkColumns): (row: unknown) => SinkEvent {
  const columns = checkColumns(given)
  const { increment, by, id, position } = columns
  const timeOf = timeReader(columns)
  const unstored = [columns.key, columns.sequence, position?.partition, position?.offset]
    .filter(column => column !== undefined)
  return row => {
    if (!isPlainObject(row)) throw new TypeError(`this Sink takes rows, got ${describe(row)}`)
    // The checks of an event refuse null. They would take undefined as a request for a default.
    const cell = (column: string): unknown => row[column] ?? null
    let fields = unstored.reduce<object>(without, row)
    const event: Record<string, unknown> = { key: textOf(row[columns.key]) }
    if (columns.at !== undefined) {
      const time = cell(columns.at)
      const at = time instanceof Date ? time : timeOf(time)
      if (typeof at === 'string') {
        throw new ValueError(`column ${columns.at} is not an event time: ${at}`)
      }
      if (time instanceof Date) fields = without(fields, columns.at)
      event['at'] = at
    }
    if (increment === undefined) event['fields'] = fields
    else event['increment'] = increment
    if (columns.sequence !== undefined) event['sequence'] = cell(columns.sequence)
    if (by !== undefined) event['by'] = cell(by)
    if (id !== undefined) event['id'] = textOf(cell(id))
    if (position !== undefined) {
      const { source, partition, offset } = position
      event['position'] = {
        source,
        partition: partition === undefined ? 0 : cell(partition),
        offset: cell(offset)
      }
    }
    return event as unknown as SinkEvent
  }
}

function without (row: object, column: string): object {
  const { [column]: _, ...others } = row as Record<string, unknown>
  return others
}

function textOf (id: unknown): unknown {
  return Number.isSafeInteger(id) ? `${id as number}` : id
}

/** @returns a copy. @throws TypeError, ValueError, LimitError */
function checkColumns (given: SinkColumns): SinkColumns {
  const columns = knownOptions(given, ['key', 'at', 'atFormat', 'atZone', 'sequence', 'increment',
    'by', 'id', 'position'], 'columns')
  const { position: positionGiven, ...named } = columns
  assertStrings({ key: undefined, ...named as object }, 'columns')
  for (const [a, b] of EXCLUSIVE) {
    if (columns[a] === undefined || columns[b] === undefined) continue
    throw new TypeError(`columns has both \`${a}\` and \`${b}\`. Set only one of them`)
  }
  if (columns.increment !== undefined) checkName(columns.increment, limits)
  for (const name of columns.increment === undefined ? ['by', 'id'] as const : []) {
    if (columns[name] !== undefined) throw new TypeError(`columns.${name} needs columns.increment`)
  }
  if (positionGiven === undefined) return columns
  if (columns.increment === undefined && columns.at === undefined) {
    throw new TypeError('columns.position needs columns.increment or columns.at')
  }
  const where = 'columns.position'
  const position = knownOptions(positionGiven, ['source', 'partition', 'offset'], where)
  assertStrings({ source: undefined, offset: undefined, ...position as object }, where)
  checkPosition({ source: position.source, offset: 0 }, limits)
  return { ...columns, position }
}

function assertStrings (options: object, where: string): void {
  for (const [name, given] of Object.entries(options)) {
    if (typeof given === 'string') continue
    throw new TypeError(`${where}.${name} must be a string, got ${describe(given)}`)
  }
}

/** Only an event that can never be written is skipped. @throws TypeError, ConfigError */
export function onFailedOf (
  given: OnFailedEvent | 'fail' | 'skip' | DeadLetters
): OnFailedEvent | undefined {
  if (typeof given === 'function') return given
  if (typeof given === 'string') assertOneOf('onFailed', given, ['fail', 'skip'])
  else assertMethods('onFailed', given, ['replace'])
  if (given === 'fail') return undefined
  return (error, event) => {
    if (error instanceof MillpondError && !NEVER_WRITTEN.has(error.code)) throw error
    if (given === 'skip') return undefined
    const reason = messageOf(error).toWellFormed()
    const letter = { reason, code: errorCodeOf(error), event: textOfEvent(event) }
    // Use a random key: the event may have none, and two events of one key need two dead letters.
    return given.replace(randomUUID(), letter)
  }
}

/** The event as truncated JSON, or a description if it cannot be serialized. */
function textOfEvent (event: unknown): string {
  try {
    return JSON.stringify(event).slice(0, limits.maxEntryBytes / 4).toWellFormed()
  } catch {
    return describe(event)
  }
}
