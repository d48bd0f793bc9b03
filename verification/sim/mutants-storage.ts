/**
 * Planted bugs in storage, cold shards, splits and the scrub. For example, writes are confirmed
 * before they are on disk, dropped shards stay on disk, or a node restarts under an old incarnation
 * id.
 */
import { ColdCompactionSource } from '../../engine/blocks/compaction.js'
import { SnapshotReader } from '../../engine/cold/partial-shard.js'
import { metadataOfShard } from '../../engine/cold/shard-metadata.js'
import type { MergeResult } from '../../engine/shard.js'
import { finish } from '../../engine/time-slices.js'
import { EMPTY_TABLE } from '../../engine/tombstones/archive.js'
import { Generations, type Route } from '../../engine/topology/topology.js'
import { Positions } from '../../pubsub/consumer/positions.js'
import { Vote } from '../../replication/maintenance/scrub-comparison.js'
import { CommittedCursors } from '../../storage/committed-cursors.js'
import { onlyIfResident } from '../../storage/residency.js'
import { ShardSet } from '../../storage/shard-set.js'
import { ShardLineage, ShardTable } from '../../storage/shard-table.js'
import { StoredShardReads } from '../../storage/spilling/readers.js'
import { Materializer } from '../../storage/split-materializer.js'
import { TombstonePageReader } from '../../storage/tombstone-pages.js'
import { Persister } from '../../storage/write-behind.js'
import type { Loss } from './oracle-registers.js'
import { patch, undoAll, type Mutant, type Undo } from './patch.js'
import { FIRST_COLD_SEED, FIRST_MERGE_SEED, FIRST_SCRUB_SEED,
  FIRST_SPLIT_SEED } from './plan-swarm.js'
import { SimRandom } from './random.js'
import { NodeMachine } from './world-machines.js'

export const STORAGE_MUTANTS: readonly Mutant[] = [
  {
    name: 'tombstone-pages-lost',
    breaks: 'compacted tombstones are not found once they are on disk, so old events come back',
    seeds: 40,
    from: 13,
    plant: () => patch(TombstonePageReader.prototype, 'read', () => () => EMPTY_TABLE)
  },
  {
    name: 'acknowledged-before-durable',
    breaks: 'a write with concern durable is acknowledged before it is on disk',
    seeds: 40,
    plant: () => patch(Persister.prototype, 'synced', () => async () => {})
  },
  {
    name: 'compaction-loses-delta',
    breaks: 'the first delta behind a new snapshot of a shard is not stored',
    seeds: 40,
    plant: () => {
      const compacted = new WeakMap<Persister, Set<number>>()
      return undoAll(
        patch(
          Persister.prototype,
          'snapshot',
          original =>
            function (this: Persister, shard, snapshot): void {
              original.call(this, shard, snapshot)
              compacted.set(this, (compacted.get(this) ?? new Set()).add(shard))
            }
        ),
        patch(
          Persister.prototype,
          'delta',
          original =>
            function (this: Persister, shard, delta): void {
              if (compacted.get(this)?.delete(shard) !== true) original.call(this, shard, delta)
            }
        )
      )
    }
  },
  {
    name: 'merges-never-compacted',
    breaks: 'a node compacts a delta log only when it takes a write itself',
    seeds: 40,
    from: 8,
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
    breaks: 'a node whose disk lost its last commits restarts under its previous incarnation id',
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

/* Planted bugs in cold shards. Only seeds from FIRST_COLD_SEED on have cold shards. */

const PLANTED: ReadonlyArray<Omit<Mutant, 'seeds'>> = [
  {
    name: 'cold-taken-for-empty',
    breaks: 'a get finds no record in a cold shard',
    plant: () =>
      patch(
        ShardSet.prototype,
        'headOf',
        original =>
          function (this: ShardSet, shard, key) {
            return this.isSpilled(shard) ? undefined : original.call(this, shard, key)
          }
      )
  },
  {
    name: 'delta-during-read-lost',
    breaks: 'a delta that is stored while its shard is read for a compaction is left out',
    plant: () => patch(StoredShardReads.prototype, 'appended', () => () => {})
  },
  {
    name: 'spilled-unflushed',
    breaks: 'a shard is spilled without its buffered writes',
    plant: () =>
      patch(
        ShardSet.prototype,
        'write',
        original =>
          function (this: ShardSet, shard, write, keepLoser) {
            if (this.cold === undefined) return original.call(this, shard, write, keepLoser)
            const { account, context: { limits, compactions, persister } } = this.cold
            const found = onlyIfResident(this.at(shard))
            const mayLeave = found !== undefined && account.temporaryShards.has(shard) &&
              persister.unstoredBytes === 0 &&
              !compactions.isPending(shard) && persister.deltaLogs.isPlain(shard) &&
              !this.cold.coldReads.isPinned(shard)
            const row = mayLeave ? finish(metadataOfShard(found, limits)) : undefined
            original.call(this, shard, write, keepLoser)
            if (row === undefined || found?.pendingEntries !== 1) return
            this.table.spill(shard, row)
            account.remove(shard)
          }
      )
  },
  {
    name: 'row-digest-outdated',
    breaks: 'the digest of a cold shard stays as it was at the spill',
    plant: () => {
      const digests = new WeakMap<ShardTable, Map<number, string>>()
      return undoAll(
        patch(ShardTable.prototype, 'spill', original =>
          function (this: ShardTable, shard, row) {
            digests.set(
              this,
              (digests.get(this) ?? new Map<number, string>()).set(shard, this.digest(shard))
            )
            original.call(this, shard, row)
          }),
        patch(ShardTable.prototype, 'digest', original =>
          function (this: ShardTable, shard) {
            return (this.isSpilled(shard) ? digests.get(this)?.get(shard) : undefined) ??
              original.call(this, shard)
          })
      )
    }
  },
  {
    name: 'poll-shows-replaced',
    breaks: 'a poll shows the entry of a block although a delta has replaced it',
    plant: () =>
      patch(
        SnapshotReader.prototype,
        'fillPartialShard',
        original =>
          function (this: SnapshotReader, empty, selection, horizon) {
            // Under another key, no entry of the delta log masks the stored entries.
            const records = new Map(
              [...selection.records].map((
                [key, stored]
              ) => [stored.length > 0 ? `\0${key}` : key, stored])
            )
            original.call(
              this,
              empty,
              selection.until === undefined ? selection : { ...selection, records },
              horizon
            )
          }
      )
  },
  {
    name: 'cold-compaction-drops-late',
    breaks: 'the compaction of a cold shard leaves out the deltas that arrive during it',
    plant: () =>
      patch(
        ColdCompactionSource.prototype,
        'append',
        original =>
          function (this: ColdCompactionSource, fresh) {
            original.call(this, fresh.map(run => ({ ...run, entries: null })))
          }
      )
  }
]

export const COLD_MUTANTS: readonly Mutant[] = PLANTED.map(mutant => ({
  seeds: 40,
  from: FIRST_COLD_SEED,
  ...mutant
}))

/* Planted bugs of splits and merges (SPEC R60 to R67). */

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
        'passToChildren',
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
    breaks: 'after a split, a node treats the child shards as materialized before they are',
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

/* Planted bugs in the scrub. Only seeds from FIRST_SCRUB_SEED on run it. */

export const SCRUB_MUTANTS: readonly Mutant[] = [
  {
    name: 'scrub-believes-the-damaged',
    breaks: 'the scrub takes the records of the replica that stands alone',
    seeds: 10,
    from: FIRST_SCRUB_SEED + 1,
    plant: () =>
      patch(Vote.prototype, 'majority', () => ballots => {
        const alone = ballots.find(it => ballots.filter(({ sum }) => sum === it.sum).length === 1)
        return alone === undefined ? null : [alone]
      })
  }
]
