/**
 * A network inside one process, with optional fault injection. It replaces NATS in tests, demos and
 * programs that need no server.
 *
 *   publish -> match subscriptions -> for each receiver: partitioned? lost? duplicated? delayed?
 *     -> queue -> deliver, one slice at a time
 *
 * It gives no better guarantees than a real network:
 * - Nothing is delivered during `publish`, and sender and receiver share no bytes.
 * - A message is lost if its link is cut, or its receiver disconnects, while it is in flight.
 * - A connection receives its own messages.
 * - Without faults, each link keeps its order.
 * - Time and randomness come only from the ports.
 */
import { assertBounds, assertKnown, assertMethods, describe,
  shortened } from '../../engine/checks/arguments.js'
import { assertInteger } from '../../engine/checks/options.js'
import { ClosedError, ConfigConflictError, ConnectionError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Random, Timers } from '../../engine/ports.js'
import { Broker, Partitions, type BrokerSubscription, type Subscriber } from './broker.js'
import { assertMessage, ConnectionListeners, type IncomingMessage, type Subscription,
  type Transport } from './transport.js'

/*
 * Fault injection. Every decision is drawn from the injected Random, so one seed gives one run.
 * Nothing is drawn for a fault that is switched off, so a run without faults does not depend on the
 * seed at all.
 */

/** Faults to inject on every link. Each is drawn separately for every message and receiver. */
export interface Faults {
  /** Probability in [0, 1] that a message does not arrive. */
  readonly loss: number
  /** Probability in [0, 1] that a message arrives twice. */
  readonly duplicate: number
  /** Probability in [0, 1] that a message is held back so that later ones overtake it. */
  readonly reorder: number
  /**
   * Every message is delayed by a time in this range, in milliseconds. If `min` and `max` differ,
   * the delay also reorders messages.
   */
  readonly delayMs: readonly [min: number, max: number]
}

/** No faults, which is the initial state of a network. */
export const NO_FAULTS: Faults = { loss: 0, duplicate: 0, reorder: 0, delayMs: [0, 0] }

const FAULT_NAMES: ReadonlySet<string> = new Set(Object.keys(NO_FAULTS))

function assertFaults (faults: Faults): void {
  for (const name of ['loss', 'duplicate', 'reorder'] as const) {
    if (!isNonNegative(faults[name]) || faults[name] > 1) {
      throw new TypeError(
        `${name} must be a probability between 0 and 1, got ${describe(faults[name])}`
      )
    }
  }
  const delayMs: unknown = faults.delayMs
  const [min, max] = Array.isArray(delayMs) ? delayMs as unknown[] : []
  if (!isNonNegative(min) || !isNonNegative(max) || min > max) {
    const got = Array.isArray(delayMs)
      ? `[${describe(min)}, ${describe(max)}]`
      : describe(delayMs)
    throw new TypeError(`delayMs must be [min, max] with 0 <= min <= max, got ${got}`)
  }
}

function isNonNegative (given: unknown): given is number {
  return Number.isFinite(given) && (given as number) >= 0
}

/**
 * How long an in-process network that reorders holds a message back at most: long enough for
 * another to overtake it, too short for it to look lost.
 */
const MAX_HOLD_BACK_MS = 10

/** The faults in force. */
class FaultPlan {
  #faults: Faults = NO_FAULTS
  readonly #random: Random

  constructor (random: Random, faults: Partial<Faults> = {}) {
    this.#random = random
    this.set(faults)
  }

  get current (): Faults {
    return this.#faults
  }

  set (faults: Partial<Faults>): void {
    assertKnown(faults, FAULT_NAMES, 'faults')
    const next = { ...this.#faults, ...faults }
    assertFaults(next)
    this.#faults = next
  }

  /** The delay of each copy of one message. An empty list means that the message is lost. */
  delaysMs (): readonly number[] {
    if (this.#chance(this.#faults.loss)) return []
    return this.#chance(this.#faults.duplicate)
      ? [this.#delayMs(), this.#delayMs()]
      : [this.#delayMs()]
  }

  #delayMs (): number {
    const [min, max] = this.#faults.delayMs
    const heldMs = this.#chance(this.#faults.reorder)
      ? 1 + this.#fraction() * (MAX_HOLD_BACK_MS - 1)
      : 0
    return (max > min ? min + this.#fraction() * (max - min) : min) + heldMs
  }

  #chance (probability: number): boolean {
    return probability > 0 && this.#fraction() < probability
  }

  #fraction (): number {
    return this.#random.uint32() / 2 ** 32
  }
}

/*
 * One end of an in-process network: the Transport that a node gets in place of a NATS connection.
 *
 * A connection keeps its own state, and the count of messages that it dropped.
 * Delivery between connections is left to the network, which a connection sees as a Wire.
 */

/** The part of the network that a connection needs. */
interface Wire {
  readonly limits: Limits
  readonly maxMessageBytes: number
  readonly maxQueuedBytes: number
  send(
    from: InProcessConnection,
    subject: string,
    bytes: Uint8Array,
    replyTo: string | undefined
  ): void
  /** Calls back once everything that is queued now has been delivered. */
  afterQueued(fn: () => void): void
  forget(connection: InProcessConnection): void
}

type InProcessSubscription = BrokerSubscription<InProcessConnection>

class InProcessConnection implements Transport {
  /** Counts connection losses. A message that is in flight to it during a loss does not arrive. */
  losses = 0
  /** Bytes that this connection has sent and that are still in flight. */
  queuedBytes = 0
  readonly isWhole = true
  readonly inbox: string
  readonly subscriber: Subscriber<InProcessConnection>
  #dropped = 0
  #state: 'up' | 'down' | 'closed' = 'up'
  #leaving: Promise<void> | undefined
  readonly #listeners: ConnectionListeners
  readonly #wire: Wire

  constructor (
    readonly name: string,
    broker: Broker<InProcessConnection>,
    wire: Wire,
    onProblem: (error: unknown) => void
  ) {
    this.#wire = wire
    this.subscriber = broker.attach(this, name, onProblem)
    this.inbox = this.subscriber.inbox
    this.#listeners = new ConnectionListeners(onProblem)
  }

  get maxMessageBytes (): number {
    return this.#wire.maxMessageBytes
  }
  get connected (): boolean {
    return this.#state === 'up'
  }
  get dropped (): number {
    return this.#dropped
  }

  publish (subject: string, bytes: Uint8Array, replyTo?: string): boolean {
    this.#assertOpen()
    assertMessage(subject, bytes, replyTo, this.maxMessageBytes, this.#wire.limits)
    if (this.#state !== 'up' || this.queuedBytes >= this.#wire.maxQueuedBytes) {
      this.#dropped++
      return false
    }
    this.#wire.send(this, subject, bytes, replyTo)
    return true
  }

  subscribe (pattern: string, onMessage: (message: IncomingMessage) => void): Subscription {
    this.#assertOpen()
    return this.subscriber.subscribe(pattern, onMessage)
  }

  onConnection (listener: (connected: boolean) => void): Subscription {
    return this.#listeners.add(listener)
  }

  async flush (): Promise<void> {
    this.#assertOpen()
    await this.#flushed()
  }

  close (): Promise<void> {
    this.#leaving ??= this.#leave()
    return this.#leaving
  }

  /** The network calls this to interrupt or restore the connection. */
  setConnected (connected: boolean): void {
    if (this.#state === 'closed' || connected === this.connected) return
    this.#state = connected ? 'up' : 'down'
    if (!connected) this.losses++
    this.#listeners.emit(connected)
  }

  /** Ends the connection as if its process had died: it neither flushes nor calls a listener. */
  abandon (): void {
    this.#state = 'closed'
    this.losses++
    this.subscriber.unsubscribeAll()
    this.#listeners.clear()
    this.#wire.forget(this)
  }

  async #leave (): Promise<void> {
    const flushed = this.#state === 'up' ? this.#flushed() : Promise.resolve()
    this.#state = 'closed'
    this.subscriber.unsubscribeAll()
    try {
      await flushed
    } catch {
      // The connection went away first: there is nothing left to flush.
    }
    this.abandon()
  }

  #flushed (): Promise<void> {
    const losses = this.losses
    return new Promise((resolve, reject) => {
      if (this.#state === 'down') reject(new ConnectionError(`${this.name} is not connected`))
      else {
        this.#wire.afterQueued(() => {
          if (this.losses === losses) resolve()
          else {
            reject(
              new ConnectionError(`${this.name} lost its connection before its messages were sent`)
            )
          }
        })
      }
    })
  }

  #assertOpen (): void {
    if (this.#state === 'closed') throw new ClosedError(`the connection of ${this.name}`)
  }
}

/*
 * Messages in flight. A message has one Delivery for each receiving connection, and these share one
 * Payload. So its bytes are kept once and counted once against the sender, however many receivers
 * it has. Each subscription still gets its own copy on delivery.
 */

/** Counted for each queued message besides its bytes, so that empty ones are bounded as well. */
const MESSAGE_OVERHEAD_BYTES = 256

interface Delivery {
  readonly from: string
  readonly to: InProcessConnection
  /**
   * The receiver's count of losses at send time. If that has grown on arrival, the message is lost.
   */
  readonly losses: number
  readonly subscriptions: readonly InProcessSubscription[]
  readonly subject: string
  readonly replyTo: string | undefined
  readonly noResponders: boolean
  readonly payload: Payload
}

class Payload {
  #users = 0
  readonly #sender: InProcessConnection
  readonly #bytes: Uint8Array

  /** Takes ownership of the bytes: the caller must not keep them. */
  constructor (sender: InProcessConnection, bytes: Uint8Array) {
    this.#sender = sender
    this.#bytes = bytes
  }

  retain (users: number): void {
    if (this.#users === 0) this.#sender.queuedBytes += this.#bytes.length + MESSAGE_OVERHEAD_BYTES
    this.#users += users
  }

  release (users: number): void {
    this.#users -= users
    if (this.#users === 0) this.#sender.queuedBytes -= this.#bytes.length + MESSAGE_OVERHEAD_BYTES
  }

  /**
   * Bytes for one user, which counts as released. The last user gets the original, the others get
   * copies.
   */
  take (): Uint8Array {
    const bytes = this.#users === 1 ? this.#bytes : new Uint8Array(this.#bytes)
    this.release(1)
    return bytes
  }
}

/*
 * The delivery queue. Tasks run in order, one slice at a time, so that timers and I/O can run
 * between two slices.
 */

const TASKS_PER_SLICE = 256

class TaskQueue {
  readonly #timers: Timers
  /** `#queue` is being drained, and `#next` collects the tasks that are added meanwhile. */
  #queue: (() => void)[] = []
  #next: (() => void)[] = []
  #at = 0
  #draining = false

  constructor (timers: Timers) {
    this.#timers = timers
  }

  /** Runs `task` after all that were added before, and never before this returns. */
  add (task: () => void): void {
    this.#next.push(task)
    this.#schedule()
  }

  #schedule (): void {
    if (this.#draining) return
    this.#draining = true
    this.#timers.after(0, () => {
      this.#draining = false
      this.#drain()
    })
  }

  #drain (): void {
    if (this.#at === this.#queue.length) {
      this.#queue = this.#next
      this.#next = []
      this.#at = 0
    }
    const end = Math.min(this.#at + TASKS_PER_SLICE, this.#queue.length)
    // Schedule first, so that the remaining tasks still run if one throws.
    if (end < this.#queue.length) this.#schedule()
    while (this.#at < end) this.#queue[this.#at++]?.()
    if (this.#next.length > 0) this.#schedule()
  }
}

export interface InProcessNetworkOptions {
  /**
   * The network uses maxPartBytes, maxUnflushedBytes, maxSubjectBytes and maxRememberedSubjects.
   */
  readonly limits: Limits
  readonly timers: Timers
  readonly random: Random
  /** Default: none. */
  readonly faults?: Partial<Faults>
  /**
   * The largest message in bytes, from 1 up. A node needs at least `limits.minMessageBytes` (64
   * KiB), and cuts larger messages into parts. Default: `limits.maxPartBytes`.
   */
  readonly maxMessageBytes?: number
  /**
   * The most bytes that one sender may have in flight. Further messages are dropped, as a server
   * does on a slow connection. Default: `limits.maxUnflushedBytes`.
   */
  readonly maxQueuedBytes?: number
}

export interface InProcessConnectOptions {
  /**
   * Receives exceptions thrown by handlers. Default: they are rethrown from a timer, so that no
   * message is lost.
   */
  readonly onProblem?: (error: unknown) => void
}

/**
 * Message counts. A message counts once per receiving connection, however many subscriptions match.
 */
export interface NetworkCounters {
  delivered: number
  lost: number
  duplicated: number
}

export class InProcessNetwork implements Wire {
  readonly limits: Limits
  readonly maxMessageBytes: number
  readonly maxQueuedBytes: number
  readonly counters: NetworkCounters = { delivered: 0, lost: 0, duplicated: 0 }
  readonly #timers: Timers
  readonly #tasks: TaskQueue
  readonly #plan: FaultPlan
  readonly #partitions = new Partitions()
  readonly #broker: Broker<InProcessConnection>
  readonly #connections = new Map<string, InProcessConnection>()

  /** @throws TypeError that names the invalid option */
  constructor (options: InProcessNetworkOptions) {
    checkOptions(options)
    this.limits = options.limits
    this.#broker = new Broker(options.limits)
    this.#timers = options.timers
    this.#tasks = new TaskQueue(options.timers)
    this.#plan = new FaultPlan(options.random, options.faults)
    this.maxMessageBytes = options.maxMessageBytes ?? options.limits.maxPartBytes
    this.maxQueuedBytes = options.maxQueuedBytes ?? options.limits.maxUnflushedBytes
  }

  /**
   * Opens a connection. `partition` and `disconnect` refer to it by its name.
   * @throws ConfigConflictError if another open connection has that name
   */
  connect (name: string, options: InProcessConnectOptions = {}): Transport {
    if (typeof name !== 'string') {
      throw new TypeError(`a connection needs a name, got ${describe(name)}`)
    }
    if (this.#connections.has(name)) {
      throw new ConfigConflictError(
        `node name ${shortened(name)} is already in use on this network. Choose another ` +
          'name, or close the node that has it'
      )
    }
    const onProblem = options.onProblem ?? (error => {
      this.#timers.after(0, () => {
        throw error
      })
    })
    const connection = new InProcessConnection(name, this.#broker, this, onProblem)
    this.#connections.set(name, connection)
    return connection
  }

  get faults (): Faults {
    return this.#plan.current
  }

  /**
   * Changes the given faults from the next message on, and leaves the others. Pass NO_FAULTS to
   * turn all of them off.
   * @throws TypeError if a value is out of range
   */
  setFaults (faults: Partial<Faults>): void {
    this.#plan.set(faults)
  }

  /**
   * Cuts the links from every name in `from` to every name in `to`, and back unless 'one-way'.
   */
  partition (
    from: string | readonly string[],
    to: string | readonly string[],
    ways: 'both' | 'one-way' = 'both'
  ): void {
    for (const a of [from].flat()) {
      for (const b of [to].flat()) {
        if (a === b) continue
        this.#partitions.cut(a, b)
        if (ways === 'both') this.#partitions.cut(b, a)
      }
    }
  }

  /** Ends all partitions. */
  heal (): void {
    this.#partitions.heal()
  }

  /**
   * Interrupts a connection. What it publishes is dropped, and messages in flight to it are lost.
   * @throws TypeError if no connection has that name, as do `reconnect` and `kill`
   */
  disconnect (name: string): void {
    this.#connection(name).setConnected(false)
  }

  reconnect (name: string): void {
    this.#connection(name).setConnected(true)
  }

  /** Ends a connection as if its process had died. Its name can be used again. */
  kill (name: string): void {
    this.#connection(name).abandon()
  }

  send (
    from: InProcessConnection,
    subject: string,
    bytes: Uint8Array,
    replyTo: string | undefined
  ): void {
    // Copied before anything else can happen: the sender may reuse its buffer as soon as publish
    // returns.
    const payload = new Payload(from, new Uint8Array(bytes))
    let hasReceiver = false
    for (const [to, subscriptions] of this.#broker.receiversOf(subject)) {
      if (!to.connected) continue
      hasReceiver = true
      this.#transmit({
        from: from.name,
        to,
        losses: to.losses,
        subscriptions,
        subject,
        replyTo,
        noResponders: false,
        payload
      })
    }
    if (!hasReceiver && replyTo !== undefined) {
      const waiting = from.subscriber.matching(replyTo)
      const nothing = new Payload(from, new Uint8Array(0))
      if (waiting.length > 0) {
        this.#transmit({
          from: from.name,
          to: from,
          losses: from.losses,
          subscriptions: waiting,
          subject: replyTo,
          replyTo: undefined,
          noResponders: true,
          payload: nothing
        })
      }
    }
  }

  afterQueued (fn: () => void): void {
    this.#tasks.add(fn)
  }

  forget (connection: InProcessConnection): void {
    if (this.#connections.get(connection.name) === connection) {
      this.#connections.delete(connection.name)
    }
  }

  #transmit (delivery: Delivery): void {
    const { payload, subscriptions } = delivery
    const delaysMs = this.#partitions.isCut(delivery.from, delivery.to.name)
      ? []
      : this.#plan.delaysMs()
    if (delaysMs.length === 0) this.counters.lost++
    else this.counters.duplicated += delaysMs.length - 1
    for (const delayMs of delaysMs) {
      payload.retain(subscriptions.length)
      const arrive = (): void => this.#deliver(delivery)
      if (delayMs === 0) this.afterQueued(arrive)
      else this.#timers.after(delayMs, () => this.afterQueued(arrive))
    }
  }

  #deliver (
    { from, to, losses, subscriptions, subject, replyTo, noResponders, payload }: Delivery
  ): void {
    if (to.losses !== losses || this.#partitions.isCut(from, to.name)) {
      this.counters.lost++
      payload.release(subscriptions.length)
      return
    }
    this.counters.delivered++
    for (const subscription of subscriptions) {
      const bytes = payload.take()
      to.subscriber.receive(subscription, {
        subject,
        bytes,
        ...(replyTo !== undefined && { replyTo }),
        ...(noResponders && { noResponders })
      })
    }
  }

  #connection (name: string): InProcessConnection {
    const connection = this.#connections.get(name)
    if (connection === undefined) {
      throw new TypeError(`there is no connection named ${describe(name)}`)
    }
    return connection
  }
}

function checkOptions (options: InProcessNetworkOptions): void {
  assertMethods('InProcessNetwork', options, ['timers.after', 'random.uint32'])
  const { limits, maxMessageBytes = 1, maxQueuedBytes = 1 } = options
  assertBounds(limits, ['maxPartBytes', 'maxUnflushedBytes', 'maxSubjectBytes',
    'maxRememberedSubjects'])
  assertInteger('maxMessageBytes', maxMessageBytes, 1, Infinity, TypeError)
  assertInteger('maxQueuedBytes', maxQueuedBytes, 1, Infinity, TypeError)
}
