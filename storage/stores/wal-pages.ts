/** How much a commit adds to the write-ahead log of SQLite: then comes the next checkpoint. */
import { bytesInBatch, type StoreBatch } from '../store.js'

/** The unit of limits.maxWalPages, also where the pages of the file are smaller. */
const PAGE_BYTES = 4096

/**
 * At most about: the deltas, the count of commits, and each snapshot and cursor lie on a page of
 * their own, large ones on several.
 */
export function pagesOf (batch: StoreBatch): number {
  const { snapshots, cursors } = batch
  return 2 + snapshots.length + cursors.length + Math.ceil(bytesInBatch(batch) / PAGE_BYTES)
}
