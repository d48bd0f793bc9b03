/**
 * The Transport port, through which the core sends and receives messages, and the helpers that its
 * adapters share. Two adapters pass one contract suite
 * (verification/testing/transport-contract.ts): the in-process network, with injected faults, and
 * NATS.
 *
 * Delivery is unreliable. Messages may be lost, duplicated, delayed or reordered, and the layers
 * above must not depend on anything better.
 *
 * A subject is a list of tokens of printable ASCII, joined by '.'. In a pattern, '*' stands for
 * exactly one token, and '>' for one or more at the end.
 */
import { describe } from '../../engine/checks/arguments.js'
import { LimitError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'

export interface IncomingMessage {
  readonly subject: string
  /** The receiver's own copy. Changing it affects neither the sender nor other subscriptions. */
  readonly bytes: Uint8Array
  /**
   * The subject on which the sender waits for an answer. Without one the property is absent, not
   * undefined (exactOptionalPropertyTypes).
   */
  readonly replyTo?: string
  /**
   * Marks the notice that the network sends to the reply subject when a message with `replyTo`
   * reached no subscriber. That notice has no bytes and no `replyTo`, and only the publishing
   * connection receives it. Absent on every other message.
   */
  readonly noResponders?: true
  /** The `traceparent` header, not validated. Only the NATS adapter sets it. */
  readonly traceparent?: string
}

export interface Subscription {
  /** Nothing more is delivered once this returns. Calling it again does nothing. */
  close(): void
}

/**
 * One connection to the network. After a connection loss, the adapter must itself reconnect and
 * restore all open subscriptions, until it is closed.
 */
export interface Transport {
  /**
   * A subject prefix that belongs to this connection alone: one or more tokens without '*' and '>',
   * such as `_INBOX.x7Kq2`. The caller subscribes to `<inbox>.*`, and replies arrive at
   * `<inbox>.<token>`. It stays the same across reconnects.
   */
  readonly inbox: string
  /**
   * The largest message that `publish` accepts, in bytes, from `limits.minMessageBytes` (64 KiB)
   * up. It may change after a reconnect.
   */
  readonly maxMessageBytes: number
  /**
   * True if the network always knows all its subscribers, as it does within one process. "No
   * responders" is then final. On other networks a server may just have died, and its subscribers
   * may be about to reconnect to another one. Default: false.
   */
  readonly isWhole?: boolean
  /** False while the connection is known to be lost, and once `close` has been called. */
  readonly connected: boolean
  /**
   * The open subscription patterns that the network refuses. No messages arrive on them, and
   * `health` lists them. Default: none.
   */
  readonly refusedPatterns?: readonly string[]
  /**
   * Set while a subscription is refused for a reason other than permissions, such as a server
   * limit. `health` then fails with this text. Default: none.
   */
  readonly subscriptionProblem?: string | undefined
  /**
   * Sends one message, or drops it. The caller may reuse `bytes` when this returns, and nothing is
   * delivered before it returns.
   * @param traceparent sent as a header of that name. Only the NATS adapter uses it
   * @returns false if the message was dropped at once, because there is no connection or too many
   *   bytes are waiting to be sent. A drop is counted but is no error, since Millpond repairs
   *   losses.
   * @throws LimitError if the message exceeds `maxMessageBytes` or a subject is too long; TypeError
   *   if a subject is malformed; ClosedError once `close` has been called. Any other exception
   *   counts as a drop, so throw only if nothing was sent
   */
  publish(subject: string, bytes: Uint8Array, replyTo?: string, traceparent?: string): boolean
  /**
   * Calls `onMessage` for every message whose subject matches, one at a time. If a handler throws,
   * the exception goes to `onProblem` and is otherwise ignored. The handlers of a node or client
   * never throw: they report an invalid message and drop it.
   * @throws LimitError if the pattern is too long; TypeError if it is malformed; ClosedError once
   *   `close` has been called
   */
  subscribe(pattern: string, onMessage: (message: IncomingMessage) => void): Subscription
  /**
   * Calls `listener` whenever the connection is lost (false) or restored (true). Messages may have
   * been lost in between. The initial connection is not reported, and no listener is called once
   * `close` has been called.
   */
  onConnection(listener: (connected: boolean) => void): Subscription
  /**
   * Resolves when everything published so far has left this process and the server has answered. By
   * then the network also knows all subscriptions made so far.
   * @throws ConnectionError if the connection is lost first; ClosedError once `close` has been
   *   called
   */
  flush(): Promise<void>
  /**
   * Flushes and disconnects. It resolves even if the connection is lost. From the moment it is
   * called, `publish`, `subscribe` and `flush` fail with ClosedError, no message is delivered and
   * no listener is called. A second call just waits for the first.
   */
  close(): Promise<void>
  /** Messages dropped by publish since the start. */
  readonly dropped: number
}

/*
 * The grammar of subjects and patterns, and the matching of one against the other.
 *
 * A malformed subject must never reach a connection. NATS separates the words of a command by
 * spaces, so a subject with a space would become another command, and a subject that is too long
 * makes the server disconnect. Both adapters therefore check the same grammar, which is stricter
 * than NATS needs: printable ASCII, no empty token, and '*' and '>' only as whole tokens of a
 * pattern.
 */

/** Every printable ASCII character but '.', '*' and '>'. */
const TOKEN = '[!-)+,/-=?-~-]+'
const SUBJECT = new RegExp(`^${TOKEN}(?:\\.${TOKEN})*$`)
const PATTERN = new RegExp(`^(?:>|(?:\\*|${TOKEN})(?:\\.(?:\\*|${TOKEN}))*(?:\\.>)?)$`)

/**
 * Checks a subject.
 * @throws LimitError if it is too long; TypeError if it is malformed
 */
export function assertSubject (subject: string, limits: Limits): void {
  if (typeof subject === 'string' && subject.length > limits.maxSubjectBytes) {
    throw new LimitError(
      `subject of ${subject.length} bytes: at most ${limits.maxSubjectBytes} are allowed`
    )
  }
  if (typeof subject !== 'string' || !SUBJECT.test(subject)) {
    throw new TypeError(
      `not a subject: ${
        describe(subject)
      }; it must be tokens of printable ASCII joined by '.', without '*' and '>'`
    )
  }
}

/**
 * Checks a subscription pattern.
 * @throws LimitError if it is too long; TypeError if it is malformed
 */
export function assertPattern (pattern: string, limits: Limits): void {
  if (typeof pattern === 'string' && pattern.length > limits.maxSubjectBytes) {
    throw new LimitError(
      `pattern of ${pattern.length} bytes: at most ${limits.maxSubjectBytes} are allowed`
    )
  }
  if (typeof pattern !== 'string' || !PATTERN.test(pattern)) {
    throw new TypeError(
      `not a subject pattern: ${
        describe(pattern)
      }; it must be tokens joined by '.', '*' for one token, '>' for the rest`
    )
  }
}

/** Turns any name into a single token. Different names may give the same token. */
export function tokenOf (name: string): string {
  const token = name.replace(/[^A-Za-z0-9_-]/g, '_')
  return token === '' ? '_' : token
}

function matches (pattern: readonly string[], subject: readonly string[]): boolean {
  for (let i = 0; i < pattern.length; i++) {
    const token = pattern[i]
    if (token === '>') return subject.length > i
    if (i >= subject.length || (token !== '*' && token !== subject[i])) return false
  }
  return pattern.length === subject.length
}

interface PatternEntry<T> {
  readonly tokens: readonly string[]
  readonly values: T[]
}

/**
 * Maps subject patterns to values. Exact subjects are looked up directly. Wildcard patterns are
 * scanned, each once however many values it has, since all consumers of a client subscribe to the
 * same ones. Results are cached until the next change, because subscriptions change far less often
 * than messages arrive.
 */
export class SubjectIndex<T> {
  readonly #exact = new Map<string, T[]>()
  readonly #wild = new Map<string, PatternEntry<T>>()
  readonly #cached = new Map<string, readonly T[]>()
  readonly #maxCached: number

  constructor ({ maxRememberedSubjects }: Pick<Limits, 'maxRememberedSubjects'>) {
    this.#maxCached = maxRememberedSubjects
  }

  add (pattern: string, value: T): void {
    this.#cached.clear()
    const values = this.#valuesOf(pattern)
    if (values !== undefined) values.push(value)
    else if (SUBJECT.test(pattern)) this.#exact.set(pattern, [value])
    else this.#wild.set(pattern, { tokens: pattern.split('.'), values: [value] })
  }

  remove (pattern: string, value: T): void {
    this.#cached.clear()
    const values = this.#valuesOf(pattern)
    if (values === undefined) return
    const at = values.indexOf(value)
    if (at >= 0) values.splice(at, 1)
    if (values.length > 0) return
    this.#exact.delete(pattern)
    this.#wild.delete(pattern)
  }

  #valuesOf (pattern: string): T[] | undefined {
    return this.#exact.get(pattern) ?? this.#wild.get(pattern)?.values
  }

  /** The values whose pattern matches; the array never changes afterwards. */
  match (subject: string): readonly T[] {
    const known = this.#cached.get(subject)
    if (known !== undefined) return known
    const found = [...this.#exact.get(subject) ?? []]
    if (this.#wild.size > 0) {
      const tokens = subject.split('.')
      for (const entry of this.#wild.values()) {
        if (!matches(entry.tokens, tokens)) continue
        for (const value of entry.values) found.push(value)
      }
    }
    if (this.#cached.size >= this.#maxCached) this.#cached.clear()
    this.#cached.set(subject, found)
    return found
  }
}

/**
 * Checks the arguments of `publish`, in the same way for every adapter.
 * @param maxBytes the largest message that the connection accepts
 * @throws LimitError if the message or a subject is too long; TypeError if a subject is malformed
 */
export function assertMessage (
  subject: string,
  bytes: Uint8Array,
  replyTo: string | undefined,
  maxBytes: number,
  limits: Limits
): void {
  assertSubject(subject, limits)
  if (replyTo !== undefined) assertSubject(replyTo, limits)
  if (bytes.length <= maxBytes) return
  throw new LimitError(
    `message of ${bytes.length} bytes on ${subject}: at most ${maxBytes} are allowed`
  )
}

/* The listeners that are called when a connection is lost or restored. Both adapters use them. */

export class ConnectionListeners {
  readonly #listeners = new Set<(connected: boolean) => void>()
  readonly #onProblem: (error: unknown) => void

  /** @param onProblem receives exceptions thrown by a listener. The other listeners still run */
  constructor (onProblem: (error: unknown) => void) {
    this.#onProblem = onProblem
  }

  add (listener: (connected: boolean) => void): Subscription {
    // Wrapped, so that the same function registered twice is two listeners.
    const entry = (connected: boolean): void => listener(connected)
    this.#listeners.add(entry)
    return {
      close: () => {
        this.#listeners.delete(entry)
      }
    }
  }

  emit (connected: boolean): void {
    for (const listener of [...this.#listeners]) {
      if (!this.#listeners.has(listener)) continue // an earlier listener has closed it
      try {
        listener(connected)
      } catch (error) {
        this.#onProblem(error)
      }
    }
  }

  clear (): void {
    this.#listeners.clear()
  }
}
