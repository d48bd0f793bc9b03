/**
 * The simulated network: the Transport port in virtual time, over links that lose, duplicate,
 * delay, reorder, clog and break. It routes through the same broker as the in-process network.
 *
 *   publish -> who is subscribed? -> per receiver: broken? cut? lost? doubled? late? clogged?
 *     -> an event at its arrival
 *
 * A connection breaks as it does in nats.js. At first its process does not know, so `publish`
 * returns true and the message vanishes. Then the process is notified, and `publish` returns false.
 * When the connection is back, every message that was in flight is gone.
 */
import { ClosedError, ConnectionError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { Broker, Partitions, type BrokerSubscription,
  type Subscriber } from '../../replication/transport/broker.js'
import { assertMessage, ConnectionListeners, type IncomingMessage, type Subscription,
  type Transport } from '../../replication/transport/transport.js'
import type { SimRandom } from './random.js'
import type { Scheduler, SimProcess, Task } from './world-time.js'

/*
 * The connection of one process to the simulated network. It notices a break only after a delay.
 *
 *   up --break--> broken (publishes vanish) --silentMs--> down (it knows) --downMs--> up
 *    \---------------------- close, or the end of its process ----------------------> closed
 */

type SimSubscription = BrokerSubscription<SimConnection>

/** The part of the network that a connection needs. */
interface Wire {
  readonly limits: Limits
  readonly maxMessageBytes: number
  readonly scheduler: Scheduler
  readonly broker: Broker<SimConnection>
  /** @returns false when the message was dropped at once */
  send(
    from: SimConnection,
    subject: string,
    bytes: Uint8Array,
    replyTo: string | undefined
  ): boolean
  forget(connection: SimConnection): void
}

/** A round trip to the server. */
const FLUSH_MS = 1

class SimConnection implements Transport {
  readonly machine: string
  readonly inbox: string
  readonly subscriber: Subscriber<SimConnection>
  /** How often the connection was lost: a message sent before a loss does not arrive after. */
  losses = 0
  /** Whether messages that had arrived before the last loss are still read. */
  #keepsArrived = false
  state: 'up' | 'broken' | 'down' | 'closed' = 'up'
  #dropped = 0
  readonly #process: SimProcess
  readonly #network: Wire
  readonly #listeners: ConnectionListeners
  readonly #flushes = new Set<(error: Error) => void>()
  #next: Task | undefined

  constructor (
    options: {
      machine: string,
      process: SimProcess,
      name: string,
      network: Wire,
      onProblem: (error: unknown) => void
    }
  ) {
    this.machine = options.machine
    this.subscriber = options.network.broker.attach(this, options.name, options.onProblem)
    this.inbox = this.subscriber.inbox
    this.#process = options.process
    this.#network = options.network
    this.#listeners = new ConnectionListeners(options.onProblem)
  }

  get maxMessageBytes (): number {
    return this.#network.maxMessageBytes
  }
  get connected (): boolean {
    return this.state === 'up' || this.state === 'broken'
  }
  get dropped (): number {
    return this.#dropped
  }

  publish (subject: string, bytes: Uint8Array, replyTo?: string): boolean {
    assertMessage(subject, bytes, replyTo, this.maxMessageBytes, this.#network.limits)
    const sent = this.#network.send(this, subject, bytes, replyTo)
    if (!sent) this.#dropped++
    return sent
  }

  subscribe (pattern: string, onMessage: (message: IncomingMessage) => void): Subscription {
    if (this.state === 'closed') throw new ClosedError('connection')
    return this.subscriber.subscribe(pattern, onMessage)
  }

  onConnection (listener: (connected: boolean) => void): Subscription {
    return this.#listeners.add(listener)
  }

  flush (): Promise<void> {
    return new Promise((resolve, reject) => {
      if (this.state === 'closed') return reject(new ClosedError('connection'))
      if (this.state === 'down') return reject(connectionLost(this.machine))
      this.#flushes.add(reject)
      if (this.state === 'up') {
        this.#process.ports.timers.after(FLUSH_MS, () => {
          if (this.#flushes.delete(reject)) resolve()
        })
      }
    })
  }

  async close (): Promise<void> {
    if (this.state === 'closed') return
    if (this.state === 'up') await this.flush().catch(() => {})
    this.#failFlushes()
    this.abandon()
  }

  /**
   * Ends the connection as if its process had died. Pending flushes are not rejected, because no
   * caller is left.
   */
  abandon (): void {
    this.state = 'closed'
    this.losses++
    this.#next?.cancel()
    this.subscriber.unsubscribeAll()
    this.#listeners.clear()
    this.#network.forget(this)
  }

  break (silentMs: number, downMs: number, keepsArrived: boolean): void {
    if (this.state !== 'up') return
    this.#keepsArrived = keepsArrived
    this.state = 'broken'
    this.losses++
    this.#next = this.#network.scheduler.after(
      silentMs,
      `${this.machine} notices that its connection is gone`,
      () => {
        this.state = 'down'
        this.#failFlushes()
        this.#process.enter(() => this.#listeners.emit(false))
        this.#next = this.#network.scheduler.after(
          downMs,
          `${this.machine} reconnects`,
          () => this.#restore()
        )
      }
    )
  }

  /** Ends a break at once. The process is always notified that the connection was lost. */
  repair (): void {
    if (this.state !== 'broken' && this.state !== 'down') return
    this.#next?.cancel()
    if (this.state === 'broken') {
      this.#failFlushes()
      this.#process.enter(() => this.#listeners.emit(false))
    }
    this.#restore()
  }

  #restore (): void {
    this.state = 'up'
    this.#process.enter(() => this.#listeners.emit(true))
  }

  #failFlushes (): void {
    for (const fail of this.#flushes) fail(connectionLost(this.machine))
    this.#flushes.clear()
  }

  /** Delivers a message to some of the subscriptions of this connection. */
  deliver (
    subscriptions: readonly SimSubscription[],
    { subject, bytes, replyTo }: { subject: string, bytes: Uint8Array, replyTo: string | undefined }
  ): void {
    const { losses } = this
    this.#process.enter(() => {
      // The message arrived while the process was paused, and the connection has been lost since.
      if (this.losses !== losses && !this.#keepsArrived) return
      for (const subscription of subscriptions) {
        this.subscriber.receive(subscription, {
          subject,
          bytes: new Uint8Array(bytes),
          ...replyTo === undefined ? {} : { replyTo }
        })
      }
    })
  }
}

function connectionLost (machine: string): ConnectionError {
  return new ConnectionError(`${machine} lost its connection before its messages had left`)
}

/*
 * The links of the network, one for each ordered pair of machines, as if each message crossed a
 * server. They lose, duplicate, delay and reorder messages, and can be cut or clogged. Without
 * faults, a link keeps the order of its messages and takes about a millisecond.
 */

/** The faults that apply to all links. Probabilities lie in [0, 1]. */
export interface LinkFaults {
  readonly loss: number
  readonly duplicate: number
  /** Probability that a message is held back briefly, outside the order of its link. */
  readonly reorder: number
  /** Probability that a message takes up to `lateMs`; those behind it overtake it. */
  readonly late: number
  readonly lateMs: number
}

export const NO_LINK_FAULTS: LinkFaults = { loss: 0, duplicate: 0, reorder: 0, late: 0, lateMs: 0 }
const MIN_DELAY_MS = 0.2
const MAX_DELAY_MS = 1.2
const MAX_HOLD_MS = 30

export class Links {
  faults: LinkFaults = NO_LINK_FAULTS
  readonly partitions = new Partitions()
  readonly #random: SimRandom
  readonly #clogs = new Map<string, number>()
  /** When the last message of a link arrives, so that those behind it do not overtake it. */
  readonly #arrivals = new Map<string, number>()

  constructor (random: SimRandom) {
    this.#random = random
  }

  /** Holds back all messages on a link until the given time. */
  clog (from: string, to: string, untilMs: number): void {
    this.#clogs.set(`${from}>${to}`, untilMs)
  }

  /** Ends all faults. */
  heal (): void {
    this.faults = NO_LINK_FAULTS
    this.partitions.heal()
    this.#clogs.clear()
  }

  /** Draws how many copies of a message are sent. */
  copies (): number {
    return this.#random.chance(this.faults.duplicate) ? 2 : 1
  }

  /** Draws whether a copy is lost. */
  loses (): boolean {
    return this.#random.chance(this.faults.loss)
  }

  /** Draws the arrival time of a copy that is sent now. */
  arrivalMs (from: string, to: string, nowMs: number): number {
    const random = this.#random
    const { late, lateMs, reorder } = this.faults
    const soonMs = nowMs + random.between(MIN_DELAY_MS, MAX_DELAY_MS)
    if (from === to) return soonMs
    if (random.chance(late)) return soonMs + random.between(0, lateMs)
    if (random.chance(reorder)) return soonMs + random.between(0, MAX_HOLD_MS)
    const link = `${from}>${to}`
    const arrivalMs = Math.max(soonMs, this.#arrivals.get(link) ?? 0, this.#clogs.get(link) ?? 0)
    this.#arrivals.set(link, arrivalMs)
    return arrivalMs
  }
}

export interface NetworkOptions {
  readonly limits: Limits
  readonly scheduler: Scheduler
  readonly random: SimRandom
  readonly maxMessageBytes: number
  /** Called with every message as it is sent. */
  readonly onSend?: (message: SentMessage) => void
}

export interface SentMessage {
  readonly from: string
  readonly subject: string
  readonly bytes: Uint8Array
  readonly replyTo: string | undefined
}

export class SimNetwork implements Wire {
  readonly limits: Limits
  readonly maxMessageBytes: number
  readonly scheduler: Scheduler
  readonly broker: Broker<SimConnection>
  readonly links: Links
  /** Whether messages on a subject are all lost on their way to other machines. */
  loses: (subject: string) => boolean = () => false
  readonly counters = { sent: 0, delivered: 0, lost: 0, vanished: 0 }
  readonly #options: NetworkOptions
  readonly #connections = new Set<SimConnection>()

  constructor (options: NetworkOptions) {
    this.#options = options
    this.limits = options.limits
    this.broker = new Broker(options.limits)
    this.scheduler = options.scheduler
    this.links = new Links(options.random)
    this.maxMessageBytes = options.maxMessageBytes
  }

  /** The Network that a process on a machine hands to openNode or connect. */
  of (
    machine: string,
    process: SimProcess
  ): {
    connect(
      name: string,
      options: { readonly onProblem: (error: unknown) => void }
    ): Transport | Promise<Transport>
  } {
    return {
      connect: (name, { onProblem }) => {
        // The program of a dead process still runs to the end of the current event.
        if (!process.alive) return new Promise<Transport>(() => {})
        const connection = new SimConnection({
          machine,
          process,
          name,
          network: this,
          onProblem
        })
        this.#connections.add(connection)
        process.onEnd(() => connection.abandon())
        return connection
      }
    }
  }

  /**
   * Breaks the connections of a machine. The break goes unnoticed for `silentMs`, and is then known
   * for `downMs`.
   */
  breakConnections (machine: string, silentMs: number, downMs: number, keepsArrived = false): void {
    for (const connection of this.#connections) {
      if (connection.machine === machine) connection.break(silentMs, downMs, keepsArrived)
    }
  }

  /** Ends all faults of links and connections. */
  heal (): void {
    this.links.heal()
    for (const connection of this.#connections) connection.repair()
  }

  /** Publishes a message that comes from no connection, as a broken program elsewhere might. */
  inject (subject: string, bytes: Uint8Array, replyTo?: string): void {
    this.#route('elsewhere', subject, bytes, replyTo)
  }

  forget (connection: SimConnection): void {
    this.#connections.delete(connection)
  }

  /**
   * Takes a message from a connection.
   * @returns false if the connection knows that it is down
   */
  send (
    from: SimConnection,
    subject: string,
    bytes: Uint8Array,
    replyTo: string | undefined
  ): boolean {
    if (from.state === 'closed') throw new ClosedError('connection')
    if (from.state === 'down') return false
    this.counters.sent++
    if (from.state === 'broken') {
      this.counters.vanished++
      return true
    }
    const message = { from: from.machine, subject, bytes: new Uint8Array(bytes), replyTo }
    this.#options.onSend?.(message)
    if (this.#route(from.machine, subject, message.bytes, replyTo) === 0 && replyTo !== undefined) {
      this.#noResponders(from, replyTo)
    }
    return true
  }

  /** @returns the number of connections that the message was sent to, whether or not it arrives */
  #route (from: string, subject: string, bytes: Uint8Array, replyTo: string | undefined): number {
    const receivers = this.broker.receiversOf(subject)
    for (const [to, subscriptions] of receivers) {
      this.#transmit(from, to, subscriptions, { subject, bytes, replyTo })
    }
    return receivers.size
  }

  #noResponders (from: SimConnection, replyTo: string): void {
    const { losses } = from
    this.scheduler.after(MAX_DELAY_MS, `nobody for ${from.machine}`, () => {
      if (from.losses !== losses) return
      for (const subscription of from.subscriber.matching(replyTo)) {
        from.subscriber.receive(subscription, {
          subject: replyTo,
          bytes: new Uint8Array(0),
          noResponders: true
        })
      }
    })
  }

  #transmit (
    from: string,
    to: SimConnection,
    subscriptions: readonly SimSubscription[],
    message: { subject: string, bytes: Uint8Array, replyTo: string | undefined }
  ): void {
    for (let copies = this.links.copies(); copies > 0; copies--) {
      if (
        from !== to.machine &&
        (this.links.partitions.isCut(from, to.machine) || to.state !== 'up' ||
          this.loses(message.subject) ||
          this.links.loses())
      ) {
        this.counters.lost++
        continue
      }
      const { losses } = to
      const label = `${from}>${to.machine} ${message.subject} ${message.bytes.length}`
      this.scheduler.at(this.links.arrivalMs(from, to.machine, this.scheduler.nowMs), label, () => {
        if (to.losses !== losses || this.links.partitions.isCut(from, to.machine)) {
          this.counters.lost++
          return
        }
        this.counters.delivered++
        to.deliver(subscriptions, message)
      })
    }
  }
}
