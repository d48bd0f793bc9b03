/**
 * The nodes that have left this node's view, for its status (SPEC W7). Membership cannot provide
 * them: it forgets a node at once, and with it any cache that only that node ran.
 *
 * A node is listed until it returns or is forgotten. After an hour it is dropped, unless one of its
 * caches still has fewer nodes than replicas. A starting node adopts the list of a peer, so that
 * the list survives a rolling restart.
 */
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import type { DepartedNode, NodeStatus } from '../../pubsub/requests/status-protocol.js'
import type { Member } from '../../replication/membership/heartbeat.js'
import type { Membership } from '../../replication/membership/membership.js'
import { UNNAMED_STORES } from '../../replication/roster/known-store.js'

type Description = Omit<DepartedNode, 'state' | 'agoMs'>

interface Departure {
  readonly described: Description
  /** The id of its store, by cache. Empty if the departure was adopted from a peer. */
  readonly stores: ReadonlyMap<string, string>
  readonly saidGoodbye: boolean
  readonly atMs: number
}

/**
 * If NATS freezes, a peer may time out a heartbeat before this node notices that it is cut off
 * itself. So a silent peer counts as down only after this many more heartbeats.
 */
const GRACE_HEARTBEATS = 1.5

/** Describes a departed node for a status, from its last heartbeat. */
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
    private readonly limits: Limits
  ) {
    membership.onHeartbeat(({ id }) => void this.#departures.delete(id))
    membership.onLeft((member, why) =>
      this.#add({
        described: describeMember(member),
        stores: new Map(Object.entries(member.caches).map(([cache, it]) => [cache, it.store.id])),
        saidGoodbye: why === 'goodbye',
        atMs: clock.monotonicMs()
      })
    )
  }

  #add (departure: Departure): void {
    const all = this.#departures
    all.set(departure.described.node, departure)
    if (all.size > this.limits.maxStatusItems) all.delete(all.keys().next().value as string)
  }

  /**
   * Adopts the list of the first peer that answers, beginning with the one that has run longest.
   * It never rejects.
   */
  async adopt (self: string, statusOf: (node: string) => Promise<NodeStatus>): Promise<void> {
    const { members } = this.membership
    for (const { id } of [...members.values()].sort((a, b) => a.beganMs - b.beganMs)) {
      const status = await statusOf(id).catch(() => undefined)
      if (status === undefined) continue
      for (const { state, agoMs, ...described } of status.departed ?? []) {
        const { node } = described
        if (node === self || members.has(node) || this.#departures.has(node)) continue
        const atMs = this.clock.monotonicMs() - agoMs
        this.#add({ described, stores: new Map(), saidGoodbye: state === 'stopped', atMs })
      }
      return
    }
  }

  list (): DepartedNode[] {
    const nowMs = this.clock.monotonicMs()
    for (const [name, { described, atMs }] of this.#departures) {
      const isOld = nowMs - atMs > intervals.departedNodeMs
      if (isOld && !this.#isMissed(described)) this.#departures.delete(name)
    }
    return Array.from(this.#departures, ([name, { described, saidGoodbye, atMs }]) => ({
      ...described,
      state: saidGoodbye ? 'stopped' : this.#isInDoubt(name, nowMs - atMs) ? 'unknown' : 'down',
      agoMs: Math.round(nowMs - atMs)
    }))
  }

  /**
   * Removes a node that an operator has declared gone for good.
   * @param named its name, or the id of one of its stores
   * @returns its stores of the caches that no node runs any more. No roster is left to give those
   *   up
   */
  forget (named: string): Array<{ cache: string, id: string, node: string }> {
    const departure = this.#departures.get(named) ??
      this.#departures.values().find(({ stores }) => stores.values().some(id => id === named))
    if (departure === undefined) return []
    const { described: { node, caches }, stores } = departure
    this.#departures.delete(node)
    return Object.keys(caches).filter(cache => this.#nodesOf(cache) === 0)
      .map(cache => ({ cache, id: stores.get(cache) ?? UNNAMED_STORES.id, node }))
  }

  #isInDoubt (node: string, agoMs: number): boolean {
    const { membership } = this
    return membership.isCutOff || membership.isAwaited(node) ||
      agoMs < GRACE_HEARTBEATS * membership.pace.heartbeatMs
  }

  #isMissed ({ caches }: Description): boolean {
    return Object.entries(caches).some(([cache, { replicas }]) => this.#nodesOf(cache) < replicas)
  }

  #nodesOf (cache: string): number {
    const peers = [...this.membership.members.values()].filter(({ caches }) => cache in caches)
    return peers.length + Number(this.runs(cache))
  }
}
