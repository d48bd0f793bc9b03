/**
 * The placement groups in which the store of a node in view has lost records (SPEC S11).
 *
 * A group without a proven replica is put together from all the stores that had it. That is whole
 * only if the lost records are in another store. So each damage names the stores that were in sync
 * with the damaged one, and the group is served only if one of these is there and intact, or once
 * an operator has accepted the loss.
 *
 * Each node keeps its own damage in its roster, and reports it with that. No node reports the
 * damage of another, so the last report of a node replaces the earlier ones.
 */

/** By placement group, the ids of the stores that were in sync with the damaged one. */
export type DamagedGroups = Array<[group: number, copies: string[]]>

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

  /** New damage. A store can repair it only if it can also repair the earlier one. */
  found (node: string, group: number, copies: readonly string[]): void {
    const groups = this.#byNode.getOrInsertComputed(node, () => new Map())
    const earlier = groups.get(group) ?? copies
    groups.set(group, copies.filter(id => earlier.includes(id)))
    this.#accepted.delete(group)
  }

  /** Forgets the damage that does not last. @returns the nodes of which some was forgotten */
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
   * @param holderOf the node of a store, if that is in view and has had all of the group
   */
  unrepaired (group: number, holderOf: (store: string) => string | undefined): string[] {
    const isIntact = (store: string): boolean => {
      const node = holderOf(store)
      return node !== undefined && this.#byNode.get(node)?.has(group) !== true
    }
    return [...this.#byNode].filter(([, groups]) => groups.get(group)?.some(isIntact) === false)
      .map(([node]) => node)
  }

  /** An operator accepts the loss at a node. @returns whether it has damage */
  accept (node: string): boolean {
    for (const [group] of this.of(node)) this.#accepted.add(group)
    return this.#byNode.has(node)
  }

  isAccepted (group: number): boolean {
    return this.#accepted.has(group)
  }
}
