/** Estimates how much a commit adds to SQLite's write-ahead log, to time the next checkpoint. */
import { bytesInBatch, type StoreBatch } from '../store.js'

/** The unit of limits.maxWalPages, even if the pages of the file are smaller. */
const PAGE_BYTES = 4096

/**
 * A rough upper bound. The deltas, the commit count, and each snapshot and cursor lie on a page of
 * their own, and large ones on several.
 */
export function pagesOf (batch: StoreBatch): number {
  const { snapshots, cursors } = batch
  return 2 + snapshots.length + cursors.length + Math.ceil(bytesInBatch(batch) / PAGE_BYTES)
}
