/**
 * What all connectors share: option validation, the base class of their Transforms, retries,
 * warnings and metrics.
 */
import type { EventEmitter } from 'node:events'
import { Transform } from 'node:stream'
import { backoffMs, retry } from '../engine/async/backoff.js'
import { onAbort, pauseUnlessAborted } from '../engine/async/call.js'
import { asError, causesOf, errorCodeOf, messageWithCauses,
  retryableOf } from '../engine/base/thrown.js'
import { describe, isPlainObject } from '../engine/checks/arguments.js'
import { assertInteger } from '../engine/checks/options.js'
import type { Timers } from '../engine/ports.js'
import { intervals } from '../engine/timing.js'
import { consumerPartsOf, type ConsumerParts } from '../node/cache/internals.js'
import { warn, warn as warnProcess } from '../node/events.js'
import { textOfCounts } from '../node/observe/metrics.js'
import { Mark } from './mark.js'

/** The longest delay that a Node.js timer accepts. */
const GREATEST = 2 ** 31 - 1

/** Undefined values are allowed. @throws ConfigError */
export function assertCounts (counts: Readonly<Record<string, unknown>>, least = 1): void {
  for (const [name, count] of Object.entries(counts)) {
    if (count !== undefined) assertInteger(name, count, least, GREATEST)
  }
}

/** @throws TypeError if it is not a cache */
export function partsOfCache (cache: object, where: string): ConsumerParts {
  const parts = consumerPartsOf.get(cache)
  if (parts === undefined) throw new TypeError(`${where} needs a cache, got ${describe(cache)}`)
  return parts
}

/*
 * A Stage is a Transform that emits its outputs asynchronously. Node.js applies backpressure to a
 * Transform only for what it pushes inside `_transform`, so a Stage handles backpressure itself.
 *
 * Invariants:
 * - It accepts no item while it is at capacity or its reader is behind.
 * - A mark leaves after all earlier items, and before all later ones (SPEC P1).
 */

export type StreamCallback = (error?: Error | null) => void

export function callBackAfter (work: Promise<unknown> | undefined, callback: StreamCallback): void {
  Promise.resolve(work).then(() => callback(), (error: unknown) => callback(asError(error)))
}

export abstract class Stage<In, Out> extends Transform {
  /** The write callback of the last item, held back until the stream may continue. */
  #pendingCallback: StreamCallback | undefined
  /** Emits a mark or ends the stream, once no item is open. */
  #onDrained: (() => void) | undefined
  #isReaderBehind = false

  constructor () {
    super({ objectMode: true })
  }

  /** The number of items that were accepted and have not left. Call `proceed` when it decreases. */
  protected abstract get open (): number
  protected abstract get hasCapacity (): boolean
  protected abstract takeItem (item: In): void
  /** Called when no more items will come until the open ones have left. */
  protected flushPending (): void {}

  override _write (item: In | Mark, _: unknown, proceed: StreamCallback): void {
    this.#pendingCallback = proceed
    if (item instanceof Mark) return this.#afterAll(() => this.give(item))
    try {
      this.takeItem(item)
    } catch (error) {
      this.destroy(asError(error))
    }
    this.proceed()
  }

  override _read (): void {
    this.#isReaderBehind = false
    this.proceed()
  }

  override _flush (end: StreamCallback): void {
    this.#afterAll(end)
  }

  #afterAll (then: () => void): void {
    this.#onDrained = then
    this.flushPending()
    this.proceed()
  }

  /** Emits an item. It skips undefined, and also null, which would end the stream. */
  protected give (item: Out | Mark | undefined | null): void {
    if (item === undefined || item === null || this.destroyed) return
    // Set the flag first: `push` may call `_read` synchronously, and no further `_read` comes
    // before the next push.
    this.#isReaderBehind = true
    if (this.push(item)) this.#isReaderBehind = false
  }

  protected proceed (): void {
    if (this.destroyed) return
    const then = this.#onDrained
    if (then !== undefined) {
      if (this.open > 0) return
      this.#onDrained = undefined
      then()
    }
    const pendingCallback = this.#pendingCallback
    if (pendingCallback === undefined || this.#isReaderBehind || !this.hasCapacity) return
    this.#pendingCallback = undefined
    pendingCallback()
  }
}

/* Connectors retry temporary failures with backoff, and report each retry (SPEC P11). */

/** The argument of a connector's event 'retry'. */
export interface RetryEvent {
  readonly error: Error
  /** How many attempts in a row have failed. */
  readonly attempt: number
  /** The delay before the next attempt: 100 ms at first, doubling up to 30 s. */
  readonly delayMs: number
}

/** What a connector needs from its cache for a backoff. */
export interface RetryContext {
  readonly timers: Timers
  /** Aborted when the node or client closes. */
  readonly closing?: AbortSignal | undefined
}

const TEMPORARY_CODES: readonly RegExp[] = [
  /^E(?:CONN(?:REFUSED|RESET|ABORTED)|PIPE|TIMEDOUT|(?:HOST|NET)UNREACH|NOTFOUND|AI_AGAIN)$/,
  /^SQLITE_(?:BUSY|LOCKED|FULL)/,
  // SQLSTATE: lost connection, lack of resources, shutdown or start, statement or lock timeout,
  // serialization failure, deadlock, and a primary that has become read-only.
  /^(?:080\d\d|53[0-3]00|57P0[1-35]|57014|55P03|40001|40P01|25006)$/
]

/** The error's own `retryable` decides, or else the code of the error or of one of its causes. */
export function isTemporary (thrown: unknown): boolean {
  for (const error of causesOf(thrown)) {
    const code = errorCodeOf(error)
    // Repeating the same work does not help with these two.
    if (code === 'ABORTED' || code === 'TAKEN_OVER') return false
    const retryable = retryableOf(error)
    if (retryable !== undefined) return retryable
    if (TEMPORARY_CODES.some(codes => codes.test(code))) return true
  }
  return false
}

export class Retries {
  count = 0
  readonly #stopping = new AbortController()
  #hasWarned = false

  /** @throws ConfigError */
  constructor (
    private readonly stream: EventEmitter,
    private readonly name: string,
    private readonly attempts?: number
  ) {
    assertCounts({ attempts })
  }

  /** Whether another attempt follows if this one fails. Attempts count from 1. */
  allowsMoreThan (attempt: number): boolean {
    return attempt < (this.attempts ?? Infinity) && !this.#stopping.signal.aborted
  }

  /** Ends the current delay, and allows no further attempt. */
  stop (): void {
    this.#stopping.abort()
  }

  /** Reports the failure, and waits. @throws what a listener throws */
  async backOff (thrown: unknown, attempt: number, context: RetryContext): Promise<void> {
    const { timers, closing } = context
    if (closing?.aborted === true) return this.stop()
    const delayMs = backoffMs(attempt, intervals.connectorBackoffMs, intervals.maxHandlerBackoffMs)
    const event: RetryEvent = { error: asError(thrown), attempt, delayMs }
    this.count++
    if (!this.stream.emit('retry', event) && !this.#hasWarned) {
      this.#hasWarned = true
      warn(
        `${this.name} is retrying after an error: ${messageWithCauses(thrown)}; to see later ` +
          "retries, listen for its event 'retry'"
      )
    }
    const stopListening = closing && onAbort(closing, () => this.stop())
    await pauseUnlessAborted(timers, delayMs, this.#stopping.signal)
    stopListening?.()
  }

  /** @throws the last error of the work, once it is no longer retried */
  run<T> (
    work: () => T,
    context: RetryContext,
    mayRepeat = isTemporary
  ): Promise<Awaited<T>> {
    return retry(work, {
      mayRetry: (error, attempt) => this.allowsMoreThan(attempt) && mayRepeat(error),
      pause: async (attempt, error) => {
        await this.backOff(error, attempt, context)
        if (!this.allowsMoreThan(attempt)) throw error
      }
    })
  }
}

/** Emits the event 'warning', or a process warning if the stream has no listener for it. */
export function warnOnStream (stream: EventEmitter, message: string): void {
  if (!stream.emit('warning', message)) warnProcess(message)
}

/** The counts that are gauges. All others only grow. */
const CURRENT: ReadonlySet<string> = new Set(['waiting', 'inFlight', 'openMarks'])

/**
 * Formats the counts of connectors in Prometheus' text format. For `{ prices: sink }`, the count
 * `written` becomes `millpond_connector_written_total{connector="prices"}`. `waiting`, `inFlight`
 * and `openMarks` are gauges.
 * @throws TypeError
 */
export function connectorMetrics (
  connectors: Readonly<Record<string, { readonly counts: object }>>
): Promise<string> {
  const refuse = (given: unknown): never => {
    throw new TypeError(
      `connectorMetrics takes an object of connectors by name, got ${describe(given)}`
    )
  }
  if (!isPlainObject(connectors)) refuse(connectors)
  return textOfCounts(
    Object.entries(connectors).flatMap(([connector, given]) =>
      Object.entries((given as typeof given | null)?.counts ?? refuse(given))
        .map(([count, value]) => ({
          name: `millpond_connector_${count.replace(/[A-Z]/g, '_$&').toLowerCase()}`,
          isGauge: CURRENT.has(count),
          connector,
          value: Number(value)
        }))
    )
  )
}
