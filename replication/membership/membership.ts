/**
 * The nodes that are there: each sends heartbeats (own-beats.ts), and a node that is silent for too
 * long has left (members.ts). The slowest node in view decides how long that is (cluster-pace.ts),
 * and all of them what time it is (cluster-time.ts). A client listens and sends no heartbeats.
 * Messages and timers come in here, and are passed to these parts.
 */
import { everyStep } from '../../engine/base/every-step.js'
import type { Timer } from '../../engine/ports.js'
import { heardLatelyMs, reunionMs, sweepIntervalMs, type Pace } from '../../engine/timing.js'
import type { BackListener, BeatListener, ClusterContext, LeftListener, View } from '../contexts.js'
import { BeatWire } from './beats/beat-wire.js'
import { ClusterPace } from './cluster-pace.js'
import { ClusterTime } from './cluster-time.js'
import { ClockWatch } from './clock-watch.js'
import { bytesOfLives, type Heartbeat, type Member, type NodeLife } from './heartbeat.js'
import { Hearing } from './hearing.js'
import { LostTouch } from './lost-touch.js'
import { Members } from './members.js'
import { beginsMs, NameStarts } from './name-starts.js'
import { OwnBeats, type OwnClient, type OwnNode } from './own-beats.js'
import { OwnName } from './own-name.js'

export class Membership implements View {
  /** The time that the nodes agree on. */
  readonly time: ClusterTime
  readonly #context: ClusterContext
  readonly #self: OwnNode | undefined
  readonly #wire: BeatWire
  readonly #members: Members
  readonly #starts: NameStarts
  readonly #pace: ClusterPace
  readonly #ownClock: ClockWatch
  readonly #beats: OwnBeats
  #name: OwnName | undefined
  /** When this node began. Until it counts this is 0, before the start of any other process. */
  #beganMs = 0
  /** When the last process of this node's name began, as far as was told. */
  #lastBeganMs: number | undefined
  readonly #hearing: Hearing
  readonly #lostTouch: LostTouch
  /** Whether this process was out of touch when silence was judged last. */
  #isCutOff = false
  readonly #beatListeners = new Set<BeatListener>()
  readonly #leftListeners = new Set<LeftListener>()
  readonly #backListeners = new Set<BackListener>()
  #sweepTimer: Timer | undefined
  /** When the next sweep is due, by the monotonic clock. */
  #sweepAtMs = Infinity
  #ownChanges = 0
  #beatCount = 0
  #closed = false

  constructor (context: ClusterContext, self: OwnNode | OwnClient) {
    this.#context = context
    const { messenger, subjects, limits, timing, ports, onEvent } = context
    this.#self = 'id' in self ? self : undefined
    this.#name = this.#ownName()
    this.#starts = new NameStarts({ clock: ports.clock, limits })
    const pace = (): Pace => this.pace
    const isUnread = (life: NodeLife): boolean => this.#wire.unread.has(life)
    this.#hearing = new Hearing({
      transport: messenger.transport,
      ports,
      pace,
      maxWaiting: limits.maxMembers,
      onWake: sinceMs => {
        if (!this.#beats.beating) return // a client has no heartbeats of its own
        this.#members.unheardSince(sinceMs) // also by one that had waited for its turn
        this.#lostTouch.wakes()
      },
      onFailure: error => onEvent({ type: 'handler-failed', subject: subjects.heartbeats, error })
    })
    this.time = new ClusterTime({ clock: ports.clock, limits, self: this.#self?.id, pace })
    this.#ownClock = new ClockWatch({ clock: ports.clock, time: this.time, onEvent })
    this.#pace = new ClusterPace({ configured: timing, self, clock: ports.clock, onEvent })
    this.#beats = new OwnBeats({ ports, timing, send: leaving => this.#send(leaving) })
    // Node.js reads megabytes from a socket before it runs timers again, and handling them can take
    // longer than the failure timeout. So heartbeats are read and sent between messages too.
    messenger.onMessage = () => {
      this.#hearing.takeOverdue()
      this.#beats.sendIfOverdue()
    }
    const tell = (how: Parameters<BackListener>[1]) => (members: readonly Member[]): void => {
      for (const listener of this.#backListeners) listener(members, how)
    }
    this.#members = new Members({
      clock: ports.clock,
      maxMembers: limits.maxMembers,
      self: () => this.#beats.beating ? this.#self?.incarnation : undefined,
      pace,
      isUnread,
      onEvent,
      onChanged: () => {
        this.#pace.look(this.members.values())
        this.#sweepWithin(sweepIntervalMs(this.pace))
      },
      onBeat: (member, silentMs) => {
        this.#lostTouch.heard(member.id)
        const joined = silentMs === Infinity
        const wasAway = silentMs > this.pace.failureTimeoutMs
        if (wasAway) this.#wire.wholeNext()
        if (joined) this.#beats.soon() // so that the newcomer knows this node at once
        if (joined && this.#hearing.isWaking) tell('back')([member]) // it came meanwhile
        for (const listener of this.#beatListeners) listener(member, { joined, wasAway })
      },
      onLeft: (member, why) => {
        if (why === 'silent') this.#starts.fellSilent(member)
        if (why === 'silent' && this.#isCutOff) this.#lostTouch.add(member)
        messenger.nodeLeft(member.id)
        for (const listener of this.#leftListeners) listener(member, why)
      }
    })
    this.#lostTouch = new LostTouch({
      transport: messenger.transport,
      ports,
      patienceMs: () => reunionMs(timing, this.pace),
      disregardLate: () => this.#members.unheardSince(this.#hearing.dropDoubted()),
      silent: () => this.#members.silent(this.pace.failureTimeoutMs),
      isUnread,
      afterAll: call => this.#hearing.afterAll(sweepIntervalMs(this.pace), call),
      onBack: tell('back'),
      onGone: tell('gone'),
      onAlone: tell('alone')
    })
    this.#wire = new BeatWire(context, {
      self: this.#self,
      pace,
      inTurn: work => this.#hearing.arrived(work),
      onBeat: (id, beat) => this.#heard(id, beat),
      onHello: from => this.#greeted(from)
    })
    this.#sweepWithin(sweepIntervalMs(this.pace))
  }

  /** Other nodes that are alive as far as is known here, by name. */
  get members (): ReadonlyMap<string, Member> {
    return this.#members.byName
  }

  /** As View.viewVersion. */
  get viewVersion (): number {
    return this.#members.changes + this.#ownChanges
  }

  /** The pace by which nodes are judged now. It changes: ask anew at each use. */
  get pace (): Pace {
    return this.#pace.pace
  }

  /** Set when another process was heard under this node's name. */
  get takenBy (): number | undefined {
    return this.#name?.takenBy
  }

  /** Something that this node holds changed: tell the others soon. */
  selfChanged (): void {
    this.#ownChanges++
    this.#beats.soon()
  }

  onBeat (listener: BeatListener): void {
    this.#beatListeners.add(listener)
  }

  onLeft (listener: LeftListener): void {
    this.#leftListeners.add(listener)
  }

  onBack (listener: BackListener): void {
    this.#backListeners.add(listener)
  }

  isAwaited (id?: string): boolean {
    return this.#lostTouch.isAwaited(id)
  }

  /**
   * Starts to send heartbeats: from here on this node counts. It has begun after every process of
   * its name that it was told of, however far its own clock is behind (SPEC R17).
   */
  start (): void {
    this.#beganMs = beginsMs(this.#context.ports.clock.wallMs(), this.#lastBeganMs)
    this.#name?.begins(this.#beganMs)
    this.#beats.start()
  }

  /** A heartbeat at once. */
  beatNow (): void {
    this.#beats.now()
  }

  /** A heartbeat out of turn, because something worth telling changed. */
  beatSoon (): void {
    this.#beats.soon()
  }

  /** As Hearing.deafMs, and the time in which a node was there and could not be read. */
  get deafMs (): number {
    return this.#hearing.deafMs + this.#wire.unread.unreadMs
  }

  /** Whether this node has no connection, or has not even heard its own heartbeats for long. */
  get isCutOff (): boolean {
    return !this.#context.messenger.transport.connected ||
      (this.#beats.beating && this.#hearing.isDeaf)
  }

  /** As View.heardMs. */
  get heardMs (): number {
    return this.#hearing.arrivedMs
  }

  /** Whether a node is there of which a whole heartbeat has yet to come. */
  get hasUnread (): boolean {
    return this.#wire.unread.isAny
  }

  /** As Hearing.readAll. */
  async readAll (patienceMs: number): Promise<void> {
    await this.#hearing.readAll(patienceMs)
  }

  /** Asks every node to send a heartbeat now. */
  hello (): void {
    this.#wire.hello()
  }

  #greeted (from: NodeLife | undefined): void {
    if (from !== undefined) this.#starts.greeted(from, this.members)
    if (from === undefined || this.#beats.beating || !this.#name?.is(from.id)) this.#beats.answer()
    else if (this.#name.heardHello(from.incarnation)) this.hello()
  }

  #send (leaving: boolean): void {
    const { ports, timing: { heartbeatMs, failureTimeoutMs } } = this.#context
    const self = this.#self
    if (self === undefined) return
    const began = this.#starts.told(this.members, this.pace.failureTimeoutMs)
    this.#wire.send(self.id, {
      incarnation: self.incarnation,
      count: ++this.#beatCount,
      beganMs: this.#beganMs,
      ...began === undefined ? {} : { began },
      leaving,
      hears: bytesOfLives(this.#members.heardWithin(heardLatelyMs(this.pace))),
      timing: { heartbeatMs, failureTimeoutMs },
      wallMs: ports.clock.wallMs(),
      timeMs: this.time.nowMs(),
      ...self.describe()
    })
  }

  #heard (id: string, beat: Heartbeat): void {
    const { onEvent, subjects } = this.#context
    if (this.#name?.is(id) === true) {
      if (!beat.leaving) this.#name.heardBeat(beat)
      return
    }
    // One of this very process, sent under the name that it gave up.
    if (beat.incarnation === this.#self?.incarnation) return
    this.#toldStart(beat)
    // Before listeners hear of the node: they may go by the time.
    this.time.heard(id, beat, this.#hearing.waitedMs)
    const reason = this.#members.heard(id, beat)
    if (reason !== undefined) {
      onEvent({ type: 'message-refused', subject: subjects.heartbeat(id), reason })
    }
  }

  /**
   * Takes from a heartbeat when the last process of this node's name began. That counts only until
   * this node has said when it began itself: from then on peers may tell of this very process.
   */
  #toldStart ({ began = {} }: Heartbeat): void {
    const self = this.#self
    if (self === undefined || this.#beats.beating || !Object.hasOwn(began, self.id)) return
    this.#lastBeganMs = Math.max(this.#lastBeganMs ?? 0, began[self.id] ?? 0)
  }

  /**
   * Plans the next sweep, or brings it forward. It is never put off: a pace that changes more often
   * than it comes would put it off for ever.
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
      this.#hearing.caughtUp(sweepIntervalMs(this.pace), hasAnswered => {
        // A node that wakes may have this answer before its own next heartbeat.
        this.#isCutOff = !hasAnswered || (this.#beats.beating && this.#hearing.isDeaf)
        this.#judge()
      })
    } else this.#judge()
    this.#sweepWithin(sweepIntervalMs(this.pace))
  }

  #judge (): void {
    this.#members.sweep(this.pace.failureTimeoutMs, work => this.#hearing.take(work))
    this.#wire.sweep(this.members)
    this.#pace.look(this.members.values())
  }

  #ownName (): OwnName | undefined {
    const self = this.#self
    return self === undefined
      ? undefined
      : new OwnName(
        {
          id: self.id,
          incarnation: self.incarnation,
          beganMs: this.#beganMs
        },
        this.#context.onEvent,
        incarnation => {
          // One that does not count yet does not join instead (SPEC R9).
          if (this.#beats.beating) self.onNameLost?.(incarnation)
        }
      )
  }

  /** This node goes by another name from now on: whoever has the one before is another node. */
  renamed (): void {
    this.#name = this.#ownName()
    this.hello()
    this.#beats.soon()
  }

  /** Says goodbye and stops. */
  close (): void {
    this.#closed = true
    this.#hearing.close()
    this.#sweepTimer?.cancel()
    everyStep([
      () => this.#beats.close(),
      () => this.#lostTouch.close(),
      () => this.#wire.close()
    ])
  }
}
