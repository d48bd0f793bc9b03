/**
 * Which entries of a shard are stable: all replicas and all committed cursors have seen them. The
 * other replicas tell by their heartbeats where these agree with this node, and else are asked.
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
import type { TombstonePins } from './spared-shards.js'

/** The regions that share the cache. Each counts like a replica (regions/seen-there.ts). */
export interface OtherRegions {
  /**
   * Whether this region performs writer compactions and makes writer summaries. Doing so in several
   * regions would only cost copies.
   */
  readonly leads: boolean
  /** Their incarnations that may write again. */
  readonly lives: readonly number[]
  readonly spared: Pick<TombstonePins, 'look'>
  /** Lowers these vectors to what every other region has seen. It never rejects. */
  seenByAll(
    group: number,
    here: ReadonlyMap<number, StateVector>
  ): Promise<Map<number, StateVector>>
  /** The positions of their consumer groups. */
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
  /** By placement group and consumer group: its last use, and when it was first found overdue. */
  readonly #overdue = new Map<number, Map<string, { usedAt: number, sinceMs: number }>>()

  constructor (context: CacheContext, parts: StabilityParts) {
    this.#context = context
    this.#parts = parts
  }

  /**
   * For each shard, the state vector that every replica has seen. The result is empty unless the
   * configured number of replicas is present and all are ready. Fewer suffice if no other node is
   * known.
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
    const peerReplicas = peers.all().filter(peer => peers.groupAt(peer, group) !== undefined)
    const isSettled = peerReplicas.every(peer => peers.groupAt(peer, group)?.phase === 'ready')
    if (
      !isSettled || held.owners(group).length < replicas || peerReplicas.length + 1 < replicas ||
      !held.owners(group).includes(self.id)
    ) return new Map()
    const seen = new Map<number, StateVector>(
      page.map(shard => [shard, new Map(shards.known(shard))])
    )
    const root = shards.root(group)
    for (const replica of peerReplicas) {
      // Its heartbeat said that it has seen all that is here.
      if (peers.groupAt(replica, group)?.root === root) continue
      const theirs = await coverage.vectors(replica.id, page)
      for (const [shard, mine] of seen) {
        seen.set(shard, this.#seenByBoth(shard, mine, theirs.get(shard) ?? EMPTY_VECTOR))
      }
    }
    return this.#parts.regions === undefined ? seen : this.#parts.regions.seenByAll(group, seen)
  }

  /**
   * For each shard, what this node or any other replica has. @throws whatever Coverage.vectors
   * throws
   */
  async seenByAnyReplica (
    group: number,
    page: readonly number[]
  ): Promise<Map<number, StateVector>> {
    const { shards, peers, coverage } = this.#parts
    const seen = new Map<number, StateVector>(
      page.map(shard => [shard, new Map(shards.known(shard))])
    )
    for (const replica of peers.all().filter(peer => peers.groupAt(peer, group) !== undefined)) {
      const theirs = await coverage.vectors(replica.id, page)
      for (const [shard, mine] of seen) {
        seen.set(shard, join(mine, theirs.get(shard) ?? EMPTY_VECTOR))
      }
    }
    return seen
  }

  /**
   * Returns an empty vector while the peer has seen entries that are missing here. Its tombstones
   * may hide some of those, and such an entry may still be on its way to this node in its original
   * form.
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
   * The consumer groups that tombstones no longer wait for (SPEC C21), according to the timestamps
   * of idle-groups.ts. A group must be overdue in two checks.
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
    // Consumers could not report while no node ran, and a clock may have jumped.
    const sinceMs = nowMs - Math.min(timing.consumerGroupAbandonedMs, intervals.maxAliveMs * 2)
    return new Set(overdue.filter(([, seen]) => seen.sinceMs <= sinceMs).map(([name]) => name))
  }

  /**
   * Lowers `stable` to the positions of the consumer groups, for retiring incarnations from the
   * state vector. A consumer group that has not read a retired incarnation to its end must start
   * over. If too many incarnations are waiting, the groups that lag most are no longer waited for.
   */
  retirable (shard: number, stable: StateVector): StateVector {
    const { maxWaitingIncarnations: most } = this.#context.limits
    const incarnations = [...this.#parts.shards.stateVector(shard)]
    const lagsFar = (position: StateVector): boolean =>
      incarnations.filter(([incarnation, end]) => (position.get(incarnation) ?? 0) < end).length > most / 2
    return [...this.#positions(shard), ...this.#parts.regions?.positionsIn(shard) ?? []]
      .filter(it => incarnations.length <= most || !lagsFar(it))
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
   * Incarnations that may write again, as far as this node knows. One that is missed here returns
   * to the state vector with its next write.
   */
  inUse (shard: number): Set<number> {
    const own = this.#parts.shards.incarnationOf(shard)
    const far = this.#parts.regions?.lives ?? []
    return new Set([own, ...far,
      ...[...this.#context.membership.members.values()].map(({ incarnation }) => incarnation)])
  }
}
