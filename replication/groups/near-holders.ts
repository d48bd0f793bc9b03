/**
 * Whom a node fetches a placement group from (SPEC R41). The proof of a group is as it would be
 * without zones. Before the holder that proves it, a nearer one is fetched from: diffs are made for
 * a state vector, so the far holder then sends only what the near one lacked.
 */
import { goneByMs } from '../../engine/ports.js'
import type { CacheContext } from '../contexts.js'
import type { Member } from '../membership/heartbeat.js'
import { rank } from '../membership/placement.js'
import { DISTANCE, distanceTo, isPlaced, lateFromMs } from '../places/nearness.js'
import type { CachePeers } from './cache-peers.js'

type NearContext = Pick<CacheContext, 'cache' | 'self' | 'membership' | 'ports'>

export class NearHolders {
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
    return member !== undefined && goneByMs(ports.clock) < lateFromMs(member, pace)
  }

  /** One of DISTANCE. */
  distanceTo (peer: string): number {
    const { membership: { members, pace }, ports, self } = this.#context
    const member = members.get(peer)
    if (member === undefined) return DISTANCE.late
    return distanceTo(member, self, pace, goneByMs(ports.clock))
  }

  /**
   * The holders whose word proves a group, in the order in which they are tried: ready before
   * leaving, then the nearest. A holder from the other side of a cut has to hear the others first.
   */
  sources (group: number, among: readonly Member[] = this.#peers.all()): string[] {
    const proven = this.#peers.provenAt(group, among).filter(({ isApart }) => isApart !== true)
    const leaving = proven.filter(peer => this.#peers.groupAt(peer, group)?.phase === 'leaving')
    return [proven.filter(peer => !leaving.includes(peer)), leaving]
      .flatMap(some => this.#nearestFirst(group, some.map(({ id }) => id)))
  }

  /**
   * Those of the groups that have a holder nearer than this peer, by the nearest such holder.
   * @param holdersOf default: the proven ones
   */
  nearerThan (
    peer: string,
    groups: Iterable<number>,
    holdersOf?: (group: number) => readonly string[]
  ): Map<string, number[]> {
    const byHolder = new Map<string, number[]>()
    if (!isPlaced(this.#context.self)) return byHolder
    const bound = Math.min(this.distanceTo(peer), DISTANCE.far)
    const near = this.#peers.all().filter(({ id }) => this.distanceTo(id) < bound)
    for (const group of near.length === 0 ? [] : groups) {
      const holders = holdersOf?.(group).filter(id => near.some(each => each.id === id))
      const [nearest] = this.#nearestFirst(group, holders ?? this.sources(group, near))
      if (nearest === undefined) continue
      if (byHolder.get(nearest)?.push(group) === undefined) byHolder.set(nearest, [group])
    }
    return byHolder
  }

  /** Equally near holders are in another order for each group, so that they share the work. */
  #nearestFirst (group: number, holders: string[]): string[] {
    const { cache, self } = this.#context
    if (!isPlaced(self)) return holders
    return rank(cache, group, holders.map(id => ({ id })))
      .sort((a, b) => this.distanceTo(a) - this.distanceTo(b))
  }
}
