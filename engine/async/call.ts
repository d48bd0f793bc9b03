/**
 * The timeout, cancellation and outcome of a public call. Calls take the same two options,
 * `timeoutMs` and `signal`. `flush` and `close` take none, and `consume`, which may run forever,
 * has no `timeoutMs`. Everything that a call does must fit into its timeout (SPEC K1, K5).
 */
import { assertKnown, describe, isPlainObject } from '../checks/arguments.js'
import { AbortedError, MillpondError, RemoteError, type Changed } from '../errors.js'
import type { Clock, Timers } from '../ports.js'
import { intervals } from '../timing.js'

/*
 * Many consumers may share one AbortSignal, so they share one listener on it. With a listener each,
 * Node would warn of a leak, and Millpond must not raise the listener limit of the application's
 * signal.
 */

interface SharedListener {
  readonly calls: Set<() => void>
  readonly listener: () => void
}

const sharedListeners = new WeakMap<AbortSignal, SharedListener>()

/**
 * Registers a callback for a future abort. It is not called if the signal is already aborted.
 * @returns a function that unregisters it
 */
export function onAbort (signal: AbortSignal, call: () => void): () => void {
  const shared = sharedListeners.get(signal) ?? addSharedListener(signal)
  const own = (): void => call() // the same function may be given twice
  shared.calls.add(own)
  return () => {
    if (shared.calls.delete(own) && shared.calls.size === 0) removeSharedListener(signal, shared)
  }
}

function addSharedListener (signal: AbortSignal): SharedListener {
  const calls = new Set<() => void>()
  const listener = (): void => {
    for (const call of [...calls]) call()
  }
  const shared = { calls, listener }
  signal.addEventListener('abort', listener)
  sharedListeners.set(signal, shared)
  return shared
}

/** Removes the shared listener. It must not throw, because the call already has its outcome. */
function removeSharedListener (signal: AbortSignal, { listener }: SharedListener): void {
  sharedListeners.delete(signal)
  try {
    signal.removeEventListener('abort', listener)
  } catch {
    // The application may have passed its own implementation of a signal.
  }
}

/** Sleeps until the time is up or the signal is aborted. It leaves no timer, and never rejects. */
export function pauseUnlessAborted (
  timers: Timers,
  forMs: number,
  signal: AbortSignal
): Promise<void> {
  return new Promise(resolve => {
    if (signal.aborted) return resolve()
    const end = (): void => {
      timer.cancel()
      stopListening()
      resolve()
    }
    const [timer, stopListening] = [timers.after(forMs, end), onAbort(signal, end)]
  })
}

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

/*
 * Async iterators whose `return()` interrupts a pending `next()`. A plain generator queues
 * `return()` behind it, so a consumer of an idle cache would never stop (SPEC K9).
 */

type Iteration<T> = AsyncGenerator<T, void, undefined>

/** @param open creates the iterator, which must finish soon after `returned` is aborted */
export function interruptible<T> (open: (returned: AbortSignal) => Iteration<T>): Iteration<T> {
  const returned = new AbortController()
  const iteration = open(returned.signal)
  const end = iteration.return.bind(iteration)
  const value: typeof end = result => {
    returned.abort()
    return end(result)
  }
  // An assignment would throw if the prototypes are frozen.
  return Object.defineProperty(iteration, 'return', { value, writable: true, configurable: true })
}

/* Calls that consist of several parts. */

/**
 * Waits for all parts to settle, and throws the first one's error if any failed. The error does not
 * claim that nothing changed if another part may have taken effect.
 * @param others describes, for the message, what the other parts did
 */
export async function allOf<T> (calls: ReadonlyArray<Promise<T>>, others: string): Promise<T[]> {
  const outcomes = await Promise.allSettled(calls)
  const failed = outcomes.find((outcome): outcome is PromiseRejectedResult =>
    outcome.status === 'rejected'
  )
  if (failed === undefined) {
    return outcomes.map(outcome => (outcome as PromiseFulfilledResult<T>).value)
  }
  const error: unknown = failed.reason
  const othersMayHaveApplied = outcomes.some(outcome =>
    outcome.status === 'fulfilled' || !(outcome.reason instanceof MillpondError) ||
    outcome.reason.changed !== 'no'
  )
  throw error instanceof MillpondError && othersMayHaveApplied
    ? asPartialFailure(error, others)
    : error
}

/**
 * Converts the error of one part into the error of the whole call. The result does not claim that
 * nothing changed, because another part or an earlier attempt may have taken effect.
 * @param others describes that other part, for the message
 */
export function asPartialFailure (error: MillpondError, others: string): MillpondError {
  if (error.changed !== 'no') return error
  return new RemoteError(error.code, `${error.message}; ${others}`, {
    changed: 'maybe',
    retryable: error.retryable,
    cause: error
  })
}
