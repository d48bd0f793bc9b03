/**
 * A Writable that writes events to a cache (SPEC K11).
 *
 *   event --capacity--> in flight, with retries --> written, or failed
 *         --no capacity--> dropped ('sample'), or queued --capacity--> in flight
 *                                                 --a later event of its fields--> coalesced
 *
 *   open --end(), or an unhandled failure--> ending --nothing is left--> finish, or error
 *
 * Invariants:
 * - Each event that was written to the stream is in exactly one of the counts.
 * - No event is written before an earlier event of its key.
 * - A mark is committed once all events before it have finished, unless the sink has failed. Later
 *   events wait for that, except behind an unaligned mark. Marks are committed in order.
 */
import { randomUUID } from 'node:crypto'
import { Writable } from 'node:stream'
import { finished } from 'node:stream/promises'
import { asError, errorCodeOf, messageOf } from '../../engine/base/thrown.js'
import { checkName, type Fields } from '../../engine/base/values.js'
import { assertMethods, describe, isPlainObject } from '../../engine/checks/arguments.js'
import { assertInteger, assertOneOf, assertString,
  knownOptions } from '../../engine/checks/options.js'
import { ClosedError, ConfigError, MillpondError, ValueError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import type { Timer } from '../../engine/ports.js'
import { fieldsIn } from '../../engine/row/row.js'
import { TURN_BUDGET_MS } from '../../engine/time-slices.js'
import type { Cache } from '../../node/cache/cache.js'
import { putPartsOf, type PutParts } from '../../node/cache/internals.js'
import type { Schema } from '../../node/cache/schema.js'
import { checkPosition, IS_RETRIED, type IsRetried, type PutOptions,
  type RetriedOptions } from '../../node/cache/write-arguments.js'
import type { DeadLetters } from '../../pubsub/consumer/handle.js'
import { MIN_WRITE_RETRY_MS } from '../../replication/writes/outgoing-write.js'
import { partsOfCache, Retries, type StreamCallback } from '../common.js'
import { timeReader, type TimeOptions } from '../files/time-formats.js'
import { Mark, UnalignedMark } from '../mark.js'
import { checkEvent, CopyTimes, sendOther, SentEvents, WaitingEvents, type AcceptedEvent,
  type CheckedEvent, type Segment, type SinkEvent } from './sink-events.js'

/* The options that are converted to functions: `columns` and `onFailed`. */

const NEVER_WRITTEN: ReadonlySet<string> = new Set(['VALUE_REFUSED', 'LIMIT_EXCEEDED', 'FIELD_KIND',
  'EVENT_TOO_OLD'])

/** Whether the error lies in the event itself, so that no later attempt can write it. */
export function isNeverWritten (error: Error): boolean {
  return !(error instanceof MillpondError) || NEVER_WRITTEN.has(error.code)
}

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

type OnFailedEvent = (error: Error & { readonly code?: string }, event: SinkEvent) => unknown

/**
 * @returns a function that converts a row to an event, and may throw TypeError or ValueError
 * @throws TypeError
 */
function eventsByColumns (given: SinkColumns): (row: unknown) => SinkEvent {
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
  for (const [name, given] of Object.entries(options)) assertString(`${where}.${name}`, given)
}

/** Only an event that can never be written is skipped. @throws TypeError, ConfigError */
function onFailedOf (
  given: OnFailedEvent | 'fail' | 'skip' | DeadLetters
): OnFailedEvent | undefined {
  if (typeof given === 'function') return given
  if (typeof given === 'string') assertOneOf('onFailed', given, ['fail', 'skip'])
  else assertMethods('onFailed', given, ['replace'])
  if (given === 'fail') return undefined
  return (error, event) => {
    if (!isNeverWritten(error)) throw error
    if (given === 'skip') return undefined
    const reason = messageOf(error).toWellFormed()
    const letter = { reason, code: errorCodeOf(error), event: textOfEvent(event) }
    // Use a random key: the event may have none, and two events of one key need two dead letters.
    return given.replace(randomUUID(), letter)
  }
}

/** The event as truncated JSON, or a description if it cannot be serialized. */
export function textOfEvent (event: unknown): string {
  try {
    return JSON.stringify(event).slice(0, limits.maxEntryBytes / 4).toWellFormed()
  } catch {
    return describe(event)
  }
}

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

/**
 * The default number of events that a sink buffers under overload: about a second of a fast
 * stream.
 */
const MAX_WAITING_EVENTS = 131_072
/**
 * The default for the bytes that a sink has in flight. They pass a link of 1 MB/s within one
 * attempt.
 */
export const MAX_EVENT_BYTES_IN_FLIGHT = 2 * 1024 * 1024

/** The options of `put` are validated by the cache. @throws TypeError, ConfigError */
function checkSinkOptions (options: SinkOptions) {
  const given = knownOptions(options, ['ack', 'timeoutMs', 'ttlMs', 'ifForgotten', 'overload',
    'maxInFlight', 'maxWaiting', 'attempts', 'onFailed', 'columns'], 'Sink')
  const {
    overload = 'wait',
    maxInFlight = limits.maxUnconfirmedRows,
    maxWaiting = overload === 'coalesce' ? MAX_WAITING_EVENTS : 1,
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
  assertInteger('maxInFlight', maxInFlight, 1)
  assertInteger('maxWaiting', maxWaiting, 1)
  const [onFailed, eventOf] = [onFailedOf(choice), columns && eventsByColumns(columns)]
  const maxBytesInFlight = given.maxInFlight === undefined ? MAX_EVENT_BYTES_IN_FLIGHT : Infinity
  return { overload, maxInFlight, maxBytesInFlight, maxWaiting, attempts, onFailed, eventOf, ofPut }
}

/**
 * Counts of events by outcome. `waiting` includes the stream's buffer and the marks in it.
 * `retries` counts how often the sink paused to resend failed events.
 */
export type SinkCounts = Readonly<
  Record<
    'written' | 'failed' | 'coalesced' | 'dropped' | 'waiting' | 'inFlight' | 'retries',
    number
  >
>

/** A barrier that `flush` writes into the stream, like a mark. */
const FLUSH = Object.freeze({})
/**
 * Bytes of the keys and values of buffered events, which may be a thousand times as large as usual.
 */
const MAX_WAITING_EVENT_BYTES = 64 * 1024 * 1024
/** Marks of a bridge that wait in its sink. They bound the messages that are unacknowledged. */
export const MAX_UNALIGNED_MARKS = 8

/**
 * A Writable that writes SinkEvents to a cache, and commits Marks. Do not modify an event before
 * the callback of its `write`. That callback is not an acknowledgment; 'finish' is, for all events
 * that were sent and did not fail. End the sink before you close its node or client. `destroy`
 * drops the queued events. The sink retries temporary failures, and emits 'retry' with a RetryEvent
 * each time.
 */
export class Sink<S extends Schema = Schema> extends Writable {
  readonly #cache: Cache
  readonly #parts: PutParts
  readonly #options: ReturnType<typeof checkSinkOptions>
  #waiting = new WaitingEvents()
  readonly #counts = { failed: 0, coalesced: 0, dropped: 0 }
  readonly #copyTimes = new CopyTimes()
  readonly #retries: Retries
  readonly #sent: SentEvents
  /** The options of the last write. Nearly all writes share them. */
  #ofPut: PutOptions & RetriedOptions | undefined
  /** Calls of onFailed that have not ended. */
  #openFailureHandlers = 0
  /** The write callback of the last event, held back until the stream may continue. */
  #pendingCallback: StreamCallback | undefined
  /** A mark or a flush that waits for the events before it, or for its commit. */
  #barrier: Mark | typeof FLUSH | 'committing' | undefined
  /** The unaligned marks that are not committed yet, each with the events since the one before. */
  readonly #unaligned: Array<{ readonly mark: Mark, readonly segment: Segment }> = []
  #isCommittingUnaligned = false
  #segment: Segment = { open: 0 }
  /** Set while the sink is ending, and called when no event is left. */
  #end: (() => void) | undefined
  #error: Error | undefined
  #checkTimer: Timer | undefined
  /**
   * Each sink has its own time slice. If it shared one with other work, it would get only a few
   * events per turn of the event loop.
   */
  #sliceEndsMs: number
  /** The number of buffered events to accept even if the time slice is over. */
  #backlog = 0

  /** @throws TypeError or ConfigError for invalid options; ClosedError */
  constructor (cache: Cache<S>, options: SinkOptions = {}) {
    super({ objectMode: true })
    const parts = putPartsOf.get(cache)
    if (parts === undefined) throw new TypeError(`a Sink needs a cache, got ${describe(cache)}`)
    this.#cache = cache
    this.#parts = parts
    this.#options = checkSinkOptions(options)
    this.#sliceEndsMs = parts.ports.clock.monotonicMs() + TURN_BUDGET_MS
    void cache.putMany([], this.#options.ofPut) // validates the options of the later puts
    this.#retries = new Retries(this, `a Sink of cache ${cache.name}`, this.#options.attempts)
    this.#sent = new SentEvents({
      timers: parts.ports.timers,
      closing: partsOfCache(cache, 'a Sink').closing,
      retries: this.#retries,
      send: (event, isRetried, written, failed) => this.#send(event, isRetried, written, failed),
      onFailed: (error, { key, row, atMs: at, position, other, segment }) => {
        const put = { key, fields: fieldsIn(row) as Fields, at, ...position && { position } }
        this.#failed(error, other?.event ?? put, segment)
      },
      onProgress: () => this.#checkAfter(0),
      onError: error => this.destroy(asError(error))
    })
  }

  get counts (): SinkCounts {
    const { written, inFlight } = this.#sent
    const waiting = this.destroyed ? 0 : this.#waiting.size + this.#buffered
    return { written, ...this.#counts, inFlight, waiting, retries: this.#retries.count }
  }

  get #buffered (): number {
    return this.writableLength - (this.#pendingCallback === undefined ? 0 : 1)
  }

  /**
   * Resolves when all events written so far have finished. Later events wait until then.
   * @throws rejects with the error that ended the sink, or with that of a write after its end
   */
  flush (): Promise<void> {
    if (this.writableEnded) return finished(this)
    return new Promise((resolve, reject) => {
      this.write(FLUSH, error => error ? reject(this.errored ?? error) : resolve())
    })
  }

  override _write (event: SinkEvent, _: unknown, proceed: StreamCallback): void {
    this.#pendingCallback = proceed
    if (event instanceof UnalignedMark) {
      this.#unaligned.push({ mark: event, segment: this.#segment })
      this.#segment = { open: 0 }
      return this.#checkAfter(0)
    }
    if (event instanceof Mark || event === FLUSH) {
      this.#barrier = event
      return this.#checkAfter(0)
    }
    try {
      this.#take(checkEvent(this.#options.eventOf?.(event) ?? event, this.#parts, this.#copyTimes))
    } catch (error) {
      this.#failed(error, event, this.#segment)
    }
    // A source that never waits would starve timers and acknowledgments.
    if (--this.#backlog <= 0 && this.#isSliceOver) this.#checkAfter(0)
    else if (!this.#isFull) this.#release()
  }

  override _final (finish: StreamCallback): void {
    this.#end ??= finish
    this.#checkAfter(0)
  }

  override _destroy (error: Error | null, destroyed: StreamCallback): void {
    this.#checkTimer?.cancel()
    this.#retries.stop()
    this.#counts.dropped += this.#waiting.size + this.#buffered
    this.#waiting = new WaitingEvents()
    destroyed(error)
    // or the write callbacks would never be called
    this.#release(error ?? new ClosedError('the sink'))
  }

  get #isSliceOver (): boolean {
    return this.#parts.ports.clock.monotonicMs() >= this.#sliceEndsMs
  }

  get #isFull (): boolean {
    const { maxWaiting, maxInFlight } = this.#options
    return this.#end !== undefined || this.#barrier !== undefined ||
      this.#openFailureHandlers >= maxInFlight ||
      this.#unaligned.length >= MAX_UNALIGNED_MARKS ||
      this.#waiting.size >= maxWaiting || this.#waiting.bytes >= MAX_WAITING_EVENT_BYTES
  }

  #take (checked: CheckedEvent): void {
    const event = Object.assign(checked, { segment: this.#segment })
    event.segment.open++
    if (this.#waiting.size === 0 && this.#put(event)) return
    if (this.#options.overload === 'sample') {
      event.segment.open--
      this.#counts.dropped++
    } else if (this.#waiting.add(event)) this.#counts.coalesced++
  }

  /** @returns false if there is no capacity */
  #put (event: AcceptedEvent): boolean {
    const { maxInFlight, maxBytesInFlight } = this.#options
    const sent = this.#sent
    if (sent.bytes >= maxBytesInFlight || sent.size + this.#openFailureHandlers >= maxInFlight) {
      return false
    }
    if (!sent.accepts(event)) return false
    if (this.#parts.isWindowFull()) {
      // poll, because other writers may fill the whole window
      this.#checkAfter(MIN_WRITE_RETRY_MS)
      return false
    }
    sent.add(event)
    return true
  }

  #send (
    { key, row, atMs, position, other }: CheckedEvent,
    isRetried: IsRetried,
    written: () => void,
    failed: (error: unknown) => void
  ): void {
    if (this.#ofPut?.[IS_RETRIED] !== isRetried) {
      this.#ofPut = { ...this.#options.ofPut, [IS_RETRIED]: isRetried }
    }
    const options = this.#ofPut
    if (other !== undefined) sendOther(this.#cache, other.event, options).then(written, failed)
    else {
      this.#parts.send(key, row, atMs === undefined ? options : { ...options, at: atMs }, position)
        .listen(written, failed)
    }
  }

  #failed (thrown: unknown, event: SinkEvent, segment: Segment): void {
    const { onFailed } = this.#options
    const error = asError(thrown)
    this.#counts.failed++
    if (onFailed === undefined || error instanceof ClosedError) return this.#fail(error)
    this.#openFailureHandlers++
    segment.open++
    void new Promise(resolve => resolve(onFailed(error, event)))
      .catch((own: unknown) => this.#fail(asError(own)))
      .then(() => {
        this.#openFailureHandlers--
        segment.open--
        this.#checkAfter(0)
      })
  }

  /** The events before a bad one are still written, unless the cache is unreachable. */
  #fail (error: Error): void {
    const first = this.#error ??= error
    this.#end = () => this.destroy(first)
    if (error instanceof MillpondError && error.retryable) this.destroy(error)
    else this.#checkAfter(0)
  }

  #checkAfter (delayMs: number): void {
    if (!this.destroyed) {
      this.#checkTimer ??= this.#parts.ports.timers.after(delayMs, () => this.#proceed())
    }
  }

  /** Sends queued events for one time slice, and resumes the stream if possible. */
  #proceed (): void {
    this.#checkTimer = undefined
    this.#sliceEndsMs = this.#parts.ports.clock.monotonicMs() + TURN_BUDGET_MS
    this.#waiting.drain(event => !this.destroyed && !this.#isSliceOver && this.#put(event))
    if (this.#waiting.size > 0 && this.#isSliceOver) this.#checkAfter(0)
    // A source that ignores backpressure fills the stream's buffer, where the overload policy does
    // not apply.
    if (this.#options.overload !== 'wait') this.#backlog = this.#buffered
    this.#commitUnaligned()
    if (!this.#isFull) this.#release()
    else if (this.#waiting.size + this.#sent.size + this.#openFailureHandlers === 0) this.#onIdle()
  }

  #commitUnaligned (): void {
    const [first] = this.#unaligned
    if (this.#isCommittingUnaligned || this.#error !== undefined || this.destroyed) return
    if (first === undefined || first.segment.open > 0) return
    this.#isCommittingUnaligned = true
    void first.mark.commit().then(() => {
      this.#isCommittingUnaligned = false
      this.#unaligned.shift()
      this.#checkAfter(0)
    })
  }

  #onIdle (): void {
    const barrier = this.#barrier
    if (this.#isCommittingUnaligned) return
    if (this.#end !== undefined) return this.#end()
    if (barrier === 'committing') return
    this.#barrier = 'committing'
    void Promise.resolve(barrier instanceof Mark && barrier.commit()).then(() => {
      this.#barrier = undefined
      this.#checkAfter(0)
    })
  }

  #release (error?: Error): void {
    const pendingCallback = this.#pendingCallback
    this.#pendingCallback = undefined
    pendingCallback?.(error)
  }
}
