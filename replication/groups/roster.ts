/**
 * The roster: which stores hold each placement group of a cache, as far as this node knows.
 *
 * If no replica is in sync, the stores on the roster together have every acknowledged write. So the
 * first node to return waits for them (SPEC R22). A store on disk is waited for until it returns or
 * an operator gives it up. A store in memory is declared lost once it has been absent too long.
 *
 * A store is added to a group when its replica, which may be this node's, has finished its first
 * fetch or has accepted a write before that. It is removed in these cases:
 * - It is present and no longer holds the group, so it has handed the group over.
 * - It is absent, and the configured number of replicas are ready, so they cover all that it had.
 *   Fewer ready replicas prove nothing, because others may be cut off and still accept writes. A
 *   replica that has only just returned does not count (replication/rebalance/roster-watch.ts).
 * - It has been absent for long, and this node serves the group without it.
 * - It was declared lost, or an operator says that it will not return.
 *
 * A store that this node has dropped from a group stays on the roster, but this node does not wait
 * for it. This node went on without it, and is the replica that is in sync (roster-state.ts).
 *
 * A store that was in view when this node stopped may have outlived it, and may have taken over any
 * group since. So every group waits for these stores too, until a replica is in sync. The code
 * calls them "near".
 *
 * A store is offline if its node is present but runs without the cache. It is waited for, and never
 * times out. An offline store that is unknown here may have any group.
 *
 * A store is identified by an id that it keeps. A store in memory lives as long as its process. If
 * a node returns with another store, the timeout of its old store expires at once. An old store on
 * disk is still waited for, because the node may have been started on the wrong directory.
 *
 * A replica that accepts writes while it is still fetching is listed as partial. It is waited for
 * too, even if it had nothing at its last heartbeat, unless it said goodbye. A group whose stores
 * are all partial is treated as new.
 *
 * The roster is kept in memory, and as text in the node's store. roster-state.ts says how the
 * rosters of several nodes are merged. Its size is bounded by maxRosterStores.
 */
import type { Clock } from '../../engine/ports.js'
import type { Timing } from '../../engine/timing.js'
import { Absences, Damage, storesByGroup, haveSameGroups, idAfterLosses, mergeStores,
  lastIncarnations, finalHeartbeatId, maxCompleteness, compareStores, assumePartial, UNNAMED,
  unknownStore, groupsByStore, type HeartbeatId, type Completeness, type KnownStore, type NodeStore,
  OutOfSync, type SavedOutOfSync, COMPLETENESS, type NodesWithoutCache, type RosterNode, rosterFrom,
  rosterText, type SavedStore } from './roster-state.js'

const NO_NODES: NodesWithoutCache = new Map()

export interface RosterOptions {
  readonly self: NodeStore
  readonly clock: Clock
  readonly timing: Pick<Timing, 'memoryLostAfterMs' | 'diskLostAfterMs'>
  readonly maxStores: number
  /** The groups that this node's store has migrated from schema 1. Default: none. */
  readonly migrated?: readonly number[] | undefined
  /** Returns the nodes that run without the cache. Default: none. */
  readonly without?: () => NodesWithoutCache
}

export class Roster {
  readonly #options: RosterOptions
  /**
   * This includes stores that no longer have anything, so that older reports about them can be
   * recognised.
   */
  readonly #stores = new Map<string, KnownStore>()
  readonly #absences: Absences
  readonly #damage = new Damage()
  readonly #outOfSync = new OutOfSync()
  /**
   * Stores that were in view when this node's previous incarnation ended, and have not been seen
   * since.
   */
  readonly #near = new Set<string>()
  /**
   * The stores that this node's previous incarnation went on without. They may lack writes that it
   * accepted.
   */
  readonly awayAtLastEnd = new Set<string>()
  /** The groups of which any store is known to have data from schema 1, which kept no roster. */
  readonly migrated: Set<number>
  /**
   * Groups that a store in view has had completely, according to other rosters but not to its
   * heartbeats.
   */
  readonly #knownComplete = new Set<number>()
  /**
   * For each group, the ids of the stores that have any of it. Undefined if it must be recomputed.
   */
  #having: Map<number, string[]> | undefined
  /** The stores in view, each with the name of its node. */
  #inView: ReadonlyMap<string, string>
  #without = NO_NODES
  /** Absent stores whose node is in view with another store. */
  readonly #replaced = new Set<string>()
  #changed = false

  constructor (options: RosterOptions) {
    this.#options = options
    this.migrated = new Set(options.migrated)
    this.#absences = new Absences(options.clock, options.timing)
    this.#inView = new Map([[options.self.id, options.self.node]])
  }

  /**
   * Records the id of the latest heartbeat of a store in view. Its content is applied with the next
   * view.
   */
  onHeartbeat (id: string, lastHeartbeat: HeartbeatId): void {
    const known = this.#stores.get(id)
    if (known === undefined || !this.#inView.has(id)) return
    this.#stores.set(id, { ...known, lastHeartbeat: idAfterLosses(known, lastHeartbeat) })
  }

  /**
   * Updates the roster from the current view.
   * @param nodes all nodes that run the cache, including this one
   * @param replicas the configured number of replicas
   * @returns whether the roster must be saved
   */
  update (nodes: readonly RosterNode[], replicas: number): boolean {
    this.#without = this.#options.without?.() ?? NO_NODES
    // Save whenever the set of stores in view changes. That also saves the latest heartbeat ids of
    // the rest.
    this.#changed = nodes.length !== this.#inView.size ||
      nodes.some(({ store }) => !this.#inView.has(store.id))
    this.#inView = new Map(nodes.map(({ store }) => [store.id, store.node]))
    const ready = new Map<number, number>()
    for (const { store, incarnation, lastHeartbeat, groups, serves } of nodes) {
      const before = this.#stores.get(store.id)
      const having = new Map<number, Completeness>()
      for (const [group, has] of groups) {
        having.set(group, maxCompleteness(COMPLETENESS[has], before?.groups.get(group)))
        if (has === 'ready') ready.set(group, (ready.get(group) ?? 0) + 1)
      }
      if (serves === true) this.#absences.serves(store.id)
      const isMoved = before !== undefined && (before.isMoved || before.node !== store.node)
      this.#near.delete(store.id)
      const id = idAfterLosses(before, lastHeartbeat)
      const lives = lastIncarnations(before?.lives ?? [], [incarnation])
      this.#put({ ...store, lives, lastHeartbeat: id, isLost: false, isMoved, groups: having })
    }
    const covered = new Set([...ready].filter(([, count]) => count >= replicas).map(([of]) => of))
    for (const store of this.#away()) this.#leaveOut(store, covered)
    for (const [node, id] of this.#without) {
      if (typeof id !== 'string' || this.#stores.has(id)) continue
      this.#near.add(id)
      this.#put(unknownStore(id, node))
    }
    this.#updateAbsences()
    this.#forgetRepaired(nodes)
    const others = this.#stores.values().filter(({ id }) => id !== this.#options.self.id)
      .map(({ id, groups }) => [id, groups.keys()] as const)
    if (this.#outOfSync.update(nodes, others)) this.#changed = true
    return this.#changed
  }

  /** Damage ends when its node has stored all of the group again, or has handed the group over. */
  #forgetRepaired (nodes: readonly RosterNode[]): void {
    const repaired = this.#damage.keep((node, group) => {
      const has = nodes.find(({ store }) => store.node === node)?.groups.get(group)
      return has !== undefined && has !== 'ready'
    })
    this.#changed ||= repaired.has(this.#options.self.node)
  }

  /** Records that this node's store has lost records of a group. */
  damaged (group: number): void {
    const { self } = this.#options
    const inSync = this.#of(group).filter(({ id, groups }) =>
      id !== self.id && groups.get(group) === 'all' && !this.#outOfSync.behind.has(id, group) &&
      (this.#inView.has(id) || this.#near.has(id))
    )
    this.#damage.found(self.node, group, inSync.map(({ id }) => id))
  }

  /** The groups in which the store of this node is damaged. */
  get damagedGroups (): number[] {
    return this.#damage.of(this.#options.self.node).map(([group]) => group)
  }

  /** The nodes whose damage prevents rebuilding a group from the stores in view. */
  damagedAt (group: number): string[] {
    return this.#damage.isAccepted(group) ? [] : this.#unrepaired(group)
  }

  #unrepaired (group: number): string[] {
    return this.#damage.unrepaired(
      group,
      id => this.#stores.get(id)?.groups.get(group) === 'all' ? this.#inView.get(id) : undefined
    )
  }

  /** Whether the store's node is present but runs without the cache. Its data is not lost then. */
  isOffline ({ id, node, durable }: NodeStore): boolean {
    const isUnreported = this.#without.has(node) && this.#without.get(node) === undefined
    return durable && (isUnreported || [...this.#without.values()].includes(id))
  }

  #put (store: KnownStore): void {
    const before = this.#stores.get(store.id)
    this.#changed ||= before?.isLost !== store.isLost || before.node !== store.node ||
      before.lives.at(-1) !== store.lives.at(-1) || !haveSameGroups(before.groups, store.groups)
    this.#stores.set(store.id, store)
    this.#having = undefined
    if (this.#stores.size > this.#options.maxStores) this.#freeCapacity()
  }

  #leaveOut (store: KnownStore, groups: ReadonlySet<number>): void {
    const left = [...store.groups].filter(([group]) => !groups.has(group))
    if (left.length < store.groups.size) this.#put({ ...store, groups: new Map(left) })
  }

  /**
   * Evicts one absent store: preferably an empty one, then a lost one, then the one known for
   * longest.
   */
  #freeCapacity (): void {
    const away = this.#away()
    const evicted = away.find(({ id, groups }) => groups.size === 0 && !this.#near.has(id)) ??
      away.find(({ isLost }) => isLost) ?? away[0]
    if (evicted === undefined) return
    this.#stores.delete(evicted.id)
    this.#outOfSync.forget(evicted.id)
  }

  #away (): KnownStore[] {
    return [...this.#stores.values()].filter(({ id }) => !this.#inView.has(id))
  }

  #present (): KnownStore[] {
    return [...this.#inView.keys()].flatMap(id => this.#stores.get(id) ?? [])
  }

  #updateAbsences (): void {
    this.#absences.keep(this.#stores)
    // A store that was moved to another node replaces nothing: that node's old store may have moved
    // too.
    const names = new Set(
      [...this.#inView].filter(([id]) => this.#stores.get(id)?.isMoved !== true).map(([, of]) => of)
    )
    this.#replaced.clear()
    for (const store of [...this.#stores.values()]) {
      if (this.#inView.has(store.id) || this.isOffline(store)) this.#absences.markPresent(store.id)
      else {
        this.#absences.markAbsent(store.id)
        if (!names.has(store.node) || store.isLost) continue
        if (store.durable) this.#replaced.add(store.id)
        else this.#put({ ...store, isLost: true })
      }
    }
  }

  /**
   * Removes long-absent stores from the groups that are in sync here, so that these do not wait for
   * them after a restart. Such a store is declared lost if it was in memory, or if no group needs
   * it any more.
   * @returns whether the roster must be saved, and the milliseconds until the next store times out
   *   (Infinity if none will)
   */
  age (
    isInSync: (group: number) => boolean
  ): { readonly isChanged: boolean, readonly nextMs: number } {
    this.#changed = false
    let nextMs = Infinity
    for (const store of this.#away()) {
      if (this.isOffline(store) && !store.isLost) continue
      const leftMs = this.#replaced.has(store.id) ? 0 : this.#absences.leftMs(store)
      if (store.isLost || leftMs <= 0) {
        const left = [...store.groups].filter(([group]) => !isInSync(group))
        const isNeeded = store.durable && (left.length > 0 || this.#near.has(store.id))
        const isLost = store.isLost || !isNeeded
        if (isLost !== store.isLost || left.length < store.groups.size) {
          this.#put({ ...store, isLost, groups: new Map(left) })
        }
      } else nextMs = Math.min(nextMs, leftMs)
    }
    return { isChanged: this.#changed, nextMs }
  }

  /**
   * Call this once all groups on this node are in sync. This node then need not wait for stores
   * that outlived its previous incarnation, nor for the unidentified stores of a lost roster.
   * @returns whether the roster must be saved
   */
  forgetNear (): boolean {
    this.#near.clear()
    this.#having = undefined
    return this.#stores.delete(UNNAMED)
  }

  /** Records an absent store that went on without this node. It may have taken over any group. */
  outlived (id: string | undefined): void {
    if (id !== undefined && this.#stores.has(id) && !this.#inView.has(id)) this.#near.add(id)
  }

  /** Discounts a period in which this node itself was cut off from the absences of other stores. */
  wasCutOff (forMs: number): void {
    this.#absences.wasCutOff(forMs)
  }

  /** The stores that may have data of a group. */
  #of (group: number): KnownStore[] {
    this.#having ??= storesByGroup(this.#stores.values())
    const stores = (this.#having.get(group) ?? []).flatMap(id => this.#stores.get(id) ?? [])
    // A node that is killed during the first start of a cluster must not block the others.
    const isNew = !this.#knownComplete.has(group) &&
      stores.every(({ groups }) => groups.get(group) !== 'all')
    return isNew ? stores.filter(({ groups }) => groups.get(group) !== 'unsure') : stores
  }

  /**
   * Call this when the store's node has said goodbye. It accepted no writes after its last
   * heartbeat.
   */
  closed (id: string): void {
    const store = this.#stores.get(id)
    if (store === undefined) return
    this.#put({ ...store, groups: new Map([...store.groups].filter(([, as]) => as !== 'unsure')) })
  }

  /** The absent stores that may have data of a group, and may return. */
  missing (group: number): NodeStore[] {
    const near = [...this.#near].flatMap(id => this.#stores.get(id) ?? [])
    const stores = new Set([...this.#of(group), ...near])
    return [...stores].filter(({ id, isLost }) => !isLost && !this.#inView.has(id))
  }

  /** The missing stores that this node needs before it can rebuild a group. */
  awaited (group: number): NodeStore[] {
    return this.missing(group).filter(({ id }) =>
      this.#near.has(id) || !this.#outOfSync.dropped.has(id, group)
    )
  }

  /**
   * The ids of the absent stores that are not yet dropped from some group that this node serves.
   */
  droppable (isServed: (group: number) => boolean): string[] {
    return this.#away().filter(store =>
      !store.isLost && !this.isOffline(store) &&
      store.groups.keys().some(of => isServed(of) && !this.#outOfSync.dropped.has(store.id, of))
    ).map(({ id }) => id)
  }

  /** Goes on without a store, until this node or another one sees it again. */
  drop (id: string, isServed: (group: number) => boolean): void {
    for (const group of this.#stores.get(id)?.groups.keys() ?? []) {
      if (isServed(group)) this.#outOfSync.dropped.set(id, group, true)
    }
  }

  /** The absent stores that may return, including those that have handed everything over. */
  get absent (): NodeStore[] {
    return this.#away().filter(({ isLost }) => !isLost)
  }

  /** Whether every known node is in view, with its old store or a new one. */
  get areAllInView (): boolean {
    const names = new Set(this.#inView.values())
    return this.#away().every(({ node, isLost }) => isLost && names.has(node))
  }

  /**
   * The stores of a group that will not return, and those whose damage no other store can repair.
   */
  lost (group: number): NodeStore[] {
    const damaged = this.#unrepaired(group)
    return [
      ...this.#of(group).filter(store => !this.#inView.has(store.id) && store.isLost),
      ...this.#present().filter(({ node }) => damaged.includes(node))
    ]
  }

  /**
   * The incarnations that can contribute no more data, because their store is lost, dropped or
   * present.
   */
  endedIncarnations (): number[] {
    const isDropped = (id: string): boolean =>
      this.#outOfSync.dropped.hasAny(id) && !this.#near.has(id)
    return [...this.#stores.values()]
      .filter(({ id, isLost }) => isLost || this.#inView.has(id) || isDropped(id))
      .flatMap(({ lives }) => lives)
  }

  /** Whether this node's store alone has had the group. */
  isOwn (group: number): boolean {
    const [store, ...others] = this.#of(group).filter(({ groups }) =>
      groups.get(group) !== 'unsure'
    )
    return others.length === 0 && store?.id === this.#options.self.id &&
      store.groups.get(group) === 'all'
  }

  /** Whether no store is known to have had all of the group. */
  isNew (group: number): boolean {
    return this.#of(group).every(({ groups }) => groups.get(group) !== 'all')
  }

  /**
   * Removes lost stores from the groups that have started without them, so that nothing waits for
   * them.
   */
  beganWithout (lost: ReadonlyMap<number, readonly NodeStore[]>): void {
    for (const [id, its] of groupsByStore(lost)) {
      const store = this.#stores.get(id)
      if (store?.isLost === true) this.#leaveOut(store, its)
    }
  }

  /**
   * Gives up a store for an operator, by its id or the name of its node. For a store that is
   * present, this accepts the loss of its damaged records.
   * @returns the affected stores. They include stores that others cover, because the scrub waits
   *   for those
   */
  giveUp (named: string): NodeStore[] {
    const given = this.#away().filter(({ id, node, groups, isLost }) =>
      (id === named || node === named) && (!isLost || groups.size > 0 || this.#near.has(id))
    )
    for (const store of given) {
      this.#put({ ...store, lastHeartbeat: finalHeartbeatId(store), isLost: true })
    }
    const damaged = this.#present().filter(({ id, node }) =>
      (id === named || node === named) && this.#damage.accept(node)
    )
    return [...given, ...damaged]
  }

  /** An operator accepts the loss of the damaged records in the store of this node. */
  acceptOwnDamage (): void {
    this.#damage.accept(this.#options.self.node)
  }

  /** The roster as text, for this node's next incarnation and for other nodes. */
  text (): string {
    const stores = [...this.#stores.values()].map(store => ({
      ...store,
      isNear: this.#inView.has(store.id) || this.#near.has(store.id)
    }))
    const damaged = this.#damage.of(this.#options.self.node)
    return rosterText(stores, [...this.migrated], damaged, this.#outOfSync.saved)
  }

  /**
   * Loads the roster of an earlier incarnation of this node. @throws SyntaxError if it is malformed
   */
  load (text: string | undefined): void {
    if (text === undefined) return
    // In-memory stores are loaded too: heartbeats will show whether their processes are alive.
    const { id: own, node } = this.#options.self
    const { stores, ...outOfSync } = this.#read(text, node)
    this.#outOfSync.load(outOfSync)
    for (const { isNear, ...store } of stores) {
      if (store.id === own) {
        this.#join({ ...store, node, isMoved: store.isMoved || store.node !== node })
        continue
      }
      if (!isNear) {
        this.awayAtLastEnd.add(store.id)
        for (const of of store.groups.keys()) this.#outOfSync.behind.set(store.id, of, true)
      }
      if (isNear && !this.#inView.has(store.id)) this.#near.add(store.id)
      // This incarnation has already seen the store.
      if (this.#stores.has(store.id)) this.#outOfSync.dropped.forget(store.id)
      // A store that was still empty may have accepted writes after this node stopped.
      this.#join(isNear ? { ...store, groups: assumePartial(store.groups) } : store)
    }
    this.#updateAbsences()
  }

  /**
   * Merges the roster of another node. The groups of a store in view are taken from its own
   * heartbeats.
   * @returns whether the roster must be saved
   * @throws SyntaxError if the text is malformed
   */
  learn (text: string, writer: string): boolean {
    this.#changed = false
    for (const { isNear, ...store } of this.#read(text, writer).stores) {
      const known = this.#stores.get(store.id)
      if (this.#inView.has(store.id)) {
        // The store is present, even if the other node remembers it as lost.
        const lastHeartbeat = known && idAfterLosses(store, known.lastHeartbeat)
        this.#changed ||= lastHeartbeat?.count !== known?.lastHeartbeat.count
        if (known === undefined || lastHeartbeat === undefined) continue
        this.#stores.set(store.id, { ...known, lives: lastIncarnations(store.lives, known.lives) })
        this.onHeartbeat(store.id, lastHeartbeat)
        for (const of of known.groups.keys()) {
          if (store.groups.get(of) === 'all') this.#knownComplete.add(of)
        }
        continue
      }
      const isLater = known === undefined || compareStores(store, known) > 0
      if (isNear && isLater) this.#near.add(store.id)
      // The store was back without this node seeing it, and may have accepted writes.
      if (isLater && this.#outOfSync.dropped.forget(store.id)) this.#changed = true
      // The other node saw the store for at least as long as this one, and then saw it leave.
      if (!isNear && known !== undefined && compareStores(store, known) >= 0) {
        this.#near.delete(store.id)
      }
      this.#join(store)
    }
    this.#updateAbsences()
    return this.#changed
  }

  /** Parses a roster, and applies its migrated groups and its writer's damage. @returns the rest */
  #read (text: string, writer: string): { stores: SavedStore[] } & SavedOutOfSync {
    const { migrated, damaged, ...rest } = rosterFrom(text)
    this.#damage.reported(writer, damaged)
    for (const group of migrated) this.migrated.add(group)
    return rest
  }

  #join (store: KnownStore): void {
    const known = this.#stores.get(store.id)
    this.#put(known === undefined ? store : mergeStores(known, store))
  }
}
