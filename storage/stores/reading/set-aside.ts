/**
 * Quarantines the damaged blobs of a shard and the deltas after them. Left in place, those deltas
 * would be mistaken for a continuation of the intact ones. The deltas before the damage are stored
 * again with new sequence numbers.
 */
import { putSnapshot, type FileContents } from '../sqlite-contents.js'
import type { DeltaRow, Inspection } from '../stored-blobs.js'
import { markDamaged, type Quarantining } from './quarantine.js'

export function quarantineDamage (
  contents: FileContents,
  { stored, snapshotLost, deltasKept, consumerGroupsLost }: Inspection,
  deltas: readonly DeltaRow[],
  inQuarantine: Quarantining
): void {
  const { sql, live, lists } = contents
  const { shard, snapshot } = stored
  const isWhole = !snapshotLost && deltasKept === deltas.length
  const kept = isWhole || snapshotLost ? [] : stored.deltas.map(delta => ({ shard, delta }))
  const row = kept.length === 0 ? undefined : live.next(kept, [shard])
  const blocks = snapshotLost ? blocksOf(contents, shard) : []
  const plan = lists.plan({ drops: snapshotLost ? [shard] : [], blocks: [], snapshots: [] })
  const free = new Set(blocks.length === 0 ? [] : lists.deadWith(plan))
  const moved = blocks.filter(id => free.has(id)) // the shard number of a row may be corrupt
  let folded = 0
  inQuarantine(() => {
    if (!isWhole) markDamaged(sql, shard)
    if (snapshotLost) sql.keepSnapshot.run(shard)
    for (const id of moved) {
      sql.keepBlock.run(id)
      sql.dropBlock.run(id)
    }
    for (const { seq, data, checksum } of deltas.slice(deltasKept)) {
      sql.keepDelta.run(shard, seq, data, checksum)
    }
    for (const consumerGroup of consumerGroupsLost) {
      sql.keepCursor.run(shard, consumerGroup)
      sql.dropCursor.run(shard, consumerGroup)
    }
    if (!isWhole) folded = putSnapshot(contents, shard, snapshot)
    if (row !== undefined) sql.putCommit.run(row.id, row.places, row.data)
  })
  if (!isWhole) live.folded(shard, folded)
  if (row !== undefined) live.found(row)
  lists.done(plan, moved)
}

/**
 * A damaged snapshot lists no blocks, so the whole table is searched. If the snapshot's row is
 * missing, its blocks were already quarantined with it.
 */
function blocksOf ({ sql, lists }: FileContents, shard: number): readonly number[] {
  const named = lists.currentOf(shard)
  return named.length > 0 || sql.hasSnapshot.get(shard) === undefined
    ? named
    : sql.blocksOfShard.all(shard)
}
