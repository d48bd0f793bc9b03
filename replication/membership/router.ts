/**
 * Says which node to ask about a placement group, by the heartbeats heard. It works the same on
 * nodes and on clients, which hold nothing.
 */
import { UnavailableError } from '../../engine/errors.js'
import { intervals, type Pace } from '../../engine/timing.js'
import { firstShards, isSameTopology, Topology,
  type TopologyShape } from '../../engine/topology/topology.js'
import type { Distances } from '../places/distances.js'
import { DISTANCE, isPlaced, type Whereabouts } from '../places/nearness.js'
import { isLaterShape, type CacheShape } from './cache-shape.js'
import { cachesRunBy } from './heartbeat.js'
import { isProven, type Phase } from './phase-names.js'
import type { Membership } from './membership.js'
import { rank } from './placement.js'
import { doublingsOf } from '../../engine/topology/generations.js'

const PREFERENCE: Readonly<Record<Phase, number>> = {
  ready: 0,
  leaving: 1,
  stale: 2,
  syncing: 3,
  stray: 4
}

/** The node that a router runs on, where that holds placement groups itself. */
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
  /** Absent where this process was given neither zone nor host. */
  readonly distances?: Distances | undefined
  /** For the words of errors. Default: one that is connected. */
  readonly transport?: { readonly connected: boolean }
}

const CUT_OFF = '; this process has lost its connection to NATS'

/** The cache has these settings by now, and the reader goes by others. */
export function begunAnew (cache: string, { shards, groups }: TopologyShape): UnavailableError {
  return new UnavailableError(
    `${cache} was recreated with ${shards} shards in ${groups} placement groups after this ` +
      'process connected. Open a new connection'
  )
}

/** No node in view holds these placement groups, of which there is at least one. */
export function noHolder (
  { cache, newShape, isCutOff }: Pick<Router, 'cache' | 'newShape' | 'isCutOff'>,
  [first, ...others]: readonly number[]
): UnavailableError {
  if (newShape !== undefined) return begunAnew(cache, newShape)
  const more = others.length === 0 ? '' : ` and ${others.length} others`
  return new UnavailableError(
    `no replica of placement group ${first}${more} of ${cache} is ` +
      `reachable${isCutOff ? CUT_OFF : ''}`
  )
}

/** The settings of a node, after these splits and merges. */
function shapeIn (theirs: CacheShape, history: string): CacheShape {
  const [{ groups, replicas }, shards] = [theirs, firstShards(theirs) * 2 ** doublingsOf(history)]
  return { shards, groups, replicas, ...history !== '' && { history } }
}

export class Router {
  readonly cache: string
  readonly #options: RouterOptions
  /** Holders per placement group, kept while the view stays as it is: every write asks for them. */
  readonly #holders = new Map<number, readonly string[]>()
  /** By placement group, the phases in which the other members hold it; kept as long. */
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

  /** Whether no node that runs the cache was heard of so far: nobody knows where its keys live. */
  get isUnheard (): boolean {
    this.#shape ??= this.#heardShape()
    return this.#shape === undefined
  }

  /** The heartbeat interval and failure timeout that the nodes have agreed on. */
  get pace (): Pace {
    return this.#options.membership.pace
  }

  /** Whether this process could hear no node, however well they are. */
  get isCutOff (): boolean {
    return this.#options.transport?.connected === false
  }

  /** The error of a call that waited in vain for a node that runs the cache. */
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
   * The cache's settings, as the first node heard of runs it, with the latest replicas.
   * @throws UnavailableError when no node that runs the cache was heard of
   */
  get shape (): CacheShape {
    this.#shape ??= this.#heardShape()
    if (this.#options.self === undefined) this.#look()
    if (this.#shape === undefined) throw this.unheard()
    return this.#shape
  }

  /**
   * The settings of a cache that was removed everywhere and has begun anew with others: its keys
   * live elsewhere by now. Undefined as long as a node runs it as it was.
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
   * Where the cache's keys live: as at the replica on this node, or by the settings heard of. The
   * object never changes. After a split or a merge there is another one.
   * @throws UnavailableError when no node that runs the cache was heard of
   */
  get topology (): Topology {
    const { shape } = this
    if (this.#topology?.history !== (shape.history ?? '')) this.#topology = new Topology(shape)
    return this.#topology
  }

  #heardShape (): CacheShape | undefined {
    for (const { caches } of this.#options.membership.members.values()) {
      const found = caches[this.cache]
      if (found !== undefined) return shapeIn(found, '') // `look` finds the history
    }
    return undefined
  }

  /**
   * The nodes to ask about the placement group: ready ones first, among equals this one, then the
   * nearest, then by placement. One that came from the other side of a cut is left out until it has
   * heard the others.
   */
  holders (group: number): readonly string[] {
    this.#look()
    let holders = this.#holders.get(group)
    if (holders === undefined) this.#holders.set(group, holders = this.#rankHolders(group))
    return holders
  }

  /** Whether a node has all of a placement group, as last heard from that node. */
  isProvenAt (node: string, group: number): boolean {
    this.#look()
    const { self } = this.#options
    return isProven(node === self?.id ? self.phase(group) : this.#phases.get(group)?.get(node))
  }

  /** Whether a node is on the host or in the zone of this process, and nearer than another. */
  isNearer (node: string, than: string): boolean {
    this.#look()
    return this.#distanceTo(node) < Math.min(this.#distanceTo(than), DISTANCE.far)
  }

  #distanceTo (node: string): number {
    const { distances, self } = this.#options
    return distances?.to(node, node === self?.id) ?? DISTANCE.far
  }

  /** The placement groups that no node in view holds, ascending. */
  groupsWithoutHolder (): number[] {
    this.#look()
    const { self } = this.#options
    return [...this.topology.allGroups()].filter(group =>
      !this.#phases.has(group) && self?.phase(group) === undefined
    )
  }

  /** Takes the view as it is now. A thousand groups each looked for among all members take long. */
  #look (): void {
    const { viewVersion, members } = this.#options.membership
    const version = this.#options.distances?.version
    if (version !== this.#distancesVersion) this.#holders.clear()
    this.#distancesVersion = version
    if (viewVersion === this.#viewVersion) return
    this.#viewVersion = viewVersion
    this.#holders.clear()
    const phases = new Map<number, Map<string, Phase>>()
    let latest: CacheShape | undefined
    const histories: string[] = []
    this.#shape ??= this.#heardShape()
    for (const { id, caches } of members.values()) {
      const theirs = caches[this.cache]
      // A cluster that has begun anew with other settings has records in other places.
      if (theirs === undefined || !this.#isOurs(theirs)) continue
      histories.push(theirs.history ?? '')
      if (latest === undefined || isLaterShape(theirs, latest)) latest = theirs
      for (const [group, { phase }] of theirs.held) {
        const holding = phases.get(group)
        if (holding === undefined) phases.set(group, new Map([[id, phase]]))
        else holding.set(id, phase)
      }
    }
    this.#phases = phases
    if (this.#options.self !== undefined || latest === undefined) return
    // One node may split and be lost before another has heard of it, so most have to have followed.
    const ofMost = histories.sort((a, b) => b.length - a.length)[histories.length >> 1] ?? ''
    // To go back ends consumers and imports. It is for stores that were lost with their history, so
    // it waits until a node without that history answers for records.
    const isGivenUp = [...phases.values()].some(it => [...it.values()].some(isProven))
    const kept = this.#shape?.history?.slice(0, isGivenUp ? histories[0]?.length : Infinity) ?? ''
    this.#shape = shapeIn(latest, kept.length > ofMost.length ? kept : ofMost)
  }

  #rankHolders (group: number): string[] {
    const { membership, self } = this.#options
    const holding = new Map<string, number>()
    const own = self?.phase(group)
    const phases = [...this.#phases.get(group) ?? []]
    const isApart = (id: string): boolean => membership.members.get(id)?.isApart === true
    /** Whether the holder may have taken what one that was cut off from it lacks. */
    const mayKnowMore = ([id, phase]: readonly [string, Phase]): boolean =>
      !isApart(id) && (isProven(phase) || phase === 'stale' || this.#hasTaken(id, group))
    const areOthers = own !== undefined || phases.some(mayKnowMore)
    for (const [id, phase] of phases) {
      // It may say so because it has not heard the others yet, and would answer without them.
      if (areOthers && isProven(phase) && isApart(id)) continue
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

  /** Whether the node took writes in this life, or may have in its last one. */
  #hasTaken (node: string, group: number): boolean {
    const theirs = this.#options.membership.members.get(node)?.caches[this.cache]
    return (theirs?.held.get(group)?.sequence ?? 0) > 0 || theirs?.broughtWithout !== undefined
  }

  /** The node that this router runs on, where that holds placement groups itself. */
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
   * The placement groups that have a holder in this process; else on a host; else in a zone.
   * @param given where it names neither, the host and zone of this process count
   */
  groupsNear (given: Whereabouts): number[] {
    const { membership: { members }, self, distances } = this.#options
    const place = isPlaced(given) ? given : distances?.from ?? {}
    const isOn = (part: 'host' | 'zone') => (id: string): boolean =>
      place[part] !== undefined && members.get(id)?.[part] === place[part]
    for (const isNear of [(id: string) => id === self?.id, isOn('host'), isOn('zone')]) {
      const near = [...this.topology.allGroups()].filter(group => this.holders(group).some(isNear))
      if (near.length > 0) return near
    }
    return []
  }

  /** The process life that runs under this name, as last heard. */
  incarnationOf (node: string): number | undefined {
    const { membership, self } = this.#options
    return node === self?.id ? self.incarnation : membership.members.get(node)?.incarnation
  }

  /** How often consumers are to say that they run: as the most impatient node wants it. */
  get aliveMs (): number {
    const { membership: { members }, self } = this.#options
    const nodes = [self, ...[...members.values()].map(({ caches }) => caches[this.cache])]
    return Math.min(...nodes.map(node => node?.aliveMs ?? intervals.maxAliveMs))
  }

  /** Whether this node is known to run the cache, with whatever settings. */
  knows (node: string): boolean {
    const { membership, self } = this.#options
    return node === self?.id || membership.members.get(node)?.caches[this.cache] !== undefined
  }

  /** The digest of a placement group's shards at a node, as last heard from that node. */
  rootAt (node: string, group: number): string | undefined {
    const { membership, self } = this.#options
    if (node === self?.id) return self.phase(group) === undefined ? undefined : self.root(group)
    return membership.members.get(node)?.caches[this.cache]?.held.get(group)?.root
  }
}
