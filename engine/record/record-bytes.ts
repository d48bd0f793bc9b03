/** The size of a whole record, as entry-size.ts counts that of an entry. */
import { crowdOf } from './crowds.js'
import { bytesOfEntry } from './entry-size.js'
import type { Entry } from './entry.js'

/** The record has no more. Of a crowd it is known without a walk, and may be far too many. */
export function mostBytesOfRecord (head: Entry): number {
  const crowd = crowdOf(head)
  if (crowd !== undefined) return crowd.mostBytes
  let bytes = 0
  for (let entry: Entry | null = head; entry !== null; entry = entry.next) {
    bytes += bytesOfEntry(entry)
  }
  return bytes
}

/** Never of a record that is one entry. */
export function isLargerThan (head: Entry, bytes: number): boolean {
  return head.next !== null && mostBytesOfRecord(head) > bytes &&
    (crowdOf(head)?.countBytes() ?? Infinity) > bytes
}
