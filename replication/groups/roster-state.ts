/**
 * The state that the roster (roster.ts) keeps about each store, the merging of that state between
 * nodes, and its saved form.
 *
 * Only the node that has a store can say which placement groups are in it, and it repeats that in
 * every heartbeat. So the state from the later heartbeat wins, whichever node received it. An old
 * saved roster never overrides a newer one, and the clocks of two nodes are never compared.
 *
 * If both states are from the same heartbeat, one node may still know more: that other stores cover
 * a group, or that the group has started without this store. The store is then no longer waited
 * for, so the merge leaves that group out.
 */
import * as v from '../../engine/checks/schema.js'
import type { Clock } from '../../engine/ports.js'
import type { Timing } from '../../engine/timing.js'

/** Identifies one heartbeat of a node, across all its incarnations. */
export interface HeartbeatId {
  /** When that incarnation opened the store (OwnStore). */
  readonly openedMs: number
  /**
   * The heartbeat's sequence number, plus HEARTBEATS_UNTIL_LOSS for each time that the store was
   * declared lost and returned.
   */
  readonly count: number
}

/**
 * How much of a placement group a store has.
 * - `all`: it has had the whole group.
 * - `part`: it has what clients wrote to it before it had fetched the group.
 * - `unsure`: its node has begun to fetch the group, and no earlier data is known.
 */
export type Completeness = 'all' | 'part' | 'unsure'

const BY_COMPLETENESS: readonly Completeness[] = ['unsure', 'part', 'all']

export interface KnownStore extends NodeStore {
  readonly lastHeartbeat: HeartbeatId
  /** The last incarnations that used the store, the latest last. */
  readonly lives: readonly number[]
  /** Whether the store is not expected to return. */
  readonly isLost: boolean
  /**
   * Whether another node used the store before. The current node's former store may have moved too,
   * so it does not count as lost just because that node has appeared with this one.
   */
  readonly isMoved: boolean
  /**
   * By placement group. A group is left out if the store does not have it, or if other stores cover
   * it.
   */
  readonly groups: ReadonlyMap<number, Completeness>
}

/** The id of a placeholder for unidentified stores, such as those on a roster that was lost. */
export const UNNAMED = 'unknown'
export const UNNAMED_STORES: NodeStore = { id: UNNAMED, node: 'unknown stores', durable: true }

/** A store from which no heartbeat was received. It may have any group. */
export function unknownStore (id: string, node: string): KnownStore {
  return {
    id,
    node,
    durable: true,
    lives: [],
    lastHeartbeat: { openedMs: 0, count: 0 },
    isLost: false,
    isMoved: false,
    groups: new Map()
  }
}

/**
 * Enough for a store's current incarnation, and for those whose connections a server may still
 * keep.
 */
const INCARNATIONS_KEPT = 4

export function lastIncarnations (earlier: readonly number[], later: readonly number[]): number[] {
  return [...earlier.filter(incarnation => !later.includes(incarnation)), ...later].slice(
    -INCARNATIONS_KEPT
  )
}

/** The greater of the two: a store that has had the whole group keeps that status. */
export function maxCompleteness (a: Completeness, b: Completeness | undefined): Completeness {
  return b !== undefined && BY_COMPLETENESS.indexOf(b) > BY_COMPLETENESS.indexOf(a) ? b : a
}

/**
 * Positive if `a` is from a later heartbeat, and 0 if both are from the same one. The number of
 * returns counts only if one side says that the store is lost, because nodes that never declared it
 * lost do not know that number.
 */
export function compareStores (a: KnownStore, b: KnownStore): number {
  const heartbeatOf = ({ lastHeartbeat: { count } }: KnownStore): number =>
    a.isLost || b.isLost ? count : count % HEARTBEATS_UNTIL_LOSS
  return a.lastHeartbeat.openedMs - b.lastHeartbeat.openedMs || heartbeatOf(a) - heartbeatOf(b)
}

/**
 * More heartbeats than an incarnation ever sends. After a declared loss, heartbeats are counted
 * from the next multiple of this. So a store that was only absent counts as present again, even at
 * nodes that have learned of its loss but not of its return.
 */
const HEARTBEATS_UNTIL_LOSS = 2 ** 40

/**
 * An id that is later than every heartbeat that the store has sent so far, whichever node received
 * it.
 */
export function finalHeartbeatId ({ lastHeartbeat: { openedMs, count } }: KnownStore): HeartbeatId {
  return { openedMs, count: (returnsIn(count) + 1) * HEARTBEATS_UNTIL_LOSS - 1 }
}

/**
 * The id for a heartbeat of a present store, ordered after all earlier declarations of its loss.
 * @param known the state of the store, as this node or another one knows it
 */
export function idAfterLosses (known: KnownStore | undefined, heartbeat: HeartbeatId): HeartbeatId {
  if (known?.lastHeartbeat.openedMs !== heartbeat.openedMs) return heartbeat
  return withReturns(heartbeat, returnsIn(known.lastHeartbeat.count) + (known.isLost ? 1 : 0))
}

function withReturns ({ openedMs, count }: HeartbeatId, returns: number): HeartbeatId {
  return {
    openedMs,
    count: Math.max(returns, returnsIn(count)) * HEARTBEATS_UNTIL_LOSS +
      count % HEARTBEATS_UNTIL_LOSS
  }
}

function returnsIn (count: number): number {
  return Math.floor(count / HEARTBEATS_UNTIL_LOSS)
}

/** Merges what two nodes know about one store. */
export function mergeStores (a: KnownStore, b: KnownStore): KnownStore {
  const isSame = compareStores(a, b) === 0
  const [later, earlier] = compareStores(a, b) < 0 ? [b, a] : [a, b]
  const groups = new Map<number, Completeness>()
  for (const [group, having] of later.groups) {
    const before = earlier.groups.get(group)
    if (!isSame || before !== undefined) groups.set(group, maxCompleteness(having, before))
  }
  return {
    ...later,
    lastHeartbeat: later.lastHeartbeat.openedMs === earlier.lastHeartbeat.openedMs
      ? withReturns(later.lastHeartbeat, returnsIn(earlier.lastHeartbeat.count))
      : later.lastHeartbeat,
    lives: lastIncarnations(earlier.lives, later.lives),
    isLost: later.isLost || (isSame && earlier.isLost),
    isMoved: later.isMoved || earlier.isMoved || later.node !== earlier.node,
    groups
  }
}

/** Copies the groups, with `unsure` raised to `part`. */
export function assumePartial (
  groups: ReadonlyMap<number, Completeness>
): Map<number, Completeness> {
  return new Map([...groups].map(([group, having]) => [group, maxCompleteness(having, 'part')]))
}

export function haveSameGroups (
  a: ReadonlyMap<number, Completeness>,
  b: ReadonlyMap<number, Completeness>
): boolean {
  return a.size === b.size && [...a].every(([group, having]) => b.get(group) === having)
}

/** For each placement group, the ids of the stores that have any of it. */
export function storesByGroup (stores: Iterable<KnownStore>): Map<number, string[]> {
  const having = new Map<number, string[]>()
  for (const { id, groups } of stores) {
    for (const group of groups.keys()) having.set(group, [...having.get(group) ?? [], id])
  }
  return having
}

/** The inverse: for each store id, its placement groups. */
export function groupsByStore (
  stores: ReadonlyMap<number, readonly NodeStore[]>
): Map<string, Set<number>> {
  const groups = new Map<string, Set<number>>()
  for (const [group, its] of stores) {
    for (const { id } of its) groups.set(id, (groups.get(id) ?? new Set()).add(group))
  }
  return groups
}

/* The identity of a store. A store keeps its id for as long as it exists. */

export interface StoreIdentity {
  readonly id: string
  /** Whether it outlives its process. */
  readonly durable: boolean
}

/** The store of this node. */
export interface OwnStore extends StoreIdentity {
  /**
   * When this incarnation opened the store, by its wall clock, or just after the previous opening
   * if that is later. So a clock that was set back cannot make this incarnation appear to be an
   * earlier one.
   */
  readonly openedMs: number
}

/** A store, and the name of the node that has it. */
export interface NodeStore extends StoreIdentity {
  readonly node: string
}

/* The nodes in view, as input to the roster. */

/**
 * How much a node in view has of a placement group that it holds.
 * - `had-all`: it has had the whole group, but does not replace an absent store.
 * - `partial`: it has some writes, but not the earlier data.
 * - `empty`: it may have nothing.
 */
export type RosterHas = 'ready' | 'had-all' | 'partial' | 'empty'

/**
 * A node's sync state in a placement group that it serves, or served until it was cut off. It is
 * `unconfirmed` while its store lacks what it has fetched, or while it gets no heartbeats from this
 * node.
 */
export type RosterSync = 'in-sync' | 'unconfirmed' | 'behind'

/** A node in view, as the roster sees it. */
export interface RosterNode {
  readonly store: NodeStore
  /** The incarnation of the node. */
  readonly incarnation: number
  /** The heartbeat that this information is from. */
  readonly lastHeartbeat: HeartbeatId
  readonly groups: ReadonlyMap<number, RosterHas>
  /** Whether it reports being ready for any group, even if `groups` does not count it as ready. */
  readonly serves?: boolean
  /** Leaves out the groups that it has yet to fetch. Default: none. */
  readonly sync?: ReadonlyMap<number, RosterSync>
}

/** Maps what a node reports about a group to what the roster remembers about its store. */
export const COMPLETENESS: { readonly [has in RosterHas]: Completeness } = {
  ready: 'all',
  'had-all': 'all',
  partial: 'part',
  empty: 'unsure'
}

/**
 * The nodes in view that run without the cache, by name. The value is the id of the node's offline
 * store of the cache, null if it has none, or undefined if it does not report that.
 */
export type NodesWithoutCache = ReadonlyMap<string, string | null | undefined>

/*
 * Tracks how long stores have been absent. Roster.age acts when their time is up. An offline store,
 * whose node runs without the cache, is not absent, because its data is still there.
 *
 * The absences of a node that keeps crashing add up, so that it is not waited for forever. The time
 * between them does not count. If a store has served in between, its absence starts from zero,
 * because it may be the only one with the writes that it accepted then (SPEC R22).
 */

interface Absence {
  /**
   * The start of the absence on the monotonic clock, moved forward by the time that the store was
   * present.
   */
  readonly sinceMs: number
  /** When the store returned, if it is present but not ready yet. */
  backMs: number | undefined
}

/**
 * If a node has been back for longer than this, its next absence counts as a new one and not as a
 * crash loop.
 */
const CRASH_LOOP_WINDOW_MS = 30_000

export class Absences {
  readonly #clock: Clock
  readonly #timing: Pick<Timing, 'memoryLostAfterMs' | 'diskLostAfterMs'>
  /** By store id, for stores that are absent or were recently. */
  readonly #absences = new Map<string, Absence>()

  constructor (clock: Clock, timing: Pick<Timing, 'memoryLostAfterMs' | 'diskLostAfterMs'>) {
    this.#clock = clock
    this.#timing = timing
  }

  /** Forgets the stores that are no longer known. */
  keep (known: { has(id: string): boolean }): void {
    for (const id of this.#absences.keys()) if (!known.has(id)) this.#absences.delete(id)
  }

  /**
   * Call this when a store in view is ready for a placement group. Its next absence starts from
   * zero.
   */
  serves (id: string): void {
    this.#absences.delete(id)
  }

  markPresent (id: string): void {
    const absence = this.#absences.get(id)
    if (absence !== undefined) absence.backMs ??= this.#clock.monotonicMs()
  }

  markAbsent (id: string): void {
    const nowMs = this.#clock.monotonicMs()
    const { sinceMs = nowMs, backMs = nowMs } = this.#absences.get(id) ?? {}
    const thereMs = nowMs - backMs
    this.#absences.set(id, {
      sinceMs: thereMs > CRASH_LOOP_WINDOW_MS ? nowMs : Math.min(nowMs, sinceMs + thereMs),
      backMs: undefined
    })
  }

  /** Discounts a period in which this node itself was cut off. */
  wasCutOff (forMs: number): void {
    const nowMs = this.#clock.monotonicMs()
    for (const [id, { sinceMs, backMs }] of this.#absences) {
      this.#absences.set(id, { sinceMs: Math.min(nowMs, sinceMs + forMs), backMs })
    }
  }

  /** The time that an absent store has left to return. */
  leftMs ({ id, durable }: NodeStore): number {
    const { diskLostAfterMs, memoryLostAfterMs } = this.#timing
    const nowMs = this.#clock.monotonicMs()
    return (this.#absences.get(id)?.sinceMs ?? nowMs) +
      (durable ? diskLostAfterMs : memoryLostAfterMs) -
      nowMs
  }
}

/*
 * The placement groups in which the store of a node in view has lost records (SPEC S11).
 *
 * A group without an in-sync replica is rebuilt from all the stores that had it. The result is
 * complete only if another store has the lost records. So each damage report lists the stores that
 * were in sync with the damaged one. The group is served only if one of these is present and
 * intact, or once an operator has accepted the loss.
 *
 * Each node keeps its own damage in its roster, and sends it with that. No node reports the damage
 * of another, so a node's latest report replaces its earlier ones.
 */

/** By placement group, the ids of the stores that were in sync with the damaged one. */
type DamagedGroups = Array<[group: number, copies: string[]]>

export class Damage {
  readonly #byNode = new Map<string, Map<number, string[]>>()
  /** Groups that may be served without the lost records. */
  readonly #accepted = new Set<number>()

  of (node: string): DamagedGroups {
    return [...this.#byNode.get(node) ?? []]
  }

  reported (node: string, groups: DamagedGroups): void {
    if (groups.length > 0) this.#byNode.set(node, new Map(groups))
    else this.#byNode.delete(node)
  }

  /**
   * Records new damage. A store can repair the group only if it can also repair any earlier damage.
   */
  found (node: string, group: number, copies: readonly string[]): void {
    const groups = this.#byNode.getOrInsertComputed(node, () => new Map())
    const earlier = groups.get(group) ?? copies
    groups.set(group, copies.filter(id => earlier.includes(id)))
    this.#accepted.delete(group)
  }

  /** Keeps only the damage for which `lasts` is true. @returns the nodes that had damage removed */
  keep (lasts: (node: string, group: number) => boolean): Set<string> {
    const changed = new Set<string>()
    for (const [node, groups] of this.#byNode) {
      for (const group of groups.keys()) {
        if (lasts(node, group)) continue
        groups.delete(group)
        changed.add(node)
      }
      if (groups.size === 0) this.#byNode.delete(node)
    }
    for (const group of this.#accepted) {
      if (!this.#byNode.values().some(groups => groups.has(group))) this.#accepted.delete(group)
    }
    return changed
  }

  /**
   * The nodes whose damage in a group no other store can repair.
   * @param replicaOf returns the node of a store, if the store is in view and has had the whole
   *   group
   */
  unrepaired (group: number, replicaOf: (store: string) => string | undefined): string[] {
    const isIntact = (store: string): boolean => {
      const node = replicaOf(store)
      return node !== undefined && this.#byNode.get(node)?.has(group) !== true
    }
    return [...this.#byNode].filter(([, groups]) => groups.get(group)?.some(isIntact) === false)
      .map(([node]) => node)
  }

  /**
   * Accepts the loss of a node's damaged records, for an operator. @returns whether it has damage
   */
  accept (node: string): boolean {
    for (const [group] of this.of(node)) this.#accepted.add(group)
    return this.#byNode.has(node)
  }

  isAccepted (group: number): boolean {
    return this.#accepted.has(group)
  }
}

/*
 * The placement groups in which other stores are out of sync, as observed by this node.
 *
 *   behind    The store may lack acknowledged writes: the group was served while it was absent,
 *             catching up, or too slow to confirm. It cannot repair damage (see Damage).
 *   dropped   The store is absent. This node has gone on without it, and has on disk all that it
 *             received from there. After a restart, this node does not wait for it (SPEC R22).
 *
 * Both are saved in this node's roster. They are never adopted from another node's roster, because
 * they compare a store with the disk of this node.
 */

/** For each store id, a list of placement groups. */
export type GroupsOfStores = Array<[store: string, groups: number[]]>

export interface SavedOutOfSync {
  readonly behind: GroupsOfStores
  readonly dropped: GroupsOfStores
}

export class StoreGroups {
  readonly #groups = new Map<string, Set<number>>()

  has (store: string, group: number): boolean {
    return this.#groups.get(store)?.has(group) === true
  }

  hasAny (store: string): boolean {
    return this.#groups.has(store)
  }

  /** @returns whether anything changed */
  set (store: string, group: number, isIn: boolean): boolean {
    if (this.has(store, group) === isIn) return false
    const groups = this.#groups.getOrInsertComputed(store, () => new Set())
    if (isIn) groups.add(group)
    else groups.delete(group)
    if (groups.size === 0) this.#groups.delete(store)
    return true
  }

  /** @returns whether anything changed */
  forget (store: string): boolean {
    return this.#groups.delete(store)
  }

  load (saved: GroupsOfStores): void {
    for (const [store, groups] of saved) for (const group of groups) this.set(store, group, true)
  }

  get saved (): GroupsOfStores {
    return [...this.#groups].map(([store, groups]) => [store, [...groups]])
  }
}

export class OutOfSync {
  readonly behind = new StoreGroups()
  readonly dropped = new StoreGroups()

  /**
   * Updates from the current view. While no node serves a group, no store falls behind or catches
   * up in it.
   * @param nodes all nodes in view
   * @param others the id and the placement groups of each store, except this node's
   * @returns whether anything changed
   */
  update (
    nodes: readonly RosterNode[],
    others: Iterable<readonly [store: string, groups: Iterable<number>]>
  ): boolean {
    const inView = new Map(nodes.map(({ store, sync }) => [store.id, sync]))
    const served = new Set(nodes.flatMap(({ sync }) => [...sync?.keys() ?? []]))
    let isChanged = false
    for (const [store, groups] of others) {
      if (inView.has(store) && this.dropped.forget(store)) isChanged = true
      for (const group of groups) {
        const sync = inView.get(store)?.get(group)
        if (!served.has(group) || sync === 'unconfirmed') continue
        if (this.behind.set(store, group, sync !== 'in-sync')) isChanged = true
      }
    }
    return isChanged
  }

  forget (store: string): void {
    this.behind.forget(store)
    this.dropped.forget(store)
  }

  load ({ behind, dropped }: SavedOutOfSync): void {
    this.behind.load(behind)
    this.dropped.load(dropped)
  }

  get saved (): SavedOutOfSync {
    return { behind: this.behind.saved, dropped: this.dropped.saved }
  }
}

/* The roster as JSON text, which a node saves in its store and sends to other nodes. */

/** Placement groups, by how much of them the store has. */
const SavedGroups = v.object({
  all: v.array(v.count),
  part: v.array(v.count),
  unsure: v.array(v.count)
})

const SavedGroupsOfStores = v.optional(v.array(v.tuple([v.string(), v.array(v.count)])), [])

const SavedRoster = v.object({
  stores: v.array(v.object({
    id: v.string(),
    node: v.string(),
    durable: v.boolean(),
    /** Stored rosters of the same schema version may lack this. */
    lives: v.optional(v.array(v.count), []),
    /** The id of its last heartbeat. */
    told: v.tuple([v.number(), v.number()]),
    isLost: v.boolean(),
    isMoved: v.boolean(),
    /**
     * Whether its node was in view when this was written. It is also true if the node was in view
     * when the writer's previous incarnation ended, and has not been seen since.
     */
    isNear: v.boolean(),
    groups: SavedGroups
  })),
  migrated: v.optional(v.array(v.count), []),
  /** The damage in the store of the node that wrote the text. */
  damaged: v.optional(v.array(v.tuple([v.count, v.array(v.string())])), []),
  /** As observed by that node (see OutOfSync). */
  behind: SavedGroupsOfStores,
  dropped: SavedGroupsOfStores
})

export interface SavedStore extends KnownStore {
  readonly isNear: boolean
}

export function rosterText (
  stores: readonly SavedStore[],
  migrated: number[] = [],
  damaged: DamagedGroups = [],
  { behind, dropped }: SavedOutOfSync = { behind: [], dropped: [] }
): string {
  return JSON.stringify({
    ...migrated.length > 0 && { migrated },
    ...damaged.length > 0 && { damaged },
    ...behind.length > 0 && { behind },
    ...dropped.length > 0 && { dropped },
    stores: stores.map(({ lastHeartbeat, groups, ...store }) => {
      const those = (which: Completeness): number[] =>
        [...groups].filter(([, completeness]) => completeness === which).map(([group]) => group)
      return {
        ...store,
        told: [lastHeartbeat.openedMs, lastHeartbeat.count],
        groups: { all: those('all'), part: those('part'), unsure: those('unsure') }
      }
    })
  })
}

/**
 * The roster for a node that has lost its own: an unidentified store may have every group. That
 * store is waited for like any other, and `millpond forget unknown` gives it up.
 * @param nowMs the wall clock time. The store counts as last seen then
 */
export function unknownRoster (groups: Iterable<number>, nowMs: number): string {
  return rosterText([{
    ...unknownStore(UNNAMED_STORES.id, UNNAMED_STORES.node),
    lastHeartbeat: { openedMs: nowMs, count: 0 },
    isNear: true,
    groups: new Map([...groups].map(group => [group, 'all']))
  }])
}

/**
 * Parses a roster: its stores, the groups migrated from schema 1, the writer's own damage, and the
 * stores that it found out of sync.
 * @throws SyntaxError if the text is malformed. Skipping a store is unsafe, because no node would
 *   wait for it
 */
export function rosterFrom (
  text: string
): { stores: SavedStore[], migrated: number[], damaged: DamagedGroups } & SavedOutOfSync {
  const parsed = v.safeParse(SavedRoster, JSON.parse(text))
  if (!parsed.success) throw new SyntaxError('the list of known stores is malformed')
  const stores = parsed.output.stores.map(({ told: [openedMs, count], groups, ...store }) => ({
    ...store,
    lastHeartbeat: { openedMs, count },
    groups: new Map(
      (['unsure', 'part', 'all'] as const).flatMap(completeness =>
        groups[completeness].map(group => [group, completeness] as const)
      )
    )
  }))
  return { ...parsed.output, stores }
}
