/**
 * Makes the heirs of parents, a block at a time, while these go on taking writes (SPEC R60, R61).
 *
 *   copy the logs into the heirs --> fold them --> done, in a step in which nothing is left
 *        ^                               |
 *        +-- a parent has logged more ---+
 *
 *   invariants   nobody but this object uses the heirs before its last step
 *                after that step their snapshots have all that the parents have logged
 *                each step leaves less to do than the one before, whatever the parents log
 */
import { filterArchive } from '../archive/archive.js'
import { entriesBelow } from '../cursor.js'
import { cutBlock } from '../blocks/block.js'
import { type FoldedShard, ShardFold } from '../blocks/fold.js'
import { LogError } from '../errors.js'
import type { Floor } from '../garbage/floor.js'
import type { Shard } from '../shard.js'
import { finish } from '../steps.js'
import type { Route } from '../topology/generations.js'
import type { Topology } from '../topology/topology.js'
import { isOfShard, partedRuns } from './parting.js'
import { shiftedFloor } from './shifting.js'

interface Heir {
  readonly found: Shard
  readonly blocks: Uint8Array[]
  fold?: ShardFold
  /** Null while the blocks lack something of the heir. */
  snapshot: Uint8Array | null
}

export interface Bequest {
  readonly parent: Shard
  /** The ways on which it gives something. */
  readonly routes: readonly Route[]
}

interface Copying extends Bequest {
  readonly copied: Map<number, number>
  readonly floor: Floor
  /** The dots that the last step has left to be copied. */
  left: number
}

export class ShardSplit {
  readonly #parents: readonly Copying[]
  readonly #heirs: ReadonlyMap<number, Heir>
  readonly #history: string
  #hasFloors = false

  /**
   * @param heirs empty shards, one at the end of each way
   * @param isFolded whether a store needs them
   * @throws StoreError if the tombstone pages of a parent cannot be read now. The parent stays
   */
  constructor (
    bequests: readonly Bequest[],
    heirs: readonly Shard[],
    private readonly topology: Topology,
    private readonly isFolded: boolean
  ) {
    for (const { parent } of bequests) finish(parent.loadingArchive())
    this.#parents = bequests.map(it => ({
      ...it,
      copied: new Map(),
      floor: it.parent.floor,
      left: Infinity
    }))
    this.#heirs = new Map(heirs.map(found => [found.shard, { found, blocks: [], snapshot: null }]))
    this.#history = topology.history
  }

  /** Else it has to begin anew: a copied entry may be one that a dropped tombstone hid. */
  isValidFor (bequests: readonly Bequest[]): boolean {
    return this.topology.history === this.#history && bequests.length === this.#parents.length &&
      this.#parents.every(({ parent, floor }, i) =>
        parent === bequests[i]?.parent && parent.floor === floor
      )
  }

  /** After the last step, each with what its store needs, where it has one. */
  get heirs (): Array<readonly [found: Shard, folded: FoldedShard | null]> {
    return [...this.#heirs.values()].map(({ found, blocks, snapshot }) => [
      found,
      snapshot && { snapshot, blocks }
    ])
  }

  /** @returns whether it was the last. */
  step (): boolean {
    let blocks = 0
    for (const it of this.#parents) {
      blocks += this.#catchUp(it)
      if (it.left > 0) return false
    }
    for (const { routes, floor } of this.#hasFloors ? [] : this.#parents) {
      for (const [heir, shift] of routes) {
        const archive = filterArchive(
          floor.archive,
          (table, row) => isOfShard(table, row, heir, this.topology)
        )
        this.#heirs.get(heir)?.found.restoreFloor({ ...shiftedFloor(floor, shift), archive })
      }
    }
    this.#hasFloors = true
    if (!this.isFolded) return true
    const heirs = [...this.#heirs.values()]
    for (const heir of heirs) {
      heir.fold ??= new ShardFold(heir.found, heir.found.limits)
      for (let left = blocks; left > 0 && heir.snapshot === null; left--) {
        const { block, snapshot } = heir.fold.step()
        heir.blocks.push(block)
        heir.snapshot = snapshot
      }
    }
    return heirs.every(({ snapshot }) => snapshot !== null)
  }

  /** Copies as much as was logged since the last step, and a block more. @returns how many */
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
    for (const [i, part] of partedRuns(runs, shard, routes, this.topology).entries()) {
      const heir = this.#heirs.get((routes[i] as Route)[0]) as Heir
      const result = heir.found.merge(part, true)
      if (result.outcome === 'gap' || result.outcome === 'refused') {
        throw new LogError(`shard ${shard} could not be copied to its new shards`, result)
      }
      heir.snapshot = null
    }
    for (const run of runs) copied.set(run.incarnation, run.clock + run.length)
  }
}
