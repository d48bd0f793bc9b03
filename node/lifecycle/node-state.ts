/**
 * What a node reports about itself: its identity and placement settings, the peers that it has seen
 * leave, and the status that combines these with the state of its caches.
 *
 * NodeSelf is this node as its peers know it. When it leaves, its weight becomes 0, so that
 * placement assigns it nothing. If another process takes its name, it continues under a unique id.
 */
import { dropOldest } from '../../engine/base/collections.js'
import * as v from '../../engine/checks/schema.js'
import { UnavailableError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import type { Steps } from '../../engine/time-slices.js'
import type { PlaceChange } from '../../pubsub/protocol/requests.js'
import { NodePlace, type CacheStatus, type DepartedNode,
  type NodeStatus } from '../../pubsub/protocol/status.js'
import type { View } from '../../replication/contexts.js'
import { UNNAMED_STORES } from '../../replication/groups/roster-state.js'
import type { Member, NodeIncarnation } from '../../replication/membership/heartbeat.js'
import type { Membership } from '../../replication/membership/membership.js'
import { DRAINED_WEIGHT, type Locality,
  type Place } from '../../replication/membership/placement.js'
import type { Replicator } from '../../replication/replicator.js'
import type { Store } from '../../storage/store.js'
import type { Caches } from '../caches.js'
import { checkPlaceChange } from '../config.js'
import type { NodeContext } from '../context.js'
import type { CacheReplica } from '../replica/cache-replica.js'

export class NodeSelf implements Place, NodeIncarnation {
  /** The name that the node was opened with. */
  readonly name: string
  readonly incarnation: number
  zone: string | undefined
  host: string | undefined
  #id: string
  #weight: number
  #isDrained = false
  #isLeaving = false

  constructor (
    name: string,
    incarnation: number,
    { weight, zone, host }: Locality & { readonly weight: number }
  ) {
    this.name = name
    this.incarnation = incarnation
    this.#id = name
    this.#weight = weight
    this.zone = zone
    this.host = host
  }

  get id (): string {
    return this.#id
  }

  /** The effective weight, as used in heartbeats and for placement. */
  get weight (): number {
    if (this.#isLeaving) return 0
    return this.#isDrained ? DRAINED_WEIGHT : this.#weight
  }

  /** The placement settings, as an operator has set them. */
  get place (): NodePlace {
    const { zone, host } = this
    return {
      weight: this.#weight,
      ...zone !== undefined && { zone },
      ...host !== undefined && { host },
      isDrained: this.#isDrained
    }
  }

  change ({ weight, zone, host, isDrained }: PlaceChange): void {
    this.#weight = weight ?? this.#weight
    this.#isDrained = isDrained ?? this.#isDrained
    if (zone !== undefined) this.zone = zone ?? undefined
    if (host !== undefined) this.host = host ?? undefined
  }

  /** Sets the weight to 0, so that placement assigns this node no placement group. */
  markLeaving (): void {
    this.#isLeaving = true
  }

  /**
   * Leaves the name to another process, and continues under an id that is unique to this
   * incarnation.
   */
  giveUpName ({ maxLostNameChars }: Limits): void {
    this.#id = `${this.name.slice(0, maxLostNameChars)}-${this.incarnation.toString(36)}`
  }
}

/*
 * Changes the weight, zone or host of a running node, or drains it (SPEC R44, R45). Each heartbeat
 * carries these settings, and all nodes compute placement from them. So a change takes only one
 * more heartbeat, and placement groups then move as after a join.
 *
 * The change is saved in the store of each cache, together with the configuration that it
 * overrides. After a restart it still applies to each setting whose configured value is unchanged,
 * so the operator's last action wins.
 */

const SETTING = 'place'

/**
 * The revision identifies the store with the latest change, in case a cache was not run for a
 * while.
 */
const StoredPlace = v.object({ revision: v.count, configured: NodePlace, place: NodePlace })
type StoredPlace = v.InferOutput<typeof StoredPlace>

export interface PlaceChangesParts {
  /** Starts with the configured placement settings. */
  readonly self: NodeSelf
  readonly membership: Pick<View, 'selfChanged'>
  readonly replicators: ReadonlyMap<string, Pick<Replicator, 'placeGroups'>>
  readonly stores: readonly Store[]
}

export class PlaceChanges {
  readonly #context: NodeContext
  readonly #parts: PlaceChangesParts
  readonly #configured: NodePlace
  #revision = 0
  readonly #unsaved = new Set<Store>()

  constructor (context: NodeContext, parts: PlaceChangesParts) {
    this.#context = context
    this.#parts = parts
    this.#configured = parts.self.place
  }

  /** Applies the stored change. Call it before the first heartbeat. @throws StoreError */
  load (): void {
    const { self, stores } = this.#parts
    const [last] = stores.flatMap(storedPlace).sort((a, b) => b.revision - a.revision)
    if (last === undefined) return
    const current = <Name extends 'weight' | 'zone' | 'host'>(name: Name): NodePlace[Name] =>
      (this.#configured[name] === last.configured[name] ? last.place : this.#configured)[name]
    self.change({
      weight: current('weight'),
      zone: current('zone') ?? null,
      host: current('host') ?? null,
      isDrained: last.place.isDrained
    })
    this.#revision = last.revision
    this.#changed()
  }

  /** @throws ConfigError; UnavailableError if the node is leaving. Nothing has changed then */
  change (given: unknown): NodePlace {
    const { self, membership, replicators } = this.#parts
    const change = checkPlaceChange(given, this.#context.limits)
    if (Object.keys(change).length === 0) return self.place
    if (self.weight === 0) throw new UnavailableError(`${self.name} is shutting down`)
    self.change(change)
    this.#changed()
    this.save()
    membership.selfChanged()
    for (const replicator of replicators.values()) replicator.placeGroups()
    return self.place
  }

  /** Writes the placement settings to the stores that lack the latest change. */
  save (): void {
    for (const store of this.#unsaved) {
      const { place } = this.#parts.self
      const stored: StoredPlace = { revision: this.#revision, configured: this.#configured, place }
      try {
        store.setMeta(SETTING, JSON.stringify(stored))
        this.#unsaved.delete(store)
      } catch {
        // A full disk is a reason to drain a node, so it must not block the change. The next commit
        // reports the failure, and the first successful commit calls `save` again.
      }
    }
  }

  #changed (): void {
    this.#revision++
    for (const store of this.#parts.stores) this.#unsaved.add(store)
    this.#context.onEvent({ type: 'place-changed', ...this.#parts.self.place })
  }
}

function storedPlace (store: Store): StoredPlace[] {
  const text = store.getMeta(SETTING)
  try {
    return text === undefined ? [] : [v.parse(StoredPlace, JSON.parse(text))]
  } catch {
    return [] // a damaged setting loses no data, and must not prevent a start
  }
}

/*
 * The nodes that have left this node's view, for its status (SPEC W7). Membership cannot provide
 * them: it forgets a node at once, and with it any cache that only that node ran.
 *
 * A node is listed until it returns or is forgotten. After an hour it is dropped, unless one of its
 * caches still has fewer nodes than replicas. A starting node adopts the list of a peer, so that
 * the list survives a rolling restart.
 */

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

/**
 * How long the status lists a node that has left. It is listed longer while a cache lacks nodes.
 */
export const DEPARTED_NODE_MS = 3_600_000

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
    dropOldest(all, this.limits.maxStatusItems)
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
      const isOld = nowMs - atMs > DEPARTED_NODE_MS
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

export interface StatusParts {
  readonly self: NodeSelf
  readonly membership: Pick<Membership, 'members' | 'pace'>
  readonly departures: Departures
  readonly replicas: ReadonlyMap<string, CacheReplica>
  readonly caches: Pick<Caches, 'consumers'>
  readonly shelved: readonly string[]
}

/**
 * The members, caches, placement groups and consumers as this node sees them now. Records are
 * counted in steps (SPEC B13).
 */
export function* nodeStatus (
  { limits: { maxStatusItems }, timing: configured }: NodeContext,
  { self, membership: { members, pace }, departures, replicas, caches, shelved }: StatusParts,
  maxCountAgeMs?: number
): Steps<NodeStatus> {
  const ofCaches: Array<[string, CacheStatus]> = []
  for (const [cache, replica] of replicas) {
    ofCaches.push([cache, yield* replica.status(maxCountAgeMs)])
  }
  const [{ consumers }, { name, incarnation, zone, host }] = [caches, self]
  const departed = departures.list()
  return {
    node: name,
    incarnation,
    ...zone !== undefined && { zone },
    ...host !== undefined && { host },
    ...self.place.isDrained && { isDrained: true },
    ...shelved.length > 0 && { shelved: [...shelved] },
    members: [name, ...members.keys()].sort(),
    ...departed.length > 0 && { departed },
    timing: {
      heartbeatMs: pace.heartbeatMs,
      failureTimeoutMs: pace.failureTimeoutMs,
      configured: {
        heartbeatMs: configured.heartbeatMs,
        failureTimeoutMs: configured.failureTimeoutMs
      }
    },
    caches: Object.fromEntries(ofCaches),
    consumers: consumers.status(maxStatusItems),
    unlistedConsumers: Math.max(0, consumers.size - maxStatusItems)
  }
}
