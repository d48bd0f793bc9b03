/**
 * The events that a sink has sent, in order, and their retries (SPEC K11, P11).
 *
 * A write gets its timestamp when it is sent, so a retry would overwrite later events of its key.
 * Therefore an event stays here until all earlier ones have finished too. After a temporary
 * failure, nothing new is sent. Once all answers are in, the failed events are resent in order,
 * together with the later events of their keys.
 *
 * A successful increment is never resent. Only a resent delete or copy could undo it, so an
 * increment is held back while one of those is here for its key.
 */
import { asPartialFailure } from '../../engine/calls/all-of.js'
import { ClosedError, MillpondError } from '../../engine/errors.js'
import type { IsRetried } from '../../node/cache/write-options.js'
import { isRetryable } from '../../pubsub/requests/ask/request-client.js'
import type { Retries, RetryContext } from '../common/retries.js'
import type { CheckedEvent } from './sink-events.js'

interface Sent {
  readonly event: CheckedEvent
  state: 'pending' | 'written' | 'to-retry' | 'failed'
  error: unknown
  /** For an increment: whether an attempt may have counted. */
  mayCount: boolean
  next: Sent | undefined
}

export interface SentEventsParts extends RetryContext {
  readonly retries: Retries
  /** Calls one of the two callbacks asynchronously, or throws. */
  readonly send: (
    event: CheckedEvent,
    isRetried: IsRetried,
    written: () => void,
    failed: (error: unknown) => void
  ) => void
  readonly onFailed: (error: unknown, event: CheckedEvent) => void
  /** Called when events have left. */
  readonly onProgress: () => void
  /** Called with an error that a listener has thrown. */
  readonly onError: (error: unknown) => void
}

export class SentEvents {
  /** The events that are kept here, and the bytes of their keys and values. */
  size = 0
  bytes = 0
  /** Those of them that have not failed for good. */
  inFlight = 0
  written = 0
  readonly #parts: SentEventsParts
  #first: Sent | undefined
  #last: Sent | undefined
  #pending = 0
  #attempt = 1
  /** True from a temporary failure until no event is left. */
  #isRetrying = false
  /** By key, how many deletes are kept here. */
  readonly #deletes = new Map<string, number>()

  constructor (parts: SentEventsParts) {
    this.#parts = parts
  }

  /** Whether the event can be sent now without a risk to the order of its key. */
  accepts (event: CheckedEvent): boolean {
    return !this.#isRetrying && !(isIncrement(event) && this.#deletes.has(event.key))
  }

  add (event: CheckedEvent): void {
    const sent: Sent = {
      event,
      state: 'pending',
      error: undefined,
      mayCount: false,
      next: undefined
    }
    if (this.#last === undefined) this.#first = sent
    else this.#last.next = sent
    this.#last = sent
    this.inFlight++
    this.#count(event, 1)
    this.#send(sent)
  }

  #count ({ key, row, other }: CheckedEvent, more: number): void {
    this.size += more
    this.bytes += more * (key.length + row.bytes.length)
    if (other === undefined || !('deleted' in other.event)) return
    const deletes = (this.#deletes.get(key) ?? 0) + more
    if (deletes === 0) this.#deletes.delete(key)
    else this.#deletes.set(key, deletes)
  }

  readonly #isRetried: IsRetried = error =>
    isRetryable(error) && this.#parts.retries.allowsMoreThan(this.#attempt)

  #send (sent: Sent): void {
    const isRetried = isIncrement(sent.event) ? this.#ruleOfIncrement(sent) : this.#isRetried
    const failed = (error: unknown): void => {
      sent.error = error
      if (isRetried(error)) {
        sent.state = 'to-retry'
        this.#isRetrying = true
      } else this.#fail(sent, error)
      this.#answered()
    }
    const written = (): void => {
      sent.state = 'written'
      this.#answered()
    }
    sent.state = 'pending'
    this.#pending++
    try {
      this.#parts.send(sent.event, isRetried, written, failed)
    } catch (error) {
      void Promise.resolve().then(() => failed(error))
    }
  }

  /** An increment that may have counted is repeated only if it has an id or a position. */
  #ruleOfIncrement (sent: Sent): IsRetried {
    const event = sent.event.other?.event
    const isRepeatable = event !== undefined && ('id' in event || 'position' in event)
    return error => {
      if (!isRetryable(error)) return false
      sent.mayCount ||= error.changed !== 'no'
      return (isRepeatable || !sent.mayCount) && this.#isRetried(error)
    }
  }

  #fail (sent: Sent, error: unknown): void {
    sent.state = 'failed'
    this.inFlight--
    const isInDoubt = sent.mayCount && error instanceof MillpondError
    const reported = isInDoubt ? asPartialFailure(error, 'an earlier attempt may have counted') : error
    this.#parts.onFailed(reported, sent.event)
  }

  #answered (): void {
    this.#pending--
    this.#release()
    const first = this.#first
    if (this.#pending === 0 && first !== undefined) this.#retry(first).catch(this.#parts.onError)
  }

  #release (): void {
    while (this.#first?.state === 'written' || this.#first?.state === 'failed') {
      const { event, state, next } = this.#first
      if (state === 'written') {
        this.inFlight--
        this.written++
      }
      this.#count(event, -1)
      this.#first = next
    }
    if (this.#first === undefined) {
      this.#last = undefined
      this.#isRetrying = false
      this.#attempt = 1
    }
    this.#parts.onProgress()
  }

  async #retry (first: Sent): Promise<void> {
    const { retries, closing } = this.#parts
    if (retries.allowsMoreThan(this.#attempt)) {
      await retries.backOff(first.error, this.#attempt, this.#parts)
    }
    const isStopped = !retries.allowsMoreThan(this.#attempt++)
    const closed = closing?.aborted === true
      ? new ClosedError('the node or client of the sink', 'maybe')
      : undefined
    const keys = new Set<string>()
    for (let sent: Sent | undefined = first; sent !== undefined; sent = sent.next) {
      const { event, state } = sent
      if (state === 'to-retry' && isStopped) this.#fail(sent, closed ?? sent.error)
      else if (state === 'to-retry') {
        keys.add(event.key)
        this.#send(sent)
      } else if (state === 'written' && keys.has(event.key) && !isIncrement(event)) this.#send(sent)
    }
    this.#release()
  }
}

function isIncrement ({ other }: CheckedEvent): boolean {
  return other !== undefined && 'increment' in other.event
}
