/**
 * The other members, as far as they run this cache with the settings it has here. A member with
 * other settings puts the same key into another shard, so nothing is taken from it.
 */
import { goneByMs } from '../../engine/ports.js'
import type { CacheContext } from '../contexts.js'
import { conflictBetween, sameShape } from '../membership/cache-shape.js'
import type { HeldGroup, Member } from '../membership/heartbeat.js'
import type { Phase } from '../membership/phase-names.js'
import { DRAINED_WEIGHT, type Place } from '../membership/placement.js'
import { isPlaced } from '../places/nearness.js'
import type { NodesWithout } from '../roster/roster-node.js'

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

  /** The members that run without this cache, or with other settings. */
  without (): NodesWithout {
    const { cache, membership: { members } } = this.#context
    const others = [...members.values()].filter(member => this.cacheOf(member) === undefined)
    return new Map(
      others.map(({ id, shelved }) => [id, shelved && (new Map(shelved).get(cache) ?? null)])
    )
  }

  /** The members that run this cache with other settings, each with the difference in words. */
  conflicts (): Array<readonly [node: string, difference: string]> {
    const { cache, shape, membership: { members } } = this.#context
    return [...members.values()].flatMap(({ id, caches: { [cache]: theirs } }) =>
      theirs === undefined || sameShape(theirs, shape)
        ? []
        : [[id, conflictBetween(shape, theirs)]]
    )
  }

  /** The cache as the member's last heartbeat described it; undefined unless settings agree. */
  cacheOf (member: Member | undefined): CacheOfMember | undefined {
    const { cache, shape } = this.#context
    const theirs = member?.caches[cache]
    return theirs && sameShape(theirs, shape) ? theirs : undefined
  }

  /** Whether a node is such a member now. */
  has (node: string): boolean {
    return this.cacheOf(this.#context.membership.members.get(node)) !== undefined
  }

  /**
   * Whether a member that has come within the last heartbeat hears more nodes than this one does. A
   * zone that was cut off has taken groups over, and learns from these nodes that it has them to
   * give back (SPEC R41). Never so at a node without zone and host.
   */
  get areMoreComing (): boolean {
    const { self, membership: { members, pace }, ports } = this.#context
    if (!isPlaced(self)) return false
    const sinceMs = goneByMs(ports.clock) - pace.heartbeatMs
    return [...members.values()].some(({ cameMs = -Infinity, heardNodes, isDeaf }) =>
      cameMs > sinceMs && heardNodes + Number(isDeaf === true) > members.size
    )
  }

  /** A group as the member's last heartbeat described it; undefined when it does not hold it. */
  groupAt (member: Member | undefined, group: number): HeldGroup | undefined {
    return this.cacheOf(member)?.held.get(group)
  }

  /** Those that are proven in a group, by their last heartbeats: ready before leaving. */
  provenAt (group: number, among: readonly Member[] = this.all()): Member[] {
    const inPhase = (phase: Phase): Member[] =>
      among.filter(peer => this.groupAt(peer, group)?.phase === phase)
    // A leaving node may have been out of touch with a new owner: a ready one knows better.
    return [...inPhase('ready'), ...inPhase('leaving')]
  }

  /**
   * Whether the member had any data of these groups, by its last heartbeat. One that starts again
   * and again has none.
   */
  hasSome (member: Member, groups: readonly number[]): boolean {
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
