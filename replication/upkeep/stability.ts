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

export interface StabilityParts {
  readonly shards: ShardSet
  readonly held: HeldGroups
  readonly peers: CachePeers
  readonly coverage: Coverage
  readonly roster: Pick<Roster, 'absent' | 'areAllInView'>
}

export class Stability {
  readonly #context: CacheContext
  readonly #parts: StabilityParts
  readonly #beganMs: number

  constructor (context: CacheContext, parts: StabilityParts) {
    this.#context = context
    this.#parts = parts
    this.#beganMs = context.ports.clock.monotonicMs()
  }

  /**
   * The state vector that every replica has seen, per shard; empty unless as many replicas are
   * there as there should be, and all of them ready. Fewer will do where no other node is known.
   */
  async seenByReplicas (group: number, page: readonly number[]): Promise<Map<number, StateVector>> {
    const { shape, self } = this.#context
    const { held, shards, peers, coverage, roster } = this.#parts
    const replicas = roster.areAllInView ? held.owners(group).length : shape.replicas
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
    return this.#positions(shard, this.#abandoned(shard)).reduce(meet, stable)
  }

  /** The consumer groups that tombstones wait for no longer (SPEC C21). Dates: idle-groups.ts. */
  #abandoned (shard: number): Set<string> {
    const { timing, topology, membership, ports: { clock } } = this.#context
    // No consumer could be heard while no node ran, nor for a while after.
    const graceMs = Math.min(timing.consumerGroupAbandonedMs, intervals.maxAliveMs * 2)
    if (clock.monotonicMs() - this.#beganMs < graceMs) return new Set()
    const agoMs = timing.consumerGroupAbandonedMs + groupRenewalMs(timing)
    const before = (membership.time.nowMs() - agoMs) * VERSION_UNITS_PER_MS
    const uses = [...this.#parts.shards.cursors.usesOf(topology.groupOf(shard))]
    return new Set(uses.filter(([, { usedAt }]) => usedAt > 0 && usedAt < before).map(([it]) => it))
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
    return this.#positions(shard).filter(it => lives.length <= most || !lagsFar(it))
      .reduce(meet, stable)
  }

  #positions (shard: number, leftOut?: ReadonlySet<string>): StateVector[] {
    return this.#parts.shards.cursors.of([shard]).flatMap(([, consumerGroup, bytes]) => {
      if (leftOut?.has(consumerGroup) === true) return []
      const { seen, retired, isForgotten } = decodeCursor(bytes, shard, this.#context.limits)
      return isForgotten === true ? [] : [join(seen, retired)]
    })
  }

  /**
   * Process lives that may write again, as far as is known here. A life that is missing among them
   * is listed again with its next write.
   */
  inUse (shard: number): Set<number> {
    const own = this.#parts.shards.incarnationOf(shard)
    return new Set([own, ...[...this.#context.membership.members.values()].map(({ incarnation }) =>
      incarnation
    )])
  }
}
