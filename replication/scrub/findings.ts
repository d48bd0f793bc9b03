/** The outcome of the last scrub of each shard, for the status (SPEC R37). */
import { copyToChildren, passToChildren } from '../../engine/topology/heirs.js'
import type { Topology } from '../../engine/topology/topology.js'

/**
 * - `partly`: records that were written meanwhile were left out.
 * - `uncompared`: a replica could not be compared, or too much was written meanwhile.
 */
export type ScrubOutcome = 'same' | 'partly' | 'uncompared' | 'differs'

export class ScrubFindings {
  /** Rounds that this incarnation has completed. */
  rounds = 0
  /** Completed comparisons, which excludes `uncompared` ones. */
  compared = 0
  /** The shards that differ, and in which this node may be right. */
  readonly disputed = new Set<number>()
  /** The held shards whose outcome is not `same`. */
  readonly #byShard = new Map<number, ScrubOutcome>()
  /** For each shard that differs, the other replicas that may be right. */
  readonly #opponents = new Map<number, readonly string[]>()

  /** Records a difference. Call it at once, because the rest of the shard's scrub may fail. */
  found (shard: number, opponents: readonly string[], mayBeRight: boolean): void {
    if (mayBeRight) this.disputed.add(shard)
    else this.disputed.delete(shard)
    this.#byShard.set(shard, 'differs')
    this.#opponents.set(shard, opponents)
  }

  /**
   * Stops reporting this node to peers. A peer that missed that it was given up would wait for it
   * again.
   * @returns whether the node may have been right in any shard that differs
   */
  dropOpponent (node: string): boolean {
    const named = [...this.#opponents].filter(([, nodes]) => nodes.includes(node))
    for (const [shard, nodes] of named) this.#opponents.set(shard, nodes.filter(it => it !== node))
    return named.length > 0
  }

  opponentsOf (shard: number): readonly string[] {
    return this.#opponents.get(shard) ?? []
  }

  /** A recorded difference remains until a comparison finds none. */
  note (shard: number, outcome: ScrubOutcome): void {
    if (outcome !== 'uncompared') this.compared++
    if (outcome === 'same') this.#byShard.delete(shard)
    else if (outcome !== 'uncompared' || !this.differs(shard)) {
      this.#byShard.set(shard, outcome)
    }
    if (this.differs(shard)) return
    this.#opponents.delete(shard)
    this.disputed.delete(shard)
  }

  differs (shard: number): boolean {
    return this.#byShard.get(shard) === 'differs'
  }

  followSplit (topology: Topology): void {
    passToChildren(topology, this.disputed)
    copyToChildren(topology, this.#byShard, (a, b) => b === 'differs' ? b : a)
    copyToChildren(topology, this.#opponents, (a, b) => [...new Set([...a, ...b])])
  }

  forget (shard: number): void {
    this.#byShard.delete(shard)
    this.#opponents.delete(shard)
    this.disputed.delete(shard)
  }

  shards (outcome: ScrubOutcome): number[] {
    const found: number[] = []
    for (const [shard, each] of this.#byShard) if (each === outcome) found.push(shard)
    return found
  }
}
