/**
 * How long a call may take, and how its caller ends it before that. Calls take the same two
 * options; `flush` and `close` take none, and `consume`, which may go on for ever, has no
 * `timeoutMs`. All that a call does has to fit into its time (SPEC K1, K5).
 */
import { assertKnown } from '../checks/known.js'
import { describe, isPlainObject } from '../checks/plain.js'
import { AbortedError, type Changed } from '../errors.js'
import type { Clock } from '../ports.js'
import { intervals } from '../timing.js'
import { onAbort } from './on-abort.js'

export interface CallOptions {
  /**
   * How long the call may take with all its attempts, in milliseconds from 0 to 3,600,000. A long
   * timeout can outlast the restart of a node or NATS server. With 0, only this process can answer.
   * Default: `timing.requestTimeoutMs` (3000); for writes, see `AckOptions`. `forgetGroup` gets
   * that default once for every 2,048 shards, and the commit of a batch has no limit.
   */
  readonly timeoutMs?: number
  /** Aborts the call, which then rejects with AbortedError. */
  readonly signal?: AbortSignal
}

export const CALL_OPTIONS = ['timeoutMs', 'signal'] as const satisfies ReadonlyArray<
  keyof CallOptions
>

const KNOWN_CALL_OPTIONS: ReadonlySet<string> = new Set(CALL_OPTIONS)

/** The default for calls without options. It needs no validation. */
export const NONE = Object.freeze({})

/** A call in progress. */
export interface Call {
  readonly timeoutMs: number
  /** On the monotonic clock. */
  readonly deadlineMs: number
  readonly signal: AbortSignal | undefined
}

/** @throws TypeError naming the invalid option */
export function checkCall ({ timeoutMs, signal }: CallOptions): void {
  if (timeoutMs !== undefined) assertTimeout(timeoutMs)
  if (signal !== undefined) assertSignal(signal)
}

/**
 * Like checkCall, for a call that takes no other options.
 * @param where the name of the call, for the message
 * @throws TypeError naming the invalid or unknown option
 */
export function checkCallOptions (options: CallOptions, where: string): void {
  if (options === NONE) return
  assertKnown(options, KNOWN_CALL_OPTIONS, where)
  checkCall(options)
}

/**
 * For calls that only wait for earlier writes. Such a call may be used as an event listener and so
 * receive any argument. Only a plain object with properties is therefore rejected.
 * @throws TypeError
 */
export function assertNoOptions (options: unknown, where: string): void {
  const [name] = isPlainObject(options) ? Object.keys(options) : []
  if (name === undefined) return
  throw new TypeError(
    `${where} takes no options, got ${name}. Pass timeoutMs or signal to the writes themselves`
  )
}

/**
 * @param defaultMs the timeout if the caller gives none
 * @throws AbortedError if the signal is already aborted
 */
export function beginCall (
  { timeoutMs, signal }: CallOptions,
  defaultMs: number,
  clock: Pick<Clock, 'monotonicMs'>
): Call {
  if (signal?.aborted === true) throw abortedBy(signal, 'no')
  const givenMs = timeoutMs ?? defaultMs
  return { timeoutMs: givenMs, deadlineMs: clock.monotonicMs() + givenMs, signal }
}

export function abortedBy (signal: AbortSignal, changed: Changed): AbortedError {
  return new AbortedError(changed, signal.reason)
}

/**
 * Waits for a result, or rejects when the signal is aborted. A later result is discarded.
 * @param changed whether the call may have changed something
 */
export async function unlessAborted<T> (
  result: Promise<T>,
  signal: AbortSignal | undefined,
  changed: Changed
): Promise<T> {
  if (signal === undefined) return await result
  let stop = (): void => {}
  const aborted = new Promise<never>((_, reject) => {
    if (signal.aborted) reject(abortedBy(signal, changed))
    else stop = onAbort(signal, () => reject(abortedBy(signal, changed)))
  })
  try {
    return await Promise.race([result, aborted])
  } finally {
    stop()
  }
}

/** Yields the items, and checks the signal before each one. */
export function* untilAborted<T> (
  items: Iterable<T>,
  signal: AbortSignal | undefined
): Generator<T, void, undefined> {
  for (const item of items) {
    if (signal?.aborted === true) throw abortedBy(signal, 'no')
    yield item
  }
}

/** @throws TypeError */
export function assertTimeout (timeoutMs: unknown): void {
  const { maxCallTimeoutMs: max } = intervals
  if (typeof timeoutMs === 'number' && timeoutMs >= 0 && timeoutMs <= max) return
  throw new TypeError(
    `timeoutMs must be a number of milliseconds from 0 to ${max}, got ${describe(timeoutMs)}`
  )
}

/**
 * Checks by duck typing, to accept signals from another realm or a polyfill.
 * @throws TypeError
 */
export function assertSignal (value: unknown): asserts value is AbortSignal {
  const { aborted, addEventListener, removeEventListener } = (value ?? {}) as Partial<AbortSignal>
  const isSignal = typeof aborted === 'boolean' && typeof addEventListener === 'function' &&
    typeof removeEventListener === 'function'
  if (!isSignal) throw new TypeError(`signal must be an AbortSignal, got ${describe(value)}`)
}
