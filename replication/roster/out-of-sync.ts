/**
 * The placement groups in which other stores are out of sync, as this node has seen it itself.
 *
 *   behind    The store may lack acknowledged writes: the group was served while it was away,
 *             catching up, or too slow to confirm. It repairs no damage (damage.ts).
 *   dropped   The store is away, and this node went on without it and has on disk all that it got
 *             from there. After a restart, this node does not wait for it (SPEC R22).
 *
 * Both are kept in the roster of this node, and are not taken from the roster of another one: they
 * compare a store with the disk of this node.
 */
import type { RosterNode } from './roster-node.js'

/** By the id of a store, placement groups. */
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

  /** @returns whether that is a change */
  set (store: string, group: number, isIn: boolean): boolean {
    if (this.has(store, group) === isIn) return false
    const groups = this.#groups.getOrInsertComputed(store, () => new Set())
    if (isIn) groups.add(group)
    else groups.delete(group)
    if (groups.size === 0) this.#groups.delete(store)
    return true
  }

  /** @returns whether that is a change */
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
   * While no node serves a group, no store falls behind in it or catches up.
   * @param nodes all that are in view
   * @param others by id, the placement groups of each store but that of this node
   * @returns whether anything has changed
   */
  look (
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
