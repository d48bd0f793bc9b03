/**
 * The table `quarantine` holds damaged blobs, and intact ones that cannot be merged without them.
 * These may be the only copy of their records (SPEC S11), so a store never trims a blob that it has
 * quarantined since it was opened. Nor do such blobs count toward the limit on older ones, because
 * they may be thousands of outdated blocks of one shard.
 */
import { isCount } from '../../../engine/checks/decoded-values.js'
import { isBytes } from '../../../engine/checks/plain.js'
import type { Limits } from '../../../engine/limits.js'
import { ANY_SHARD, DAMAGED, type QuarantinedBlob, type QuarantinePage } from '../../store.js'
import { decompress } from '../blocks/compression.js'
import type { QuarantineRow, Statements } from '../sqlite-file.js'
import { blobChecksum, blockChecksum, settingChecksum } from '../stored-blobs.js'

/** Runs a transaction that moves blobs into the quarantine. */
export type Quarantining = (work: () => void) => void

/** For each open file, the id of the last blob that was quarantined before the store was opened. */
const lastOfEarlier = new WeakMap<Statements, number>()

/** Carries that id over to a file that was rebuilt while the store was open. */
export function inheritQuarantine (from: Statements, to: Statements): void {
  const earlier = lastOfEarlier.get(from)
  if (earlier !== undefined) lastOfEarlier.set(to, earlier)
}

export function quarantining (sql: Statements, { maxQuarantinedBlobs }: Limits): Quarantining {
  return work =>
    sql.atomically(() => {
      const earlier = lastOfEarlier.get(sql) ?? sql.lastQuarantined.get() ?? 0
      lastOfEarlier.set(sql, earlier)
      work()
      sql.trimQuarantine.run(earlier - maxQuarantinedBlobs)
    })
}

/** Adds a shard to the setting DAMAGED. Call it in the transaction that removes the evidence. */
export function markDamaged (sql: Statements, shard: number | typeof ANY_SHARD): void {
  const marked = new Set(sql.getMeta.get(DAMAGED)?.value.split(',')).add(String(shard))
  marked.delete('')
  const text = marked.has(ANY_SHARD) ? ANY_SHARD : [...marked].join()
  sql.setMeta.run(DAMAGED, text, settingChecksum(DAMAGED, text))
}

/**
 * Implements Store.quarantined, and throws the driver's errors. A page is about the size of a
 * commit.
 */
export function readQuarantine (sql: Statements, after: number, limits: Limits): QuarantinePage {
  const blobs: QuarantinedBlob[] = []
  let bytes = 0
  for (const row of sql.quarantined.iterate(after)) {
    const blob = blobOf(row)
    if (blob === undefined) continue
    blobs.push(blob)
    if (blob.kind !== 'snapshot') bytes += blob.bytes.length
    const isFull = bytes >= limits.maxCommitBytes || blobs.length >= limits.maxCommitBlobs
    if (isFull && row.id > after) return { blobs, next: row.id } // an id may be corrupt
  }
  return { blobs, next: null }
}

function blobOf ({ kind, shard, seq, data, checksum }: QuarantineRow): QuarantinedBlob | undefined {
  if (!isCount(shard)) return undefined
  if (kind === 'snapshot') return { shard, kind }
  if (!isCount(seq) || !isBytes(data)) return undefined
  if (kind === 'block' && checksum === blockChecksum(data, shard, seq)) {
    const bytes = decompress(data)
    return bytes && { shard, kind, bytes }
  }
  return kind === 'delta' && checksum === blobChecksum(data, shard, seq)
    ? { shard, kind, bytes: data }
    : undefined
}
