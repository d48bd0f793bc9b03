/**
 * Tracks where the records of a shard are after a split or a merge (SPEC R61). The shard numbers
 * change at once, and the records follow one parent at a time.
 *
 *   intact          a parent none of whose descendants exists. It serves their reads and writes
 *   unmaterialized  a shard that does not exist yet, but has an ancestor that does
 *   source          the nearest existing ancestor on each path back from an unmaterialized shard
 *   frozen          a parent that never changes again. Either a start found it beside a
 *                   descendant, or its children do not fit in memory and a peer's are ahead
 *
 * Invariants:
 * - Only an intact parent assigns dots, so a dot means the same in all its descendants.
 * - A parent that is gone never comes back.
 */
import type { Limits } from '../../engine/limits.js'
import type { Route } from '../../engine/topology/generations.js'
import type { Topology } from '../../engine/topology/topology.js'
import type { Present, Residency } from './residency.js'
import { loggedDigestOf, unmaterializedFacts, type ShiftedSource } from './unborn-facts.js'

const NONE: readonly Route[] = []

export class ShardLineage {
  /** The parents that are resident or cold. Usually empty, and always while the store is loaded. */
  readonly parents = new Set<number>()
  readonly #frozen = new Set<number>()

  /** @param own returns the residency of a shard itself, ignoring its ancestors */
  constructor (
    private readonly topology: Topology,
    private readonly limits: Limits,
    private readonly own: (shard: number) => Residency
  ) {}

  /** Finds the parents, after a start or a change of the topology. */
  look (): void {
    const here = [...this.topology.allNumbers()].filter(it => this.own(it).state !== 'absent')
    for (const shard of here) if (this.topology.isParent(shard)) this.parents.add(shard)
    const { first } = this.topology.generations
    for (const shard of this.parents.size > 0 ? here.filter(it => it >= first) : []) {
      for (const ancestor of this.topology.ancestorsOf(shard)) {
        if (this.parents.has(ancestor)) this.#frozen.add(ancestor)
      }
    }
  }

  isIntact (shard: number): boolean {
    return this.parents.has(shard) && !this.#frozen.has(shard)
  }

  /** From now on the parent serves no reads and accepts no writes. */
  freeze (parent: number): void {
    this.#frozen.add(parent)
  }

  /** The parents that have the records of an unmaterialized shard. Empty for any other shard. */
  sourcesOf (shard: number): readonly Route[] {
    if (this.parents.size === 0 || !this.topology.includes(shard)) return NONE
    return this.own(shard).state === 'absent' ? this.#behind(shard, 0) : NONE
  }

  #behind (shard: number, shift: number): Route[] {
    return this.topology.generations.parentsOf(shard).flatMap(([parent, more]): Route[] =>
      this.parents.has(parent) ? [[parent, shift + more]] : this.#behind(parent, shift + more)
    )
  }

  /** The shard from which this shard's cursors can read changes, without materializing it. */
  homeOf (shard: number): number {
    const [[source, shift] = [shard, 0], other] = this.sourcesOf(shard)
    return other === undefined && shift === 0 && this.isIntact(source) ? source : shard
  }

  /** The shards of a placement group, and the sources of the unmaterialized ones. */
  placesIn (group: number): readonly number[] {
    const shards = this.topology.shardsOf(group)
    if (this.parents.size === 0) return shards
    return shards.flatMap(shard => [shard, ...this.sourcesOf(shard).map(([source]) => source)])
  }

  /** The shard of a key or, if that is unmaterialized, the source that has the key. */
  placeOf (key: string): number {
    const { generations, history } = this.topology
    const shard = this.topology.shardOf(key)
    if (this.parents.size === 0 || this.own(shard).state !== 'absent') return shard
    for (let age = history.length - 1; age >= 0; age--) {
      const parent = generations.shardAfter(age, key)
      if (this.parents.has(parent)) return parent
    }
    return shard
  }

  /**
   * The parents that are replaced together with this one, in ascending order, each with its routes
   * to unmaterialized shards. There is more than one if a shard has several sources.
   */
  relatedParentsOf (parent: number): Array<[parent: number, routes: Route[]]> {
    const related = new Map<number, Route[]>([[parent, []]])
    const children = new Set<number>()
    for (const each of related.keys()) {
      for (const child of this.topology.childrenOf(each)) {
        const sources = children.has(child) ? NONE : this.sourcesOf(child)
        if (!sources.some(([source]) => source === each)) continue
        children.add(child)
        for (const [source, shift] of sources) {
          related.set(source, [...related.get(source) ?? [], [child, shift]])
        }
      }
    }
    return [...related].sort(([a], [b]) => a - b)
  }

  /** An unmaterialized shard counts as cold. */
  at (shard: number): Residency | undefined {
    const sources = this.#shifted(shard)
    if (sources.length === 0) return undefined
    return { state: 'cold', facts: unmaterializedFacts(shard, sources, this.limits) }
  }

  /** The digest of an unmaterialized shard, without a flush. Undefined for any other shard. */
  loggedDigest (shard: number): string | undefined {
    if (this.parents.size === 0) return undefined
    const sources = this.#shifted(shard)
    return sources.length === 0 ? undefined : loggedDigestOf(sources, this.limits)
  }

  #shifted (shard: number): ShiftedSource[] {
    return this.sourcesOf(shard).map(([source, shift]) => [this.own(source) as Present, shift])
  }

  forget (parent: number): void {
    this.parents.delete(parent)
    this.#frozen.delete(parent)
  }
}
