/**
 * Makes the child shards of parents, a block at a time, while these go on taking writes (SPEC R60,
 * R61).
 *
 *   copy the logs into the child shards --> fold them --> done, in a step in which nothing is left
 *        ^                               |
 *        +-- a parent has logged more ---+
 *
 *   invariants   nobody but this object uses the child shards before its last step
 *                after that step their snapshots have all that the parents have logged
 *                each step leaves less to do than the one before, whatever the parents log
 */
import { filterArchive } from '../archive/archive.js'
import { entriesBelow } from '../cursor.js'
import { cutBlock } from '../blocks/block.js'
import { type CompactedShard, ShardCompaction } from '../blocks/fold.js'
import { LogError } from '../errors.js'
import type { Horizon } from '../garbage/floor.js'
import type { Shard } from '../shard.js'
import { finish } from '../steps.js'
import type { Route } from '../topology/generations.js'
import type { Topology } from '../topology/topology.js'
import { isOfShard, partitionRuns } from './parting.js'
import { shiftedHorizon } from './shifting.js'

interface Child {
  readonly found: Shard
  readonly blocks: Uint8Array[]
  fold?: ShardCompaction
  /** Null while the blocks do not cover the whole child shard. */
  snapshot: Uint8Array | null
}

export interface SplitSource {
  readonly parent: Shard
  /** The routes from this parent to its children. */
  readonly routes: readonly Route[]
}

interface Copying extends SplitSource {
  readonly copied: Map<number, number>
  readonly horizon: Horizon
  /** How many dots were still to be copied after the last step. */
  left: number
}

export class ShardSplit {
  readonly #parents: readonly Copying[]
  readonly #children: ReadonlyMap<number, Child>
  readonly #history: string
  #hasHorizons = false

  /**
   * @param children empty shards, one for the end of each route
   * @param isFolded whether to compact the children into blocks for a store
   * @throws StoreError if the tombstone pages of a parent cannot be read now. The parent is
   *   unaffected
   */
  constructor (
    sources: readonly SplitSource[],
    children: readonly Shard[],
    private readonly topology: Topology,
    private readonly isFolded: boolean
  ) {
    for (const { parent } of sources) finish(parent.loadingArchive())
    this.#parents = sources.map(it => ({
      ...it,
      copied: new Map(),
      horizon: it.parent.horizon,
      left: Infinity
    }))
    this.#children = new Map(children.map(found => [found.shard, { found, blocks: [], snapshot: null }]))
    this.#history = topology.history
  }

  /**
   * Whether the split can continue. If not, it has to restart, because a purged tombstone may have
   * hidden a copied entry.
   */
  isValidFor (sources: readonly SplitSource[]): boolean {
    return this.topology.history === this.#history && sources.length === this.#parents.length &&
      this.#parents.every(({ parent, horizon }, i) =>
        parent === sources[i]?.parent && parent.horizon === horizon
      )
  }

  /** The children after the last step, each with its blocks and snapshot if a store needs them. */
  get children (): Array<readonly [found: Shard, folded: CompactedShard | null]> {
    return [...this.#children.values()].map(({ found, blocks, snapshot }) => [
      found,
      snapshot && { snapshot, blocks }
    ])
  }

  /** @returns whether this was the last step */
  step (): boolean {
    let blocks = 0
    for (const it of this.#parents) {
      blocks += this.#catchUp(it)
      if (it.left > 0) return false
    }
    for (const { routes, horizon } of this.#hasHorizons ? [] : this.#parents) {
      for (const [child, shift] of routes) {
        const archive = filterArchive(
          horizon.archive,
          (table, row) => isOfShard(table, row, child, this.topology)
        )
        this.#children.get(child)?.found.restoreHorizon({ ...shiftedHorizon(horizon, shift), archive })
      }
    }
    this.#hasHorizons = true
    if (!this.isFolded) return true
    const children = [...this.#children.values()]
    for (const child of children) {
      child.fold ??= new ShardCompaction(child.found, child.found.limits)
      for (let left = blocks; left > 0 && child.snapshot === null; left--) {
        const { block, snapshot } = child.fold.step()
        child.blocks.push(block)
        child.snapshot = snapshot
      }
    }
    return children.every(({ snapshot }) => snapshot !== null)
  }

  /**
   * Copies as much as was logged since the last step, plus one block.
   * @returns the number of blocks
   */
  #catchUp (it: Copying): number {
    const left = (): number => entriesBelow(it.parent.stateVector) - entriesBelow(it.copied)
    let blocks = 0
    for (; left() > it.left; blocks++) this.#copy(it)
    if (left() > 0) this.#copy(it)
    it.left = left()
    return blocks + 1
  }

  #copy ({ parent: { shard, stateVector, log, limits }, routes, copied }: Copying): void {
    const runs = cutBlock(log, copied, stateVector, limits)
    for (const [i, part] of partitionRuns(runs, shard, routes, this.topology).entries()) {
      const child = this.#children.get((routes[i] as Route)[0]) as Child
      const result = child.found.merge(part, true)
      if (result.outcome === 'gap' || result.outcome === 'refused') {
        throw new LogError(`shard ${shard} could not be copied to its new shards`, result)
      }
      child.snapshot = null
    }
    for (const run of runs) copied.set(run.incarnation, run.clock + run.length)
  }
}
