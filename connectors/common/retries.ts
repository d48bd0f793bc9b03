/** Connectors retry temporary failures with backoff, and report each retry (SPEC P11). */
import type { EventEmitter } from 'node:events'
import { asError, causesOf, errorCodeOf, messageWithCauses,
  retryableOf } from '../../engine/base/thrown.js'
import { onAbort, pauseUnlessAborted } from '../../engine/calls/on-abort.js'
import type { Timers } from '../../engine/ports.js'
import { handlerBackoffMs, intervals } from '../../engine/timing.js'
import { warn } from '../../node/observe/warnings.js'
import { assertCounts } from './options.js'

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
    const delayMs = handlerBackoffMs(intervals.connectorBackoffMs, attempt)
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
  async run<T> (
    work: () => T,
    context: RetryContext,
    mayRepeat = isTemporary
  ): Promise<Awaited<T>> {
    for (let attempt = 1;; attempt++) {
      try {
        return await work()
      } catch (error) {
        if (!this.allowsMoreThan(attempt) || !mayRepeat(error)) throw error
        await this.backOff(error, attempt, context)
        if (!this.allowsMoreThan(attempt)) throw error
      }
    }
  }
}
