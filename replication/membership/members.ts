/**
 * The other nodes as one process sees them, and the transitions between:
 *
 *   unknown --heartbeat--> member --goodbye, silence, or a newer life under the same name--> left
 *
 * Views may differ between processes for a while, which CRDTs make harmless. No view elects or
 * locks anything.
 */
import { elapsedWithSuspendMs, type Clock } from '../../engine/ports.js'
import type { Pace } from '../../engine/timing.js'
import type { OnEvent } from '../events.js'
import { beganLater, memberOf, shortIdOf, decodeShortIds, type Heartbeat,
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
    const member = { ...memberOf(id, heartbeat, nowMs), ...this.#contactOf(id, heartbeat, before, nowMs) }
    this.#members.set(id, member)
    const isSame = !joined && before.isApart === member.isApart && isSamePlace(before, member)
    if (!isSame || !sameHoldings(before, member)) this.#changes++
    if (joined) onEvent({ type: 'member-joined', node: id, incarnation: member.incarnation })
    if (joined || !samePace(before, member)) onChanged()
    onHeartbeat(member, joined ? Infinity : member.lastHeardMs - before.lastHeardMs)
    return undefined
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
