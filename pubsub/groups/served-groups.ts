/**
 * The in-memory state of all consumer groups of one cache that a node coordinates (SPEC C24). None
 * of it is stored, because the members' heartbeats rebuild it.
 */
import { checkText } from '../../engine/base/values.js'
import { LimitError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import { boundedPace, intervals } from '../../engine/timing.js'
import type { Topology } from '../../engine/topology/topology.js'
import type { RankHistory } from '../../replication/membership/rank-history.js'
import { Coordinator } from './coordinator.js'
import { greatestTerm, type Assignment, type MemberHeartbeat, type NodeTime, type SeatedMember,
  type SentHeartbeat, type SliceTerm } from './member-protocol.js'
import type { ReplayQueue } from './replay-queue.js'

export class CoordinatedGroups {
  /** By the wall clock. It distinguishes the incarnations of a node. */
  readonly beganMs: number
  readonly #coordinators = new Map<string, Coordinator>()
  /** By consumer group: the earliest start time that a member has recently requested. */
  readonly #startTimes = new Map<string, { readonly since: number, readonly toldMs: number }>()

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
    const sentMs = heartbeat?.sentAt?.[0] === this.beganMs ? Math.min(heartbeat.sentAt[1], nowMs) : -Infinity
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
  #withClaims (consumerGroup: string, { claims, ...sent }: SentHeartbeat): MemberHeartbeat | undefined {
    const heartbeat = { ...sent, ...boundedPace(sent) }
    if (claims !== undefined) {
      const [holds, fenced] = [this.#plausibleTerms(claims.holds), this.#plausibleTerms(claims.fenced)]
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
    for (const [name, { toldMs }] of all) {
      const isOld = nowMs - toldMs > intervals.sharedBeginningMs
      if (!isOld && all.size < this.limits.maxConsumerGroups) break
      all.delete(name)
    }
    const earliest = since === null ? 0 : Math.min(all.get(consumerGroup)?.since ?? since, since)
    all.delete(consumerGroup)
    if (since !== null) all.set(consumerGroup, { since: earliest, toldMs: nowMs })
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
    const coordinator = new Coordinator(this.topology, clock, limits, {
      id: this.ranks.incarnation,
      firstSinceMs
    })
    coordinators.set(consumerGroup, coordinator)
    return coordinator
  }
}
