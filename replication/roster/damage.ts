/**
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
