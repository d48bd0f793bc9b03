/**
 * All that a node keeps in memory of the consumer groups of one cache that have members: the
 * coordinators of some, and the latest terms that it has seen (SPEC C25). Neither is stored.
 * Members tell both again.
 */
import { checkText } from '../../engine/base/values.js'
import { LimitError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import { boundedPace, intervals } from '../../engine/timing.js'
import type { Topology } from '../../engine/topology/topology.js'
import { Coordinator } from './coordinator.js'
import { greatestTerm, type Assignment, type MemberBeat, type NodeTime, type SeatedMember,
  type SliceTerm } from './member-protocol.js'

export interface Fence {
  readonly consumerGroup: string
  readonly terms: readonly SliceTerm[]
}

/** By shard, the later term for which it is refused; undefined where it is not. */
export type FencedBy = (shard: number) => number | undefined

export class ServedGroups {
  /** By the wall clock. It tells the lives of a node apart. */
  readonly beganMs: number
  readonly #coordinators = new Map<string, Coordinator>()
  /** By consumer group and slice. The group that was heard of last is the last. */
  readonly #terms = new Map<string, Map<number, number>>()
  /** By consumer group: the earliest time from which a member has lately asked to begin. */
  readonly #beginnings = new Map<string, { readonly since: number, readonly toldMs: number }>()

  constructor (
    private readonly topology: Topology,
    private readonly clock: Clock,
    private readonly limits: Limits
  ) {
    this.beganMs = clock.wallMs()
  }

  /** @throws LimitError */
  answer (consumerGroup: string, said: MemberBeat): Assignment {
    this.#checkName(consumerGroup)
    const [holds, fenced] = [this.#believed(said.holds), this.#believed(said.fenced)]
    const beat = { ...said, ...boundedPace(said), holds, fenced }
    const nowMs = this.clock.monotonicMs()
    const now: NodeTime = [this.beganMs, nowMs]
    const sentMs = beat.sentAt?.[0] === this.beganMs ? Math.min(beat.sentAt[1], nowMs) : -Infinity
    if (nowMs - sentMs >= beat.failureTimeoutMs) {
      return { slices: [], members: 0, state: 'undated', now }
    }
    const coordinator = this.#coordinators.get(consumerGroup) ?? this.#begin(consumerGroup)
    return { ...coordinator.answer(beat, sentMs), now }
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
    const [coordinators, { topology, clock, limits }] = [this.#coordinators, this]
    for (const [name, { isDeserted }] of coordinators) if (isDeserted) coordinators.delete(name)
    if (coordinators.size >= limits.maxConsumerGroups) {
      throw new LimitError(`${coordinators.size} consumer groups have members, as many as may`)
    }
    const coordinator = new Coordinator(topology, clock, limits)
    coordinators.set(consumerGroup, coordinator)
    return coordinator
  }

  /** Notes the terms of a request, and tells which of its shards have a later one. */
  admit ({ consumerGroup, terms }: Fence): FencedBy {
    this.#checkName(consumerGroup)
    const { topology, limits } = this
    const latest = this.#terms.get(consumerGroup) ?? new Map<number, number>()
    this.#terms.delete(consumerGroup)
    const [oldest = ''] = this.#terms.set(consumerGroup, latest).keys()
    if (this.#terms.size > limits.maxConsumerGroups) this.#terms.delete(oldest)
    const later = new Map<number, number>()
    for (const [slice, term] of this.#believed(terms)) {
      const standing = latest.get(slice) ?? 0
      if (standing > term) later.set(slice, standing)
      else if (topology.includesSlice(slice)) latest.set(slice, term)
    }
    return shard => later.get(topology.sliceOf(shard))
  }
}
