/**
 * Failure detection: which other nodes this process considers alive.
 *
 *   unknown --heartbeat--> member --goodbye, silence, or a newer incarnation of its name--> left
 *
 * A member has failed if it is silent for longer than the failure timeout. The hard part is to
 * distinguish its silence from a stall or an outage of this process itself.
 *
 * Views may differ between processes for a while. That is harmless, because the data is a CRDT, and
 * no election or lock depends on a view.
 */
import { settledWithin } from '../../engine/async/timers.js'
import { elapsedWithSuspendMs, type Clock, type Ports, type Timer } from '../../engine/ports.js'
import { TimeSlicer } from '../../engine/time-slices.js'
import { intervals, recentlySeenMs, sweepIntervalMs, type Pace } from '../../engine/timing.js'
import type { OnEvent, TimingOfNodes } from '../events.js'
import type { Subscription, Transport } from '../transport/transport.js'
import { beganLater, decodeShortIds, memberOf, shortIdOf, type Heartbeat,
  type Member } from './heartbeat.js'
import { isSamePlace } from './placement.js'

export type LeaveReason = 'goodbye' | 'silent' | 'replaced'

export interface MembersOptions {
  readonly clock: Clock
  readonly maxMembers: number
  /** The incarnation of this process, if it is a node that sends heartbeats. */
  readonly self: () => number | undefined
  /** The heartbeat interval and failure timeout that currently apply. */
  readonly pace: () => Pace
  /**
   * Whether the member's heartbeats arrive but cannot be decoded yet. It is not declared failed
   * then.
   */
  readonly isUnread: (member: Member) => boolean
  /** See Catalog.isDropped. A member is never shown with such a cache. */
  readonly isDropped: (cache: string, generation: number | undefined) => boolean
  readonly onEvent: OnEvent
  /** Called when a member has joined, left or changed its timing, before the other listeners. */
  readonly onChanged: () => void
  /** `silentMs` is the time since its previous heartbeat, or Infinity if it has just joined. */
  readonly onHeartbeat: (member: Member, silentMs: number) => void
  readonly onLeft: (member: Member, why: LeaveReason) => void
}

export class Members {
  readonly #options: MembersOptions
  readonly #members = new Map<string, Member>()
  /** Incarnations that have just ended, and when. Their heartbeats may still be in flight. */
  readonly #ended = new Map<string, number>()
  #changes = 0

  constructor (options: MembersOptions) {
    this.#options = options
  }

  get byName (): ReadonlyMap<string, Member> {
    return this.#members
  }

  /**
   * Grows when a member joins, leaves, changes its zone, host or weight, or has seen all other
   * members. It also grows when a member changes the phase of a placement group, or publishes its
   * first writes in one.
   */
  get changes (): number {
    return this.#changes
  }

  /** Processes a heartbeat. @returns the reason if it is refused */
  heard (id: string, heartbeat: Heartbeat): 'too-many-members' | undefined {
    const { clock, maxMembers, onEvent, onChanged, onHeartbeat } = this.#options
    const known = this.#members.get(id)
    if (heartbeat.leaving) {
      if (known?.incarnation === heartbeat.incarnation) this.#leave(known, 'goodbye')
      return undefined
    }
    if (this.#ended.has(`${id} ${heartbeat.incarnation}`)) return undefined
    if (known !== undefined && known.incarnation !== heartbeat.incarnation) {
      // An older process: it will see the newer one and give up the name.
      if (!beganLater(heartbeat, known)) return undefined
      this.#leave(known, 'replaced')
    }
    const before = this.#members.get(id)
    if (before !== undefined && heartbeat.count <= before.count) return undefined
    const joined = before === undefined
    if (joined && this.#members.size >= maxMembers) return 'too-many-members'
    const nowMs = elapsedWithSuspendMs(clock)
    const member = this.#withoutDropped({
      ...memberOf(id, heartbeat, nowMs),
      ...this.#contactOf(id, heartbeat, before, nowMs)
    })
    this.#members.set(id, member)
    const isSame = !joined && before.isApart === member.isApart && isSamePlace(before, member)
    if (!isSame || !sameHoldings(before, member)) this.#changes++
    if (joined) onEvent({ type: 'member-joined', node: id, incarnation: member.incarnation })
    if (joined || !samePace(before, member)) onChanged()
    onHeartbeat(member, joined ? Infinity : member.lastHeardMs - before.lastHeardMs)
    return undefined
  }

  /** Call it when a cache may have been dropped. */
  hideDropped (): void {
    for (const [id, member] of this.#members) this.#members.set(id, this.#withoutDropped(member))
    this.#changes++
  }

  #withoutDropped (member: Member): Member {
    const all = Object.entries(member.caches)
    const kept = all.filter(([cache, it]) => !this.#options.isDropped(cache, it.generation))
    if (kept.length === all.length) return member
    // No prototype, as in cachesOf.
    const caches = Object.setPrototypeOf(Object.fromEntries(kept), null) as Member['caches']
    return { ...member, caches }
  }

  /** @param before the member as of its previous heartbeat */
  #contactOf (
    id: string,
    { hears }: Heartbeat,
    before: Member | undefined,
    nowMs: number
  ): Required<Pick<Member, 'cameMs' | 'isApart' | 'isDeaf'>> {
    const { self, pace } = this.#options
    const { heartbeatMs, failureTimeoutMs } = pace()
    const isBack = before === undefined || nowMs - before.lastHeardMs > failureTimeoutMs
    const cameMs = isBack ? nowMs : before.cameMs ?? nowMs
    const own = self()
    const isDeaf = own !== undefined && !decodeShortIds(hears).includes(shortIdOf(own))
    const isApart = nowMs - cameMs < heartbeatMs && (isDeaf || !this.#seesAll(id, hears))
    return { cameMs, isApart, isDeaf }
  }

  #seesAll (id: string, hears: Uint8Array): boolean {
    const heard = new Set(decodeShortIds(hears))
    return [...this.#members.values()].every(other =>
      other.id === id || heard.has(shortIdOf(other.incarnation))
    )
  }

  /**
   * Disregards the heartbeats that arrived after `sinceMs` (elapsedWithSuspendMs): their members
   * count as silent since then.
   */
  markSilentSince (sinceMs: number): void {
    for (const member of [...this.#members.values()]) {
      if (member.lastHeardMs > sinceMs) {
        this.#members.set(member.id, { ...member, lastHeardMs: sinceMs })
      }
    }
  }

  /** The incarnations of the members that sent a heartbeat within the last `ms`. */
  seenWithin (ms: number): number[] {
    const now = elapsedWithSuspendMs(this.#options.clock)
    return [...this.#members.values()].filter(({ lastHeardMs }) => now - lastHeardMs <= ms)
      .map(({ incarnation }) => incarnation)
  }

  /** The members that were silent for longer than the failure timeout. */
  silent (failureTimeoutMs: number): Member[] {
    const now = elapsedWithSuspendMs(this.#options.clock)
    return [...this.#members.values()].filter(({ lastHeardMs }) =>
      now - lastHeardMs > failureTimeoutMs
    )
  }

  /**
   * Removes the members that were silent for longer than the failure timeout.
   * @param inTurn schedules the work for each of them
   */
  sweep (failureTimeoutMs: number, inTurn: (work: () => void) => void): void {
    const now = elapsedWithSuspendMs(this.#options.clock)
    for (const member of this.silent(failureTimeoutMs)) {
      inTurn(() => {
        if (this.#members.get(member.id) !== member || this.#options.isUnread(member)) return
        this.#leave(member, 'silent')
      })
    }
    for (const [incarnation, endedMs] of this.#ended) {
      if (now - endedMs > failureTimeoutMs) this.#ended.delete(incarnation)
    }
  }

  #leave (member: Member, why: LeaveReason): void {
    const { clock, onEvent, onChanged, onLeft } = this.#options
    const { id, incarnation } = member
    this.#members.delete(id)
    if (why !== 'silent') this.#ended.set(`${id} ${incarnation}`, elapsedWithSuspendMs(clock))
    this.#changes++
    onEvent({ type: 'member-left', node: id, incarnation, why })
    onChanged()
    onLeft(member, why)
  }
}

function sameHoldings (a: Member, b: Member): boolean {
  if (Object.keys(a.caches).length !== Object.keys(b.caches).length) return false
  return Object.entries(b.caches).every(([cache, { held, keepsFetched, replicas, history }]) => {
    if (a.caches[cache]?.replicas !== replicas || a.caches[cache].history !== history) return false
    const before = a.caches[cache]?.held
    if (before?.size !== held.size || a.caches[cache]?.keepsFetched !== keepsFetched) return false
    for (const [group, { phase, sequence }] of held) {
      const known = before.get(group)
      if (known?.phase !== phase || (known.sequence > 0) !== (sequence > 0)) return false
    }
    return true
  })
}

function samePace ({ pace: a }: Member, { pace: b }: Member): boolean {
  return a.heartbeatMs === b.heartbeatMs && a.failureTimeoutMs === b.failureTimeoutMs
}

/*
 * The heartbeat interval and failure timeout that this process applies to other nodes (SPEC R13).
 * Every heartbeat carries its node's configuration, and the largest values in view apply to all. So
 * during a rolling change, nodes that have not restarted yet do not declare a node failed whose
 * heartbeats are slower by design. Once the nodes agree again, their common values apply.
 *
 * A node includes its own configuration. A client adopts the values of the cluster, and uses its
 * own configuration only as a minimum.
 *
 * An event is emitted when the nodes begin to differ, and when they agree again. A flapping node
 * would cause endless events, so only a few are emitted in a minute, and the final state is
 * reported after that minute.
 */

export interface ClusterPaceOptions {
  /** The configuration of this process. */
  readonly configured: Pace
  /** The name of this node or, for a client, the smallest values that it accepts. */
  readonly self: { readonly id: string } | { readonly minimumPace: Pace }
  readonly clock: Clock
  readonly onEvent: OnEvent
}

const AGREED = 'agreed'

/** Takes the larger of each of the two values. */
function slowerPace (a: Pace, b: Pace): Pace {
  return {
    heartbeatMs: Math.max(a.heartbeatMs, b.heartbeatMs),
    failureTimeoutMs: Math.max(a.failureTimeoutMs, b.failureTimeoutMs)
  }
}

/** Reports within `timingReportMs` on whether the nodes agree on their timing. */
export const MAX_TIMING_REPORTS = 4

export class ClusterPace {
  readonly #options: ClusterPaceOptions
  #pace: Pace
  /** The last reported state: the values that apply while nodes differ, or AGREED. */
  #reported = AGREED
  /** The times of the events within the last timingReportMs. */
  #reportedAtMs: number[] = []

  constructor (options: ClusterPaceOptions) {
    this.#options = options
    this.#pace = options.configured
  }

  get pace (): Pace {
    return this.#pace
  }

  /**
   * Call this whenever a member joins, leaves or changes its timing. Also call it periodically, to
   * emit an event that the rate limit has held back.
   */
  check (members: Iterable<Member>): void {
    const { configured, self } = this.#options
    const all = [...members]
    const own = 'id' in self || all.length === 0 ? configured : self.minimumPace
    this.#pace = all.reduce((most, { pace }) => slowerPace(most, pace), own)
    this.#report(this.#timings(all))
  }

  #report (timings: readonly TimingOfNodes[]): void {
    const { onEvent } = this.#options
    const { heartbeatMs, failureTimeoutMs } = this.#pace
    const differs = timings.length > 1
    const now = differs ? `${heartbeatMs} ${failureTimeoutMs}` : AGREED
    if (now === this.#reported || !this.#mayReport()) return
    this.#reported = now
    if (differs) onEvent({ type: 'timing-differs', heartbeatMs, failureTimeoutMs, timings })
    else onEvent({ type: 'timing-agrees', heartbeatMs, failureTimeoutMs })
  }

  #mayReport (): boolean {
    const nowMs = this.#options.clock.monotonicMs()
    this.#reportedAtMs = this.#reportedAtMs.filter(atMs => nowMs - atMs < intervals.timingReportMs)
    if (this.#reportedAtMs.length >= MAX_TIMING_REPORTS) return false
    this.#reportedAtMs.push(nowMs)
    return true
  }

  /** The distinct configurations of the nodes in view. */
  #timings (members: readonly Member[]): TimingOfNodes[] {
    const { configured, self } = this.#options
    const nodes = members.map(({ id, pace }) => ({ id, pace }))
    if ('id' in self) nodes.push({ id: self.id, pace: configured })
    const timings = new Map<string, { pace: Pace, nodes: string[] }>()
    for (const { id, pace } of nodes) {
      const name = `${pace.heartbeatMs} ${pace.failureTimeoutMs}`
      const same = timings.get(name)
      if (same === undefined) timings.set(name, { pace, nodes: [id] })
      else same.nodes.push(id)
    }
    return [...timings.values()].map(({ pace, nodes: of }) => ({
      heartbeatMs: pace.heartbeatMs,
      failureTimeoutMs: pace.failureTimeoutMs,
      nodes: of.sort()
    }))
  }
}

/*
 * The queue of membership work, and the detection of stalls in this process.
 *
 * Hundreds of heartbeats can arrive at once in reply to a hello, and many nodes fall silent
 * together if the network breaks. So this work is spread over time slices. It has its own budget,
 * because a node that is busy with reads must not declare others failed (SPEC B6).
 *
 * A process that was stalled (suspended, collecting garbage, or busy) wakes up with overdue timers
 * and unread heartbeats. So silence is checked only after everything that the network had for this
 * process has been read (SPEC R15). A flush ensures that, because its reply arrives behind all of
 * it.
 *
 * Heartbeats that arrive after a gap are suspect until a flush completes, whether the process or
 * its link was stalled. The connection may have broken long ago, and they may predate that (SPEC
 * R19). A node receives its own heartbeats, so no peer can cause such a gap.
 */

export interface HeartbeatQueueOptions {
  readonly transport: Pick<Transport, 'flush'>
  readonly ports: Pick<Ports, 'clock' | 'timers'>
  /** The heartbeat interval and failure timeout that currently apply. */
  readonly pace: () => Pace
  /** The most queued tasks. If the queue is full, a new task runs at once. */
  readonly maxWaiting: number
  /**
   * Called before the first heartbeat after a gap longer than the failure timeout, with the time at
   * which the last one arrived (elapsedWithSuspendMs).
   */
  readonly onWake: (sinceMs: number) => void
  /** Receives exceptions thrown by tasks and callbacks. */
  readonly onFailure: (error: unknown) => void
}

/**
 * Before it declares a silent node down, a process probes the network. If the process stalls
 * during the probe it probes again, up to this many times in all, since even a process that
 * always stalls has to notice a dead node.
 */
const MAX_NETWORK_PROBES = 4
/** Heartbeats that have been queued for a whole interval are processed this many at a time. */
const OVERDUE_HEARTBEATS_AT_ONCE = 8

export class HeartbeatQueue {
  readonly #options: HeartbeatQueueOptions
  readonly #turns: TimeSlicer
  /** The queued tasks in order, each with the time at which it was queued (monotonic clock). */
  readonly #waiting = new Map<() => void, number>()
  /** Incremented to cancel all queued tasks. */
  #drops = 0
  /** When the last heartbeat arrived, or the connection came back (elapsedWithSuspendMs). */
  #arrivedMs: number
  /**
   * Set after a gap in the heartbeats, until a flush completes. `sinceMs` is the start of the gap.
   */
  #gap: { readonly sinceMs: number, isAsked: boolean } | undefined
  /** Whether that gap was longer than the failure timeout. */
  #hasWoken = false
  /** The total length of the past periods without any heartbeat. */
  #deafMs = 0
  #isCatchingUp = false
  #closed = false

  constructor (options: HeartbeatQueueOptions) {
    this.#options = options
    this.#turns = new TimeSlicer(options.ports)
    this.#arrivedMs = elapsedWithSuspendMs(options.ports.clock)
  }

  /** Notes that a heartbeat has arrived, and queues the work for it. */
  arrived (work: () => void): void {
    const sinceMs = this.#arrivedMs
    const wasDeaf = this.isDeaf
    this.#detectGap()
    if (wasDeaf) {
      this.#hasWoken = true
      this.#deafMs += this.#arrivedMs - sinceMs
      this.#options.onWake(sinceMs)
    }
    this.take(work)
  }

  /**
   * The total time during which this node received nothing: it had no connection, or not even its
   * own heartbeats arrived for longer than the failure timeout. This time does not count towards
   * the absence of a store (SPEC R22).
   */
  get deafMs (): number {
    return this.#deafMs +
      (this.isDeaf ? elapsedWithSuspendMs(this.#options.ports.clock) - this.#arrivedMs : 0)
  }

  get arrivedMs (): number {
    return this.#arrivedMs
  }

  /** Whether no heartbeat has come for longer than the failure timeout. */
  get isDeaf (): boolean {
    const { ports: { clock }, pace } = this.#options
    return elapsedWithSuspendMs(clock) - this.#arrivedMs > pace().failureTimeoutMs
  }

  /**
   * Whether the heartbeats being read now may have been queued for longer than the failure timeout.
   */
  get isWaking (): boolean {
    return this.#hasWoken && this.#gap !== undefined
  }

  /** How long those heartbeats may have been queued. 0 unless `isWaking`. */
  get waitedMs (): number {
    const sinceMs = this.isWaking ? this.#gap?.sinceMs : undefined
    return sinceMs === undefined ? 0 : elapsedWithSuspendMs(this.#options.ports.clock) - sinceMs
  }

  #detectGap (): void {
    const pace = this.#options.pace()
    const nowMs = elapsedWithSuspendMs(this.#options.ports.clock)
    if (nowMs - this.#arrivedMs > recentlySeenMs(pace)) {
      this.#hasWoken = this.isWaking
      this.#gap = { sinceMs: this.#gap?.sinceMs ?? this.#arrivedMs, isAsked: false }
    }
    this.#arrivedMs = nowMs
    const gap = this.#gap
    if (gap === undefined || gap.isAsked) return
    gap.isAsked = true
    this.afterAll(sweepIntervalMs(pace), hasAnswered => {
      gap.isAsked = false
      if (hasAnswered && this.#gap === gap) this.#gap = undefined
    })
  }

  /**
   * Call this after a reconnect. If heartbeats are suspect, the queued tasks are dropped. That is
   * safe, because heartbeats may be lost anyway, and the next sweep repeats the rest.
   * @returns the time since which all received heartbeats may be stale (elapsedWithSuspendMs);
   *   Infinity if none is
   */
  dropDoubted (): number {
    const { sinceMs = Infinity } = this.#gap ?? {}
    if (this.#gap !== undefined) this.#drops++
    this.#gap = undefined
    const nowMs = elapsedWithSuspendMs(this.#options.ports.clock)
    this.#deafMs += nowMs - this.#arrivedMs
    this.#arrivedMs = nowMs
    return sinceMs
  }

  /** Runs a task at once, or in order in the first time slice that has time left. */
  take (work: () => void): void {
    const { maxWaiting, ports: { clock }, onFailure } = this.#options
    if (this.#waiting.size >= maxWaiting) {
      work()
      return
    }
    const drops = this.#drops
    const once = (): void => {
      if (this.#waiting.delete(once) && !this.#closed && drops === this.#drops) work()
    }
    this.#waiting.set(once, clock.monotonicMs())
    void this.#turns.run(() => {
      if (!this.#waiting.has(once)) return // it was overdue, and has already run
      once()
      this.takeOverdue()
    }).catch(onFailure)
  }

  /**
   * Runs tasks that have waited for a heartbeat interval. On a busy node, heartbeats may arrive
   * faster than time slices, and a slice may have time for only one.
   */
  takeOverdue (): void {
    const { ports: { clock }, pace } = this.#options
    let left = OVERDUE_HEARTBEATS_AT_ONCE
    for (const [once, sinceMs] of this.#waiting) {
      if (left-- === 0 || clock.monotonicMs() - sinceMs < pace().heartbeatMs) return
      once()
    }
  }

  /**
   * Calls back once all that has arrived is processed, or after `timeoutMs` if the network does not
   * reply. Further calls are ignored while one is pending.
   * @param call receives whether the network replied
   */
  caughtUp (timeoutMs: number, call: (hasAnswered: boolean) => void): void {
    if (this.#isCatchingUp) return
    this.#isCatchingUp = true
    this.afterAll(timeoutMs, hasAnswered => {
      this.#isCatchingUp = false
      call(hasAnswered)
    })
  }

  /** Like caughtUp, but no call is ignored. */
  afterAll (timeoutMs: number, call: (hasAnswered: boolean) => void): void {
    void this.readAll(timeoutMs).then(hasAnswered => {
      if (!this.#closed) call(hasAnswered)
    }).catch(this.#options.onFailure)
  }

  /**
   * Resolves once all that has arrived is processed. It waits at most `timeoutMs` for the network
   * to reply. If the wait took twice that long, it starts again, because the process was stalled
   * and more has arrived.
   * @returns whether the network replied in time
   */
  async readAll (timeoutMs: number): Promise<boolean> {
    const { clock } = this.#options.ports
    for (let tries = 1;; tries++) {
      const askedMs = elapsedWithSuspendMs(clock)
      const hasAnswered = await this.#readOnce(timeoutMs)
      const wasStalled = elapsedWithSuspendMs(clock) - askedMs > 2 * timeoutMs
      if (!wasStalled || this.#closed || tries === MAX_NETWORK_PROBES) return hasAnswered
    }
  }

  async #readOnce (timeoutMs: number): Promise<boolean> {
    const { transport, ports: { timers } } = this.#options
    let hasAnswered = false
    const flushed = async (): Promise<void> => {
      await transport.flush()
      hasAnswered = true
    }
    await settledWithin(flushed(), timers, timeoutMs)
    // Read this now: a later reply may follow heartbeats that are queued behind this call.
    const wasInTime = hasAnswered
    await this.#turns.run(() => {}) // waits for the queued tasks
    return wasInTime
  }

  close (): void {
    this.#closed = true
  }
}

/*
 * The nodes that left the view because this process lost the network or was stalled. They may have
 * been alive throughout, and may have accepted writes that this process lacks. Once it reconnects,
 * it may get requests before it has received a heartbeat from any of them (SPEC R19).
 *
 *   lost --the network is back--> awaited --no heartbeat in time--> gone
 *                 ^                  |
 *                 '--the network is lost again, and comes back
 */

export interface OutageTrackerOptions {
  readonly transport: Pick<Transport, 'onConnection'>
  readonly ports: Pick<Ports, 'clock' | 'timers'>
  /** How long to wait for a lost member. Only time with a connection counts. */
  readonly timeoutMs: () => number
  /**
   * Discards the heartbeats that were queued while this process or its link was stalled. They
   * predate the connection loss, which may be long ago.
   */
  readonly disregardLate: () => void
  /** The members in view that are silent for longer than the failure timeout. */
  readonly silent: () => readonly Member[]
  /**
   * Whether the member's heartbeats arrive but cannot be decoded yet. Its timeout then restarts.
   */
  readonly isUnread: (member: Member) => boolean
  /**
   * Called when the network is back, with the lost members that are still silent. There is at least
   * one.
   */
  readonly onBack: (members: readonly Member[]) => void
  /**
   * Calls back once everything that has arrived is processed, since that may include heartbeats.
   */
  readonly afterAll: (call: () => void) => void
  /** Called with the members that sent no heartbeat in time. */
  readonly onGone: (members: readonly Member[]) => void
  /** Called with the members that are still awaited when the network is lost again. */
  readonly onAlone: (members: readonly Member[]) => void
}

interface LostMember {
  readonly member: Member
  /** How long it has been awaited while there was a connection. */
  waitedMs: number
}

export class OutageTracker {
  readonly #options: OutageTrackerOptions
  readonly #lost = new Map<string, LostMember>()
  readonly #subscription: Subscription
  /**
   * Set while there is a connection and a member is awaited. The current wait began at `#sinceMs`.
   */
  #timer: Timer | undefined
  #sinceMs = 0

  constructor (options: OutageTrackerOptions) {
    this.#options = options
    this.#subscription = options.transport.onConnection(connected => {
      if (connected) this.#onReconnect()
      else this.#onDisconnect()
    })
  }

  #onReconnect (): void {
    this.#options.disregardLate()
    this.wakes()
  }

  /**
   * Call this when heartbeats arrive again, after a reconnect or after a stall on the same
   * connection.
   */
  wakes (): void {
    for (const member of this.#options.silent()) this.add(member)
    if (this.#lost.size === 0) return
    this.#countWait()
    this.#startWait()
    this.#options.onBack(this.#members())
  }

  /**
   * The connection is lost again. Silence means nothing now, so this process goes on with what it
   * has.
   */
  #onDisconnect (): void {
    if (this.#timer === undefined) return
    this.#countWait()
    this.#options.onAlone(this.#members())
  }

  /** Stops the timer, and adds the elapsed time to the wait of each member. */
  #countWait (): void {
    if (this.#timer === undefined) return
    this.#timer.cancel()
    this.#timer = undefined
    const waitedMs = this.#options.ports.clock.monotonicMs() - this.#sinceMs
    for (const lost of this.#lost.values()) lost.waitedMs += waitedMs
  }

  #startWait (): void {
    if (this.#lost.size === 0) return
    const { ports: { clock, timers }, timeoutMs } = this.#options
    const longestMs = Math.max(...[...this.#lost.values()].map(({ waitedMs }) => waitedMs))
    this.#sinceMs = clock.monotonicMs()
    const timer = timers.after(
      Math.max(0, timeoutMs() - longestMs),
      () =>
        this.#options.afterAll(() => {
          if (this.#timer === timer) this.#giveUp()
        })
    )
    this.#timer = timer
  }

  #giveUp (): void {
    this.#countWait()
    for (const lost of this.#lost.values()) {
      if (this.#options.isUnread(lost.member)) lost.waitedMs = 0
    }
    const gone = [...this.#lost.values()].filter(({ waitedMs }) =>
      waitedMs >= this.#options.timeoutMs()
    )
    for (const { member } of gone) this.#lost.delete(member.id)
    this.#startWait()
    if (gone.length > 0) this.#options.onGone(gone.map(({ member }) => member))
  }

  #members (): Member[] {
    return [...this.#lost.values()].map(({ member }) => member)
  }

  /** Records a member that was declared failed while the network did not reply. */
  add (member: Member): void {
    const known = this.#lost.get(member.id)
    this.#lost.set(member.id, { member, waitedMs: known?.waitedMs ?? 0 })
  }

  /**
   * Whether there is a connection, and the member still has time to send a heartbeat.
   * @param id default: any member
   */
  isAwaited (id?: string): boolean {
    return this.#timer !== undefined && (id === undefined || this.#lost.has(id))
  }

  heard (id: string): void {
    if (this.#lost.delete(id) && this.#lost.size === 0) this.#countWait()
  }

  close (): void {
    this.#timer?.cancel()
    this.#timer = undefined
    this.#subscription.close()
  }
}
