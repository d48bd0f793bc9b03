/**
 * Finds the change event in the value of a Debezium message. Only messages that are known to carry
 * no row are skipped. Any other form is refused by name, so that no stream is dropped silently.
 */
import { messageOf } from '../../engine/base/thrown.js'
import type { Fields } from '../../engine/base/values.js'
import { describe, isBytes, isPlainObject } from '../../engine/checks/plain.js'
import { ValueError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import { parseJson } from '../files/numbers.js'
import type { ConnectSchema } from './debezium-values.js'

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
      ...Object.fromEntries(['before', 'after', 'source'].map(it => [it, unwrapAvroRecord(value[it])]))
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
  return Object.fromEntries(Object.entries(value).map(([name, it]) => [name, toPlainValue(it, depth - 1)]))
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
