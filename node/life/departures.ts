/**
 * The nodes that have left the view of this one, for its status (SPEC W7). Membership forgets a
 * node at once, and with it any cache that only this node ran.
 *
 * A node is listed until it returns or is forgotten. After an hour it is dropped, unless one of its
 * caches still has fewer nodes than replicas.
 */
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import type { DepartedNode } from '../../pubsub/requests/status-protocol.js'
import type { Member } from '../../replication/membership/heartbeat.js'
import type { Membership } from '../../replication/membership/membership.js'

interface Departure {
  readonly member: Member
  readonly saidGoodbye: boolean
  readonly atMs: number
}

/**
 * If NATS freezes, a peer may time out a heartbeat before this node notices that it is cut off
 * itself. So a silent peer counts as down only after this many more heartbeats.
 */
const BEATS_OF_DOUBT = 1.5

type Description = Omit<DepartedNode, 'state' | 'agoMs'>

/** What a status says of a node that has left, by its last heartbeat. */
export function describeMember ({ id, incarnation, caches }: Member): Description {
  return {
    node: id,
    incarnation,
    hasDisk: Object.values(caches).some(({ store }) => store.durable),
    caches: Object.fromEntries(
      Object.entries(caches)
        .map(([cache, { shards, groups, replicas }]) => [cache, { shards, groups, replicas }])
    )
  }
}

export class Departures {
  /** By name, the earliest first. */
  readonly #departures = new Map<string, Departure>()

  /** @param runs whether this node runs a cache */
  constructor (
    private readonly membership: Membership,
    private readonly runs: (cache: string) => boolean,
    private readonly clock: Clock,
    { maxStatusItems }: Limits
  ) {
    const all = this.#departures
    membership.onBeat(({ id }) => void all.delete(id))
    membership.onLeft((member, why) => {
      all.set(member.id, { member, saidGoodbye: why === 'goodbye', atMs: clock.monotonicMs() })
      if (all.size > maxStatusItems) all.delete(all.keys().next().value as string)
    })
  }

  list (): DepartedNode[] {
    const nowMs = this.clock.monotonicMs()
    for (const [name, { member, atMs }] of this.#departures) {
      const isOld = nowMs - atMs > intervals.departedNodeMs
      if (isOld && !this.#isMissed(member)) this.#departures.delete(name)
    }
    return Array.from(this.#departures.values(), ({ member, saidGoodbye, atMs }) => ({
      ...describeMember(member),
      state: saidGoodbye ? 'stopped' : this.#isInDoubt(member, nowMs - atMs) ? 'unknown' : 'down',
      agoMs: Math.round(nowMs - atMs)
    }))
  }

  /**
   * An operator says that a node will not return.
   * @param named its name, or the id of one of its stores
   * @returns its stores of the caches that no node runs any more, which no roster could give up
   */
  forget (named: string): Array<{ cache: string, id: string, node: string }> {
    const { member } = this.#departures.get(named) ??
      this.#departures.values().find(it =>
        Object.values(it.member.caches).some(({ store }) => store.id === named)
      ) ?? {}
    if (member === undefined) return []
    this.#departures.delete(member.id)
    return Object.entries(member.caches).filter(([cache]) => this.#nodesOf(cache) === 0)
      .map(([cache, { store }]) => ({ cache, id: store.id, node: member.id }))
  }

  #isInDoubt ({ id }: Member, agoMs: number): boolean {
    const { membership } = this
    return membership.isCutOff || membership.isAwaited(id) ||
      agoMs < BEATS_OF_DOUBT * membership.pace.heartbeatMs
  }

  #isMissed ({ caches }: Member): boolean {
    return Object.entries(caches).some(([cache, { replicas }]) => this.#nodesOf(cache) < replicas)
  }

  #nodesOf (cache: string): number {
    const peers = [...this.membership.members.values()].filter(({ caches }) => cache in caches)
    return peers.length + Number(this.runs(cache))
  }
}
