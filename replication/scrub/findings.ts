/** The outcome of the last scrub of each shard, as far as the status tells of it (SPEC R37). */
import { copyToHeirs, passToHeirs } from '../../engine/topology/heirs.js'
import type { Topology } from '../../engine/topology/topology.js'

/**
 * `partly`: records that were written meanwhile were left out.
 * `uncompared`: a holder could not be compared, or too much was written meanwhile.
 */
export type ScrubOutcome = 'same' | 'partly' | 'uncompared' | 'differs'

export class ScrubFindings {
  /** Rounds that have ended in this life of the node. */
  rounds = 0
  /** Comparisons that have come to an end, and so were not `uncompared`. */
  compared = 0
  /** The shards that differ, and in which this node may be right. */
  readonly disputed = new Set<number>()
  /** Of the held shards, those that are not `same`. */
  readonly #byShard = new Map<number, ScrubOutcome>()
  /** Of the shards that differ, the other holders that may be right. */
  readonly #opponents = new Map<number, readonly string[]>()

  /** Call it at once: the rest of the turn may fail. */
  found (shard: number, opponents: readonly string[], mayBeRight: boolean): void {
    if (mayBeRight) this.disputed.add(shard)
    else this.disputed.delete(shard)
    this.#byShard.set(shard, 'differs')
    this.#opponents.set(shard, opponents)
  }

  /**
   * Peers are told of this node no longer: one that had not heard of it would wait for it anew.
   * @returns whether it may have been right in any shard that differs
   */
  dropOpponent (node: string): boolean {
    const named = [...this.#opponents].filter(([, nodes]) => nodes.includes(node))
    for (const [shard, nodes] of named) this.#opponents.set(shard, nodes.filter(it => it !== node))
    return named.length > 0
  }

  opponentsOf (shard: number): readonly string[] {
    return this.#opponents.get(shard) ?? []
  }

  /** A difference stands until a comparison has found none. */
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
    passToHeirs(topology, this.disputed)
    copyToHeirs(topology, this.#byShard, (a, b) => b === 'differs' ? b : a)
    copyToHeirs(topology, this.#opponents, (a, b) => [...new Set([...a, ...b])])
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
