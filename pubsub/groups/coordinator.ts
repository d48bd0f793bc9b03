/**
 * Coordinates the members of one consumer group. It has no timer and no store: all happens at a
 * beat, and the beats tell a new coordinator what the last one had decided.
 *
 *   the group   gathering --all have told what they hold, or time is up--> assigning
 *                   ^------------------ no beat came for a while -------------'
 *   a slice     free --> granted --its target is another--> revoked --given up, or late--> free
 *
 *   invariants   a slice is granted to one life at a time, each time under a greater term
 *                nothing is granted or revoked while gathering
 *                a member that beats keeps a revoked slice for its `handOverMs`
 *
 * Terms jump to the wall clock when a node takes the task over, and go up in small steps from
 * there. So in a partition all terms of the side with the new coordinator lie above all terms of
 * the other side, however often members come and go on each.
 */
import { LimitError } from '../../engine/errors.js'
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import { coordinatorPatienceMs, heardLatelyMs } from '../../engine/timing.js'
import type { Topology } from '../../engine/topology/topology.js'
import { balance } from './balance.js'
import type { Assignment, MemberBeat, SeatedMember, SliceTerm } from './member-protocol.js'

type Answer = Omit<Assignment, 'now' | 'slices'> & { readonly slices: SliceTerm[] }

/** The last digits of a term are those of its node, so two coordinators give different ones. */
const TERM_STEP = 1000

export interface CoordinatingNode {
  /** Drawn for its process. */
  readonly id: number
  /** Since when members would choose this node, as RankHistory tells it. */
  readonly firstSinceMs: () => number
}

interface Seat {
  readonly name: string
  beat: MemberBeat
  /** When that beat was sent. */
  heardMs: number
  /** When this life got its seat. */
  readonly seatedMs: number
  /** At the last balance. */
  wasAway?: boolean
}

interface Grant {
  readonly life: string
  readonly term: number
  revokedMs?: number | undefined
  /** Since when holders refuse it. */
  fencedMs?: number
}

interface Gathering {
  readonly sinceMs: number
  /** By then a member that this node does not know of has found it. */
  readonly quietMs: number
  /** The most members that any of them has counted, and the names of those that have counted. */
  expected: number
  readonly heard: Set<string>
}

export class Coordinator {
  readonly #seats = new Map<string, Seat>()
  /** Lives that have left or were replaced, the latest last. Their beats may still come. */
  readonly #ended = new Set<string>()
  /** Those of them that were replaced and may still be at work on a slice. */
  readonly #replaced = new Map<string, Seat>()
  /** By slice: the name of the member that is to have it, and the life that has it. */
  #targets = new Map<number, string>()
  readonly #grants = new Map<number, Grant>()
  #isBalanced = false
  #term = 0
  #heardMs = -Infinity
  #gathering: Gathering | undefined

  constructor (
    private readonly topology: Topology,
    private readonly clock: Clock,
    private readonly limits: Limits,
    private readonly node: CoordinatingNode
  ) {}

  /** Whether it waits for no member any more. */
  get isDeserted (): boolean {
    const nowMs = this.clock.monotonicMs()
    return [...this.#seats.values()].every(seat => isGone(seat, nowMs))
  }

  /** By name. */
  get members (): SeatedMember[] {
    const nowMs = this.clock.monotonicMs()
    const shards = new Map<string, number>()
    for (const [slice, name] of this.#targets) {
      shards.set(name, (shards.get(name) ?? 0) + this.topology.shardsOfSlice(slice).length)
    }
    return [...this.#seats].filter(([, seat]) => !isGone(seat, nowMs))
      .map(([name, seat]) => ({
        name,
        shards: shards.get(name) ?? 0,
        isAway: !isThere(seat, nowMs)
      }))
      .sort((a, b) => a.name < b.name ? -1 : 1)
  }

  lastBeatOf (name: string): MemberBeat | undefined {
    return this.#seats.get(name)?.beat
  }

  /** @throws LimitError where the group has as many members as it may */
  answer (beat: MemberBeat, sentMs: number): Answer {
    const nowMs = this.clock.monotonicMs()
    if (isReplaced(beat, this.#seats.get(beat.name), sentMs)) this.#end(beat.life)
    if (this.#ended.has(beat.life)) return this.#answerReplaced(beat, sentMs)
    if (nowMs - this.#heardMs > coordinatorPatienceMs(beat)) this.#gather(beat, nowMs)
    this.#heardMs = nowMs
    const { name, life, sequence } = beat
    const known = this.#seats.get(name)?.beat
    if (known?.life !== life || known.sequence < sequence) this.#hear(beat, sentMs)
    const isGathering = this.#isGathering(beat, nowMs)
    if (!isGathering) this.#assign(nowMs)
    const slices = [...this.#grants]
      .filter(([, grant]) => grant.life === life && grant.revokedMs === undefined)
      .map(([slice, { term }]): SliceTerm => [slice, term])
    if (isGathering) {
      const held = new Map(beat.holds) // other grants are from an earlier turn of this node
      const kept = slices.filter(([slice, term]) => held.get(slice) === term)
      return { slices: kept, members: beat.members, state: 'moving' }
    }
    const share = [...this.#targets.values()].filter(target => target === name).length
    const present = [...this.#seats.values()].filter(seat => isThere(seat, nowMs))
    // A job that ends when it is idle must first know that the others are alive.
    const { seatedMs = -Infinity } = this.#seats.get(name) ?? {}
    const isUnsure = share === 0 && present.some(seat => seat.heardMs < seatedMs)
    const state = slices.length < share || isUnsure ? 'moving' : 'stable'
    return { slices, members: present.length, state, ...this.#takenFrom(beat) }
  }

  #takenFrom ({ holds }: MemberBeat): Pick<Assignment, 'taken'> {
    const taken = holds.flatMap(([slice, term]): SliceTerm[] => {
      const later = this.#grants.get(slice)?.term ?? 0
      return later > term ? [[slice, later]] : []
    })
    return taken.length > 0 ? { taken } : {}
  }

  /** A life whose name a later one has taken keeps its slices until its work has ended. */
  #answerReplaced (beat: MemberBeat, sentMs: number): Answer {
    const seat = this.#replaced.get(beat.life)
    if (seat !== undefined) seat.heardMs = Math.max(seat.heardMs, sentMs)
    if (beat.isLast) this.#free(beat.life)
    return { slices: [], members: 0, state: 'replaced', ...this.#takenFrom(beat) }
  }

  /** No beat has come for a while, so another node may have had the task. */
  #gather (beat: MemberBeat, nowMs: number): void {
    const firstSinceMs = this.node.firstSinceMs()
    const hasLostMembers = [...this.#seats.values()].some(seat => !seat.beat.isLast)
    // Members leave a silent coordinator after their patience, and an absent one at once.
    const arriveMs = Math.min(firstSinceMs, nowMs + coordinatorPatienceMs(beat))
    const quietMs = Math.max(arriveMs, hasLostMembers ? nowMs : -Infinity) + beat.heartbeatMs
    this.#gathering = { sinceMs: nowMs, quietMs, expected: 0, heard: new Set() }
    if (firstSinceMs >= this.#heardMs) {
      this.#term = Math.max(this.#term, Math.floor(this.clock.wallMs()) * VERSION_UNITS_PER_MS)
    }
  }

  #hear (beat: MemberBeat, sentMs: number): void {
    const { name, life, isLast, awayMs } = beat
    const before = this.#seats.get(name)
    if (before === undefined && this.#seats.size >= this.limits.maxGroupMembers) {
      throw new LimitError(
        `the consumer group already has the maximum of ${this.#seats.size} members. Run ` +
          'fewer consumers'
      )
    }
    if (before === undefined) this.#isBalanced = false
    else if (before.beat.life !== life) {
      this.#end(before.beat.life)
      this.#replaced.set(before.beat.life, before)
      this.#isBalanced &&= before.beat.isExclusive === beat.isExclusive
    }
    const seatedMs = before?.beat.life === life ? before.seatedMs : sentMs
    this.#seats.set(name, { ...before, name, beat, heardMs: sentMs, seatedMs })
    if (isLast) {
      this.#end(life)
      this.#free(life)
    } else this.#noteClaims(beat, sentMs)
    if (isLast && awayMs === 0) this.#unseat(name)
  }

  #noteClaims (beat: MemberBeat, sentMs: number): void {
    const { name, life, holds, fenced } = beat
    const isGathering = this.#gathering !== undefined
    for (const [slice, term] of holds) {
      const isLatest = term > (this.#grants.get(slice)?.term ?? 0)
      if (!isLatest || !this.topology.includesSlice(slice)) continue
      this.#term = Math.max(this.#term, term)
      this.#grants.set(slice, { life, term })
      if (isGathering) this.#targets.set(slice, name)
      this.#isBalanced &&= !isGathering
    }
    const [held, refused] = [new Map(holds), new Map(fenced)]
    for (const [slice, grant] of this.#grants) {
      if (grant.life !== life) continue
      const later = refused.get(slice) ?? 0
      this.#term = Math.max(this.#term, later)
      const isGivenUp = grant.revokedMs !== undefined && !held.has(slice)
      // Two coordinators that answered each other at once would let neither member finish a batch.
      const isFenced = later > grant.term &&
        sentMs - (grant.fencedMs ??= sentMs) >= heardLatelyMs(beat)
      if (isGivenUp || isFenced) this.#grants.delete(slice)
    }
  }

  #isGathering (beat: MemberBeat, nowMs: number): boolean {
    const gathering = this.#gathering
    if (gathering === undefined) return false
    const expected = gathering.expected = Math.max(gathering.expected, beat.members)
    if (beat.members > 0) gathering.heard.add(beat.name)
    const heard = [...gathering.heard].filter(name => this.#seats.has(name)).length
    const patientMs = expected === 0 ? -Infinity : gathering.sinceMs + coordinatorPatienceMs(beat)
    const isComplete = expected > 0 && heard >= expected
    if (!isComplete && nowMs < Math.max(gathering.quietMs, patientMs)) return true
    this.#gathering = undefined
    return false
  }

  #assign (nowMs: number): void {
    for (const seat of this.#seats.values()) if (isGone(seat, nowMs)) this.#unseat(seat.name)
    for (const [life, seat] of this.#replaced) if (!isThere(seat, nowMs)) this.#free(life)
    const seats = [...this.#seats.values()]
    // The last balance may have passed over a member that is back now.
    if (!this.#isBalanced || seats.some(seat => seat.wasAway === true && isThere(seat, nowMs))) {
      for (const seat of seats) seat.wasAway = !isThere(seat, nowMs)
      const takers = takersAmong(seats).map(({ name, beat, wasAway = false }) => (
        { name, near: new Set(beat.near), isAway: wasAway }
      ))
      this.#targets = balance(this.topology, takers, this.#targets)
      this.#isBalanced = true
    }
    const term = (Math.floor(this.#term / TERM_STEP) + 1) * TERM_STEP + this.node.id % TERM_STEP
    const handOverMs = new Map(
      [...seats, ...this.#replaced.values()].filter(seat => isThere(seat, nowMs)).map((
        { beat }
      ) => [beat.life, beat.handOverMs])
    )
    const isOverdue = (grant: Grant): boolean =>
      nowMs - (grant.revokedMs ??= nowMs) >= (handOverMs.get(grant.life) ?? 0)
    for (const [slice, name] of this.#targets) {
      const [{ life, isLast }, grant] = [(this.#seats.get(name) as Seat).beat,
        this.#grants.get(slice)]
      if (grant?.life === life) grant.revokedMs = undefined
      else if (grant === undefined || isOverdue(grant)) {
        if (!isLast) this.#grants.set(slice, { life, term: this.#term = term })
      }
    }
  }

  #unseat (name: string): void {
    this.#free((this.#seats.get(name) as Seat).beat.life)
    this.#seats.delete(name)
    this.#isBalanced = false
  }

  #end (life: string): void {
    const [oldest = ''] = this.#ended.add(life)
    if (this.#ended.size > this.limits.maxGroupMembers) this.#ended.delete(oldest)
  }

  #free (life: string): void {
    this.#replaced.delete(life)
    for (const [slice, grant] of this.#grants) if (grant.life === life) this.#grants.delete(slice)
  }
}

/**
 * An exclusive member takes all slices. Of several the latest does: it has read its cursors last,
 * and may have fenced the others in its database.
 */
function takersAmong (seats: readonly Seat[]): readonly Seat[] {
  const exclusive = seats.filter(({ beat }) => beat.isExclusive)
  return exclusive.length === 0
    ? seats
    : exclusive.sort((a, b) => startedMsOf(b) - startedMsOf(a)).slice(0, 1)
}

function startedMsOf ({ beat, heardMs }: Seat): number {
  return heardMs - beat.ageMs
}

function isThere ({ beat, heardMs }: Seat, nowMs: number): boolean {
  return !beat.isLast && nowMs - heardMs < beat.failureTimeoutMs
}

/** Whether a later life has the name of this beat. */
function isReplaced ({ life, ageMs }: MemberBeat, seat: Seat | undefined, sentMs: number): boolean {
  if (seat === undefined || seat.beat.life === life || !isThere(seat, sentMs)) return false
  return startedMsOf(seat) > sentMs - ageMs
}

function isGone (seat: Seat, nowMs: number): boolean {
  return !isThere(seat, nowMs) && nowMs - seat.heardMs >= seat.beat.awayMs
}
