/**
 * The compacted tombstones of a shard are sent in chunks, ordered by hash. They are fetched after
 * the rest of a full resync. The archive only grows, so it then has at least the tombstones that
 * the sender had purged when it sent its last entries.
 */
import { archiveOf, EMPTY_ARCHIVE, joinArchives, rowsAfter,
  type TombstoneArchive } from '../../engine/archive/archive.js'
import { BEFORE_ALL, bytesOfTable, hashAt, readTable, ROW_BYTES,
  type TombstoneTable } from '../../engine/archive/table.js'
import { hexOf } from '../../engine/base/hash.js'
import * as v from '../../engine/checks/schema.js'
import { EnvelopeError, UnavailableError } from '../../engine/errors.js'
import { NO_HORIZON, type Horizon } from '../../engine/garbage/floor.js'
import type { Limits } from '../../engine/limits.js'
import type { ShardSet } from '../../storage/shard-set.js'
import { decodeOrRefuse } from '../sketch/round-bytes.js'

/** The last hash that the receiver has; null at the start. */
export const TombstonesAfter = v.nullable(v.pipe(v.string(), v.regex(/^[0-9a-f]{16}$/)))

export const TombstoneChunk = v.object({
  /** The incarnation of the shard. It changes if the shard was dropped or damaged. */
  incarnation: v.count,
  /** The `newest` of the shard's GC horizon. */
  newest: v.count,
  rows: v.bytes,
  isLast: v.boolean()
})
export type TombstoneChunk = v.InferOutput<typeof TombstoneChunk>

/** A full resync carries up to this many tombstones in its GC horizon. More are sent in chunks. */
export function rowsPerChunk ({ maxTombstonesPerReply, maxDiffReplyBytes }: Limits): number {
  return Math.max(1, Math.min(maxTombstonesPerReply, Math.floor(maxDiffReplyBytes / 2 / ROW_BYTES)))
}

/** @throws StoreError; whatever ShardSet.visit throws */
export function tombstoneChunk (
  shards: ShardSet,
  { shard, after }: { readonly shard: number, readonly after: string | null },
  limits: Limits,
  added: Pick<Horizon, 'archive' | 'newest'> = NO_HORIZON
): TombstoneChunk | Promise<TombstoneChunk> {
  const most = rowsPerChunk(limits)
  const since = shards.stateVector(shard)
  return shards.withShard(shard, { kind: 'above', since, most: 1, isForPeer: true }, () => {
    const horizon = shards.withRecords(shard)?.horizon ?? NO_HORIZON
    const archive = joinArchives(horizon.archive, added.archive)
    const newest = Math.max(horizon.newest, added.newest)
    const table = rowsAfter(archive, after === null ? BEFORE_ALL : BigInt(`0x${after}`), most)
    const incarnation = shards.incarnationOf(shard)
    return { incarnation, newest, rows: bytesOfTable(table), isLast: table.size < most }
  })
}

/** @throws EnvelopeError */
export function tableIn ({ rows, isLast }: TombstoneChunk): TombstoneTable {
  const table = decodeOrRefuse('a list of compacted tombstones', () => readTable(rows))
  if (isLast || table.size > 0) return table
  throw new EnvelopeError('shape', 'a list of compacted tombstones is empty, but not the last')
}

export function lastHashOf (table: TombstoneTable): string {
  return hexOf(hashAt(table, table.size - 1))
}

/**
 * Fetches all chunks.
 * @param incarnation the expected incarnation of the sender's shard. Default: that of the first
 *   reply
 * @throws whatever `ask` throws; UnavailableError if the shard was replaced meanwhile;
 *   EnvelopeError
 */
export async function fetchTombstones (
  ask: (after: string | null) => Promise<TombstoneChunk | null>,
  incarnation?: number
): Promise<TombstoneArchive> {
  let [archive, expected] = [EMPTY_ARCHIVE, incarnation]
  for (let after: string | null = null;;) {
    const chunk = await ask(after)
    if (chunk === null || chunk.incarnation !== (expected ??= chunk.incarnation)) {
      throw new UnavailableError('a shard was given up while its compacted tombstones were read')
    }
    const table = tableIn(chunk)
    archive = joinArchives(archive, archiveOf(table))
    if (chunk.isLast) return archive
    after = lastHashOf(table)
  }
}
