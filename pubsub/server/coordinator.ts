/**
 * Coordinates the members of consumer groups. A coordinator has no timer and no store. Everything
 * happens when a heartbeat arrives, and the heartbeats show a new coordinator what the previous one
 * had decided.
 *
 *   the group   lingering --all members have reported their slices, or timeout--> assigning
 *                   ^------------------ no heartbeat for a while ------------------'
 *   a slice     free --> granted --its target changes--> revoked --released, or late--> free
 *
 * - A slice is granted to one incarnation at a time, each time under a greater term.
 * - Nothing is granted or revoked while the group lingers.
 * - A member that keeps sending heartbeats keeps a revoked slice for its `handOverMs`.
 *
 * Terms jump to the wall clock when a node takes over, and increase in small steps from there. In a
 * partition, all terms on the side with the new coordinator are therefore greater than all terms on
 * the other side, however often members join and leave on each.
 */
import { dropOldest } from '../../engine/base/collections.js'
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { checkText } from '../../engine/base/values.js'
import { LimitError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import { boundedPace, coordinatorTimeoutMs, recentlySeenMs } from '../../engine/timing.js'
import type { Topology } from '../../engine/topology/topology.js'
import type { RankHistory } from '../../replication/membership/router.js'
import { greatestTerm, type Assignment, type MemberHeartbeat, type NodeTime, type SeatedMember,
  type SentHeartbeat, type SliceTerm } from '../protocol/membership.js'
import type { ReplayQueue } from './dead-letters.js'

/*
 * Assigns the slices of a cache to members (SPEC C24). The unit is a whole placement group, unless
 * there are more members than placement groups.
 *
 *   even     the shares differ by at most one bundle
 *   sticky   a member loses only what it has above its share
 *   away     a member that is away neither gains nor loses anything
 *   near     of the bundles that move, a member first gets those with a replica near it
 */

export interface Candidate {
  readonly name: string
  /** The placement groups that have a replica near the member. */
  readonly near: ReadonlySet<number>
  readonly isAway?: boolean
}

/** Slices that are assigned together. */
interface Bundle {
  readonly group: number
  readonly slices: readonly number[]
  owner: Assignee | undefined
}

interface Assignee extends Candidate {
  /** How many more bundles the member should get. If negative, how many it should lose. */
  capacity: number
}

/**
 * @param before the name of the member that has each slice
 * @returns the new assignment, in the same form
 */
export function balance (
  topology: Topology,
  candidates: readonly Candidate[],
  before: ReadonlyMap<number, string>
): Map<number, string> {
  const away = new Set(candidates.filter(({ isAway }) => isAway === true).map(({ name }) => name))
  const waiting = new Map([...before].filter(([, name]) => away.has(name)))
  const assignees = new Map(
    candidates.filter(({ name }) => !away.has(name)).map(
      candidate => [candidate.name, { ...candidate, capacity: 0 }]
    )
  )
  const bundles = [...topology.allGroups()].flatMap(group => {
    const all = topology.slicesOf(group).filter(slice => !waiting.has(slice))
    if (all.length === 0) return []
    const chunks = candidates.length > topology.shape.groups ? all.map(slice => [slice]) : [all]
    return chunks.map((slices): Bundle => ({
      group,
      slices,
      owner: slices.map(slice => assignees.get(before.get(slice) ?? '')).find(Boolean)
    }))
  })
  for (const { owner } of bundles) if (owner !== undefined) owner.capacity--
  // The members that have the most get the larger shares.
  const all = [...assignees.values()].sort((a, b) =>
    a.capacity - b.capacity || (a.name < b.name ? -1 : 1)
  )
  for (const [i, assignee] of all.entries()) {
    assignee.capacity += Math.floor(bundles.length / all.length) +
      Number(i < bundles.length % all.length)
  }
  const move = (fits: (candidate: Assignee, bundle: Bundle) => boolean): void => {
    for (const bundle of bundles) {
      const { owner } = bundle
      if (owner !== undefined && owner.capacity >= 0) continue
      let candidate: Assignee | undefined
      for (const each of all) {
        if (each.capacity > (candidate?.capacity ?? 0) && fits(each, bundle)) candidate = each
      }
      if (candidate === undefined) continue
      if (owner !== undefined) owner.capacity++
      candidate.capacity--
      bundle.owner = candidate
    }
  }
  move(({ near }, { group, owner }) => near.has(group) && owner?.near.has(group) !== true)
  move(({ near }, { group, owner }) => near.has(group) || owner?.near.has(group) === false)
  move(() => true)
  const shared = bundles.flatMap(({ slices, owner }) =>
    owner ? slices.map(slice => [slice, owner.name] as const) : []
  )
  return new Map([...waiting, ...shared])
}

type Answer = Omit<Assignment, 'now' | 'slices'> & { readonly slices: SliceTerm[] }

/**
 * The last digits of a term come from the node's id, so that two coordinators issue different
 * terms.
 */
const TERM_STEP = 1000

export interface CoordinatingNode {
  /** Random for each process. */
  readonly id: number
  /** Since when members would choose this node as their coordinator, according to RankHistory. */
  readonly firstSinceMs: () => number
}

interface MemberState {
  readonly name: string
  heartbeat: MemberHeartbeat
  /** When that heartbeat was sent. */
  lastHeartbeatMs: number
  /** When this incarnation joined. */
  readonly joinedMs: number
  /** Whether the member was away at the last rebalance. */
  wasAway?: boolean
}

interface Grant {
  readonly life: string
  readonly term: number
  revokedMs?: number | undefined
  /** Since when replicas have refused this term. */
  fencedMs?: number
}

interface Linger {
  readonly sinceMs: number
  /** By this time, any member that this node does not know yet will have found it. */
  readonly quietMs: number
  /**
   * The highest member count that a heartbeat has reported, and below the members that reported
   * one.
   */
  expected: number
  readonly heard: Set<string>
}

/** Members of one consumer group. Each sends four heartbeats a second. */
const MAX_GROUP_MEMBERS = 1024

export class Coordinator {
  readonly #members = new Map<string, MemberState>()
  /**
   * Incarnations that have left or were replaced, the latest last. Their heartbeats may still
   * arrive.
   */
  readonly #ended = new Set<string>()
  /** The replaced incarnations that may still be working on a slice. */
  readonly #replaced = new Map<string, MemberState>()
  /**
   * By slice: the name of the member that should have it, and below the incarnation that has it.
   */
  #targets = new Map<number, string>()
  readonly #grants = new Map<number, Grant>()
  #isBalanced = false
  #term = 0
  #lastHeartbeatMs = -Infinity
  #linger: Linger | undefined

  constructor (
    private readonly topology: Topology,
    private readonly clock: Clock,
    private readonly node: CoordinatingNode
  ) {}

  /** Whether all members are gone, and no shards are reserved for one that is away. */
  get isEmpty (): boolean {
    const nowMs = this.clock.monotonicMs()
    return [...this.#members.values()].every(member => isGone(member, nowMs))
  }

  /** Sorted by name. */
  get members (): SeatedMember[] {
    const nowMs = this.clock.monotonicMs()
    const shards = new Map<string, number>()
    for (const [slice, name] of this.#targets) {
      shards.set(name, (shards.get(name) ?? 0) + this.topology.shardsOfSlice(slice).length)
    }
    return [...this.#members].filter(([, member]) => !isGone(member, nowMs))
      .map(([name, member]) => ({
        name,
        shards: shards.get(name) ?? 0,
        isAway: !isPresent(member, nowMs)
      }))
      .sort((a, b) => a.name < b.name ? -1 : 1)
  }

  lastHeartbeatOf (name: string): MemberHeartbeat | undefined {
    return this.#members.get(name)?.heartbeat
  }

  /** @throws LimitError if the group already has the maximum number of members */
  answer (heartbeat: MemberHeartbeat, sentMs: number): Answer {
    const nowMs = this.clock.monotonicMs()
    if (isReplaced(heartbeat, this.#members.get(heartbeat.name), sentMs)) this.#end(heartbeat.life)
    if (this.#ended.has(heartbeat.life)) return this.#answerReplaced(heartbeat, sentMs)
    if (nowMs - this.#lastHeartbeatMs > coordinatorTimeoutMs(heartbeat)) {
      this.#beginLinger(heartbeat, nowMs)
    }
    this.#lastHeartbeatMs = nowMs
    const { name, life, sequence } = heartbeat
    const known = this.#members.get(name)?.heartbeat
    if (known?.life !== life || known.sequence < sequence) this.#recordHeartbeat(heartbeat, sentMs)
    const isLingering = this.#isLingering(heartbeat, nowMs)
    if (!isLingering) this.#assign(nowMs)
    const slices = [...this.#grants]
      .filter(([, grant]) => grant.life === life && grant.revokedMs === undefined)
      .map(([slice, { term }]): SliceTerm => [slice, term])
    if (isLingering) {
      const held = new Map(heartbeat.holds) // other grants predate a change of coordinator
      const kept = slices.filter(([slice, term]) => held.get(slice) === term)
      return { slices: kept, members: heartbeat.members, state: 'moving' }
    }
    const share = [...this.#targets.values()].filter(target => target === name).length
    const present = [...this.#members.values()].filter(member => isPresent(member, nowMs))
    // A member without slices is stable only once it knows that the others are alive. Otherwise a
    // job that stops when idle could end too early.
    const { joinedMs = -Infinity } = this.#members.get(name) ?? {}
    const isUnsure = share === 0 && present.some(member => member.lastHeartbeatMs < joinedMs)
    const state = slices.length < share || isUnsure ? 'moving' : 'stable'
    return { slices, members: present.length, state, ...this.#takenFrom(heartbeat) }
  }

  #takenFrom ({ holds }: MemberHeartbeat): Pick<Assignment, 'taken'> {
    const taken = holds.flatMap(([slice, term]): SliceTerm[] => {
      const later = this.#grants.get(slice)?.term ?? 0
      return later > term ? [[slice, later]] : []
    })
    return taken.length > 0 ? { taken } : {}
  }

  /** An incarnation whose name a later one has taken keeps its slices until its work has ended. */
  #answerReplaced (heartbeat: MemberHeartbeat, sentMs: number): Answer {
    const member = this.#replaced.get(heartbeat.life)
    if (member !== undefined) member.lastHeartbeatMs = Math.max(member.lastHeartbeatMs, sentMs)
    if (heartbeat.isLast) this.#free(heartbeat.life)
    return { slices: [], members: 0, state: 'replaced', ...this.#takenFrom(heartbeat) }
  }

  /**
   * Starts to linger. No heartbeat has arrived for a while, so another node may have been the
   * coordinator.
   */
  #beginLinger (heartbeat: MemberHeartbeat, nowMs: number): void {
    const firstSinceMs = this.node.firstSinceMs()
    const hasLostMembers = [...this.#members.values()].some(member => !member.heartbeat.isLast)
    // Members leave a silent coordinator after their timeout, and one that is out of view at once.
    const arriveMs = Math.min(firstSinceMs, nowMs + coordinatorTimeoutMs(heartbeat))
    const quietMs = Math.max(arriveMs, hasLostMembers ? nowMs : -Infinity) + heartbeat.heartbeatMs
    this.#linger = { sinceMs: nowMs, quietMs, expected: 0, heard: new Set() }
    if (firstSinceMs >= this.#lastHeartbeatMs) {
      this.#term = Math.max(this.#term, Math.floor(this.clock.wallMs()) * VERSION_UNITS_PER_MS)
    }
  }

  #recordHeartbeat (heartbeat: MemberHeartbeat, sentMs: number): void {
    const { name, life, isLast, awayMs } = heartbeat
    const before = this.#members.get(name)
    if (before === undefined && this.#members.size >= MAX_GROUP_MEMBERS) {
      throw new LimitError(
        `the consumer group already has the maximum of ${this.#members.size} members. Run ` +
          'fewer consumers'
      )
    }
    if (before === undefined) this.#isBalanced = false
    else if (before.heartbeat.life !== life) {
      this.#end(before.heartbeat.life)
      this.#replaced.set(before.heartbeat.life, before)
      this.#isBalanced &&= before.heartbeat.isExclusive === heartbeat.isExclusive
    }
    const joinedMs = before?.heartbeat.life === life ? before.joinedMs : sentMs
    this.#members.set(name, { ...before, name, heartbeat, lastHeartbeatMs: sentMs, joinedMs })
    if (isLast) {
      this.#end(life)
      this.#free(life)
    } else this.#noteClaims(heartbeat, sentMs)
    if (isLast && awayMs === 0) this.#removeMember(name)
  }

  #noteClaims (heartbeat: MemberHeartbeat, sentMs: number): void {
    const { name, life, holds, fenced } = heartbeat
    const isLingering = this.#linger !== undefined
    for (const [slice, term] of holds) {
      const isLatest = term > (this.#grants.get(slice)?.term ?? 0)
      if (!isLatest || !this.topology.includesSlice(slice)) continue
      this.#term = Math.max(this.#term, term)
      this.#grants.set(slice, { life, term })
      if (isLingering) this.#targets.set(slice, name)
      this.#isBalanced &&= !isLingering
    }
    const [held, refused] = [new Map(holds), new Map(fenced)]
    for (const [slice, grant] of this.#grants) {
      if (grant.life !== life) continue
      const later = refused.get(slice) ?? 0
      this.#term = Math.max(this.#term, later)
      const isGivenUp = grant.revokedMs !== undefined && !held.has(slice)
      // A fenced grant is taken back only after a delay. If two coordinators reacted to each other
      // at once, neither member could finish a batch.
      const isFenced = later > grant.term &&
        sentMs - (grant.fencedMs ??= sentMs) >= recentlySeenMs(heartbeat)
      if (isGivenUp || isFenced) this.#grants.delete(slice)
    }
  }

  #isLingering (heartbeat: MemberHeartbeat, nowMs: number): boolean {
    const linger = this.#linger
    if (linger === undefined) return false
    const expected = linger.expected = Math.max(linger.expected, heartbeat.members)
    if (heartbeat.members > 0) linger.heard.add(heartbeat.name)
    const heard = [...linger.heard].filter(name => this.#members.has(name)).length
    const timeoutAtMs = expected === 0
      ? -Infinity
      : linger.sinceMs + coordinatorTimeoutMs(heartbeat)
    const isComplete = expected > 0 && heard >= expected
    if (!isComplete && nowMs < Math.max(linger.quietMs, timeoutAtMs)) return true
    this.#linger = undefined
    return false
  }

  #assign (nowMs: number): void {
    for (const member of this.#members.values()) {
      if (isGone(member, nowMs)) this.#removeMember(member.name)
    }
    for (const [incarnation, member] of this.#replaced) {
      if (!isPresent(member, nowMs)) this.#free(incarnation)
    }
    const members = [...this.#members.values()]
    // The last rebalance may have skipped a member that is back now.
    if (
      !this.#isBalanced ||
      members.some(member => member.wasAway === true && isPresent(member, nowMs))
    ) {
      for (const member of members) member.wasAway = !isPresent(member, nowMs)
      const candidates = candidatesAmong(members).map(({ name, heartbeat, wasAway = false }) => (
        { name, near: new Set(heartbeat.near), isAway: wasAway }
      ))
      this.#targets = balance(this.topology, candidates, this.#targets)
      this.#isBalanced = true
    }
    const term = (Math.floor(this.#term / TERM_STEP) + 1) * TERM_STEP + this.node.id % TERM_STEP
    const handOverMs = new Map(
      [...members, ...this.#replaced.values()].filter(member => isPresent(member, nowMs)).map((
        { heartbeat }
      ) => [heartbeat.life, heartbeat.handOverMs])
    )
    const isOverdue = (grant: Grant): boolean =>
      nowMs - (grant.revokedMs ??= nowMs) >= (handOverMs.get(grant.life) ?? 0)
    for (const [slice, name] of this.#targets) {
      const [{ life, isLast }, grant] = [(this.#members.get(name) as MemberState).heartbeat,
        this.#grants.get(slice)]
      if (grant?.life === life) grant.revokedMs = undefined
      else if (grant === undefined || isOverdue(grant)) {
        if (!isLast) this.#grants.set(slice, { life, term: this.#term = term })
      }
    }
  }

  #removeMember (name: string): void {
    this.#free((this.#members.get(name) as MemberState).heartbeat.life)
    this.#members.delete(name)
    this.#isBalanced = false
  }

  #end (incarnation: string): void {
    dropOldest(this.#ended.add(incarnation), MAX_GROUP_MEMBERS)
  }

  #free (incarnation: string): void {
    this.#replaced.delete(incarnation)
    for (const [slice, grant] of this.#grants) {
      if (grant.life === incarnation) this.#grants.delete(slice)
    }
  }
}

/**
 * The members that can get slices. An exclusive member takes all of them. If there are several, the
 * latest one does, because it read its cursors last and may have fenced the others in its database.
 */
function candidatesAmong (members: readonly MemberState[]): readonly MemberState[] {
  const exclusive = members.filter(({ heartbeat }) => heartbeat.isExclusive)
  return exclusive.length === 0
    ? members
    : exclusive.sort((a, b) => startedMsOf(b) - startedMsOf(a)).slice(0, 1)
}

function startedMsOf ({ heartbeat, lastHeartbeatMs }: MemberState): number {
  return lastHeartbeatMs - heartbeat.ageMs
}

function isPresent ({ heartbeat, lastHeartbeatMs }: MemberState, nowMs: number): boolean {
  return !heartbeat.isLast && nowMs - lastHeartbeatMs < heartbeat.failureTimeoutMs
}

/** Whether a later incarnation is running under the name in this heartbeat. */
function isReplaced (
  { life, ageMs }: MemberHeartbeat,
  member: MemberState | undefined,
  sentMs: number
): boolean {
  if (member === undefined || member.heartbeat.life === life || !isPresent(member, sentMs)) {
    return false
  }
  return startedMsOf(member) > sentMs - ageMs
}

function isGone (member: MemberState, nowMs: number): boolean {
  return !isPresent(member, nowMs) && nowMs - member.lastHeartbeatMs >= member.heartbeat.awayMs
}

/*
 * The in-memory state of all consumer groups of one cache that a node coordinates (SPEC C24). None
 * of it is stored, because the members' heartbeats rebuild it.
 */

/**
 * Members of a new group that start within this time of each other share the earliest start time.
 */
const SHARED_START_MS = 30_000

export class CoordinatedGroups {
  /** By the wall clock. It distinguishes the incarnations of a node. */
  readonly beganMs: number
  readonly #coordinators = new Map<string, Coordinator>()
  /** By consumer group: the earliest start time that a member has recently requested. */
  readonly #startTimes = new Map<string, { readonly since: number, readonly reportedMs: number }>()

  constructor (
    private readonly topology: Topology,
    private readonly clock: Clock,
    private readonly limits: Limits,
    private readonly ranks: Pick<RankHistory, 'incarnation' | 'firstSinceMs'>
  ) {
    this.beganMs = clock.wallMs()
  }

  /** @throws LimitError */
  answer (consumerGroup: string, sent: SentHeartbeat, queue?: ReplayQueue): Assignment {
    this.#checkName(consumerGroup)
    const heartbeat = this.#withClaims(consumerGroup, sent)
    const nowMs = this.clock.monotonicMs()
    const now: NodeTime = [this.beganMs, nowMs]
    const sentMs = heartbeat?.sentAt?.[0] === this.beganMs
      ? Math.min(heartbeat.sentAt[1], nowMs)
      : -Infinity
    if (heartbeat === undefined || nowMs - sentMs >= heartbeat.failureTimeoutMs) {
      return { members: 0, state: 'undated', now }
    }
    const coordinator = this.#coordinators.get(consumerGroup) ?? this.#addCoordinator(consumerGroup)
    const { slices, ...answer } = coordinator.answer(heartbeat, sentMs)
    const held = new Map(heartbeat.holds)
    const isAsHeld = slices.length === held.size &&
      slices.every(([slice, term]) => held.get(slice) === term)
    const replays = queue?.onHeartbeat(consumerGroup, heartbeat, slices) ?? []
    return { ...answer, ...!isAsHeld && { slices }, ...replays.length > 0 && { replays }, now }
  }

  /** @returns undefined if the heartbeat refers to claims that this node does not have */
  #withClaims (
    consumerGroup: string,
    { claims, ...sent }: SentHeartbeat
  ): MemberHeartbeat | undefined {
    const heartbeat = { ...sent, ...boundedPace(sent) }
    if (claims !== undefined) {
      const [holds, fenced] = [this.#plausibleTerms(claims.holds),
        this.#plausibleTerms(claims.fenced)]
      return { ...heartbeat, near: claims.near, holds, fenced }
    }
    const last = this.#coordinators.get(consumerGroup)?.lastHeartbeatOf(sent.name)
    return last?.life === sent.life && last.claimsVersion === sent.claimsVersion
      ? { ...last, ...heartbeat }
      : undefined
  }

  /**
   * @param since the start time that a member requests, or null if the group is being forgotten
   * @returns the time, as a version, from which the members of a new group start (SPEC C23)
   */
  beginning (consumerGroup: string, since: number | null): number {
    this.#checkName(consumerGroup)
    const [all, nowMs] = [this.#startTimes, this.clock.monotonicMs()]
    for (const [name, { reportedMs }] of all) {
      const isOld = nowMs - reportedMs > SHARED_START_MS
      if (!isOld && all.size < this.limits.maxConsumerGroups) break
      all.delete(name)
    }
    const earliest = since === null ? 0 : Math.min(all.get(consumerGroup)?.since ?? since, since)
    all.delete(consumerGroup)
    if (since !== null) all.set(consumerGroup, { since: earliest, reportedMs: nowMs })
    return earliest
  }

  members (consumerGroup: string): SeatedMember[] {
    return this.#coordinators.get(consumerGroup)?.members ?? []
  }

  /**
   * The name is kept in memory and any client can send one, so it has to be checked.
   * @throws LimitError, ValueError
   */
  #checkName (consumerGroup: string): void {
    checkText(consumerGroup, 'consumer group', this.limits.maxConsumerGroupBytes)
  }

  #plausibleTerms (terms: readonly SliceTerm[]): SliceTerm[] {
    const greatest = greatestTerm(this.clock)
    return terms.filter(([, term]) => term <= greatest)
  }

  #addCoordinator (consumerGroup: string): Coordinator {
    const [coordinators, { clock, limits }] = [this.#coordinators, this]
    // A coordinator without members is kept while there is capacity, so that the next member
    // continues from its terms.
    for (const [name, coordinator] of coordinators) {
      if (coordinators.size < limits.maxConsumerGroups) break
      if (coordinator.isEmpty) coordinators.delete(name)
    }
    if (coordinators.size >= limits.maxConsumerGroups) {
      throw new LimitError(
        `${coordinators.size} consumer groups already have members, which is the maximum. ` +
          'Stop the consumers of another group first'
      )
    }
    const firstSinceMs = (): number => this.ranks.firstSinceMs(consumerGroup)
    const coordinator = new Coordinator(this.topology, clock, {
      id: this.ranks.incarnation,
      firstSinceMs
    })
    coordinators.set(consumerGroup, coordinator)
    return coordinator
  }
}
