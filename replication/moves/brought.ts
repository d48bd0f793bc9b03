/**
 * Everything that the last life of this node left in its store. The holder that a placement group
 * is fetched from may lack some of it: it began anew while this node was away, or goes on from an
 * old copy of its own store. A proven holder fetches nothing by itself, so the group is not ready
 * here before that holder has it as well (SPEC R25).
 *
 *   fetched --> does the holder have what was brought? --yes--> forgotten, the group is proven
 *                    ^                | no: the holder fetches it
 *                    +-- next step ---+
 *
 * A round comes first: only shards that differ are offered with their state vectors.
 *
 * Holders that are not proven fetch from each other, and nobody is asked.
 *
 * A holder may be unable to take it. Where it answers, and has taken nothing more of any group for
 * `broughtPatienceMs`, the groups wait no longer, and that is told. The time does not count in
 * which it is fetching: over a slow link, or under a limit of repair, one shard takes minutes.
 */
import { EMPTY_VECTOR, encodeStateVector, join,
  type StateVector } from '../../engine/base/state-vector.js'
import { broughtPatienceMs } from '../../engine/timing.js'
import { questionsOf } from '../messages/shard-lists.js'
import type { CacheContext } from '../contexts.js'
import type { KnownByShard } from '../../storage/residency/residency.js'
import type { NodeLife } from '../membership/heartbeat.js'
import type { PeerClient } from '../peers/peer-client.js'
import type { SketchTrips } from '../rounds/sketch-trips.js'
import { shiftedVector } from '../../engine/split/shifting.js'

interface BroughtGroup {
  /** By shard, the state vector that the store had. */
  readonly shards: KnownByShard
  /** The holder that was asked last ... */
  holder?: NodeLife
  /** ... those of `shards` that it has yet to take ... */
  lacking: KnownByShard
  /** ... for how long it has answered and taken nothing more ... */
  idleMs: number
  /** ... and when it answered last, on the monotonic clock. */
  answeredMs: number
}

interface HolderProgress {
  /** Something of any group, since it was asked last: it gets to the others then. */
  hasTaken: boolean
  /** This only stops the clock: a holder fetches again and again what it has to refuse. */
  isFetching: boolean
}

export class Brought {
  readonly #context: CacheContext
  readonly #client: Pick<PeerClient, 'ask' | 'life'>
  readonly #trips: Pick<SketchTrips, 'compare'>
  readonly #groups = new Map<number, BroughtGroup>()

  constructor (
    context: CacheContext,
    client: Pick<PeerClient, 'ask' | 'life'>,
    trips: Pick<SketchTrips, 'compare'>
  ) {
    this.#context = context
    this.#client = client
    this.#trips = trips
  }

  /** Whether each group that was brought is proven, or held no longer. */
  get isEmpty (): boolean {
    return this.#groups.size === 0
  }

  /** Notes what the store had of a shard. A node that finds no holder never asks for that. */
  add (shard: number, known: (shard: number) => StateVector): void {
    const group = this.#context.topology.groupOf(shard)
    const brought = this.#groups.get(group) ??
      { shards: new Map(), lacking: new Map(), idleMs: 0, answeredMs: 0 }
    this.#groups.set(group, brought)
    brought.shards.set(shard, known)
  }

  /**
   * A cold shard or parent has come back with less than its row said: nobody can take the rest.
   * @param known of a shard, as it is now
   */
  lost (shard: number, known: (shard: number) => StateVector): void {
    const { topology } = this.#context
    const group = this.#groups.get(topology.groupOf(shard))
    for (const heir of topology.heirsOf(shard)) {
      if (group?.shards.has(heir) !== true) continue
      const left = new Map(known(heir))
      for (const it of [group.shards, group.lacking]) if (it.has(heir)) it.set(heir, () => left)
    }
  }

  /** The vector of a parent is offered for each of its heirs, joined with their own. */
  followSplit (): void {
    const { topology } = this.#context
    for (const group of this.#groups.values()) {
      const { shards } = group
      for (const parent of [...shards.keys()].filter(it => topology.isParent(it))) {
        const known = shards.get(parent) as (shard: number) => StateVector
        shards.delete(parent)
        for (const [heir, shift] of topology.generations.routesOf(parent)) {
          const own = shards.get(heir)
          shards.set(
            heir,
            () => join(shiftedVector(known(parent), shift), own?.(heir) ?? EMPTY_VECTOR)
          )
        }
      }
      delete group.holder
      group.lacking = new Map(shards)
    }
  }

  /**
   * Asks a holder to take what was brought of these groups.
   * @returns the groups that need not wait for it: it has everything, or takes nothing more
   * @throws UnavailableError when the holder has left; as PeerClient.ask does
   */
  async takenBy (holder: string, groups: readonly number[]): Promise<number[]> {
    const asked = this.#client.life(holder)
    const brought = groups.flatMap(group => this.#groups.get(group) ?? [])
    const anew = groups.filter(number => {
      const group = this.#groups.get(number)
      if (group === undefined || group.holder?.incarnation === asked.incarnation) return false
      group.holder = asked
      group.lacking = new Map(group.shards)
      group.idleMs = 0
      group.answeredMs = this.#context.ports.clock.monotonicMs()
      return true
    })
    await this.#leaveOutEqual(asked, anew)
    const waiting = brought.filter(({ lacking }) => lacking.size > 0)
    if (waiting.length > 0) {
      const progress = await this.#offer(asked, waiting)
      for (const group of waiting) this.#count(group, progress)
      this.#giveUp(holder, groups)
    }
    return groups.filter(group => !this.#waits(group))
  }

  /** A shard that is the same at the holder as here has all that was brought. */
  async #leaveOutEqual (holder: NodeLife, groups: readonly number[]): Promise<void> {
    for (let open = groups; open.length > 0;) {
      const { facts, unlike, left } = await this.#trips.compare(holder, open)
      const differing = new Set(unlike)
      for (
        const { lacking, holder: of } of [...facts.keys()].flatMap(at => this.#groups.get(at) ?? [])
      ) {
        if (of !== holder) continue
        for (const shard of lacking.keys()) if (!differing.has(shard)) lacking.delete(shard)
      }
      open = left
    }
  }

  async #offer (holder: NodeLife, brought: readonly BroughtGroup[]): Promise<HolderProgress> {
    const { limits, self } = this.#context
    const offered = brought.flatMap(({ lacking }) =>
      [...lacking].map(([shard, known]) =>
        [lacking, shard, encodeStateVector(known(shard))] as const
      )
    )
    const progress: HolderProgress = { hasTaken: false, isFetching: false }
    let isFirst = true
    for (const page of questionsOf(offered, limits)) {
      const answer = await this.#client.ask(holder, 'takes', {
        from: self.id,
        shards: page.map(([, shard, known]) => [shard, known])
      })
      // A later answer would tell of the fetch that the first question has set off.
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

  #count (group: BroughtGroup, { hasTaken, isFetching }: HolderProgress): void {
    const { ports: { clock }, membership: { pace } } = this.#context
    const nowMs = clock.monotonicMs()
    // Between two answers it may have been out of reach for long, and could take nothing.
    const sinceMs = isFetching ? 0 : Math.min(nowMs - group.answeredMs, pace.failureTimeoutMs)
    group.idleMs = hasTaken ? 0 : group.idleMs + sinceMs
    group.answeredMs = nowMs
  }

  #waits (group: number): boolean {
    return (this.#groups.get(group)?.lacking.size ?? 0) > 0
  }

  #giveUp (holder: string, groups: readonly number[]): void {
    const { cache, self, onEvent, membership } = this.#context
    const patienceMs = broughtPatienceMs(membership.pace)
    const given = groups.filter(group =>
      this.#waits(group) && (this.#groups.get(group)?.idleMs ?? 0) >= patienceMs
    )
    if (given.length === 0) return
    for (const group of given) this.forget(group)
    const error = new Error(
      `${holder} did not accept the data that ${self.id} recovered from its disk for ` +
        `placement groups ${given.join(', ')}. They become ready although ${holder} lacks that ` +
        'data'
    )
    onEvent({ type: 'repair-failed', cache, node: holder, error })
  }

  /** Why a group waits, in words; undefined when it does not wait for this. */
  lack (group: number): string | undefined {
    const { cache, self, membership } = this.#context
    const holder = this.#groups.get(group)?.holder?.id
    return holder === undefined || !this.#waits(group) || !membership.members.has(holder)
      ? undefined
      : `${self.id} is waiting until ${holder} has fetched the data of placement group ` +
        `${group} of ${cache} that ${self.id} recovered from its disk`
  }

  /** The group is proven, or held no longer. */
  forget (group: number): void {
    this.#groups.delete(group)
  }
}
