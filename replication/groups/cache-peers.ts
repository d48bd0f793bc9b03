/**
 * The peers of one cache: the other members that run it with a compatible config, and which of them
 * to fetch from. A member with another config maps keys to other shards, so no data is taken from
 * it.
 */
import { elapsedWithSuspendMs } from '../../engine/ports.js'
import type { CacheContext } from '../contexts.js'
import { conflictBetween, isCompatibleConfig } from '../membership/cache-config.js'
import type { HeldGroup, Member } from '../membership/heartbeat.js'
import type { Phase } from '../membership/phases.js'
import { DISTANCE, distanceTo, DRAINED_WEIGHT, hasLocality, lateFromMs, rank,
  type Place } from '../membership/placement.js'
import type { NodesWithoutCache } from './roster-state.js'

export type CacheOfMember = Member['caches'][string]
type PeersContext = Pick<CacheContext, 'cache' | 'shape' | 'self' | 'membership' | 'ports'>

export class CachePeers {
  readonly #context: PeersContext

  constructor (context: PeersContext) {
    this.#context = context
  }

  all (): Member[] {
    return [...this.#context.membership.members.values()].filter(member =>
      this.cacheOf(member) !== undefined
    )
  }

  /** The members that run without this cache, or with another config. */
  without (): NodesWithoutCache {
    const { cache, membership: { members } } = this.#context
    const others = [...members.values()].filter(member => this.cacheOf(member) === undefined)
    return new Map(
      others.map(({ id, shelved }) => [id, shelved && (new Map(shelved).get(cache) ?? null)])
    )
  }

  /**
   * The members that run this cache with another config, each with a description of the difference.
   */
  conflicts (): Array<readonly [node: string, difference: string]> {
    const { cache, shape, membership: { members } } = this.#context
    return [...members.values()].flatMap(({ id, caches: { [cache]: theirs } }) =>
      theirs === undefined || isCompatibleConfig(theirs, shape)
        ? []
        : [[id, conflictBetween(shape, theirs)]]
    )
  }

  /**
   * The cache as the member's last heartbeat described it. Undefined unless its config is
   * compatible.
   */
  cacheOf (member: Member | undefined): CacheOfMember | undefined {
    const { cache, shape } = this.#context
    const theirs = member?.caches[cache]
    return theirs && isCompatibleConfig(theirs, shape) ? theirs : undefined
  }

  /** Whether a node is in view and runs this cache with a compatible config. */
  has (node: string): boolean {
    return this.cacheOf(this.#context.membership.members.get(node)) !== undefined
  }

  /**
   * Whether a member that joined within the last heartbeat interval sees more nodes than this one
   * does. A zone that was cut off has taken over groups, and learns from those nodes that it has to
   * give them back (SPEC R41). Always false on a node without a zone or host.
   */
  get areMoreComing (): boolean {
    const { self, membership: { members, pace }, ports } = this.#context
    if (!hasLocality(self)) return false
    const sinceMs = elapsedWithSuspendMs(ports.clock) - pace.heartbeatMs
    return [...members.values()].some(({ cameMs = -Infinity, visibleNodes, isDeaf }) =>
      cameMs > sinceMs && visibleNodes + Number(isDeaf === true) > members.size
    )
  }

  /**
   * A group as the member's last heartbeat described it. Undefined if the member does not hold it.
   */
  groupAt (member: Member | undefined, group: number): HeldGroup | undefined {
    return this.cacheOf(member)?.held.get(group)
  }

  /**
   * The peers that are in sync in a group according to their last heartbeats, ready before leaving.
   */
  inSyncAt (group: number, among: readonly Member[] = this.all()): Member[] {
    const inPhase = (phase: Phase): Member[] =>
      among.filter(peer => this.groupAt(peer, group)?.phase === phase)
    // A leaving node may have been out of contact with a new owner, so prefer a ready one.
    return [...inPhase('ready'), ...inPhase('leaving')]
  }

  /**
   * Whether the member had any data of these groups at its last heartbeat. A node in a crash loop
   * has none.
   */
  hasDataOf (member: Member, groups: readonly number[]): boolean {
    return groups.some(group => {
      const { phase = 'syncing', sequence = 0 } = this.groupAt(member, group) ?? {}
      return phase !== 'syncing' || sequence > 0
    })
  }

  /** All nodes that groups can be placed on, this one first. Drained nodes are chosen last. */
  places (): Place[] {
    const all: Place[] = [this.#context.self, ...this.all()]
    return all.map(({ id, weight = 1, zone, host }) => ({
      id,
      weight,
      zone,
      host,
      isLast: weight === DRAINED_WEIGHT
    }))
  }
}

/*
 * Chooses the replicas to fetch a placement group from (SPEC R41). Zones do not change what makes a
 * group in sync. But this node first fetches from a nearer replica, and only then from the one that
 * confirms it as in sync. A diff is computed against a state vector, so the far replica sends only
 * what the near one lacked.
 */

type NearContext = Pick<CacheContext, 'cache' | 'self' | 'membership' | 'ports'>

export class NearReplicas {
  readonly #context: NearContext
  readonly #peers: CachePeers

  constructor (context: NearContext, peers: CachePeers) {
    this.#context = context
    this.#peers = peers
  }

  /** Whether the peer is in view, and its heartbeat is not late. */
  isOnTime (peer: string): boolean {
    const { membership: { members, pace }, ports } = this.#context
    const member = members.get(peer)
    return member !== undefined && elapsedWithSuspendMs(ports.clock) < lateFromMs(member, pace)
  }

  /** One of DISTANCE. */
  distanceTo (peer: string): number {
    const { membership: { members, pace }, ports, self } = this.#context
    const member = members.get(peer)
    if (member === undefined) return DISTANCE.late
    return distanceTo(member, self, pace, elapsedWithSuspendMs(ports.clock))
  }

  /**
   * The replicas that can bring a group in sync, in the order to try them: ready before leaving,
   * then the nearest. A replica from the other side of a partition is left out until it has seen
   * the others.
   */
  sources (group: number, among: readonly Member[] = this.#peers.all()): string[] {
    const inSync = this.#peers.inSyncAt(group, among).filter(({ isApart }) => isApart !== true)
    const leaving = inSync.filter(peer => this.#peers.groupAt(peer, group)?.phase === 'leaving')
    return [inSync.filter(peer => !leaving.includes(peer)), leaving]
      .flatMap(some => this.#nearestFirst(group, some.map(({ id }) => id)))
  }

  /**
   * The groups that have a replica nearer than this peer, keyed by the nearest such replica.
   * @param replicasOf default: the in-sync replicas
   */
  nearerThan (
    peer: string,
    groups: Iterable<number>,
    replicasOf?: (group: number) => readonly string[]
  ): Map<string, number[]> {
    const byReplica = new Map<string, number[]>()
    if (!hasLocality(this.#context.self)) return byReplica
    const bound = Math.min(this.distanceTo(peer), DISTANCE.far)
    const near = this.#peers.all().filter(({ id }) => this.distanceTo(id) < bound)
    for (const group of near.length === 0 ? [] : groups) {
      const replicas = replicasOf?.(group).filter(id => near.some(each => each.id === id))
      const [nearest] = this.#nearestFirst(group, replicas ?? this.sources(group, near))
      if (nearest === undefined) continue
      if (byReplica.get(nearest)?.push(group) === undefined) byReplica.set(nearest, [group])
    }
    return byReplica
  }

  /** Equally near replicas get a different order for each group, so that they share the work. */
  #nearestFirst (group: number, replicas: string[]): string[] {
    const { cache, self } = this.#context
    if (!hasLocality(self)) return replicas
    return rank(cache, group, replicas.map(id => ({ id })))
      .sort((a, b) => this.distanceTo(a) - this.distanceTo(b))
  }
}
