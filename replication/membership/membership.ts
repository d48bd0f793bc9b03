/**
 * The cluster membership of one process. Membership receives the messages and timers, and connects
 * the parts: heartbeats (heartbeat-wire.ts), failure detection (failure-detector.ts) and cluster
 * time (cluster-time.ts). It also ensures that a node name belongs to one process at a time.
 *
 * Every node sends heartbeats, and a node that is silent for too long has left. The slowest node in
 * view decides how long that is. A client only listens.
 */
import { runAllSteps } from '../../engine/async/concurrency.js'
import { setNewest } from '../../engine/base/collections.js'
import type { Limits } from '../../engine/limits.js'
import type { Clock, Timer } from '../../engine/ports.js'
import { recentlySeenMs, resyncMs, sweepIntervalMs, type Pace } from '../../engine/timing.js'
import type { BackListener, ClusterContext, HeartbeatListener, LeftListener,
  View } from '../contexts.js'
import type { OnEvent } from '../events.js'
import { Catalog } from './catalog.js'
import { ClockWatch, ClusterTime } from './cluster-time.js'
import { ClusterPace, HeartbeatQueue, Members, OutageTracker } from './failure-detector.js'
import { HeartbeatWire, OwnHeartbeats, type OwnClient, type OwnNode } from './heartbeat-wire.js'
import { beganLater, bytesOfIncarnations, type Heartbeat, type Member, type NodeIncarnation,
  type NodeStart } from './heartbeat.js'

/*
 * The start time of the last process with each name. A replacement whose wall clock is behind would
 * appear to be the older process, and give up the name. So peers send a joining node the start time
 * of its predecessor, and it announces a later one (SPEC R17):
 *
 * 1. The node sends a hello with its name. For one failure timeout, its peers include the
 *    predecessor's start time in their heartbeats.
 * 2. In its first heartbeat, the node announces its own wall clock time, or a time just after the
 *    latest reported one.
 *
 * The predecessor may still be in view, if it has only just stopped, or it may have been silent for
 * long.
 */

/** A start time must be strictly greater than that of the predecessor. */
const JUST_AFTER_MS = 1

/**
 * The start time of a node: its wall clock, or just after its predecessor's start if that is later.
 */
export function startTimeOf (wallMs: number, lastMs: number | undefined): number {
  return lastMs === undefined ? wallMs : Math.max(wallMs, lastMs + JUST_AFTER_MS)
}

export interface StartTimesOptions {
  readonly clock: Clock
  readonly limits: Pick<Limits, 'maxSilentNames' | 'maxNamesReported'>
}

export class StartTimes {
  readonly #options: StartTimesOptions
  /**
   * By name, the start times of processes that fell silent without a goodbye. The most recent is
   * last.
   */
  readonly #silent = new Map<string, number>()
  /** Newcomers that said hello, and when, by the monotonic clock. */
  readonly #asked = new Map<string, number>()

  constructor (options: StartTimesOptions) {
    this.#options = options
  }

  /** Records a member that left without a goodbye. Its process may resume later. */
  fellSilent ({ id, beganMs }: Member): void {
    const lastMs = this.#silent.get(id)
    setNewest(
      this.#silent,
      id,
      Math.max(beganMs, lastMs ?? beganMs),
      this.#options.limits.maxSilentNames
    )
  }

  /**
   * Records a hello. The node will be sent the start time of the last process with its name, unless
   * it is that process and has only reconnected.
   */
  greeted ({ id, incarnation }: NodeIncarnation, members: ReadonlyMap<string, Member>): void {
    const { clock, limits } = this.#options
    const member = members.get(id)
    if (member === undefined ? !this.#silent.has(id) : member.incarnation === incarnation) return
    setNewest(this.#asked, id, clock.monotonicMs(), limits.maxNamesReported)
  }

  /** The start times to include in a heartbeat, by name. Undefined if no node is joining. */
  toAnnounce (
    members: ReadonlyMap<string, Member>,
    forMs: number
  ): Readonly<Record<string, number>> | undefined {
    const nowMs = this.#options.clock.monotonicMs()
    const starts: Array<[name: string, beganMs: number]> = []
    for (const [id, askedMs] of this.#asked) {
      const beganMs = this.#lastOf(id, members)
      if (nowMs - askedMs > forMs) this.#asked.delete(id)
      else if (beganMs !== undefined) starts.push([id, beganMs])
    }
    return starts.length === 0 ? undefined : Object.fromEntries(starts)
  }

  #lastOf (id: string, members: ReadonlyMap<string, Member>): number | undefined {
    const known = [this.#silent.get(id), members.get(id)?.beganMs].filter(ms => ms !== undefined)
    return known.length === 0 ? undefined : Math.max(...known)
  }
}

/*
 * Ensures that a name belongs to one process. If two start with the same name at the same time,
 * neither has seen a heartbeat of the other. Each then receives the other's hello, and the greater
 * incarnation gives up the name.
 *
 * Two may still run at once, if one was stalled, got replaced, and then resumed. The one that
 * started later keeps the name, and peers apply the same rule (SPEC R17). The older one gives it up
 * after two heartbeats of the newer one, because a single one may be a late message of a process
 * that has ended. Their clocks may differ, since a replacement always announces a later start than
 * its predecessor.
 */

/**
 * A node gives up its name after this many heartbeats from a newer process with the same name. A
 * single one may have been delayed in the network while its process ended.
 */
const HEARTBEATS_TO_GIVE_UP_NAME = 2

export class NameGuard {
  readonly #id: string
  #own: NodeStart
  readonly #onEvent: OnEvent
  readonly #onLost: (incarnation: number) => void
  #takenBy: number | undefined
  /** The number of heartbeats received from the newer process with this name. */
  #heartbeats = 0

  /** @param onLost called if a newer process uses this name */
  constructor (
    { id, ...own }: { readonly id: string } & NodeStart,
    onEvent: OnEvent,
    onLost: (incarnation: number) => void
  ) {
    this.#id = id
    this.#own = own
    this.#onEvent = onEvent
    this.#onLost = onLost
  }

  /** The incarnation of another process that uses this name, if one was seen. */
  get takenBy (): number | undefined {
    return this.#takenBy
  }

  /** Sets the start time that this process announces from now on. */
  begins (beganMs: number): void {
    this.#own = { ...this.#own, beganMs }
  }

  is (id: string | undefined): boolean {
    return id === this.#id
  }

  /** Handles a heartbeat with this name, other than a goodbye. */
  onHeartbeat (other: NodeStart): void {
    const { incarnation } = other
    if (incarnation === this.#own.incarnation) return
    this.#taken(incarnation)
    if (!beganLater(other, this.#own) || ++this.#heartbeats < HEARTBEATS_TO_GIVE_UP_NAME) return
    this.#onLost(incarnation)
  }

  /**
   * Handles a hello with this name that arrives before this process sends heartbeats.
   * @returns whether to send a hello again, because the other process may have missed the first one
   */
  receiveHello (incarnation: number): boolean {
    if (incarnation > this.#own.incarnation) return true
    if (incarnation < this.#own.incarnation) this.#taken(incarnation)
    return false
  }

  /** Reports each process once. */
  #taken (incarnation: number): void {
    if (this.#takenBy === incarnation) return
    this.#takenBy = incarnation
    this.#heartbeats = 0
    this.#onEvent({ type: 'name-taken', node: this.#id, incarnation })
  }
}

function added<Listener> (listeners: Set<Listener>, listener: Listener): () => void {
  listeners.add(listener)
  return () => void listeners.delete(listener)
}

export class Membership implements View {
  /** The time that the nodes agree on. */
  readonly time: ClusterTime
  readonly catalog = new Catalog()
  readonly #context: ClusterContext
  readonly #self: OwnNode | undefined
  readonly #wire: HeartbeatWire
  readonly #members: Members
  readonly #starts: StartTimes
  readonly #pace: ClusterPace
  readonly #ownClock: ClockWatch
  readonly #heartbeats: OwnHeartbeats
  #name: NameGuard | undefined
  /**
   * When this node started. It is 0 until its first heartbeat, and so earlier than any other
   * process.
   */
  #beganMs = 0
  /** When the previous process with this node's name started, as reported by peers. */
  #lastBeganMs: number | undefined
  readonly #queue: HeartbeatQueue
  readonly #outages: OutageTracker
  /** Whether this process was cut off at the last check for silent members. */
  #isCutOff = false
  readonly #heartbeatListeners = new Set<HeartbeatListener>()
  readonly #leftListeners = new Set<LeftListener>()
  readonly #backListeners = new Set<BackListener>()
  #sweepTimer: Timer | undefined
  /** When the next sweep is due, by the monotonic clock. */
  #sweepAtMs = Infinity
  #ownChanges = 0
  #heartbeatCount = 0
  #closed = false

  constructor (context: ClusterContext, self: OwnNode | OwnClient) {
    this.#context = context
    const { messenger, subjects, limits, timing, ports, onEvent } = context
    this.#self = 'id' in self ? self : undefined
    this.#name = this.#ownName()
    this.#starts = new StartTimes({ clock: ports.clock, limits })
    const pace = (): Pace => this.pace
    const isUnread = (incarnation: NodeIncarnation): boolean => this.#wire.unread.has(incarnation)
    this.#queue = new HeartbeatQueue({
      transport: messenger.transport,
      ports,
      pace,
      maxWaiting: limits.maxMembers,
      onWake: sinceMs => {
        if (!this.#heartbeats.isSending) return // a client has no heartbeats of its own
        this.#members.markSilentSince(sinceMs) // even if a queued heartbeat was processed since
        this.#outages.wakes()
      },
      onFailure: error => onEvent({ type: 'handler-failed', subject: subjects.heartbeats, error })
    })
    this.time = new ClusterTime({ clock: ports.clock, limits, self: this.#self?.id, pace })
    this.#ownClock = new ClockWatch({ clock: ports.clock, time: this.time, onEvent })
    this.#pace = new ClusterPace({ configured: timing, self, clock: ports.clock, onEvent })
    this.#heartbeats = new OwnHeartbeats({ ports, timing, send: leaving => this.#send(leaving) })
    // Node.js reads megabytes from a socket before it runs timers again, and handling them can take
    // longer than the failure timeout. So heartbeats are read and sent between messages too.
    messenger.onMessage = () => {
      this.#queue.takeOverdue()
      this.#heartbeats.sendIfOverdue()
    }
    const notify = (how: Parameters<BackListener>[1]) => (members: readonly Member[]): void => {
      for (const listener of this.#backListeners) listener(members, how)
    }
    this.#members = new Members({
      clock: ports.clock,
      maxMembers: limits.maxMembers,
      self: () => this.#heartbeats.isSending ? this.#self?.incarnation : undefined,
      pace,
      isUnread,
      isDropped: (cache, generation) => this.catalog.isDropped(cache, generation),
      onEvent,
      onChanged: () => {
        this.#pace.check(this.members.values())
        this.#sweepWithin(sweepIntervalMs(this.pace))
      },
      onHeartbeat: (member, silentMs) => {
        this.#outages.heard(member.id)
        const joined = silentMs === Infinity
        const wasAway = silentMs > this.pace.failureTimeoutMs
        if (wasAway) this.#wire.sendFullNext()
        if (joined) this.#heartbeats.soon() // so that the newcomer knows this node at once
        if (joined && this.#queue.isWaking) notify('back')([member]) // it joined during the stall
        for (const listener of this.#heartbeatListeners) listener(member, { joined, wasAway })
      },
      onLeft: (member, why) => {
        if (why === 'silent') this.#starts.fellSilent(member)
        if (why === 'silent' && this.#isCutOff) this.#outages.add(member)
        messenger.nodeLeft(member.id)
        for (const listener of this.#leftListeners) listener(member, why)
      }
    })
    this.catalog.onChange(() => this.#members.hideDropped())
    this.#outages = new OutageTracker({
      transport: messenger.transport,
      ports,
      timeoutMs: () => resyncMs(timing, this.pace),
      disregardLate: () => this.#members.markSilentSince(this.#queue.dropDoubted()),
      silent: () => this.#members.silent(this.pace.failureTimeoutMs),
      isUnread,
      afterAll: call => this.#queue.afterAll(sweepIntervalMs(this.pace), call),
      onBack: notify('back'),
      onGone: notify('gone'),
      onAlone: notify('alone')
    })
    this.#wire = new HeartbeatWire(context, {
      self: this.#self,
      pace,
      inTurn: work => this.#queue.arrived(work),
      onHeartbeat: (id, heartbeat) => this.#onHeartbeat(id, heartbeat),
      onHello: from => this.#onHello(from)
    })
    this.#sweepWithin(sweepIntervalMs(this.pace))
  }

  /** Other nodes that are alive as far as is known here, by name. */
  get members (): ReadonlyMap<string, Member> {
    return this.#members.byName
  }

  /** See View.viewVersion. */
  get viewVersion (): number {
    return this.#members.changes + this.#ownChanges
  }

  /**
   * The heartbeat interval and failure timeout that currently apply. They change, so do not cache
   * them.
   */
  get pace (): Pace {
    return this.#pace.pace
  }

  /** The incarnation of another process that uses this node's name, if one was seen. */
  get takenBy (): number | undefined {
    return this.#name?.takenBy
  }

  /** Call this when the state of this node has changed. It schedules a heartbeat. */
  selfChanged (): void {
    this.#ownChanges++
    this.#heartbeats.soon()
  }

  /** This and the next two return a function that removes the listener. */
  onHeartbeat (listener: HeartbeatListener): () => void {
    return added(this.#heartbeatListeners, listener)
  }

  onLeft (listener: LeftListener): () => void {
    return added(this.#leftListeners, listener)
  }

  onBack (listener: BackListener): () => void {
    return added(this.#backListeners, listener)
  }

  isAwaited (id?: string): boolean {
    return this.#outages.isAwaited(id)
  }

  /**
   * Starts sending heartbeats, which makes this node a member. Its start time is later than that of
   * every known process with its name, however far its own clock is behind (SPEC R17).
   */
  start (): void {
    this.#beganMs = startTimeOf(this.#context.ports.clock.wallMs(), this.#lastBeganMs)
    this.#name?.begins(this.#beganMs)
    this.#heartbeats.start()
  }

  heartbeatNow (): void {
    this.#heartbeats.now()
  }

  /** Schedules an extra heartbeat, to announce a change. */
  heartbeatSoon (): void {
    this.#heartbeats.soon()
  }

  /**
   * The total time during which this node received nothing, or could not decode a live node's
   * heartbeats.
   */
  get deafMs (): number {
    return this.#queue.deafMs + this.#wire.unread.unreadMs
  }

  /**
   * Whether this node has no connection, or has not even received its own heartbeats for the
   * failure timeout.
   */
  get isCutOff (): boolean {
    return !this.#context.messenger.transport.connected ||
      (this.#heartbeats.isSending && this.#queue.isDeaf)
  }

  /** See View.heardMs. */
  get heardMs (): number {
    return this.#queue.arrivedMs
  }

  /** Whether a live node's heartbeats cannot be decoded until it sends a full one. */
  get hasUndecoded (): boolean {
    return this.#wire.unread.isAny
  }

  /**
   * Resolves once all that has arrived is processed. It waits at most `timeoutMs` for the network.
   */
  async readAll (timeoutMs: number): Promise<void> {
    await this.#queue.readAll(timeoutMs)
  }

  /** Asks every node to send a heartbeat now. */
  hello (): void {
    this.#wire.hello()
  }

  #onHello (from: NodeIncarnation | undefined): void {
    if (from !== undefined) this.#starts.greeted(from, this.members)
    if (from === undefined || this.#heartbeats.isSending || !this.#name?.is(from.id)) {
      this.#heartbeats.answer()
    } else if (this.#name.receiveHello(from.incarnation)) this.hello()
  }

  #send (leaving: boolean): void {
    const { ports, timing: { heartbeatMs, failureTimeoutMs } } = this.#context
    const self = this.#self
    if (self === undefined) return
    const began = this.#starts.toAnnounce(this.members, this.pace.failureTimeoutMs)
    this.#wire.send(self.id, {
      incarnation: self.incarnation,
      count: ++this.#heartbeatCount,
      beganMs: this.#beganMs,
      ...began === undefined ? {} : { began },
      leaving,
      hears: bytesOfIncarnations(this.#members.seenWithin(recentlySeenMs(this.pace))),
      timing: { heartbeatMs, failureTimeoutMs },
      wallMs: ports.clock.wallMs(),
      timeMs: this.time.nowMs(),
      ...this.catalog.entries.length > 0 && { catalog: this.catalog.entries },
      ...self.describe()
    })
  }

  #onHeartbeat (id: string, heartbeat: Heartbeat): void {
    const { onEvent, subjects } = this.#context
    if (this.#name?.is(id) === true) {
      if (!heartbeat.leaving) this.#name.onHeartbeat(heartbeat)
      return
    }
    // This process sent it, under a name that it has since given up.
    if (heartbeat.incarnation === this.#self?.incarnation) return
    this.#readPredecessorStart(heartbeat)
    // Update cluster time first, because the listeners may use it.
    this.time.heard(id, heartbeat, this.#queue.waitedMs)
    if (heartbeat.catalog !== undefined) this.catalog.merge(heartbeat.catalog)
    const reason = this.#members.heard(id, heartbeat)
    if (reason !== undefined) {
      onEvent({ type: 'message-refused', subject: subjects.heartbeat(id), reason })
    }
  }

  /**
   * Reads from a heartbeat when the previous process with this node's name started. This is ignored
   * once this node has announced its own start, because peers may then be reporting this very
   * process.
   */
  #readPredecessorStart ({ began = {} }: Heartbeat): void {
    const self = this.#self
    if (self === undefined || this.#heartbeats.isSending || !Object.hasOwn(began, self.id)) return
    this.#lastBeganMs = Math.max(this.#lastBeganMs ?? 0, began[self.id] ?? 0)
  }

  /**
   * Schedules the next sweep, or brings it forward. It never postpones one, or frequent timing
   * changes could postpone it forever.
   */
  #sweepWithin (delayMs: number): void {
    const { clock, timers } = this.#context.ports
    const atMs = clock.monotonicMs() + delayMs
    if (this.#closed || atMs >= this.#sweepAtMs) return
    this.#sweepTimer?.cancel()
    this.#sweepAtMs = atMs
    this.#sweepTimer = timers.after(delayMs, () => this.#sweep())
  }

  #sweep (): void {
    this.#sweepAtMs = Infinity
    this.time.check()
    this.#ownClock.check()
    if (this.#members.silent(this.pace.failureTimeoutMs).length > 0) {
      this.#queue.caughtUp(sweepIntervalMs(this.pace), hasAnswered => {
        // After a stall, this reply may arrive before the node's own next heartbeat.
        this.#isCutOff = !hasAnswered || (this.#heartbeats.isSending && this.#queue.isDeaf)
        this.#removeSilent()
      })
    } else this.#removeSilent()
    this.#sweepWithin(sweepIntervalMs(this.pace))
  }

  #removeSilent (): void {
    this.#members.sweep(this.pace.failureTimeoutMs, work => this.#queue.take(work))
    this.#wire.sweep(this.members)
    this.#pace.check(this.members.values())
  }

  #ownName (): NameGuard | undefined {
    const self = this.#self
    return self === undefined
      ? undefined
      : new NameGuard(
        {
          id: self.id,
          incarnation: self.incarnation,
          beganMs: this.#beganMs
        },
        this.#context.onEvent,
        incarnation => {
          // A node that has not announced itself yet fails to join instead (SPEC R9).
          if (this.#heartbeats.isSending) self.onNameLost?.(incarnation)
        }
      )
  }

  /**
   * Call this after the node has changed its name. A process with the old name is then another
   * node.
   */
  renamed (): void {
    this.#name = this.#ownName()
    this.hello()
    this.#heartbeats.soon()
  }

  /** Says goodbye and stops. */
  close (): void {
    this.#closed = true
    this.#queue.close()
    this.#sweepTimer?.cancel()
    runAllSteps([
      () => this.#heartbeats.close(),
      () => this.#outages.close(),
      () => this.#wire.close()
    ])
  }
}
