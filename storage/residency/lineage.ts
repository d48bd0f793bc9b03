/**
 * Where the records of a shard are after a split or a merge (SPEC R61). The numbers change at once,
 * and the records follow a parent at a time.
 *
 *   intact    a parent none of whose descendants exists. It takes their writes and reads
 *   unborn    a shard that does not exist yet, and has an ancestor that does
 *   source    of an unborn shard: on each way back from it, the first parent that exists
 *   spent     a parent that is here beside a descendant: a start has found both. It never changes.
 *             So is one that has no room for its heirs, where a peer has more of these
 *
 *   invariants   only an intact parent makes dots, so a dot means the same in all its descendants
 *                a parent that is gone never comes back
 */
import type { Limits } from '../../engine/limits.js'
import type { Route } from '../../engine/topology/generations.js'
import type { Topology } from '../../engine/topology/topology.js'
import type { Present, Residency } from './residency.js'
import { loggedDigestOf, unbornFacts, type ShiftedSource } from './unborn-facts.js'

const NONE: readonly Route[] = []

export class ShardLineage {
  /** The parents that are in memory or cold. Empty as a rule, and while the store is read. */
  readonly parents = new Set<number>()
  readonly #spent = new Set<number>()

  /** @param own where a shard itself is, whatever its ancestors have */
  constructor (
    private readonly topology: Topology,
    private readonly limits: Limits,
    private readonly own: (shard: number) => Residency
  ) {}

  /** Finds the parents, after a start or a change of the shards. */
  look (): void {
    const here = [...this.topology.allNumbers()].filter(it => this.own(it).state !== 'absent')
    for (const shard of here) if (this.topology.isParent(shard)) this.parents.add(shard)
    const { first } = this.topology.generations
    for (const shard of this.parents.size > 0 ? here.filter(it => it >= first) : []) {
      for (const ancestor of this.topology.ancestorsOf(shard)) {
        if (this.parents.has(ancestor)) this.#spent.add(ancestor)
      }
    }
  }

  isIntact (shard: number): boolean {
    return this.parents.has(shard) && !this.#spent.has(shard)
  }

  /** From now on it answers nothing, and takes nothing. */
  spend (parent: number): void {
    this.#spent.add(parent)
  }

  /** The parents that have the records of an unborn shard; none for any other shard. */
  sourcesOf (shard: number): readonly Route[] {
    if (this.parents.size === 0 || !this.topology.includes(shard)) return NONE
    return this.own(shard).state === 'absent' ? this.#behind(shard, 0) : NONE
  }

  #behind (shard: number, shift: number): Route[] {
    return this.topology.generations.parentsOf(shard).flatMap(([parent, more]): Route[] =>
      this.parents.has(parent) ? [[parent, shift + more]] : this.#behind(parent, shift + more)
    )
  }

  /** The number under which the changes of a shard are read with its cursors, without a birth. */
  homeOf (shard: number): number {
    const [[source, shift] = [shard, 0], other] = this.sourcesOf(shard)
    return other === undefined && shift === 0 && this.isIntact(source) ? source : shard
  }

  /** The shards of a placement group, and the sources of those that are unborn. */
  placesIn (group: number): readonly number[] {
    const shards = this.topology.shardsOf(group)
    if (this.parents.size === 0) return shards
    return shards.flatMap(shard => [shard, ...this.sourcesOf(shard).map(([source]) => source)])
  }

  /** The shard of a key, or the source of that shard which has the key. */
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
   * The parents that are replaced in one step with this one, ascending, each with its ways to
   * unborn shards. They are more than one where a shard has several sources.
   */
  kinOf (parent: number): Array<[parent: number, routes: Route[]]> {
    const kin = new Map<number, Route[]>([[parent, []]])
    const heirs = new Set<number>()
    for (const each of kin.keys()) {
      for (const heir of this.topology.heirsOf(each)) {
        const sources = heirs.has(heir) ? NONE : this.sourcesOf(heir)
        if (!sources.some(([source]) => source === each)) continue
        heirs.add(heir)
        for (const [source, shift] of sources) {
          kin.set(source, [...kin.get(source) ?? [], [heir, shift]])
        }
      }
    }
    return [...kin].sort(([a], [b]) => a - b)
  }

  /** An unborn shard is cold. */
  at (shard: number): Residency | undefined {
    const sources = this.#shifted(shard)
    if (sources.length === 0) return undefined
    return { state: 'cold', facts: unbornFacts(shard, sources, this.limits) }
  }

  /** Of an unborn shard, without a flush. Undefined for any other shard. */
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
    this.#spent.delete(parent)
  }
}
