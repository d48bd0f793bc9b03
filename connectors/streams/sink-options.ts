/** The options of a sink, and their checks. */
import { describe } from '../../engine/checks/plain.js'
import { ConfigError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import type { PutOptions } from '../../node/cache/write-options.js'
import type { DeadLetters } from '../../pubsub/handling/handle-options.js'
import { assertOneOf, knownOptions } from '../common/options.js'
import { eventsByColumns, onFailedOf, type OnFailedEvent,
  type SinkColumns } from './sink-choices.js'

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
   * Attempts for an event that fails with a `retryable` error, from 1 up. Each has `timeoutMs`.
   * Default: no limit.
   */
  readonly attempts?: number
  /**
   * For an event that is refused, or fails and is not retried. Default 'fail'.
   *
   *   'fail'       the sink ends with the error. It puts the events that it has taken first, unless
   *                the error is `retryable`
   *   'skip'       it is counted, where it can never be written: for a TypeError, VALUE_REFUSED,
   *                LIMIT_EXCEEDED, FIELD_KIND or EVENT_TOO_OLD. Else as 'fail'
   *   a cache      as 'skip', and that takes `{ reason, code, event }` under a key of its own
   *   a function   is told; the error says whether the event may stand. A promise that it returns
   *                is awaited, and takes room as a put does. Where it throws, as 'fail'. It must
   *                not await `flush`, which waits for it
   */
  readonly onFailed?: OnFailedEvent | 'fail' | 'skip' | DeadLetters
  /** Makes the sink take plain rows in the place of events. */
  readonly columns?: SinkColumns
}

/** Those of put are left to the cache. @throws TypeError, ConfigError */
export function checkSinkOptions (options: SinkOptions) {
  const given = knownOptions(options, ['ack', 'timeoutMs', 'ttlMs', 'ifForgotten', 'overload',
    'maxInFlight', 'maxWaiting', 'attempts', 'onFailed', 'columns'], 'Sink')
  const {
    overload = 'wait',
    maxInFlight = limits.maxUnconfirmedRows,
    maxWaiting = overload === 'coalesce' ? limits.maxWaitingEvents : 1,
    onFailed: choice = 'fail',
    columns,
    attempts,
    ...ofPut
  } = given
  assertOneOf('overload', overload, OVERLOADS)
  if (maxWaiting !== 1 && overload !== 'coalesce') {
    throw new ConfigError(`maxWaiting needs the overload 'coalesce', and that is '${overload}'`)
  }
  for (const [name, count] of Object.entries({ maxInFlight, maxWaiting })) {
    if (Number.isSafeInteger(count) && count >= 1) continue
    throw new ConfigError(`${name} must be an integer from 1 up, got ${describe(count)}`)
  }
  const [onFailed, eventOf] = [onFailedOf(choice), columns && eventsByColumns(columns)]
  const maxBytesInFlight = given.maxInFlight === undefined ? limits.maxEventBytesInFlight : Infinity
  return { overload, maxInFlight, maxBytesInFlight, maxWaiting, attempts, onFailed, eventOf, ofPut }
}
