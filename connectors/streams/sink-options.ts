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
   * What to do with an event when `maxInFlight` is reached.
   *
   * - 'wait' (default): apply backpressure.
   * - 'coalesce': queue it, and keep only the latest of the events with the same key and field
   *   names. Backpressure starts at `maxWaiting` events or 64 MiB.
   * - 'sample': drop it, even if it is the last event of its key. Nothing waits.
   *
   * If the source ignores backpressure, the stream buffers without limit.
   */
  readonly overload?: Overload
  /** The most unacknowledged events, from 1 up. Default: 8,192, or 2 MiB of keys and values. */
  readonly maxInFlight?: number
  /** The most events that 'coalesce' queues, from 1 up. Default: 131,072. */
  readonly maxWaiting?: number
  /**
   * Attempts for an event that fails with a `retryable` error, from 1 up. Each has `timeoutMs`.
   * Default: no limit.
   */
  readonly attempts?: number
  /**
   * What to do with an event that is refused, or fails and is not retried.
   *
   * - 'fail' (default): end the sink with the error. Events that it has already accepted are
   *   written first, unless the error is `retryable`.
   * - 'skip': count and skip an event that can never be written (TypeError, VALUE_REFUSED,
   *   LIMIT_EXCEEDED, FIELD_KIND or EVENT_TOO_OLD). Other errors act as with 'fail'.
   * - A cache: as 'skip', and write `{ reason, code, event }` to that cache under a new key.
   * - A function: call it. The error's `changed` says whether the event may have been written. A
   *   returned promise is awaited, and counts toward `maxInFlight`. If it throws, the sink acts as
   *   with 'fail'. It must not await `flush`, which waits for it.
   */
  readonly onFailed?: OnFailedEvent | 'fail' | 'skip' | DeadLetters
  /** Makes the sink accept plain rows instead of events. */
  readonly columns?: SinkColumns
}

/** The options of `put` are validated by the cache. @throws TypeError, ConfigError */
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
    throw new ConfigError(
      `maxWaiting applies only to overload: 'coalesce', but overload is '${overload}'`
    )
  }
  for (const [name, count] of Object.entries({ maxInFlight, maxWaiting })) {
    if (Number.isSafeInteger(count) && count >= 1) continue
    throw new ConfigError(`${name} must be an integer from 1 up, got ${describe(count)}`)
  }
  const [onFailed, eventOf] = [onFailedOf(choice), columns && eventsByColumns(columns)]
  const maxBytesInFlight = given.maxInFlight === undefined ? limits.maxEventBytesInFlight : Infinity
  return { overload, maxInFlight, maxBytesInFlight, maxWaiting, attempts, onFailed, eventOf, ofPut }
}
