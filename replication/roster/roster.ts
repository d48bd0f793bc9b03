/**
 * The stores that hold each placement group of a cache, as far as this node has heard. Where no
 * holder is proven, the stores on the roster together have all that was acknowledged. So the node
 * that comes back first waits for them (SPEC R22). A store on disk is waited for until it returns
 * or an operator gives it up. A store in memory is declared lost once it has been away too long.
 *
 *   added    a holder is heard that is past its first fetch, or that took something before it
 *            was; this node is past its own fetch
 *   removed  the store is there and no longer holds the group: it handed the group over
 *            the store is away, and as many holders are ready as there should be: they cover all
 *            that it had. Fewer ready holders prove nothing: others may be cut off and still take
 *            writes. Nor does one that has just come back (roster-watch.ts)
 *            the store has been away for long, and the group is served here without it
 *            the store was declared lost, or an operator says that it will not come back
 *
 * A store that this node has dropped from a group stays on the roster, but the group does not wait
 * for it here: this node went on without it, and is the replica that is in sync (out-of-sync.ts).
 *
 * A store that was in view when this node ended may have outlived it, and may have taken any group
 * over since. So each group waits for those as well, until a holder is proven.
 *
 * A store whose node is there and runs without the cache is shelved: it is waited for, and no time
 * makes it lost. One that nobody here has heard of may have any group.
 *
 * A store is known by an id that it keeps. One in memory lives as long as its process. Where a node
 * of the same name comes back with another store, the time of the old one is up at once. If that is
 * on disk it is still waited for: the node may have been started on the wrong directory.
 *
 * A holder that takes writes while it still fetches the group is on the roster as partial. It is
 * waited for as well, also where it had nothing when it was heard last and did not say goodbye. A
 * group of which every store is partial is treated as a new one.
 *
 * The roster is kept in memory, and as text in the store of the node. Rosters of several nodes join
 * as known-store.ts says. It is bounded by maxRosterStores.
 */
import type { Clock } from '../../engine/ports.js'
import type { Timing } from '../../engine/timing.js'
import { Absences } from './absences.js'
import { Damage } from './damage.js'
import { byGroup, haveSame, heardAfter, joined, lastLives, lastWordOn, most, order, sureOf, UNNAMED,
  unknownStore, groupsByStore, type BeatId, type Having, type KnownStore } from './known-store.js'
import type { NodeStore } from './node-stores.js'
import { OutOfSync, type SavedOutOfSync } from './out-of-sync.js'
import { HAVING, type NodesWithout, type RosterNode } from './roster-node.js'
import { rosterFrom, rosterText, type SavedStore } from './roster-text.js'

const NOBODY: NodesWithout = new Map()

export interface RosterOptions {
  readonly self: NodeStore
  readonly clock: Clock
  readonly timing: Pick<Timing, 'memoryLostAfterMs' | 'diskLostAfterMs'>
  readonly maxStores: number
  /** The groups that this node's store has from schema 1. Default: none. */
  readonly migrated?: readonly number[] | undefined
  /** Default: nobody. */
  readonly without?: () => NodesWithout
}

export class Roster {
  readonly #options: RosterOptions
  /** Also those that have nothing any more: what others heard of them before is then known. */
  readonly #stores = new Map<string, KnownStore>()
  readonly #absences: Absences
  readonly #damage = new Damage()
  readonly #outOfSync = new OutOfSync()
  /** Stores that were in view when the last life of this node ended, and have not come yet. */
  readonly #near = new Set<string>()
  /** The stores that the last life of this node went on without: they may lack what it took. */
  readonly awayAtLastEnd = new Set<string>()
  /** The groups of which any store is known to have data from schema 1, which kept no roster. */
  readonly migrated: Set<number>
  /** Groups of which a store in view had all, as others say: its heartbeats do not say that. */
  readonly #old = new Set<number>()
  /** By group, the ids of the stores that have something of it; undefined when that changed. */
  #having: Map<number, string[]> | undefined
  /** The stores in view, each with the name of its node. */
  #inView: ReadonlyMap<string, string>
  #without = NOBODY
  /** Stores that are away while a node of their name is in view with another store. */
  readonly #replaced = new Set<string>()
  #changed = false

  constructor (options: RosterOptions) {
    this.#options = options
    this.migrated = new Set(options.migrated)
    this.#absences = new Absences(options.clock, options.timing)
    this.#inView = new Map([[options.self.id, options.self.node]])
  }

  /** A node in view was heard again; look() takes in whatever else it says now. */
  heard (id: string, told: BeatId): void {
    const known = this.#stores.get(id)
    if (known === undefined || !this.#inView.has(id)) return
    this.#stores.set(id, { ...known, told: heardAfter(known, told) })
  }

  /**
   * Takes the view as it is now.
   * @param nodes all that run the cache, this one included
   * @param replicas of each placement group
   * @returns whether the roster is to be written down
   */
  look (nodes: readonly RosterNode[], replicas: number): boolean {
    this.#without = this.#options.without?.() ?? NOBODY
    // A store that stays in view is written down with what it said last once another one leaves.
    this.#changed = nodes.length !== this.#inView.size ||
      nodes.some(({ store }) => !this.#inView.has(store.id))
    this.#inView = new Map(nodes.map(({ store }) => [store.id, store.node]))
    const ready = new Map<number, number>()
    for (const { store, life, told, groups, serves } of nodes) {
      const before = this.#stores.get(store.id)
      const having = new Map<number, Having>()
      for (const [group, has] of groups) {
        having.set(group, most(HAVING[has], before?.groups.get(group)))
        if (has === 'ready') ready.set(group, (ready.get(group) ?? 0) + 1)
      }
      if (serves === true) this.#absences.serves(store.id)
      const isMoved = before !== undefined && (before.isMoved || before.node !== store.node)
      this.#near.delete(store.id)
      const heard = heardAfter(before, told)
      const lives = lastLives(before?.lives ?? [], [life])
      this.#put({ ...store, lives, told: heard, isLost: false, isMoved, groups: having })
    }
    const covered = new Set([...ready].filter(([, count]) => count >= replicas).map(([of]) => of))
    for (const store of this.#away()) this.#leaveOut(store, covered)
    for (const [node, id] of this.#without) {
      if (typeof id !== 'string' || this.#stores.has(id)) continue
      this.#near.add(id)
      this.#put(unknownStore(id, node))
    }
    this.#noteGone()
    this.#forgetRepaired(nodes)
    const others = this.#stores.values().filter(({ id }) => id !== this.#options.self.id)
      .map(({ id, groups }) => [id, groups.keys()] as const)
    if (this.#outOfSync.look(nodes, others)) this.#changed = true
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

  /** The store of this node has lost records of a group. */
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

  /** The nodes whose damage keeps a group from being put together of the stores in view. */
  damagedAt (group: number): string[] {
    return this.#damage.isAccepted(group) ? [] : this.#unrepaired(group)
  }

  #unrepaired (group: number): string[] {
    return this.#damage.unrepaired(
      group,
      id => this.#stores.get(id)?.groups.get(group) === 'all' ? this.#inView.get(id) : undefined
    )
  }

  /** Whether a store is at a node that is there without the cache: nothing of it is lost. */
  isShelved ({ id, node, durable }: NodeStore): boolean {
    const isUntold = this.#without.has(node) && this.#without.get(node) === undefined
    return durable && (isUntold || [...this.#without.values()].includes(id))
  }

  #put (store: KnownStore): void {
    const before = this.#stores.get(store.id)
    this.#changed ||= before?.isLost !== store.isLost || before.node !== store.node ||
      before.lives.at(-1) !== store.lives.at(-1) || !haveSame(before.groups, store.groups)
    this.#stores.set(store.id, store)
    this.#having = undefined
    if (this.#stores.size > this.#options.maxStores) this.#makeRoom()
  }

  #leaveOut (store: KnownStore, groups: ReadonlySet<number>): void {
    const left = [...store.groups].filter(([group]) => !groups.has(group))
    if (left.length < store.groups.size) this.#put({ ...store, groups: new Map(left) })
  }

  /** One that has nothing goes first, then one that is lost, then the one known for longest. */
  #makeRoom (): void {
    const away = this.#away()
    const goes = away.find(({ id, groups }) => groups.size === 0 && !this.#near.has(id)) ??
      away.find(({ isLost }) => isLost) ?? away[0]
    if (goes === undefined) return
    this.#stores.delete(goes.id)
    this.#outOfSync.forget(goes.id)
  }

  #away (): KnownStore[] {
    return [...this.#stores.values()].filter(({ id }) => !this.#inView.has(id))
  }

  #present (): KnownStore[] {
    return [...this.#inView.keys()].flatMap(id => this.#stores.get(id) ?? [])
  }

  #noteGone (): void {
    this.#absences.keep(this.#stores)
    // A directory that was moved to another node took nobody's place: that one may have moved, too.
    const names = new Set(
      [...this.#inView].filter(([id]) => this.#stores.get(id)?.isMoved !== true).map(([, of]) => of)
    )
    this.#replaced.clear()
    for (const store of [...this.#stores.values()]) {
      if (this.#inView.has(store.id) || this.isShelved(store)) this.#absences.isThere(store.id)
      else {
        this.#absences.isAway(store.id)
        if (!names.has(store.node) || store.isLost) continue
        if (store.durable) this.#replaced.add(store.id)
        else this.#put({ ...store, isLost: true })
      }
    }
  }

  /**
   * Groups that are proven here stop counting stores that have been away for long, so that they do
   * not wait for them after a restart. Such a store is lost if it was in memory, or if no group
   * needs it any more.
   * @returns whether the roster is to be written down, and in how many milliseconds the next store
   *   may be lost: Infinity where none is missed
   */
  age (
    isProven: (group: number) => boolean
  ): { readonly isChanged: boolean, readonly nextMs: number } {
    this.#changed = false
    let nextMs = Infinity
    for (const store of this.#away()) {
      if (this.isShelved(store) && !store.isLost) continue
      const leftMs = this.#replaced.has(store.id) ? 0 : this.#absences.leftMs(store)
      if (store.isLost || leftMs <= 0) {
        const left = [...store.groups].filter(([group]) => !isProven(group))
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
   * All that this node holds is proven. So a store that outlived its last life has nothing that
   * this node would have to wait for, and a roster that was lost has been made good.
   * @returns whether the roster is to be written down
   */
  forgetNear (): boolean {
    this.#near.clear()
    this.#having = undefined
    return this.#stores.delete(UNNAMED)
  }

  /** A store that went on without this node, and is gone: it may have taken any group over. */
  outlived (id: string | undefined): void {
    if (id !== undefined && this.#stores.has(id) && !this.#inView.has(id)) this.#near.add(id)
  }

  /** For so long this node could hear nobody: that was no absence. */
  wasCutOff (forMs: number): void {
    this.#absences.wasCutOff(forMs)
  }

  /** The stores that may have something of a group. */
  #of (group: number): KnownStore[] {
    this.#having ??= byGroup(this.#stores.values())
    const stores = (this.#having.get(group) ?? []).flatMap(id => this.#stores.get(id) ?? [])
    // A node that is killed as a cluster first starts holds nobody up.
    const isNew = !this.#old.has(group) && stores.every(({ groups }) => groups.get(group) !== 'all')
    return isNew ? stores.filter(({ groups }) => groups.get(group) !== 'unsure') : stores
  }

  /** Its node has said goodbye: it took nothing after its last heartbeat. */
  closed (id: string): void {
    const store = this.#stores.get(id)
    if (store === undefined) return
    this.#put({ ...store, groups: new Map([...store.groups].filter(([, as]) => as !== 'unsure')) })
  }

  /** The stores that may have something of a group, are away, and may come back. */
  missing (group: number): NodeStore[] {
    const near = [...this.#near].flatMap(id => this.#stores.get(id) ?? [])
    const stores = new Set([...this.#of(group), ...near])
    return [...stores].filter(({ id, isLost }) => !isLost && !this.#inView.has(id))
  }

  /** Those of the missing stores without which a group cannot be put together here. */
  awaited (group: number): NodeStore[] {
    return this.missing(group).filter(({ id }) =>
      this.#near.has(id) || !this.#outOfSync.dropped.has(id, group)
    )
  }

  /** The ids of the stores that are away, and still count in a group that this node serves. */
  droppable (isServed: (group: number) => boolean): string[] {
    return this.#away().filter(store =>
      !store.isLost && !this.isShelved(store) &&
      store.groups.keys().some(of => isServed(of) && !this.#outOfSync.dropped.has(store.id, of))
    ).map(({ id }) => id)
  }

  /** This node goes on without a store, until that is heard again by this node or another one. */
  drop (id: string, isServed: (group: number) => boolean): void {
    for (const group of this.#stores.get(id)?.groups.keys() ?? []) {
      if (isServed(group)) this.#outOfSync.dropped.set(id, group, true)
    }
  }

  /** The stores that are away and may come back, also those that have handed everything over. */
  get absent (): NodeStore[] {
    return this.#away().filter(({ isLost }) => !isLost)
  }

  /** Whether each node that was ever heard of is in view, with its store or a new one. */
  get areAllInView (): boolean {
    const names = new Set(this.#inView.values())
    return this.#away().every(({ node, isLost }) => isLost && names.has(node))
  }

  /** The stores of a group that will not come back, and those whose damage nobody can repair. */
  lost (group: number): NodeStore[] {
    const damaged = this.#unrepaired(group)
    return [
      ...this.#of(group).filter(store => !this.#inView.has(store.id) && store.isLost),
      ...this.#present().filter(({ node }) => damaged.includes(node))
    ]
  }

  /** The process lives that have nothing more to give: their store is lost, dropped or there. */
  endedLives (): number[] {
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

  /** Groups have begun without these stores, which are lost: nothing waits for them any more. */
  beganWithout (lost: ReadonlyMap<number, readonly NodeStore[]>): void {
    for (const [id, its] of groupsByStore(lost)) {
      const store = this.#stores.get(id)
      if (store?.isLost === true) this.#leaveOut(store, its)
    }
  }

  /**
   * An operator says that a store will not come back, by its id or the name of its node. Of a store
   * that is there, this accepts the loss of its damaged records.
   * @returns the stores that this is said of. Also one that others cover: the scrub waits for it
   */
  giveUp (named: string): NodeStore[] {
    const given = this.#away().filter(({ id, node, groups, isLost }) =>
      (id === named || node === named) && (!isLost || groups.size > 0 || this.#near.has(id))
    )
    for (const store of given) this.#put({ ...store, told: lastWordOn(store), isLost: true })
    const damaged = this.#present().filter(({ id, node }) =>
      (id === named || node === named) && this.#damage.accept(node)
    )
    return [...given, ...damaged]
  }

  /** An operator accepts the loss of the damaged records in the store of this node. */
  acceptOwnDamage (): void {
    this.#damage.accept(this.#options.self.node)
  }

  /** The roster as text, for the next life of this node and for others. */
  text (): string {
    const stores = [...this.#stores.values()].map(store => ({
      ...store,
      isNear: this.#inView.has(store.id) || this.#near.has(store.id)
    }))
    const damaged = this.#damage.of(this.#options.self.node)
    return rosterText(stores, [...this.migrated], damaged, this.#outOfSync.saved)
  }

  /** Takes in the text of an earlier life of this node. @throws SyntaxError where it is damaged */
  load (text: string | undefined): void {
    if (text === undefined) return
    // Those in memory are taken in as well: heartbeats will show whether their processes live.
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
      // Its node was heard in this life already.
      if (this.#stores.has(store.id)) this.#outOfSync.dropped.forget(store.id)
      // One that had nothing yet may have taken writes once nobody heard it here.
      this.#join(isNear ? { ...store, groups: sureOf(store.groups) } : store)
    }
    this.#noteGone()
  }

  /**
   * Takes in what another node knows; a store in view here says itself what it has.
   * @returns whether the roster is to be written down
   * @throws SyntaxError where it cannot be read
   */
  learn (text: string, writer: string): boolean {
    this.#changed = false
    for (const { isNear, ...store } of this.#read(text, writer).stores) {
      const known = this.#stores.get(store.id)
      if (this.#inView.has(store.id)) {
        // It is there, whatever loss of it that node remembers.
        const told = known && heardAfter(store, known.told)
        this.#changed ||= told?.count !== known?.told.count
        if (known === undefined || told === undefined) continue
        this.#stores.set(store.id, { ...known, lives: lastLives(store.lives, known.lives) })
        this.heard(store.id, told)
        for (const of of known.groups.keys()) if (store.groups.get(of) === 'all') this.#old.add(of)
        continue
      }
      const isLater = known === undefined || order(store, known) > 0
      if (isNear && isLater) this.#near.add(store.id)
      // It was back, and may have taken writes, while this node did not hear it.
      if (isLater && this.#outOfSync.dropped.forget(store.id)) this.#changed = true
      // That node heard it as long as this one, and then saw it go.
      if (!isNear && known !== undefined && order(store, known) >= 0) this.#near.delete(store.id)
      this.#join(store)
    }
    this.#noteGone()
    return this.#changed
  }

  /** Takes in the migrated groups of a text, and the damage of its writer. @returns the rest */
  #read (text: string, writer: string): { stores: SavedStore[] } & SavedOutOfSync {
    const { migrated, damaged, ...rest } = rosterFrom(text)
    this.#damage.reported(writer, damaged)
    for (const group of migrated) this.migrated.add(group)
    return rest
  }

  #join (store: KnownStore): void {
    const known = this.#stores.get(store.id)
    this.#put(known === undefined ? store : joined(known, store))
  }
}
