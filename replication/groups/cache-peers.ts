/**
 * The other members, as far as they run this cache with the settings it has here. A member with
 * other settings puts the same key into another shard, so nothing is taken from it.
 */
import { elapsedWithSuspendMs } from '../../engine/ports.js'
import type { CacheContext } from '../contexts.js'
import { conflictBetween, isCompatibleConfig } from '../membership/cache-shape.js'
import type { HeldGroup, Member } from '../membership/heartbeat.js'
import type { Phase } from '../membership/phase-names.js'
import { DRAINED_WEIGHT, type Place } from '../membership/placement.js'
import { hasLocality } from '../places/nearness.js'
import type { NodesWithoutCache } from '../roster/roster-node.js'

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
