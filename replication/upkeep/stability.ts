/**
 * Which entries of a shard are stable: all holders and all committed cursors have seen them. The
 * other holders tell by their heartbeats where these agree with this node, and else are asked.
 */
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { covers, join, meet, EMPTY_VECTOR,
  type StateVector } from '../../engine/base/state-vector.js'
import { decodeCursor } from '../../engine/cursor.js'
import { groupRenewalMs, intervals } from '../../engine/timing.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import type { CachePeers } from '../groups/cache-peers.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { Coverage } from '../peers/coverage.js'
import type { Roster } from '../roster/roster.js'
import type { SparedShards } from './spared-shards.js'

/** The regions that share the cache. Each counts like a replica (regions/seen-there.ts). */
export interface OtherRegions {
  /** Whether takeovers and eras are made in this region. In several they would only cost copies. */
  readonly leads: boolean
  /** Their process lives that may write again. */
  readonly lives: readonly number[]
  readonly spared: Pick<SparedShards, 'look'>
  /** As much of these vectors as each of them has seen. It never rejects. */
  seenByAll(
    group: number,
    here: ReadonlyMap<number, StateVector>
  ): Promise<Map<number, StateVector>>
  /** How far their consumer groups are. */
  positionsIn(shard: number): StateVector[]
}

export interface StabilityParts {
  readonly shards: ShardSet
  readonly held: HeldGroups
  readonly peers: CachePeers
  readonly coverage: Coverage
  readonly roster: Pick<Roster, 'absent' | 'areAllInView'>
  readonly regions?: OtherRegions | undefined
}

export class Stability {
  readonly #context: CacheContext
  readonly #parts: StabilityParts
  /** By placement group and name, each with its date, and since when it is seen to be overdue. */
  readonly #overdue = new Map<number, Map<string, { usedAt: number, sinceMs: number }>>()

  constructor (context: CacheContext, parts: StabilityParts) {
    this.#context = context
    this.#parts = parts
  }

  /**
   * The state vector that every replica has seen, per shard; empty unless as many replicas are
   * there as there should be, and all of them ready. Fewer will do where no other node is known.
   * @param areAllHere whether no other node is expected
   */
  async seenByReplicas (
    group: number,
    page: readonly number[],
    areAllHere = this.#parts.roster.areAllInView
  ): Promise<Map<number, StateVector>> {
    const { shape, self } = this.#context
    const { held, shards, peers, coverage } = this.#parts
    const replicas = areAllHere ? held.owners(group).length : shape.replicas
    const holders = peers.all().filter(peer => peers.groupAt(peer, group) !== undefined)
    const isSettled = holders.every(peer => peers.groupAt(peer, group)?.phase === 'ready')
    if (
      !isSettled || held.owners(group).length < replicas || holders.length + 1 < replicas ||
      !held.owners(group).includes(self.id)
    ) return new Map()
    const seen = new Map<number, StateVector>(
      page.map(shard => [shard, new Map(shards.known(shard))])
    )
    const root = shards.root(group)
    for (const holder of holders) {
      // Its heartbeat said that it has seen all that is here.
      if (peers.groupAt(holder, group)?.root === root) continue
      const theirs = await coverage.vectors(holder.id, page)
      for (const [shard, mine] of seen) {
        seen.set(shard, this.#seenByBoth(shard, mine, theirs.get(shard) ?? EMPTY_VECTOR))
      }
    }
    return this.#parts.regions === undefined ? seen : this.#parts.regions.seenByAll(group, seen)
  }

  /** For each shard, what this node or any other replica has. @throws as Coverage.vectors */
  async seenByAnyReplica (
    group: number,
    page: readonly number[]
  ): Promise<Map<number, StateVector>> {
    const { shards, peers, coverage } = this.#parts
    const seen = new Map<number, StateVector>(
      page.map(shard => [shard, new Map(shards.known(shard))])
    )
    for (const holder of peers.all().filter(peer => peers.groupAt(peer, group) !== undefined)) {
      const theirs = await coverage.vectors(holder.id, page)
      for (const [shard, mine] of seen) {
        seen.set(shard, join(mine, theirs.get(shard) ?? EMPTY_VECTOR))
      }
    }
    return seen
  }

  /**
   * Nothing while the peer has seen entries that are not here. Among these may be some that its
   * tombstones hide; such an entry may still be on its way to this node, as it was before.
   */
  #seenByBoth (shard: number, mine: StateVector, theirs: StateVector): StateVector {
    return covers(this.#parts.shards.known(shard), theirs)
      ? meet(mine, theirs)
      : EMPTY_VECTOR
  }

  seenByConsumers (shard: number, stable: StateVector): StateVector {
    return this.ofConsumers(shard).reduce(meet, stable)
  }

  /** The positions of the consumer groups that tombstones wait for. */
  ofConsumers (shard: number): StateVector[] {
    return this.#positions(shard, this.abandonedIn(this.#context.topology.groupOf(shard)))
  }

  /**
   * The consumer groups that tombstones wait for no longer (SPEC C21), by the dates of
   * idle-groups.ts. It takes two looks to find one.
   */
  abandonedIn (group: number): Set<string> {
    const { timing, membership, ports: { clock } } = this.#context
    const nowMs = clock.monotonicMs()
    const agoMs = timing.consumerGroupAbandonedMs + groupRenewalMs(timing)
    const before = (membership.time.nowMs() - agoMs) * VERSION_UNITS_PER_MS
    const overdue = [...this.#parts.shards.cursors.usesOf(group)]
      .filter(([, { usedAt }]) => usedAt > 0 && usedAt < before)
      .map(([name, { usedAt }]) => {
        const known = this.#overdue.get(group)?.get(name)
        return [name, known?.usedAt === usedAt ? known : { usedAt, sinceMs: nowMs }] as const
      })
    this.#overdue.set(group, new Map(overdue))
    // No consumer could be heard while no node ran, and a clock may have jumped.
    const sinceMs = nowMs - Math.min(timing.consumerGroupAbandonedMs, intervals.maxAliveMs * 2)
    return new Set(overdue.filter(([, seen]) => seen.sinceMs <= sinceMs).map(([name]) => name))
  }

  /**
   * The same for incarnations that are to leave the state vector. A consumer group that has not
   * read one to its end has to start over then. Where too many wait, those that lag most do.
   */
  retirable (shard: number, stable: StateVector): StateVector {
    const { maxWaitingIncarnations: most } = this.#context.limits
    const lives = [...this.#parts.shards.stateVector(shard)]
    const lagsFar = (position: StateVector): boolean =>
      lives.filter(([life, end]) => (position.get(life) ?? 0) < end).length > most / 2
    return [...this.#positions(shard), ...this.#parts.regions?.positionsIn(shard) ?? []]
      .filter(it => lives.length <= most || !lagsFar(it))
      .reduce(meet, stable)
  }

  #positions (shard: number, leftOut?: ReadonlySet<string>): StateVector[] {
    return this.groupPositions(shard).filter(([name]) => leftOut?.has(name) !== true)
      .map(([, position]) => position)
  }

  /** The committed positions of all consumer groups that have not expired. */
  groupPositions (shard: number): Array<[consumerGroup: string, position: StateVector]> {
    return this.#parts.shards.cursors.of([shard]).flatMap(([, consumerGroup, bytes]) => {
      const { seen, retired, isForgotten } = decodeCursor(bytes, shard, this.#context.limits)
      return isForgotten === true ? [] : [[consumerGroup, join(seen, retired)]]
    })
  }

  /**
   * Process lives that may write again, as far as is known here. A life that is missing among them
   * is listed again with its next write.
   */
  inUse (shard: number): Set<number> {
    const own = this.#parts.shards.incarnationOf(shard)
    const far = this.#parts.regions?.lives ?? []
    return new Set([own, ...far,
      ...[...this.#context.membership.members.values()].map(({ incarnation }) => incarnation)])
  }
}
