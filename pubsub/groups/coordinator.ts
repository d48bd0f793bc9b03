/**
 * Coordinates the members of one consumer group (ADR 62). It has no timer and no store: all happens
 * at a beat, and the beats tell a new coordinator what the last one had decided.
 *
 *   the group   gathering --all have told what they hold, or time is up--> assigning
 *                   ^------------------ no beat came for a while -------------'
 *   a slice     free --> granted --its target is another--> revoked --given up, or late--> free
 *
 *   invariants   a slice is granted to one life at a time, each time under a greater term
 *                nothing is granted or revoked while gathering
 *                a member that beats keeps a revoked slice for its `handOverMs`
 */
import { LimitError } from '../../engine/errors.js'
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import { coordinatorPatienceMs, heardLatelyMs } from '../../engine/timing.js'
import type { Topology } from '../../engine/topology/topology.js'
import { balance } from './balance.js'
import type { Assignment, MemberBeat, SeatedMember, SliceTerm } from './member-protocol.js'

interface Seat {
  readonly name: string
  beat: MemberBeat
  /** When that beat was sent. */
  heardMs: number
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

export class Coordinator {
  readonly #seats = new Map<string, Seat>()
  /** Lives that have left or were replaced, the latest last. Their beats may still come. */
  readonly #ended = new Set<string>()
  /** By slice: the name of the member that is to have it, and the life that has it. */
  #targets = new Map<number, string>()
  readonly #grants = new Map<number, Grant>()
  #isBalanced = false
  #term = 0
  #heardMs = -Infinity
  #gathering: { readonly sinceMs: number, expected: number, heard: Set<string> } | undefined

  constructor (
    private readonly topology: Topology,
    private readonly clock: Clock,
    private readonly limits: Limits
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

  /** @throws LimitError where the group has as many members as it may */
  answer (beat: MemberBeat, sentMs: number): Omit<Assignment, 'now'> {
    const nowMs = this.clock.monotonicMs()
    if (isReplaced(beat, this.#seats.get(beat.name), sentMs)) this.#end(beat.life)
    if (this.#ended.has(beat.life)) return { slices: [], members: 0, state: 'replaced' }
    if (nowMs - this.#heardMs > coordinatorPatienceMs(beat)) {
      // Another node may have had the task.
      this.#gathering = { sinceMs: nowMs, expected: 0, heard: new Set() }
    }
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
    const members = [...this.#seats.values()].filter(seat => isThere(seat, nowMs)).length
    const taken = beat.holds.flatMap(([slice, term]): SliceTerm[] => {
      const later = this.#grants.get(slice)?.term ?? 0
      return later > term ? [[slice, later]] : []
    })
    const state = slices.length < share ? 'moving' : 'stable'
    return { slices, members, state, ...taken.length > 0 && { taken } }
  }

  #hear (beat: MemberBeat, sentMs: number): void {
    const { name, life, isLast, awayMs } = beat
    const before = this.#seats.get(name)
    if (before === undefined && this.#seats.size >= this.limits.maxGroupMembers) {
      throw new LimitError(
        `the consumer group has ${this.#seats.size} members, as many as it may: run fewer`
      )
    }
    if (before === undefined) this.#isBalanced = false
    else if (before.beat.life !== life) this.#end(before.beat.life)
    this.#seats.set(name, { ...before, name, beat, heardMs: sentMs })
    if (isLast) this.#end(life)
    else this.#noteClaims(beat, sentMs)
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
    const mostMs = expected === 0 ? beat.heartbeatMs : coordinatorPatienceMs(beat)
    if (nowMs - gathering.sinceMs < mostMs && (expected === 0 || heard < expected)) return true
    this.#gathering = undefined
    return false
  }

  #assign (nowMs: number): void {
    for (const seat of this.#seats.values()) if (isGone(seat, nowMs)) this.#unseat(seat.name)
    const seats = [...this.#seats.values()]
    // The last balance may have passed over a member that is back now.
    if (!this.#isBalanced || seats.some(seat => seat.wasAway === true && isThere(seat, nowMs))) {
      for (const seat of seats) seat.wasAway = !isThere(seat, nowMs)
      const takers = seats.map(({ name, beat, wasAway = false }) => (
        { name, near: new Set(beat.near), isAway: wasAway }
      ))
      this.#targets = balance(this.topology, takers, this.#targets)
      this.#isBalanced = true
    }
    // A later coordinator begins above this one's terms, as far as the clocks agree.
    const term = Math.max(this.#term + 1, Math.floor(this.clock.wallMs()) * VERSION_UNITS_PER_MS)
    const handOverMs = new Map(
      seats.filter(seat => isThere(seat, nowMs)).map(({ beat }) => [beat.life, beat.handOverMs])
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
    this.#free(life)
    const [oldest = ''] = this.#ended.add(life)
    if (this.#ended.size > this.limits.maxGroupMembers) this.#ended.delete(oldest)
  }

  #free (life: string): void {
    for (const [slice, grant] of this.#grants) if (grant.life === life) this.#grants.delete(slice)
  }
}

function isThere ({ beat, heardMs }: Seat, nowMs: number): boolean {
  return !beat.isLast && nowMs - heardMs < beat.failureTimeoutMs
}

/** Whether a later life has the name of this beat. */
function isReplaced ({ life, ageMs }: MemberBeat, seat: Seat | undefined, sentMs: number): boolean {
  if (seat === undefined || seat.beat.life === life || !isThere(seat, sentMs)) return false
  return seat.heardMs - seat.beat.ageMs > sentMs - ageMs
}

function isGone (seat: Seat, nowMs: number): boolean {
  return !isThere(seat, nowMs) && nowMs - seat.heardMs >= seat.beat.awayMs
}
