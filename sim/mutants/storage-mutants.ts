/**
 * Planted bugs of storage: writes are confirmed before they are on disk, shards stay on disk for
 * ever, and a node begins a new life under the id of an old one.
 */
import { EMPTY_TABLE } from '../../engine/archive/table.js'
import { TombstonePageReader } from '../../storage/tombstone-pages.js'
import type { MergeResult } from '../../engine/shard.js'
import { Persister } from '../../storage/write-behind/persister.js'
import { ShardSet } from '../../storage/shard-set.js'
import type { Loss } from '../model.js'
import { NodeMachine } from '../world/node-machine.js'
import { SimRandom } from '../random.js'
import { patch } from '../patch.js'
import { undoAll, type Mutant } from './mutant.js'

export const STORAGE_MUTANTS: readonly Mutant[] = [
  {
    name: 'tombstone-pages-lost',
    breaks: 'compacted tombstones are not found once they are on disk, so old events come back',
    from: 9,
    seeds: 40,
    plant: () => patch(TombstonePageReader.prototype, 'read', () => () => EMPTY_TABLE)
  },
  {
    name: 'acknowledged-before-durable',
    breaks: 'a write with concern durable is acknowledged before it is on disk',
    seeds: 40,
    plant: () => patch(Persister.prototype, 'synced', () => async () => {})
  },
  {
    name: 'fold-loses-tail',
    breaks: 'the first delta behind a new snapshot of a shard is not stored',
    seeds: 40,
    plant: () => {
      const folded = new WeakMap<Persister, Set<number>>()
      return undoAll(
        patch(
          Persister.prototype,
          'snapshot',
          original =>
            function (this: Persister, shard, snapshot): void {
              original.call(this, shard, snapshot)
              folded.set(this, (folded.get(this) ?? new Set()).add(shard))
            }
        ),
        patch(
          Persister.prototype,
          'delta',
          original =>
            function (this: Persister, shard, delta): void {
              if (folded.get(this)?.delete(shard) !== true) original.call(this, shard, delta)
            }
        )
      )
    }
  },
  {
    name: 'merges-never-folded',
    breaks: 'a node folds its deltas into a snapshot only when it takes a write itself',
    seeds: 40,
    plant: () => {
      let merging = false
      return undoAll(
        patch(
          ShardSet.prototype,
          'merge',
          original =>
            function (this: ShardSet, shard, update): MergeResult {
              merging = true
              try {
                return original.call(this, shard, update)
              } finally {
                merging = false
              }
            }
        ),
        patch(
          Persister.prototype,
          'wantsSnapshot',
          original =>
            function (this: Persister, shard): boolean {
              return !merging && original.call(this, shard)
            }
        )
      )
    }
  },
  {
    name: 'dropped-stays-on-disk',
    breaks: 'a placement group that is given up is forgotten in memory only',
    seeds: 40,
    plant: () => patch(Persister.prototype, 'drop', () => () => {})
  },
  {
    name: 'incarnation-reused',
    breaks:
      'a node whose disk lost its tail starts again under the incarnation id of its last life',
    seeds: 40,
    plant: () => {
      const lost = new Set<string>()
      const incarnations = new Map<string, string>()
      return undoAll(
        patch(
          NodeMachine.prototype,
          'lose',
          original =>
            function (this: NodeMachine, ...loss: Parameters<typeof original>): Loss[] {
              const losses = original.apply(this, loss)
              if (!loss[1]) return losses
              lost.add(this.name)
              // Stored data of its previous incarnation would reveal the reused id.
              for (const disk of this.disks.values()) disk.wipe()
              return losses
            }
        ),
        // A process draws its id from its own random stream, so the same stream gives the same id.
        patch(
          SimRandom.prototype,
          'fork',
          original =>
            function (this: SimRandom, name: string): SimRandom {
              const [kind, machine = ''] = name.split(' ')
              if (kind !== 'process') return original.call(this, name)
              const before = incarnations.get(machine)
              if (before !== undefined && lost.delete(machine)) return original.call(this, before)
              incarnations.set(machine, name)
              return original.call(this, name)
            }
        )
      )
    }
  }
]
