/**
 * Chooses the replicas to fetch a placement group from (SPEC R41). Zones do not change what makes a
 * group in sync. But this node first fetches from a nearer replica, and only then from the one that
 * confirms it as in sync. A diff is computed against a state vector, so the far replica sends only
 * what the near one lacked.
 */
import { elapsedWithSuspendMs } from '../../engine/ports.js'
import type { CacheContext } from '../contexts.js'
import type { Member } from '../membership/heartbeat.js'
import { rank } from '../membership/placement.js'
import { DISTANCE, distanceTo, hasLocality, lateFromMs } from '../places/nearness.js'
import type { CachePeers } from './cache-peers.js'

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
