/**
 * The stored size of a shard follows its live records, not the number of writes (SPEC S3). A shard
 * has a snapshot, a delta log that is bounded by the size of that snapshot or by a minimum, and the
 * last flush. The snapshot must not be bloated either. No commit may be in flight during this
 * check.
 */
import type { Limits } from '../../engine/limits.js'
import { Shard } from '../../engine/shard.js'
import { decodeBlock } from '../../engine/blocks/block.js'
import { compactWhole, type CompactedShard } from '../../engine/blocks/fold.js'
import { decodeSnapshot, firstLateBlock, horizonWithBlocks,
  isPage } from '../../engine/blocks/snapshot.js'
import { sameVector } from '../../engine/base/state-vector.js'
import { onlyIfResident } from '../../storage/residency/residency.js'
import type { NodeMachine } from '../world/node-machine.js'
import { SpillingShardSet } from '../../storage/spilling-shard-set.js'
import { Violation } from '../violation.js'

/** A compaction sends no messages, so a quiet cluster may still be compacting. */
export function isStoring ({ inside }: NodeMachine): boolean {
  return [...inside?.replicas.values() ?? []].some(({ replicator, unstoredBytes }) =>
    replicator.shards.isCompacting || unstoredBytes > 0
  )
}

/** The journal of a broken transfer delays compaction for intervals.brokenTransferMs (SPEC R31). */
export function hasOpenJournal ({ inside }: NodeMachine): boolean {
  return [...inside?.replicas.values() ?? []].some(({ replicator: { shards } }) =>
    [...shards.topology.allGroups()].flatMap(group => shards.topology.shardsOf(group))
      .some(shard => shards.journals.isOpen(shard))
  )
}

export function checkStores (machines: readonly NodeMachine[], cache: string): void {
  for (const machine of machines) {
    const { limits } = machine.world
    const replicator = machine.inside?.replicas.get(cache)?.replicator
    if (replicator === undefined) continue
    for (const { shard, snapshot, blocks, deltas, cursors } of machine.disk(cache).held()) {
      const where = `${machine.name}: shard ${shard} of ${cache}`
      const empty = snapshot === undefined && deltas.length === 0 && cursors === 0
      const { topology, held } = replicator
      if (!empty && (topology.isParent(shard) || !held.has(topology.groupOf(shard)))) {
        throw new Violation(
          'a store follows the live records',
          `${where} was given up and is still on disk`
        )
      }
      const beforeLast = deltas.slice(0, -1).reduce((sum, { length }) => sum + length, 0)
      const deltaBytes = beforeLast + (deltas.at(-1)?.length ?? 0)
      const bytes = snapshot === undefined ? 0 : sizeOf({ snapshot, blocks })
      const found = onlyIfResident(replicator.shards.at(shard))
      const isGrowing = found !== undefined && found.loggedEntries <= found.liveEntries * 1.125 &&
        deltaBytes >= deltas.length * 1024
      const allowed = isGrowing
        ? Math.max(limits.minGrowingTailBytes, bytes * 3)
        : Math.max(limits.minStoredDeltaBytes, bytes < 32 * 1024 ? bytes : bytes * 1.25)
      const most = Math.max(limits.maxStoredDeltas, Math.floor(bytes / 256))
      if (beforeLast > allowed || deltas.length > most) {
        throw new Violation(
          'a store follows the live records',
          `${where} has ${deltas.length} deltas of ${deltaBytes} bytes behind a snapshot of ` +
            `${bytes}; ${most} of ${allowed} are allowed`
        )
      }
      if (snapshot !== undefined) {
        checkSnapshot(
          where,
          { snapshot, blocks },
          limits,
          replicator.shards instanceof SpillingShardSet
        )
      }
    }
  }
}

function sizeOf ({ snapshot, blocks }: CompactedShard): number {
  return blocks.reduce((sum, { length }) => sum + length, snapshot.length)
}

/**
 * Builds a new shard from the blocks of a compaction. Returns null if they do not match their
 * snapshot.
 * @param mayBeCold whether the shard may have been compacted while cold, in which case the entries
 *   of late blocks are counted as new (SPEC S24)
 */
export function shardOfCompaction (
  folded: CompactedShard,
  limits: Limits,
  now = 0,
  mayBeCold = false
): Shard | null {
  const noListeners = { onDelta: () => {}, onEvent: () => {} }
  const shard = new Shard({
    limits,
    shard: 0,
    incarnation: 2 ** 32 - 1,
    now: () => now,
    ...noListeners
  })
  const snapshot = decodeSnapshot(folded.snapshot, limits)
  if (snapshot === null) return null
  for (const [index, block] of folded.blocks.entries()) {
    if (isPage(snapshot, index)) continue
    if (shard.merge(decodeBlock(block).update, true).outcome === 'refused') return null
  }
  shard.restoreHorizon(horizonWithBlocks(snapshot, folded.blocks))
  const { facts, checksums } = snapshot
  const areBounds = mayBeCold && !facts.isExact && checksums.length > firstLateBlock(snapshot)
  const surpluses = [facts.liveEntries - shard.liveEntries, facts.keys - shard.index.size]
  const isSame = sameVector(shard.stateVector, snapshot.stateVector) &&
    surpluses.every(surplus => areBounds ? surplus >= 0 : surplus === 0)
  return isSame ? shard : null
}

/** Compares the size of a snapshot with that of a rewritten copy, which has only live entries. */
function checkSnapshot (
  where: string,
  folded: CompactedShard,
  limits: Limits,
  mayBeCold: boolean
): void {
  const shard = shardOfCompaction(folded, limits, 0, mayBeCold)
  if (shard === null) {
    throw new Violation(
      'a store follows the live records',
      `${where} has a snapshot that cannot be read, or blocks that do not add up to it`
    )
  }
  const slim = sizeOf(compactWhole(shard, limits))
  if (sizeOf(folded) > slim * 2 + limits.minStoredDeltaBytes) {
    throw new Violation(
      'a store follows the live records',
      `${where} has a snapshot of ${sizeOf(folded)} bytes, its live records take ${slim}`
    )
  }
}
