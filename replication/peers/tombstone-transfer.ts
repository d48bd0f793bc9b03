/**
 * The compacted tombstones of a shard travel in pieces, in the order of their hashes. They are
 * fetched after the rest of a full resync: the archive only grows, so it then has at least the
 * tombstones that the sender had purged when it sent its last entries.
 */
import { archiveOf, EMPTY_ARCHIVE, joinArchives, rowsAfter,
  type TombstoneArchive } from '../../engine/archive/archive.js'
import { BEFORE_ALL, bytesOfTable, hashAt, readTable, ROW_BYTES,
  type TombstoneTable } from '../../engine/archive/table.js'
import { hexOf } from '../../engine/base/hash.js'
import * as v from '../../engine/checks/schema.js'
import { EnvelopeError, UnavailableError } from '../../engine/errors.js'
import { NO_FLOOR, type Floor } from '../../engine/garbage/floor.js'
import type { Limits } from '../../engine/limits.js'
import type { ShardSet } from '../../storage/shard-set.js'
import { shaped } from '../sketch/round-bytes.js'

/** The last hash that the receiver has; null at the start. */
export const TombstonesAfter = v.nullable(v.pipe(v.string(), v.regex(/^[0-9a-f]{16}$/)))

export const TombstonePiece = v.object({
  /** Of the shard. It changes if the shard was dropped or damaged. */
  incarnation: v.count,
  /** As in its floor. */
  newest: v.count,
  rows: v.bytes,
  isLast: v.boolean()
})
export type TombstonePiece = v.InferOutput<typeof TombstonePiece>

/** A full resync carries up to so many in its floor, and more in pieces. */
export function rowsPerPiece ({ maxTombstonesPerReply, maxDiffReplyBytes }: Limits): number {
  return Math.max(1, Math.min(maxTombstonesPerReply, Math.floor(maxDiffReplyBytes / 2 / ROW_BYTES)))
}

/** @throws StoreError, and as ShardSet.visit */
export function tombstonePiece (
  shards: ShardSet,
  { shard, after }: { readonly shard: number, readonly after: string | null },
  limits: Limits,
  added: Pick<Floor, 'archive' | 'newest'> = NO_FLOOR
): TombstonePiece | Promise<TombstonePiece> {
  const most = rowsPerPiece(limits)
  const since = shards.stateVector(shard)
  return shards.visit(shard, { kind: 'above', since, most: 1, isForPeer: true }, () => {
    const floor = shards.withRecords(shard)?.floor ?? NO_FLOOR
    const archive = joinArchives(floor.archive, added.archive)
    const newest = Math.max(floor.newest, added.newest)
    const table = rowsAfter(archive, after === null ? BEFORE_ALL : BigInt(`0x${after}`), most)
    const incarnation = shards.incarnationOf(shard)
    return { incarnation, newest, rows: bytesOfTable(table), isLast: table.size < most }
  })
}

/** @throws EnvelopeError */
export function tableIn ({ rows, isLast }: TombstonePiece): TombstoneTable {
  const table = shaped('a list of compacted tombstones', () => readTable(rows))
  if (isLast || table.size > 0) return table
  throw new EnvelopeError('shape', 'a list of compacted tombstones is empty, but not the last')
}

export function lastHashOf (table: TombstoneTable): string {
  return hexOf(hashAt(table, table.size - 1))
}

/**
 * @param incarnation of the sender's shard. Default: that of its first answer
 * @throws what `ask` throws; UnavailableError if the shard was replaced meanwhile; EnvelopeError
 */
export async function fetchTombstones (
  ask: (after: string | null) => Promise<TombstonePiece | null>,
  incarnation?: number
): Promise<TombstoneArchive> {
  let [archive, expected] = [EMPTY_ARCHIVE, incarnation]
  for (let after: string | null = null;;) {
    const piece = await ask(after)
    if (piece === null || piece.incarnation !== (expected ??= piece.incarnation)) {
      throw new UnavailableError('a shard was given up while its compacted tombstones were read')
    }
    const table = tableIn(piece)
    archive = joinArchives(archive, archiveOf(table))
    if (piece.isLast) return archive
    after = lastHashOf(table)
  }
}
