/** Planted bugs of splits and merges (SPEC R60 to R67). */
import { Positions } from '../../pubsub/consumer-state/positions.js'
import { ShardLineage } from '../../storage/residency/lineage.js'
import { CommittedCursors } from '../../storage/committed-cursors.js'
import { Materializer } from '../../storage/splitting/births.js'
import { patch, type Undo } from '../patch.js'
import { FIRST_MERGE_SEED, FIRST_SPLIT_SEED } from '../plan/split-worlds.js'
import { undoAll, type Mutant } from './mutant.js'
import { Generations, type Route } from '../../engine/topology/generations.js'

function runThenUndo<T> (undo: Undo, work: () => T): T {
  try {
    return work()
  } finally {
    undo()
  }
}

export const SPLIT_MUTANTS: readonly Mutant[] = [
  {
    name: 'straggler-write-lost',
    breaks: 'the delta of a parent is confirmed and dropped where that parent is split already',
    seeds: 40,
    from: FIRST_SPLIT_SEED,
    plant: () => patch(Materializer.prototype, 'mergeLate', () => () => ({ outcome: 'known' }))
  },
  {
    name: 'parent-cursor-for-one-child',
    breaks: 'the committed cursor of a parent is given to its first child only',
    seeds: 40,
    from: FIRST_SPLIT_SEED,
    plant: () =>
      patch(
        CommittedCursors.prototype,
        'bequeath',
        original =>
          function (this: CommittedCursors, parent: number): number {
            const undo = patch(
              Generations.prototype,
              'childrenOf',
              childrenOf =>
                function (this: Generations, shard: number): Route[] {
                  return childrenOf.call(this, shard).slice(0, 1)
                }
            )
            return runThenUndo(undo, () => original.call(this, parent))
          }
      )
  },
  {
    name: 'position-for-one-child',
    breaks: 'a running consumer goes on in the first child of each parent only',
    seeds: 40,
    from: FIRST_SPLIT_SEED,
    plant: () =>
      patch(
        Positions.prototype,
        'markDirty',
        original =>
          function (this: Positions, shard: number): void {
            const [parent] = this.topology.ancestorsOf(shard)
            if (parent === undefined || this.topology.childrenOf(parent)[0] === shard) {
              original.call(this, shard)
            }
          }
      )
  },
  {
    name: 'future-believed-early',
    breaks: 'a node that has heard of a split takes the children for made, before they are',
    seeds: 40,
    from: FIRST_SPLIT_SEED,
    plant: () => patch(ShardLineage.prototype, 'at', () => () => undefined)
  },
  {
    name: 'siblings-share-dots',
    breaks: 'a merge takes the dots of both siblings as they are',
    seeds: 40,
    from: FIRST_MERGE_SEED,
    plant: () => {
      const unshifted = (original: (this: Generations, shard: number) => Route[]) =>
        function (this: Generations, shard: number): Route[] {
          return original.call(this, shard).map(([it]) => [it, 0])
        }
      return undoAll(
        patch(Generations.prototype, 'childrenOf', unshifted),
        patch(Generations.prototype, 'parentsOf', unshifted),
        patch(Generations.prototype, 'shiftOf', () => () => 0)
      )
    }
  }
]
