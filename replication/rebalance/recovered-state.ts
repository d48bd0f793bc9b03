/**
 * The data that the previous incarnation of this node left in its store, and the readiness that
 * depends on it.
 *
 * The replica that a placement group is fetched from may lack some of that data, because it started
 * afresh while this node was down, or runs from an old copy of its own store. An in-sync replica
 * fetches nothing on its own initiative, so the group is not ready here until that replica has the
 * data too (SPEC R25).
 *
 *   fetched --> does the replica have the recovered data? --yes--> the group is in sync
 *                    ^                | no: the replica fetches it
 *                    +-- next step ---+
 *
 * A sketch round comes first, so that only differing shards are offered with their state vectors.
 * Replicas that are not in sync fetch from each other anyway, and are not asked.
 *
 * A replica may be unable to accept the data. If it replies but makes no progress in any group for
 * `recoveryTimeoutMs`, the groups stop waiting, and an event reports that. Time that it spends
 * fetching does not count, because over a slow link or under a rate limit one shard can take
 * minutes.
 */
import { EMPTY_VECTOR, encodeStateVector, join,
  type StateVector } from '../../engine/base/state-vector.js'
import { shiftedVector } from '../../engine/split.js'
import { recoveryTimeoutMs } from '../../engine/timing.js'
import type { KnownByShard } from '../../storage/residency.js'
import type { Persister } from '../../storage/write-behind.js'
import type { CacheContext } from '../contexts.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { NodeIncarnation } from '../membership/heartbeat.js'
import type { PeerClient } from '../peers/peer-client.js'
import type { SketchRoundTrips } from '../repair/sketch-round.js'
import { splitIntoRequests } from '../transport/envelope.js'

interface RecoveredGroup {
  /** By shard, the state vector that the store had. */
  readonly shards: KnownByShard
  /** The replica that was asked last. */
  replica?: NodeIncarnation
  /** The shards that this replica has yet to fetch. */
  lacking: KnownByShard
  /** How long it has been replying without fetching anything more. */
  idleMs: number
  /** When it last replied, on the monotonic clock. */
  answeredMs: number
}

interface ReplicaProgress {
  /** It has fetched something of any group since the last request, so it will get to the others. */
  hasTaken: boolean
  /** This only pauses the timeout, because a replica keeps fetching data that it has to reject. */
  isFetching: boolean
}

export class RecoveredState {
  readonly #context: CacheContext
  readonly #client: Pick<PeerClient, 'ask' | 'incarnationOf'>
  readonly #roundTrips: Pick<SketchRoundTrips, 'compare'>
  readonly #groups = new Map<number, RecoveredGroup>()

  constructor (
    context: CacheContext,
    client: Pick<PeerClient, 'ask' | 'incarnationOf'>,
    roundTrips: Pick<SketchRoundTrips, 'compare'>
  ) {
    this.#context = context
    this.#client = client
    this.#roundTrips = roundTrips
  }

  /** Whether every recovered group is in sync, or no longer held. */
  get isEmpty (): boolean {
    return this.#groups.size === 0
  }

  /** Records what the store had of a shard. `known` is not called if the node finds no replica. */
  add (shard: number, known: (shard: number) => StateVector): void {
    const group = this.#context.topology.groupOf(shard)
    const recovered = this.#groups.get(group) ??
      { shards: new Map(), lacking: new Map(), idleMs: 0, answeredMs: 0 }
    this.#groups.set(group, recovered)
    recovered.shards.set(shard, known)
  }

  /**
   * Call it if a cold shard or parent was loaded with less than its metadata promised. No replica
   * can fetch the lost part, so it is no longer offered.
   * @param known returns the current state vector of a shard
   */
  lost (shard: number, known: (shard: number) => StateVector): void {
    const { topology } = this.#context
    const group = this.#groups.get(topology.groupOf(shard))
    for (const child of topology.childrenOf(shard)) {
      if (group?.shards.has(child) !== true) continue
      const left = new Map(known(child))
      for (const it of [group.shards, group.lacking]) if (it.has(child)) it.set(child, () => left)
    }
  }

  /** Offers the vector of a parent for each of its child shards, joined with the child's own. */
  followSplit (): void {
    const { topology } = this.#context
    for (const group of this.#groups.values()) {
      const { shards } = group
      for (const parent of [...shards.keys()].filter(it => topology.isParent(it))) {
        const known = shards.get(parent) as (shard: number) => StateVector
        shards.delete(parent)
        for (const [child, shift] of topology.generations.routesOf(parent)) {
          const own = shards.get(child)
          shards.set(
            child,
            () => join(shiftedVector(known(parent), shift), own?.(child) ?? EMPTY_VECTOR)
          )
        }
      }
      delete group.replica
      group.lacking = new Map(shards)
    }
  }

  /**
   * Asks a replica to fetch the recovered state of these groups.
   * @returns the groups that need not wait any longer, because the replica has everything or has
   *   stopped making progress
   * @throws UnavailableError if the replica has left; whatever PeerClient.ask throws
   */
  async takenBy (replica: string, groups: readonly number[]): Promise<number[]> {
    const asked = this.#client.incarnationOf(replica)
    const recovered = groups.flatMap(group => this.#groups.get(group) ?? [])
    const newlyAsked = groups.filter(number => {
      const group = this.#groups.get(number)
      if (group === undefined || group.replica?.incarnation === asked.incarnation) return false
      group.replica = asked
      group.lacking = new Map(group.shards)
      group.idleMs = 0
      group.answeredMs = this.#context.ports.clock.monotonicMs()
      return true
    })
    await this.#leaveOutEqual(asked, newlyAsked)
    const waiting = recovered.filter(({ lacking }) => lacking.size > 0)
    if (waiting.length > 0) {
      const progress = await this.#offer(asked, waiting)
      for (const group of waiting) this.#count(group, progress)
      this.#giveUp(replica, groups)
    }
    return groups.filter(group => !this.#waits(group))
  }

  /** If a shard is equal here and at the replica, the replica has all that was recovered. */
  async #leaveOutEqual (replica: NodeIncarnation, groups: readonly number[]): Promise<void> {
    for (let open = groups; open.length > 0;) {
      const { facts, unlike, left } = await this.#roundTrips.compare(replica, open)
      const differing = new Set(unlike)
      for (
        const { lacking, replica: of } of [...facts.keys()].flatMap(at =>
          this.#groups.get(at) ?? []
        )
      ) {
        if (of !== replica) continue
        for (const shard of lacking.keys()) if (!differing.has(shard)) lacking.delete(shard)
      }
      open = left
    }
  }

  async #offer (
    replica: NodeIncarnation,
    recovered: readonly RecoveredGroup[]
  ): Promise<ReplicaProgress> {
    const { limits, self } = this.#context
    const offered = recovered.flatMap(({ lacking }) =>
      [...lacking].map(([shard, known]) =>
        [lacking, shard, encodeStateVector(known(shard))] as const
      )
    )
    const progress: ReplicaProgress = { hasTaken: false, isFetching: false }
    let isFirst = true
    for (const page of splitIntoRequests(offered, limits)) {
      const answer = await this.#client.ask(replica, 'takes', {
        from: self.id,
        shards: page.map(([, shard, known]) => [shard, known])
      })
      // Later replies would report the fetch that the first request has triggered.
      if (isFirst) progress.isFetching = answer.isFetching
      isFirst = false
      const lacks = new Set(answer.lacking)
      for (const [lacking, shard] of page) {
        if (lacks.has(shard)) continue
        lacking.delete(shard)
        progress.hasTaken = true
      }
    }
    return progress
  }

  #count (group: RecoveredGroup, { hasTaken, isFetching }: ReplicaProgress): void {
    const { ports: { clock }, membership: { pace } } = this.#context
    const nowMs = clock.monotonicMs()
    // Capped, because the replica may have been unreachable between two replies, and unable to
    // fetch.
    const sinceMs = isFetching ? 0 : Math.min(nowMs - group.answeredMs, pace.failureTimeoutMs)
    group.idleMs = hasTaken ? 0 : group.idleMs + sinceMs
    group.answeredMs = nowMs
  }

  #waits (group: number): boolean {
    return (this.#groups.get(group)?.lacking.size ?? 0) > 0
  }

  #giveUp (replica: string, groups: readonly number[]): void {
    const { cache, self, onEvent, membership } = this.#context
    const timeoutMs = recoveryTimeoutMs(membership.pace)
    const given = groups.filter(group =>
      this.#waits(group) && (this.#groups.get(group)?.idleMs ?? 0) >= timeoutMs
    )
    if (given.length === 0) return
    for (const group of given) this.forget(group)
    const error = new Error(
      `${replica} did not accept the data that ${self.id} recovered from its disk for ` +
        `placement groups ${given.join(', ')}. They become ready although ${replica} lacks that ` +
        'data'
    )
    onEvent({ type: 'repair-failed', cache, node: replica, error })
  }

  /** Explains why a group waits for its recovered state to be fetched. Undefined if it does not. */
  lack (group: number): string | undefined {
    const { cache, self, membership } = this.#context
    const replica = this.#groups.get(group)?.replica?.id
    return replica === undefined || !this.#waits(group) || !membership.members.has(replica)
      ? undefined
      : `${self.id} is waiting until ${replica} has fetched the data of placement group ` +
        `${group} of ${cache} that ${self.id} recovered from its disk`
  }

  /** Call it once the group is in sync, or no longer held. */
  forget (group: number): void {
    this.#groups.delete(group)
  }
}

/*
 * Readiness of one cache: whether the node has fetched and stored all that it should hold, and if
 * not, why (SPEC R24). The node is ready when all its caches are (node/lifecycle/local-node.ts).
 */

export interface CacheReadinessParts {
  readonly held: Pick<HeldGroups, 'lacking' | 'needsRestarts' | 'lack'>
  readonly recovered: Pick<RecoveredState, 'lack'>
  readonly persister: Pick<Persister, 'lastCommit' | 'isDurable' | 'synced'>
}

export class CacheReadiness {
  readonly #context: CacheContext
  readonly #parts: CacheReadinessParts
  /** The commit that makes the fetched data durable. */
  #fetchedWith = 0
  #isLoaded = false

  constructor (context: CacheContext, parts: CacheReadinessParts) {
    this.#context = context
    this.#parts = parts
  }

  /** The shards were read back from the store. */
  loaded (): void {
    this.#isLoaded = true
  }

  /** A placement group has just become in sync. Peers are notified once the store has it. */
  fetched (): void {
    const { persister } = this.#parts
    this.#fetchedWith = persister.lastCommit
    // The persister reports failed commits itself.
    void persister.synced().then(() => this.#context.membership.selfChanged(), () => {})
  }

  /** Whether the store has what was fetched. */
  get keepsFetched (): boolean {
    return this.#parts.persister.isDurable(this.#fetchedWith)
  }

  /** Why this node lacks something that it should hold. Undefined if it lacks nothing. */
  get lack (): string | undefined {
    return this.#lackOf(this.#parts.held.lacking()[0])
  }

  /** Why no other node should be stopped yet. Undefined if there is no reason. */
  get waitsFor (): string | undefined {
    const { held } = this.#parts
    return this.#lackOf(held.lacking().find(group => !held.needsRestarts(group)))
  }

  #lackOf (group: number | undefined): string | undefined {
    const { cache, self: { id } } = this.#context
    const { recovered, held } = this.#parts
    if (!this.#isLoaded) return `${id} is still loading ${cache}`
    if (group !== undefined) return recovered.lack(group) ?? held.lack(group)
    return this.keepsFetched
      ? undefined
      : `${id} is still writing the data of ${cache} that it fetched to its disk`
  }
}
