/**
 * Request routing: which node to ask about a placement group or a consumer group, according to the
 * latest heartbeats. It works the same on nodes and on clients, which hold no data.
 */
import { setNewest } from '../../engine/base/collections.js'
import { UnavailableError } from '../../engine/errors.js'
import { elapsedWithSuspendMs, type Clock } from '../../engine/ports.js'
import { intervals, type Pace } from '../../engine/timing.js'
import { doublingsOf, firstShards, isSameTopology, Topology,
  type TopologyShape } from '../../engine/topology/topology.js'
import type { CacheContext } from '../contexts.js'
import { hasNewerReplicas, type CacheShape } from './cache-config.js'
import { cachesRunBy } from './heartbeat.js'
import type { Membership } from './membership.js'
import { isInSync, type Phase } from './phases.js'
import { DISTANCE, distanceBetween, distanceTo, hasLocality, lateFromMs, rank, type Locality,
  type NodeInView } from './placement.js'

const PREFERENCE: Readonly<Record<Phase, number>> = {
  ready: 0,
  leaving: 1,
  stale: 2,
  syncing: 3,
  stray: 4
}

/** The node that a router runs on, if it holds placement groups itself. */
export interface Self {
  readonly id: string
  readonly incarnation: number
  readonly phase: (group: number) => Phase | undefined
  readonly root: (group: number) => string
  readonly aliveMs?: number
}

export interface RouterOptions {
  readonly membership: Membership
  readonly cache: string
  readonly shape?: CacheShape
  readonly self?: Self
  /** Absent if this process has neither a zone nor a host. */
  readonly distances?: Distances | undefined
  /** Used only for error messages. Default: treated as connected. */
  readonly transport?: { readonly connected: boolean }
}

const CUT_OFF = '; this process has lost its connection to NATS'

/**
 * The error for a cache that was recreated with this config, while the reader still uses the old
 * one.
 */
export function cacheRecreatedError (
  cache: string,
  { shards, groups }: TopologyShape
): UnavailableError {
  return new UnavailableError(
    `${cache} was recreated with ${shards} shards in ${groups} placement groups after this ` +
      'process connected. Open a new connection'
  )
}

/** The error for placement groups that no node in view holds. The list must not be empty. */
export function noReplica (
  { cache, newShape, isCutOff }: Pick<Router, 'cache' | 'newShape' | 'isCutOff'>,
  [first, ...others]: readonly number[]
): UnavailableError {
  if (newShape !== undefined) return cacheRecreatedError(cache, newShape)
  const more = others.length === 0 ? '' : ` and ${others.length} others`
  return new UnavailableError(
    `no replica of placement group ${first}${more} of ${cache} is ` +
      `reachable${isCutOff ? CUT_OFF : ''}`
  )
}

/** A node's cache config as it would be after this history of splits and merges. */
function shapeIn (theirs: CacheShape, history: string): CacheShape {
  const [{ groups, replicas }, shards] = [theirs, firstShards(theirs) * 2 ** doublingsOf(history)]
  return { shards, groups, replicas, ...history !== '' && { history } }
}

export class Router {
  readonly cache: string
  readonly #options: RouterOptions
  /**
   * The ranked replicas of each placement group. Every write needs them, so they are cached until
   * the view changes.
   */
  readonly #replicas = new Map<number, readonly string[]>()
  /** For each placement group, its phase at each other member. Cached until the view changes. */
  #phases: ReadonlyMap<number, ReadonlyMap<string, Phase>> = new Map()
  #viewVersion = -1
  #distancesVersion: number | undefined
  #shape: CacheShape | undefined
  #topology: Topology | undefined

  constructor (options: RouterOptions) {
    this.cache = options.cache
    this.#options = options
    this.#shape = options.shape
  }

  /** Whether no node that runs the cache has been seen yet, so that keys cannot be routed. */
  get isUndiscovered (): boolean {
    this.#shape ??= this.#discoverConfig()
    return this.#shape === undefined
  }

  /** The heartbeat interval and failure timeout that the nodes have agreed on. */
  get pace (): Pace {
    return this.#options.membership.pace
  }

  /** Whether this process has lost its connection, and so cannot reach even healthy nodes. */
  get isCutOff (): boolean {
    return this.#options.transport?.connected === false
  }

  /** The error for a call that found no node running the cache. */
  unheard (): UnavailableError {
    const { members } = this.#options.membership
    const run = cachesRunBy(members.values())
    return new UnavailableError(
      `found no node that runs cache ${JSON.stringify(this.cache)}; ` +
        `${
          run.length === 0 ? 'no node is reachable' : `the reachable nodes run ${run.join(', ')}`
        }${this.isCutOff ? CUT_OFF : ''}`
    )
  }

  /**
   * The cache config of the first node that was seen, with the latest number of replicas.
   * @throws UnavailableError if no node that runs the cache has been seen
   */
  get shape (): CacheShape {
    this.#shape ??= this.#discoverConfig()
    if (this.#options.self === undefined) this.#refresh()
    if (this.#shape === undefined) throw this.unheard()
    return this.#shape
  }

  /**
   * The new config of a cache that was removed everywhere and recreated with another one, so that
   * its keys are now elsewhere. Undefined as long as some node still runs the old config.
   */
  get newShape (): CacheShape | undefined {
    const { membership: { members }, self } = this.#options
    if (self !== undefined) return undefined // this node runs it
    const shapes = [...members.values()].flatMap(({ caches }) => caches[this.cache] ?? [])
    return shapes.some(each => this.#isOurs(each)) ? undefined : shapes[0]
  }

  #isOurs (theirs: CacheShape): boolean {
    return this.#shape !== undefined && isSameTopology(this.#shape, theirs)
  }

  /**
   * The mapping of keys to shards, from this node's replica or else from the config in heartbeats.
   * The object is immutable, and is replaced after a split or a merge.
   * @throws UnavailableError if no node that runs the cache has been seen
   */
  get topology (): Topology {
    const { shape } = this
    if (this.#topology?.history !== (shape.history ?? '')) this.#topology = new Topology(shape)
    return this.#topology
  }

  #discoverConfig (): CacheShape | undefined {
    for (const { caches } of this.#options.membership.members.values()) {
      const found = caches[this.cache]
      if (found !== undefined) return shapeIn(found, '') // `#refresh` fills in the history
    }
    return undefined
  }

  /**
   * The nodes to ask about the placement group. Ready ones come first. Within a phase, this node
   * comes first, then the nearest, then the placement order decides. A node from the other side of
   * a partition is left out until it has seen the others.
   */
  replicas (group: number): readonly string[] {
    this.#refresh()
    let replicas = this.#replicas.get(group)
    if (replicas === undefined) this.#replicas.set(group, replicas = this.#rankReplicas(group))
    return replicas
  }

  /** Whether a node is in sync in a placement group, according to its last heartbeat. */
  isInSyncAt (node: string, group: number): boolean {
    this.#refresh()
    const { self } = this.#options
    return isInSync(node === self?.id ? self.phase(group) : this.#phases.get(group)?.get(node))
  }

  /** Whether a node is on the host or in the zone of this process, and nearer than another. */
  isNearer (node: string, than: string): boolean {
    this.#refresh()
    return this.#distanceTo(node) < Math.min(this.#distanceTo(than), DISTANCE.far)
  }

  #distanceTo (node: string): number {
    const { distances, self } = this.#options
    return distances?.to(node, node === self?.id) ?? DISTANCE.far
  }

  /** The placement groups that no node in view holds, ascending. */
  groupsWithoutHolder (): number[] {
    this.#refresh()
    const { self } = this.#options
    return [...this.topology.allGroups()].filter(group =>
      !this.#phases.has(group) && self?.phase(group) === undefined
    )
  }

  /**
   * Rebuilds the caches if the view has changed. Searching all members for each of a thousand
   * groups would be slow.
   */
  #refresh (): void {
    const { viewVersion, members } = this.#options.membership
    const version = this.#options.distances?.version
    if (version !== this.#distancesVersion) this.#replicas.clear()
    this.#distancesVersion = version
    if (viewVersion === this.#viewVersion) return
    this.#viewVersion = viewVersion
    this.#replicas.clear()
    const phases = new Map<number, Map<string, Phase>>()
    let latest: CacheShape | undefined
    const histories: string[] = []
    this.#shape ??= this.#discoverConfig()
    for (const { id, caches } of members.values()) {
      const theirs = caches[this.cache]
      // A cache that was recreated with another config keeps its records elsewhere.
      if (theirs === undefined || !this.#isOurs(theirs)) continue
      histories.push(theirs.history ?? '')
      if (latest === undefined || hasNewerReplicas(theirs, latest)) latest = theirs
      for (const [group, { phase }] of theirs.held) {
        const holding = phases.get(group)
        if (holding === undefined) phases.set(group, new Map([[id, phase]]))
        else holding.set(id, phase)
      }
    }
    this.#phases = phases
    if (this.#options.self !== undefined || latest === undefined) return
    // Follow a split only once most nodes have: one node may split and fail before any other knows.
    const ofMost = histories.sort((a, b) => b.length - a.length)[histories.length >> 1] ?? ''
    // Going back to a shorter history ends consumers and imports. That is meant for stores that
    // were lost with their history, so wait until a node without that history is in sync.
    const isGivenUp = [...phases.values()].some(it => [...it.values()].some(isInSync))
    const kept = this.#shape?.history?.slice(0, isGivenUp ? histories[0]?.length : Infinity) ?? ''
    this.#shape = shapeIn(latest, kept.length > ofMost.length ? kept : ofMost)
  }

  #rankReplicas (group: number): string[] {
    const { membership, self } = this.#options
    const holding = new Map<string, number>()
    const own = self?.phase(group)
    const phases = [...this.#phases.get(group) ?? []]
    const isApart = (id: string): boolean => membership.members.get(id)?.isApart === true
    /** Whether the replica may have accepted writes that a node cut off from it lacks. */
    const mayKnowMore = ([id, phase]: readonly [string, Phase]): boolean =>
      !isApart(id) && (isInSync(phase) || phase === 'stale' || this.#hasAcceptedWrites(id, group))
    const areOthers = own !== undefined || phases.some(mayKnowMore)
    for (const [id, phase] of phases) {
      // It may report being in sync only because it has not seen the others yet, and would miss
      // their writes.
      if (areOthers && isInSync(phase) && isApart(id)) continue
      holding.set(id, PREFERENCE[phase])
    }
    if (self !== undefined && own !== undefined) holding.set(self.id, PREFERENCE[own] - 0.5)
    const ranked = rank(
      this.cache,
      group,
      [...holding.keys()].map(id => ({ id, weight: membership.members.get(id)?.weight ?? 1 }))
    )
    return ranked.sort((a, b) =>
      (holding.get(a) ?? 0) - (holding.get(b) ?? 0) || this.#distanceTo(a) - this.#distanceTo(b)
    )
  }

  /** Whether the node has accepted writes in this incarnation, or may have in its previous one. */
  #hasAcceptedWrites (node: string, group: number): boolean {
    const theirs = this.#options.membership.members.get(node)?.caches[this.cache]
    return (theirs?.held.get(group)?.sequence ?? 0) > 0 || theirs?.broughtWithout !== undefined
  }

  /** The node that this router runs on, if it holds placement groups itself. */
  get here (): string | undefined {
    return this.#options.self?.id
  }

  /** The nodes in view that run the cache, this one included. */
  get nodes (): string[] {
    const { membership: { members }, self } = this.#options
    const others = [...members.values()].filter(({ caches: { [this.cache]: theirs } }) =>
      theirs !== undefined && this.#isOurs(theirs)
    )
    return [...self === undefined ? [] : [self], ...others].map(({ id }) => id)
  }

  /**
   * The placement groups with a replica in this process, or failing that on the host, or failing
   * that in the zone.
   * @param given the host and zone. If it has neither, those of this process are used
   */
  groupsNear (given: Locality): number[] {
    const { membership: { members }, self, distances } = this.#options
    const place = hasLocality(given) ? given : distances?.from ?? {}
    const isOn = (part: 'host' | 'zone') => (id: string): boolean =>
      place[part] !== undefined && members.get(id)?.[part] === place[part]
    for (const isNear of [(id: string) => id === self?.id, isOn('host'), isOn('zone')]) {
      const near = [...this.topology.allGroups()].filter(group => this.replicas(group).some(isNear))
      if (near.length > 0) return near
    }
    return []
  }

  /** The incarnation of a node, according to its last heartbeat. */
  incarnationOf (node: string): number | undefined {
    const { membership, self } = this.#options
    return node === self?.id ? self.incarnation : membership.members.get(node)?.incarnation
  }

  /** How often consumers should send a keep-alive: the shortest interval that any node asks for. */
  get aliveMs (): number {
    const { membership: { members }, self } = this.#options
    const nodes = [self, ...[...members.values()].map(({ caches }) => caches[this.cache])]
    return Math.min(...nodes.map(node => node?.aliveMs ?? intervals.maxAliveMs))
  }

  /** Whether the given node is known to run the cache, with any config. */
  knows (node: string): boolean {
    const { membership, self } = this.#options
    return node === self?.id || membership.members.get(node)?.caches[this.cache] !== undefined
  }

  /** The digest of a placement group's shards at a node, according to its last heartbeat. */
  rootAt (node: string, group: number): string | undefined {
    const { membership, self } = this.#options
    if (node === self?.id) return self.phase(group) === undefined ? undefined : self.root(group)
    return membership.members.get(node)?.caches[this.cache]?.held.get(group)?.root
  }
}

/*
 * The distances from this process to the nodes in its view. Every read and write needs them, so
 * they are cached until the view changes or a heartbeat may have become late.
 */

interface NodesInView {
  readonly members: ReadonlyMap<string, NodeInView>
  readonly pace: Pace
  readonly viewVersion: number
}

export class Distances {
  readonly #from: Locality
  readonly #view: NodesInView
  readonly #clock: Clock
  #distances: ReadonlyMap<string, number> = new Map()
  #viewVersion = -1
  #untilMs = -Infinity
  #version = 0

  /** @param from the location of this process. If a node changes it, the view version grows too */
  constructor (from: Locality, view: NodesInView, clock: Clock) {
    this.#from = from
    this.#view = view
    this.#clock = clock
  }

  get from (): Locality {
    return { zone: this.#from.zone, host: this.#from.host }
  }

  /** Refreshes the distances if needed. The number changes whenever a distance has changed. */
  get version (): number {
    if (!hasLocality(this.#from)) return -1
    const { members, pace, viewVersion } = this.#view
    const nowMs = elapsedWithSuspendMs(this.#clock)
    if (viewVersion === this.#viewVersion && nowMs < this.#untilMs) return this.#version
    this.#viewVersion = viewVersion
    this.#untilMs = nowMs + pace.heartbeatMs // a late node may send a heartbeat again
    const distances = new Map<string, number>()
    for (const [id, node] of members) {
      const distance = distanceTo(node, this.#from, pace, nowMs)
      distances.set(id, distance)
      if (distance !== this.#distances.get(id)) this.#version++
      if (distance === DISTANCE.late) continue
      this.#untilMs = Math.min(this.#untilMs, lateFromMs(node, pace))
    }
    this.#distances = distances
    return this.#version
  }

  /**
   * The distance as of the last read of `version`.
   * @param isSelf whether the node runs in this process
   */
  to (node: string, isSelf: boolean): number {
    if (!hasLocality(this.#from)) return DISTANCE.far
    if (isSelf) return distanceBetween(this.#from, this.#from)
    return this.#distances.get(node) ?? DISTANCE.late
  }
}

/*
 * Tracks since when this node has ranked first for a name, among the nodes that run its cache.
 *
 * Members of a consumer group send their heartbeats to the first node for the group's name. So a
 * node that has been first for some time knows that no other node has members of that group.
 */

export class RankHistory {
  readonly #context: CacheContext
  /** When each node left the view, on the monotonic clock. The latest is the last. */
  readonly #leftMs = new Map<string, number>()
  #startedMs = Infinity

  constructor (context: CacheContext) {
    const { membership, cache, limits, ports: { clock } } = this.#context = context
    membership.onLeft(({ id, caches }) => {
      if (caches[cache] === undefined) return
      setNewest(this.#leftMs, id, clock.monotonicMs(), limits.maxMembers)
    })
  }

  get incarnation (): number {
    return this.#context.self.incarnation
  }

  /** Call it when the node announces itself. */
  start (): void {
    const { timing, ports: { clock } } = this.#context
    // A node that joins without waiting for others has no network.
    this.#startedMs = timing.joinWaitMs === 0 ? -Infinity : clock.monotonicMs()
  }

  /** @returns a time on the monotonic clock, or Infinity while another node in view ranks higher */
  firstSinceMs (name: string): number {
    const { membership: { members }, cache, self } = this.#context
    const lastSeenMs = new Map(this.#leftMs)
    for (const { id, caches } of members.values()) {
      if (caches[cache] !== undefined) lastSeenMs.set(id, Infinity)
    }
    lastSeenMs.set(self.id, this.#startedMs)
    const ranked = rankFor(cache, name, [...lastSeenMs.keys()])
    const upToSelf = ranked.slice(0, ranked.indexOf(self.id) + 1)
    return Math.max(...upToSelf.map(id => lastSeenMs.get(id) as number))
  }
}

/** Ranks the nodes for a name, best first. */
export function rankFor (cache: string, name: string, nodes: readonly string[]): string[] {
  return rank(`${cache}/${name}`, 0, nodes.map(id => ({ id })))
}
