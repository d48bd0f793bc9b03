/**
 * What a NATS server does for its connections, inside one process: it keeps their subscriptions,
 * finds the receivers of a message, and knows which links are cut.
 *
 * The in-process network and the network of the simulation both route through it. They differ only
 * in when a message arrives and how a connection fails. The first runs on a program's own timers.
 * The second runs in virtual time, where a process can pause or miss that it has lost its
 * connection.
 */
import type { Limits } from '../../engine/limits.js'
import { assertPattern, SubjectIndex, tokenOf, type IncomingMessage,
  type Subscription } from './transport.js'

export interface BrokerSubscription<Connection> extends Subscription {
  readonly owner: Connection
  readonly pattern: string
  readonly onMessage: (message: IncomingMessage) => void
}

export class Broker<Connection> {
  readonly #limits: Limits
  readonly #index: SubjectIndex<BrokerSubscription<Connection>>
  #inboxes = 0

  constructor (limits: Limits) {
    this.#limits = limits
    this.#index = new SubjectIndex(limits)
  }

  /**
   * Registers a connection.
   * @param onProblem receives exceptions thrown by its handlers
   */
  attach (
    owner: Connection,
    name: string,
    onProblem: (error: unknown) => void
  ): Subscriber<Connection> {
    const inbox = `_INBOX_${tokenOf(name)}.${++this.#inboxes}`
    return new Subscriber(owner, inbox, this.#index, this.#limits, onProblem)
  }

  /** The connections that subscribe to a subject, each with its matching subscriptions. */
  receiversOf (subject: string): Map<Connection, Array<BrokerSubscription<Connection>>> {
    const receivers = new Map<Connection, Array<BrokerSubscription<Connection>>>()
    for (const subscription of this.#index.match(subject)) {
      const subscriptions = receivers.get(subscription.owner)
      if (subscriptions === undefined) receivers.set(subscription.owner, [subscription])
      else subscriptions.push(subscription)
    }
    return receivers
  }
}

/** The subscriptions of one connection. */
export class Subscriber<Connection> {
  readonly #subscriptions = new Set<BrokerSubscription<Connection>>()

  constructor (
    private readonly owner: Connection,
    readonly inbox: string,
    private readonly index: SubjectIndex<BrokerSubscription<Connection>>,
    private readonly limits: Limits,
    private readonly onProblem: (error: unknown) => void
  ) {}

  /** See Transport.subscribe. */
  subscribe (pattern: string, onMessage: (message: IncomingMessage) => void): Subscription {
    assertPattern(pattern, this.limits)
    const subscription: BrokerSubscription<Connection> = {
      owner: this.owner,
      pattern,
      onMessage,
      close: () => {
        if (this.#subscriptions.delete(subscription)) this.index.remove(pattern, subscription)
      }
    }
    this.#subscriptions.add(subscription)
    this.index.add(pattern, subscription)
    return subscription
  }

  matching (subject: string): Array<BrokerSubscription<Connection>> {
    return this.index.match(subject).filter(({ owner }) => owner === this.owner)
  }

  /** Calls the handler, unless its subscription was closed while the message was in flight. */
  receive (subscription: BrokerSubscription<Connection>, message: IncomingMessage): void {
    if (!this.#subscriptions.has(subscription)) return
    try {
      subscription.onMessage(message)
    } catch (error) {
      this.onProblem(error)
    }
  }

  unsubscribeAll (): void {
    for (const subscription of this.#subscriptions) subscription.close()
  }
}

/** The links that are cut. A link has a direction. */
export class Partitions {
  /** For each sender, the receivers that its messages do not reach. No set is empty. */
  readonly #cut = new Map<string, Set<string>>()

  get isEmpty (): boolean {
    return this.#cut.size === 0
  }

  isCut (from: string, to: string): boolean {
    return this.#cut.get(from)?.has(to) === true
  }

  cut (from: string, to: string): void {
    this.#cut.set(from, (this.#cut.get(from) ?? new Set<string>()).add(to))
  }

  restore (from: string, to: string): void {
    const receivers = this.#cut.get(from)
    receivers?.delete(to)
    if (receivers?.size === 0) this.#cut.delete(from)
  }

  heal (): void {
    this.#cut.clear()
  }
}
