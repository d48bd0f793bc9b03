/**
 * A Writable that puts events into a cache (SPEC K11).
 *
 *   event --room--> in flight, with its retries (sent-events.ts) --> written, or failed
 *         --no room--> dropped ('sample'), or waiting --room--> in flight
 *                                                     --a later event of its fields--> coalesced
 *
 *   taking --end(), or a refusal that nobody handles--> ending --nothing is left--> finish, error
 *
 *   invariants   each event that was written to the stream is in exactly one of its counts
 *                no event is put before an earlier one of its key
 *                a mark is committed once all events before it have ended, and none ended the sink
 */
import { Writable } from 'node:stream'
import { finished } from 'node:stream/promises'
import { asError } from '../../engine/base/thrown.js'
import type { Fields } from '../../engine/base/values.js'
import { describe } from '../../engine/checks/plain.js'
import { ClosedError, MillpondError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import type { Timer } from '../../engine/ports.js'
import { fieldsIn } from '../../engine/row/row.js'
import { intervals } from '../../engine/timing.js'
import type { Cache } from '../../node/cache/cache.js'
import type { Schema } from '../../node/cache/cache-schema.js'
import { putPartsOf, type PutParts } from '../../node/cache/put-parts.js'
import { IS_RETRIED, type IsRetried, type PutOptions,
  type RetriedOptions } from '../../node/cache/write-options.js'
import { Mark } from '../common/mark.js'
import { partsOfCache } from '../common/options.js'
import { Retries } from '../common/retries.js'
import type { StreamCallback } from '../common/stage.js'
import { CopyTimes } from './copy-times.js'
import { SentEvents } from './sent-events.js'
import { checkEvent, sendOther, type CheckedEvent, type SinkEvent } from './sink-events.js'
import { checkSinkOptions, type SinkOptions } from './sink-options.js'
import { WaitingEvents } from './waiting-events.js'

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
    this.#sliceEndsMs = parts.ports.clock.monotonicMs() + intervals.turnBudgetMs
    void cache.putMany([], this.#options.ofPut) // validates the options of the later puts
    this.#retries = new Retries(this, `a Sink of cache ${cache.name}`, this.#options.attempts)
    this.#sent = new SentEvents({
      timers: parts.ports.timers,
      closing: partsOfCache(cache, 'a Sink').closing,
      retries: this.#retries,
      send: (event, isRetried, written, failed) => this.#send(event, isRetried, written, failed),
      onFailed: (error, { key, row, atMs, other }) =>
        this.#failed(error, other?.event ?? { key, fields: fieldsIn(row) as Fields, at: atMs }),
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
    if (event instanceof Mark || event === FLUSH) {
      this.#barrier = event
      return this.#checkAfter(0)
    }
    try {
      this.#take(checkEvent(this.#options.eventOf?.(event) ?? event, this.#parts, this.#copyTimes))
    } catch (error) {
      this.#failed(error, event)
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
    return this.#end !== undefined || this.#barrier !== undefined || this.#openFailureHandlers >= maxInFlight ||
      this.#waiting.size >= maxWaiting || this.#waiting.bytes >= limits.maxWaitingEventBytes
  }

  #take (event: CheckedEvent): void {
    if (this.#waiting.size === 0 && this.#put(event)) return
    if (this.#options.overload === 'sample') this.#counts.dropped++
    else if (this.#waiting.add(event)) this.#counts.coalesced++
  }

  /** @returns false if there is no capacity */
  #put (event: CheckedEvent): boolean {
    const { maxInFlight, maxBytesInFlight } = this.#options
    const sent = this.#sent
    if (sent.bytes >= maxBytesInFlight || sent.size + this.#openFailureHandlers >= maxInFlight) return false
    if (!sent.accepts(event)) return false
    if (this.#parts.isWindowFull()) {
      // poll, because other writers may fill the whole window
      this.#checkAfter(intervals.minWriteRetryMs)
      return false
    }
    sent.add(event)
    return true
  }

  #send (
    { key, row, atMs, other }: CheckedEvent,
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
      this.#parts.send(key, row, atMs === undefined ? options : { ...options, at: atMs })
        .listen(written, failed)
    }
  }

  #failed (thrown: unknown, event: SinkEvent): void {
    const { onFailed } = this.#options
    const error = asError(thrown)
    this.#counts.failed++
    if (onFailed === undefined || error instanceof ClosedError) return this.#fail(error)
    this.#openFailureHandlers++
    void new Promise(resolve => resolve(onFailed(error, event)))
      .catch((own: unknown) => this.#fail(asError(own)))
      .then(() => {
        this.#openFailureHandlers--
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
    if (!this.destroyed) this.#checkTimer ??= this.#parts.ports.timers.after(delayMs, () => this.#proceed())
  }

  /** Sends queued events for one time slice, and resumes the stream if possible. */
  #proceed (): void {
    this.#checkTimer = undefined
    this.#sliceEndsMs = this.#parts.ports.clock.monotonicMs() + intervals.turnBudgetMs
    this.#waiting.drain(event => !this.destroyed && !this.#isSliceOver && this.#put(event))
    if (this.#waiting.size > 0 && this.#isSliceOver) this.#checkAfter(0)
    // A source that ignores backpressure fills the stream's buffer, where the overload policy does
    // not apply.
    if (this.#options.overload !== 'wait') this.#backlog = this.#buffered
    if (!this.#isFull) this.#release()
    else if (this.#waiting.size + this.#sent.size + this.#openFailureHandlers === 0) this.#onIdle()
  }

  #onIdle (): void {
    const barrier = this.#barrier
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
