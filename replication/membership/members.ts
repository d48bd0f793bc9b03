/**
 * The other nodes as one process sees them, and the transitions between:
 *
 *   unknown --heartbeat--> member --goodbye, silence, or a newer life under the same name--> left
 *
 * Views may differ between processes for a while, which CRDTs make harmless. No view elects or
 * locks anything.
 */
import { goneByMs, type Clock } from '../../engine/ports.js'
import type { Pace } from '../../engine/timing.js'
import type { OnEvent } from '../events.js'
import { beganLater, memberOf, nameOfLife, namesOfLives, type Heartbeat,
  type Member } from './heartbeat.js'
import { isSamePlace } from './placement.js'

export type LeftFor = 'goodbye' | 'silent' | 'replaced'

export interface MembersOptions {
  readonly clock: Clock
  readonly maxMembers: number
  /** The process that keeps this view, where that is a node which others can hear. */
  readonly self: () => number | undefined
  /** By which members are judged now. */
  readonly pace: () => Pace
  /** Whether its heartbeats arrive and cannot be read yet: it is not taken for gone then. */
  readonly isUnread: (member: Member) => boolean
  readonly onEvent: OnEvent
  /** Called when a member has joined, left or changed its timing, before listeners hear of it. */
  readonly onChanged: () => void
  /** `silentMs` is since its last heartbeat, Infinity where it joins. */
  readonly onBeat: (member: Member, silentMs: number) => void
  readonly onLeft: (member: Member, why: LeftFor) => void
}

export class Members {
  readonly #options: MembersOptions
  readonly #members = new Map<string, Member>()
  /** Lives that ended a moment ago, and when: heartbeats of them may still be under way. */
  readonly #ended = new Map<string, number>()
  #changes = 0

  constructor (options: MembersOptions) {
    this.#options = options
  }

  get byName (): ReadonlyMap<string, Member> {
    return this.#members
  }

  /**
   * How often a member joined, left, changed its place, had heard all others, entered another phase
   * of a placement group, or published its first writes in one.
   */
  get changes (): number {
    return this.#changes
  }

  /** Takes a heartbeat. @returns why it was refused, if it was */
  heard (id: string, beat: Heartbeat): 'too-many-members' | undefined {
    const { clock, maxMembers, onEvent, onChanged, onBeat } = this.#options
    const known = this.#members.get(id)
    if (beat.leaving) {
      if (known?.incarnation === beat.incarnation) this.#leave(known, 'goodbye')
      return undefined
    }
    if (this.#ended.has(`${id} ${beat.incarnation}`)) return undefined
    if (known !== undefined && known.incarnation !== beat.incarnation) {
      if (!beganLater(beat, known)) return undefined // it hears of the later one, and gives way
      this.#leave(known, 'replaced')
    }
    const before = this.#members.get(id)
    if (before !== undefined && beat.count <= before.count) return undefined
    const joined = before === undefined
    if (joined && this.#members.size >= maxMembers) return 'too-many-members'
    const nowMs = goneByMs(clock)
    const member = { ...memberOf(id, beat, nowMs), ...this.#contactOf(id, beat, before, nowMs) }
    this.#members.set(id, member)
    const isSame = !joined && before.isApart === member.isApart && isSamePlace(before, member)
    if (!isSame || !sameHoldings(before, member)) this.#changes++
    if (joined) onEvent({ type: 'member-joined', node: id, incarnation: member.incarnation })
    if (joined || !samePace(before, member)) onChanged()
    onBeat(member, joined ? Infinity : member.lastHeardMs - before.lastHeardMs)
    return undefined
  }

  /** @param before the member as it was heard last */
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
    const isDeaf = own !== undefined && !namesOfLives(hears).includes(nameOfLife(own))
    const isApart = nowMs - cameMs < heartbeatMs && (isDeaf || !this.#hearsAll(id, hears))
    return { cameMs, isApart, isDeaf }
  }

  #hearsAll (id: string, hears: Uint8Array): boolean {
    const heard = new Set(namesOfLives(hears))
    return [...this.#members.values()].every(other =>
      other.id === id || heard.has(nameOfLife(other.incarnation))
    )
  }

  /** No member counts as heard since then (goneByMs), until its next heartbeat. */
  unheardSince (sinceMs: number): void {
    for (const member of [...this.#members.values()]) {
      if (member.lastHeardMs > sinceMs) {
        this.#members.set(member.id, { ...member, lastHeardMs: sinceMs })
      }
    }
  }

  /** The process lives of the members that were heard so short a time ago. */
  heardWithin (ms: number): number[] {
    const now = goneByMs(this.#options.clock)
    return [...this.#members.values()].filter(({ lastHeardMs }) => now - lastHeardMs <= ms)
      .map(({ incarnation }) => incarnation)
  }

  /** The members that were silent for longer than the failure timeout. */
  silent (failureTimeoutMs: number): Member[] {
    const now = goneByMs(this.#options.clock)
    return [...this.#members.values()].filter(({ lastHeardMs }) =>
      now - lastHeardMs > failureTimeoutMs
    )
  }

  /**
   * Takes members for gone that were silent for longer than the failure timeout.
   * @param inTurn is given the work on each of them
   */
  sweep (failureTimeoutMs: number, inTurn: (work: () => void) => void): void {
    const now = goneByMs(this.#options.clock)
    for (const member of this.silent(failureTimeoutMs)) {
      inTurn(() => {
        if (this.#members.get(member.id) !== member || this.#options.isUnread(member)) return
        this.#leave(member, 'silent')
      })
    }
    for (const [life, endedMs] of this.#ended) {
      if (now - endedMs > failureTimeoutMs) this.#ended.delete(life)
    }
  }

  #leave (member: Member, why: LeftFor): void {
    const { clock, onEvent, onChanged, onLeft } = this.#options
    const { id, incarnation } = member
    this.#members.delete(id)
    if (why !== 'silent') this.#ended.set(`${id} ${incarnation}`, goneByMs(clock))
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
