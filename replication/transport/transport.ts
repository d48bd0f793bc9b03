/**
 * The Transport port: subjects, messages, and nothing else. Two adapters pass one contract suite
 * (testing/transport-contract.ts): in-process, with injected faults, and NATS.
 *
 * Delivery is at most once and unordered in principle: messages may be lost, doubled, delayed or
 * reordered, and the layers above must not depend on anything better. A subject is a list of tokens
 * joined by '.'; in a pattern '*' stands for exactly one token and '>' for one or more at the end.
 * Tokens are printable ASCII (subjects-match.ts checks them).
 */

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
