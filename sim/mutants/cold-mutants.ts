/** Planted bugs in cold shards. Only seeds from FIRST_COLD_SEED on have cold shards. */
import { patch } from '../patch.js'
import { undoAll, type Mutant } from './mutant.js'
import { FIRST_COLD_SEED } from '../plan/cold-worlds.js'
import { ColdCompactionSource } from '../../engine/cold/refold.js'
import { ShardTable } from '../../storage/residency/shard-table.js'
import { SnapshotReader } from '../../engine/cold/snapshot-reader.js'
import { SpillingShardSet } from '../../storage/spilling-shard-set.js'
import { StoredShardReads } from '../../storage/spilling/stored-shards.js'
import { finish } from '../../engine/steps.js'
import { onlyIfResident } from '../../storage/residency/residency.js'
import { metadataOfShard } from '../../engine/cold/shard-row.js'

const PLANTED: ReadonlyArray<Omit<Mutant, 'seeds'>> = [
  {
    name: 'cold-taken-for-empty',
    breaks: 'a get finds no record in a cold shard',
    plant: () =>
      patch(
        SpillingShardSet.prototype,
        'headOf',
        original =>
          function (this: SpillingShardSet, shard, key) {
            return this.isSpilled(shard) ? undefined : original.call(this, shard, key)
          }
      )
  },
  {
    name: 'tail-folded-meanwhile',
    breaks: 'a delta that goes into a tail while the shard is read for its fold is left out',
    plant: () => patch(StoredShardReads.prototype, 'appended', () => () => {})
  },
  {
    name: 'spilled-unflushed',
    breaks: 'a shard is spilled without its buffered writes',
    plant: () =>
      patch(
        SpillingShardSet.prototype,
        'write',
        original =>
          function (this: SpillingShardSet, shard, write, keepLoser) {
            const { account, context: { limits, compactions, persister } } = this.cold
            const found = onlyIfResident(this.at(shard))
            const mayLeave = found !== undefined && account.temporaryShards.has(shard) &&
              persister.unstoredBytes === 0 &&
              !compactions.isPending(shard) && persister.tails.isPlain(shard) &&
              !this.cold.coldReads.isPinned(shard)
            const row = mayLeave ? finish(metadataOfShard(found, limits)) : undefined
            original.call(this, shard, write, keepLoser)
            if (row === undefined || found?.pendingEntries !== 1) return
            this.spill(shard, row)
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
    breaks: 'a poll shows the entry of a block although the tail has replaced it',
    plant: () =>
      patch(
        SnapshotReader.prototype,
        'makeExcerpt',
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
    name: 'cold-fold-drops-late',
    breaks: 'a cold fold leaves out the entries of the deltas that come during it',
    plant: () =>
      patch(ColdCompactionSource.prototype, 'append', original =>
        function (this: ColdCompactionSource, fresh) {
          original.call(this, fresh.map(run => ({ ...run, entries: null })))
        })
  }
]

export const COLD_MUTANTS: readonly Mutant[] = PLANTED.map(mutant => ({
  seeds: 40,
  from: FIRST_COLD_SEED,
  ...mutant
}))
