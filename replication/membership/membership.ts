/**
 * The nodes that are there: each sends heartbeats (own-beats.ts), and a node that is silent for too
 * long has left (members.ts). The slowest node in view decides how long that is (cluster-pace.ts),
 * and all of them what time it is (cluster-time.ts). A client listens and sends no heartbeats.
 * Messages and timers come in here, and are passed to these parts.
 */
import { runAllSteps } from '../../engine/base/every-step.js'
import type { Timer } from '../../engine/ports.js'
import { recentlySeenMs, resyncMs, sweepIntervalMs, type Pace } from '../../engine/timing.js'
import type { BackListener, HeartbeatListener, ClusterContext, LeftListener, View } from '../contexts.js'
import { HeartbeatWire } from './beats/beat-wire.js'
import { ClusterPace } from './cluster-pace.js'
import { ClusterTime } from './cluster-time.js'
import { ClockWatch } from './clock-watch.js'
import { bytesOfIncarnations, type Heartbeat, type Member, type NodeIncarnation } from './heartbeat.js'
import { HeartbeatQueue } from './hearing.js'
import { OutageTracker } from './lost-touch.js'
import { Members } from './members.js'
import { startTimeOf, StartTimes } from './name-starts.js'
import { OwnHeartbeats, type OwnClient, type OwnNode } from './own-beats.js'
import { NameGuard } from './own-name.js'

export class Membership implements View {
  /** The time that the nodes agree on. */
  readonly time: ClusterTime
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
        if (!this.#heartbeats.beating) return // a client has no heartbeats of its own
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
      self: () => this.#heartbeats.beating ? this.#self?.incarnation : undefined,
      pace,
      isUnread,
      onEvent,
      onChanged: () => {
        this.#pace.look(this.members.values())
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

  onHeartbeat (listener: HeartbeatListener): void {
    this.#heartbeatListeners.add(listener)
  }

  onLeft (listener: LeftListener): void {
    this.#leftListeners.add(listener)
  }

  onBack (listener: BackListener): void {
    this.#backListeners.add(listener)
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
      (this.#heartbeats.beating && this.#queue.isDeaf)
  }

  /** See View.lastHeartbeatMs. */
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
    if (from === undefined || this.#heartbeats.beating || !this.#name?.is(from.id)) this.#heartbeats.answer()
    else if (this.#name.receiveHello(from.incarnation)) this.hello()
  }

  #send (leaving: boolean): void {
    const { ports, timing: { heartbeatMs, failureTimeoutMs } } = this.#context
    const self = this.#self
    if (self === undefined) return
    const began = this.#starts.told(this.members, this.pace.failureTimeoutMs)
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
      ...self.describe()
    })
  }

  #onHeartbeat (id: string, heartbeat: Heartbeat): void {
    const { onEvent, subjects } = this.#context
    if (this.#name?.is(id) === true) {
      if (!heartbeat.leaving) this.#name.heardBeat(heartbeat)
      return
    }
    // This process sent it, under a name that it has since given up.
    if (heartbeat.incarnation === this.#self?.incarnation) return
    this.#readPredecessorStart(heartbeat)
    // Update cluster time first, because the listeners may use it.
    this.time.heard(id, heartbeat, this.#queue.waitedMs)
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
    if (self === undefined || this.#heartbeats.beating || !Object.hasOwn(began, self.id)) return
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
    this.time.look()
    this.#ownClock.look()
    if (this.#members.silent(this.pace.failureTimeoutMs).length > 0) {
      this.#queue.caughtUp(sweepIntervalMs(this.pace), hasAnswered => {
        // After a stall, this reply may arrive before the node's own next heartbeat.
        this.#isCutOff = !hasAnswered || (this.#heartbeats.beating && this.#queue.isDeaf)
        this.#removeSilent()
      })
    } else this.#removeSilent()
    this.#sweepWithin(sweepIntervalMs(this.pace))
  }

  #removeSilent (): void {
    this.#members.sweep(this.pace.failureTimeoutMs, work => this.#queue.take(work))
    this.#wire.sweep(this.members)
    this.#pace.look(this.members.values())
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
          if (this.#heartbeats.beating) self.onNameLost?.(incarnation)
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
