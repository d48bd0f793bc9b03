/** The events and the options of a sink, and their checks. */
import type { Fields } from '../../engine/base/values.js'
import { assertKnown, readOptions } from '../../engine/checks/known.js'
import { describe } from '../../engine/checks/plain.js'
import { ConfigError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import type { Row } from '../../engine/row/row.js'
import type { PutParts } from '../../node/cache/put-parts.js'
import type { PutOptions } from '../../node/cache/write-options.js'

/** One put. */
export interface SinkEvent {
  readonly key: string
  readonly fields: Fields
  /**
   * As that of put. Default: the time at which the event leaves the sink. So one that has waited
   * wins over a delete, or an event time, of the meantime.
   */
  readonly at?: Date | number | undefined
}

const OVERLOADS = ['wait', 'coalesce', 'sample'] as const
export type Overload = typeof OVERLOADS[number]

export interface SinkOptions extends Omit<PutOptions, 'at' | 'signal'> {
  /**
   * For an event that finds no room on the way to the cache. Default 'wait'.
   *
   *   'wait'       the stream is pushed back
   *   'coalesce'   it is kept, and of events with one key and one list of names only the latest is
   *                put. The stream is pushed back once `maxWaiting` events, or 64 MiB, are kept
   *   'sample'     it is dropped, even if it is the last one of its key. Nothing waits for room
   *
   * A stream that is pushed back buffers without a bound where its source writes all the same.
   */
  readonly overload?: Overload
  /** Events put and not acknowledged, from 1 up. Default 8,192, or 2 MiB of keys and values. */
  readonly maxInFlight?: number
  /** Events that 'coalesce' keeps, from 1 up. Default 131,072. */
  readonly maxWaiting?: number
  /**
   * Is told of each event that is refused or fails; the error says whether the event may stand. A
   * promise that it returns is awaited, and takes room as a put does. Where it throws, is not
   * given, or the cache is closed, the sink ends with the error. It puts the events that it has
   * taken first, unless the error is `retryable`.
   */
  readonly onFailed?: (error: Error & { readonly code?: string }, event: SinkEvent) => unknown
}

const KNOWN: ReadonlySet<string> = new Set<keyof SinkOptions>(['ack', 'timeoutMs', 'ttlMs',
  'ifForgotten', 'overload', 'maxInFlight', 'maxWaiting', 'onFailed'])
const OF_EVENT: ReadonlySet<string> = new Set<keyof SinkEvent>(['key', 'fields', 'at'])

/** Those of put are left to the cache. @throws TypeError, ConfigError */
export function checkSinkOptions (options: SinkOptions) {
  assertKnown(options, KNOWN, 'Sink')
  const given = readOptions(options, KNOWN)
  const {
    overload = 'wait',
    maxInFlight = limits.maxUnconfirmedRows,
    maxWaiting = overload === 'coalesce' ? limits.maxWaitingEvents : 1,
    onFailed,
    ...ofPut
  } = given
  if (!OVERLOADS.includes(overload)) {
    throw new ConfigError(`overload must be ${OVERLOADS.join(', or ')}, got ${describe(overload)}`)
  }
  if (maxWaiting !== 1 && overload !== 'coalesce') {
    throw new ConfigError(`maxWaiting needs the overload 'coalesce', and that is '${overload}'`)
  }
  for (const [name, count] of Object.entries({ maxInFlight, maxWaiting })) {
    if (Number.isSafeInteger(count) && count >= 1) continue
    throw new ConfigError(`${name} must be an integer from 1 up, got ${describe(count)}`)
  }
  if (onFailed !== undefined && typeof onFailed !== 'function') {
    throw new TypeError(`onFailed must be a function, got ${describe(onFailed)}`)
  }
  const maxBytesInFlight = given.maxInFlight === undefined ? limits.maxEventBytesInFlight : Infinity
  return { overload, maxInFlight, maxBytesInFlight, maxWaiting, onFailed, ofPut }
}

/** It shares nothing with the object of its source. */
export interface CheckedEvent {
  readonly key: string
  readonly row: Row
  /** Of its event time, in microseconds since 1970. */
  readonly version: number | undefined
  readonly atMs: number | undefined
}

/** Before it may take another one's place. @throws as put does for its arguments */
export function checkEvent (event: SinkEvent, parts: PutParts): CheckedEvent {
  if (typeof event !== 'object' || event === null || !('key' in event)) {
    throw new TypeError(`a Sink takes { key, fields, at? }, got ${describe(event)}`)
  }
  assertKnown(event, OF_EVENT, 'an event of a Sink')
  const { key, fields, at } = event
  const row = parts.check(key, fields)
  return at === undefined
    ? { key, row, version: undefined, atMs: undefined }
    : { key, row, version: parts.versionAt(at), atMs: Number(at) }
}
