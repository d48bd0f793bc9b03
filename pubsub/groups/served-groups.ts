/**
 * All that a node keeps in memory of the consumer groups of one cache that it coordinates
 * (SPEC C24). None of it is stored: the heartbeats of the members tell it again.
 */
import { checkText } from '../../engine/base/values.js'
import { LimitError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import { boundedPace, intervals } from '../../engine/timing.js'
import type { Topology } from '../../engine/topology/topology.js'
import type { RankHistory } from '../../replication/membership/rank-history.js'
import { Coordinator } from './coordinator.js'
import { greatestTerm, type Assignment, type MemberBeat, type NodeTime, type SeatedMember,
  type SentBeat, type SliceTerm } from './member-protocol.js'
import type { ReplayQueue } from './replay-queue.js'

export class ServedGroups {
  /** By the wall clock. It tells the lives of a node apart. */
  readonly beganMs: number
  readonly #coordinators = new Map<string, Coordinator>()
  /** By consumer group: the earliest time from which a member has lately asked to begin. */
  readonly #beginnings = new Map<string, { readonly since: number, readonly toldMs: number }>()

  constructor (
    private readonly topology: Topology,
    private readonly clock: Clock,
    private readonly limits: Limits,
    private readonly ranks: Pick<RankHistory, 'incarnation' | 'firstSinceMs'>
  ) {
    this.beganMs = clock.wallMs()
  }

  /** @throws LimitError */
  answer (consumerGroup: string, said: SentBeat, queue?: ReplayQueue): Assignment {
    this.#checkName(consumerGroup)
    const beat = this.#withClaims(consumerGroup, said)
    const nowMs = this.clock.monotonicMs()
    const now: NodeTime = [this.beganMs, nowMs]
    const sentMs = beat?.sentAt?.[0] === this.beganMs ? Math.min(beat.sentAt[1], nowMs) : -Infinity
    if (beat === undefined || nowMs - sentMs >= beat.failureTimeoutMs) {
      return { members: 0, state: 'undated', now }
    }
    const coordinator = this.#coordinators.get(consumerGroup) ?? this.#begin(consumerGroup)
    const { slices, ...answer } = coordinator.answer(beat, sentMs)
    const held = new Map(beat.holds)
    const isAsHeld = slices.length === held.size &&
      slices.every(([slice, term]) => held.get(slice) === term)
    const replays = queue?.onBeat(consumerGroup, beat, slices) ?? []
    return { ...answer, ...!isAsHeld && { slices }, ...replays.length > 0 && { replays }, now }
  }

  /** @returns undefined if the beat refers to claims that are not here */
  #withClaims (consumerGroup: string, { claims, ...said }: SentBeat): MemberBeat | undefined {
    const beat = { ...said, ...boundedPace(said) }
    if (claims !== undefined) {
      const [holds, fenced] = [this.#believed(claims.holds), this.#believed(claims.fenced)]
      return { ...beat, near: claims.near, holds, fenced }
    }
    const last = this.#coordinators.get(consumerGroup)?.lastBeatOf(said.name)
    return last?.life === said.life && last.claimsVersion === said.claimsVersion
      ? { ...last, ...beat }
      : undefined
  }

  /**
   * @param since null where the group is being forgotten
   * @returns the version-time from which the members of a new group begin (SPEC C23)
   */
  beginning (consumerGroup: string, since: number | null): number {
    this.#checkName(consumerGroup)
    const [all, nowMs] = [this.#beginnings, this.clock.monotonicMs()]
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

  /** @throws LimitError, ValueError: names are kept, and any client may send one */
  #checkName (consumerGroup: string): void {
    checkText(consumerGroup, 'consumer group', this.limits.maxConsumerGroupBytes)
  }

  #believed (terms: readonly SliceTerm[]): SliceTerm[] {
    const greatest = greatestTerm(this.clock)
    return terms.filter(([, term]) => term <= greatest)
  }

  #begin (consumerGroup: string): Coordinator {
    const [coordinators, { clock, limits }] = [this.#coordinators, this]
    // A deserted one stays while there is room, so that its next member goes on from its terms.
    for (const [name, coordinator] of coordinators) {
      if (coordinators.size < limits.maxConsumerGroups) break
      if (coordinator.isDeserted) coordinators.delete(name)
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
