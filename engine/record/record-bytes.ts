/** The size of a whole record, measured as in bytesOfEntry. */
import { wideRecordOf } from './crowds.js'
import { bytesOfEntry } from './entry-size.js'
import type { Entry } from './entry.js'

/** An upper bound. For a wide record it needs no scan, but may be far too high. */
export function mostBytesOfRecord (head: Entry): number {
  const wideRecord = wideRecordOf(head)
  if (wideRecord !== undefined) return wideRecord.mostBytes
  let bytes = 0
  for (let entry: Entry | null = head; entry !== null; entry = entry.next) {
    bytes += bytesOfEntry(entry)
  }
  return bytes
}

/** Always false for a record with a single entry. */
export function isLargerThan (head: Entry, bytes: number): boolean {
  return head.next !== null && mostBytesOfRecord(head) > bytes &&
    (wideRecordOf(head)?.countBytes() ?? Infinity) > bytes
}
