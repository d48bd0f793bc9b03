/**
 * Sends and receives heartbeats and hellos. The rest of membership sees only full heartbeats (SPEC
 * R35). On the wire, a heartbeat has one of two forms:
 *
 *   full      the first of an incarnation, after a hello, for a new or returning member, as the
 *             goodbye, and at least one in every intervals.heartbeatsPerFull
 *   partial   all others. They include only recent changes
 */
import { runAllSteps } from '../../engine/async/concurrency.js'
import * as v from '../../engine/checks/schema.js'
import type { Limits } from '../../engine/limits.js'
import { elapsedWithSuspendMs, type Ports, type Timer } from '../../engine/ports.js'
import { changeSpanMs, fullHeartbeatEveryMs, heartbeatSoonMs, helloLingerMs, recentlySeenMs,
  type Pace, type Timing } from '../../engine/timing.js'
import type { ClusterContext } from '../contexts.js'
import { tokenFromEnd } from '../transport/subjects.js'
import type { Subscription } from '../transport/transport.js'
import { encodeHeartbeat, HeartbeatReader, HeartbeatWriter, Hello, type Heartbeat,
  type NodeIncarnation } from './heartbeat.js'

/*
 * The nodes whose partial heartbeats cannot be decoded here, because the base is missing. Such a
 * node is alive, but its state is unknown (SPEC R35), so it is asked for a full heartbeat. Until
 * that arrives, the node is not declared failed, and the time does not count towards any store's
 * absence.
 *
 *   known --a partial heartbeat without its base--> undecoded --a decoded heartbeat--> known
 *                                                      '--none for the failure timeout--> silent
 *
 * Invariants:
 * - At most limits.maxMembers nodes are tracked.
 * - This process asks at most once in helloLingerMs, because every node receives every request.
 */

export interface UndecodedNodesOptions {
  readonly ports: Pick<Ports, 'clock' | 'timers'>
  readonly limits: Pick<Limits, 'maxMembers' | 'maxNamesReported'>
  /** The heartbeat interval and failure timeout that currently apply. */
  readonly pace: () => Pace
  /** @param ids the nodes that should send a full heartbeat; undefined for all */
  readonly ask: (ids: string[] | undefined) => void
}

interface UndecodedIncarnation {
  readonly incarnation: number
  /** When its last partial heartbeat arrived (elapsedWithSuspendMs). */
  readonly heardMs: number
}

class UndecodedNodes {
  readonly #options: UndecodedNodesOptions
  readonly #undecoded = new Map<string, UndecodedIncarnation>()
  /** The nodes that sent an undecodable heartbeat since the last request. */
  readonly #toAsk = new Set<string>()
  #cooldown: Timer | undefined
  #unreadMs = 0
  /** The time up to which `#unreadMs` has been counted (elapsedWithSuspendMs). */
  #countedMs = -Infinity

  constructor (options: UndecodedNodesOptions) {
    this.#options = options
  }

  /**
   * The total time during which some node was alive but undecodable. Only the time between two of
   * its partial heartbeats counts, because a single one may be a late message of a process that has
   * ended.
   */
  get unreadMs (): number {
    return this.#unreadMs
  }

  /** Whether any node is alive but undecodable. */
  get isAny (): boolean {
    return [...this.#undecoded.values()].some(incarnation => this.#isRecent(incarnation))
  }

  /** Whether this incarnation is alive but undecodable. */
  has ({ id, incarnation }: NodeIncarnation): boolean {
    const node = this.#undecoded.get(id)
    return node?.incarnation === incarnation && this.#isRecent(node)
  }

  /** Records a partial heartbeat whose base is missing. */
  add (node: NodeIncarnation): void {
    const { ports: { clock }, limits } = this.#options
    const { id, incarnation } = node
    const before = this.#undecoded.get(id)
    if (before === undefined && this.#undecoded.size >= limits.maxMembers) return
    const heardMs = elapsedWithSuspendMs(clock)
    if (before !== undefined && this.has(node)) {
      this.#unreadMs += heardMs - Math.max(before.heardMs, this.#countedMs)
      this.#countedMs = heardMs
    }
    this.#undecoded.set(id, { incarnation, heardMs })
    this.#toAsk.add(id)
    if (this.#cooldown === undefined) this.#ask()
  }

  /** Call this when a heartbeat with this name was decoded. */
  delete (id: string): void {
    this.#undecoded.delete(id)
    this.#toAsk.delete(id)
  }

  /** Forgets the nodes that have fallen silent. */
  sweep (): void {
    for (const [id, incarnation] of this.#undecoded) {
      if (!this.#isRecent(incarnation)) this.delete(id)
    }
  }

  #isRecent ({ heardMs }: UndecodedIncarnation): boolean {
    const { ports: { clock }, pace } = this.#options
    return elapsedWithSuspendMs(clock) - heardMs <= pace().failureTimeoutMs
  }

  #ask (): void {
    const { ports: { timers }, limits, pace, ask } = this.#options
    this.#cooldown = undefined
    if (this.#toAsk.size === 0) return
    const ids = [...this.#toAsk]
    this.#toAsk.clear()
    this.#cooldown = timers.after(helloLingerMs(pace()), () => this.#ask())
    ask(ids.length > limits.maxNamesReported ? undefined : ids)
  }

  close (): void {
    this.#cooldown?.cancel()
  }
}

export interface HeartbeatWireOptions {
  /** This process, if it is a node. Its name may change. */
  readonly self: NodeIncarnation | undefined
  /** The heartbeat interval and failure timeout that currently apply. */
  readonly pace: () => Pace
  /** Schedules the work for each heartbeat that arrives. */
  readonly inTurn: (work: () => void) => void
  readonly onHeartbeat: (id: string, heartbeat: Heartbeat) => void
  /**
   * Called when a process asks for a heartbeat of this one. `from` is set if the hello names its
   * node.
   */
  readonly onHello: (from: NodeIncarnation | undefined) => void
}

export class HeartbeatWire {
  readonly unread: UndecodedNodes
  readonly #context: ClusterContext
  readonly #options: HeartbeatWireOptions
  readonly #reader: HeartbeatReader
  readonly #writer = new HeartbeatWriter()
  readonly #subscriptions: Subscription[]
  #isFullDue = false
  /** When the last full heartbeat was sent, on the monotonic clock. */
  #fullAtMs = -Infinity

  constructor (context: ClusterContext, options: HeartbeatWireOptions) {
    const { messenger, subjects, limits, ports } = this.#context = context
    this.#options = options
    this.#reader = new HeartbeatReader(limits)
    this.unread = new UndecodedNodes({
      ports,
      limits,
      pace: options.pace,
      ask: of => this.#sayHello(of === undefined ? {} : { of })
    })
    this.#subscriptions = [
      messenger.on(
        subjects.heartbeats,
        'heartbeat',
        (value, subject) => this.#onHeartbeat(tokenFromEnd(subject, 0), value),
        options.inTurn
      ),
      messenger.on(subjects.hello, 'hello', value => this.#onHello(value))
    ]
  }

  /**
   * Makes the next heartbeat a full one, because a receiver may lack the base for a partial one.
   */
  sendFullNext (): void {
    this.#isFullDue = true
  }

  send (id: string, heartbeat: Heartbeat): void {
    const { messenger, subjects, timing, ports: { clock } } = this.#context
    const nowMs = clock.monotonicMs()
    const isFull = this.#isFullDue || heartbeat.leaving ||
      nowMs - this.#fullAtMs >= fullHeartbeatEveryMs(timing)
    this.#isFullDue = false
    if (isFull) this.#fullAtMs = nowMs
    const compact = this.#writer.write(heartbeat, isFull, nowMs, changeSpanMs(this.#options.pace()))
    messenger.send(subjects.heartbeat(id), 'heartbeat', encodeHeartbeat(compact))
  }

  /**
   * Asks every node for a full heartbeat. Call it if this process is new, renamed, or was cut off.
   */
  hello (): void {
    const { self } = this.#options
    this.sendFullNext()
    this.#sayHello(self === undefined ? {} : { id: self.id, incarnation: self.incarnation })
  }

  #sayHello (hello: v.InferOutput<typeof Hello>): void {
    const { messenger, subjects } = this.#context
    messenger.send(subjects.hello, 'hello', hello)
  }

  #onHello (value: unknown): void {
    const { self, onHello } = this.#options
    const hello = v.safeParse(Hello, value)
    const { id, incarnation = 0, of } = hello.success ? hello.output : {}
    if (of !== undefined && (self === undefined || !of.includes(self.id))) return
    this.sendFullNext()
    onHello(id === undefined ? undefined : { id, incarnation })
  }

  #onHeartbeat (id: string, value: unknown): void {
    const { subjects, ports: { clock }, onEvent } = this.#context
    const { self, onHeartbeat } = this.#options
    const reading = this.#reader.read(id, value, elapsedWithSuspendMs(clock))
    if (reading.is === 'refused') {
      onEvent({ type: 'message-refused', subject: subjects.heartbeat(id), reason: 'shape' })
    } else if (reading.is === 'read') {
      this.unread.delete(id)
      onHeartbeat(id, reading.heartbeat)
    } else if (reading.is === 'unread' && reading.incarnation !== self?.incarnation) {
      this.unread.add({ id, incarnation: reading.incarnation })
    }
  }

  /**
   * Forgets silent nodes. No partial heartbeat applies to a base that is older than two change
   * spans.
   */
  sweep (members: ReadonlyMap<string, NodeIncarnation>): void {
    const nowMs = elapsedWithSuspendMs(this.#context.ports.clock)
    this.#reader.forget(nowMs - 2 * changeSpanMs(this.#options.pace()), members)
    this.unread.sweep()
  }

  close (): void {
    this.unread.close()
    runAllSteps(this.#subscriptions.map(subscription => () => subscription.close()))
  }
}

/*
 * Schedules a node's own heartbeats: one in each interval, an early one after a change, and a last
 * one as a goodbye. Every node and client receives each of them. So hellos are answered together,
 * since thousands of clients send one after a network outage.
 */

/** What a node announces about itself. */
export interface OwnNode extends NodeIncarnation {
  /** Called if a newer process uses this name. This process must then give it up. */
  readonly onNameLost?: (incarnation: number) => void
  /** Returns the content of its heartbeats, apart from name, timing and time. */
  readonly describe: () => Pick<
    Heartbeat,
    'zone' | 'host' | 'weight' | 'caches' | 'shelved'
  >
}

/** A client sends no heartbeats. */
export interface OwnClient {
  /** The smallest timing values that it accepts. With 0, it uses those of the nodes. */
  readonly minimumPace: Pace
}

export interface OwnHeartbeatsOptions {
  readonly ports: Pick<Ports, 'clock' | 'timers'>
  readonly timing: Timing
  readonly send: (leaving: boolean) => void
}

export class OwnHeartbeats {
  readonly #options: OwnHeartbeatsOptions
  #next: Timer | undefined
  #soon: Timer | undefined
  /** Runs until the next hello may be answered. */
  #cooldown: Timer | undefined
  /** Whether a hello has arrived since the last heartbeat. */
  #isAsked = false
  #isSending = false
  /** When the last heartbeat was sent, on the monotonic clock. */
  #sentMs = 0

  constructor (options: OwnHeartbeatsOptions) {
    this.#options = options
  }

  get isSending (): boolean {
    return this.#isSending
  }

  start (): void {
    this.#isSending = true
    this.#heartbeat()
  }

  /** Schedules an extra heartbeat, if heartbeats have started. Several calls share one. */
  soon (): void {
    if (!this.#isSending || this.#soon !== undefined) return
    const { ports: { timers }, timing } = this.#options
    this.#soon = timers.after(heartbeatSoonMs(timing), () => {
      this.#soon = undefined
      this.#heartbeat()
    })
  }

  /** Answers a hello with a heartbeat, at a limited rate. */
  answer (): void {
    if (!this.#isSending) return
    this.#isAsked = true
    if (this.#cooldown !== undefined) return
    this.soon()
    const { ports: { timers }, timing } = this.#options
    this.#cooldown = timers.after(helloLingerMs(timing), () => {
      this.#cooldown = undefined
      if (this.#isAsked) this.answer()
    })
  }

  #heartbeat (): void {
    this.#isAsked = false
    this.#next?.cancel()
    if (!this.#isSending) return
    const { ports: { clock, timers }, timing, send } = this.#options
    this.#sentMs = clock.monotonicMs()
    send(false)
    this.#next = timers.after(timing.heartbeatMs, () => this.#heartbeat())
  }

  /** Sends a heartbeat now, if heartbeats have started. */
  now (): void {
    if (this.#isSending) this.#heartbeat()
  }

  /** Sends a heartbeat if its timer is a whole interval late. */
  sendIfOverdue (): void {
    const { ports: { clock }, timing } = this.#options
    if (clock.monotonicMs() - this.#sentMs > recentlySeenMs(timing)) this.now()
  }

  /** Stops, and sends a goodbye if heartbeats had started. */
  close (): void {
    const wasSending = this.#isSending
    this.#isSending = false
    this.#next?.cancel()
    this.#soon?.cancel()
    this.#cooldown?.cancel()
    if (wasSending) this.#options.send(true)
  }
}
