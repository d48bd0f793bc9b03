/**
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
import type { RosterNode } from './roster-node.js'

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
