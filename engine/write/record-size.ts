/**
 * The bound of a record (SPEC B7). A record is read in one piece, so one that no message holds
 * could not be read, and would keep consumers from the rest of its shard. The holder that takes a
 * write checks it; a merge refuses nothing.
 */
import { LimitError } from '../errors.js'
import { bytesOfEntry, bytesOfUse } from '../record/entry-size.js'
import { crowdOf } from '../record/crowds.js'
import type { Entry } from '../record/entry.js'
import { plainEntriesOf } from '../record/record.js'
import { keepOf, sizeOfRow } from '../row/row.js'
import type { ShardState } from '../shard-state.js'
import { isClearing, type Write } from './write.js'

/** @throws LimitError when the write would make its record larger, and too large */
export function assertRecordHasRoom ({ index, limits }: ShardState, write: Write): void {
  const head = index.get(write.key)
  // Two entries are far below the bound.
  if (head === undefined || head.next === null || isClearing(write)) return
  const added = addedBy(write)
  const room = limits.maxRecordBytes - added
  if (added === 0 || bytesOfRecord(head, room) <= room) return
  const freed = freedBy(write, head)
  if (freed >= added || bytesOfRecord(head, room + freed) <= room + freed) return
  throw new LimitError(
    `record ${JSON.stringify(write.key)} would have more than ${limits.maxRecordBytes} bytes; ` +
      'unset some of its fields, or spread them over several keys'
  )
}

/** @param enough a smaller figure may be more than the record has */
function bytesOfRecord (head: Entry, enough: number): number {
  const crowd = crowdOf(head)
  if (crowd !== undefined) return crowd.bytes(enough)
  let bytes = 0
  for (let entry: Entry | null = head; entry !== null; entry = entry.next) {
    bytes += bytesOfEntry(entry)
  }
  return bytes
}

function addedBy ({ row, operations }: Write): number {
  if (operations === undefined) return row.shape.set === 0 ? 0 : sizeOfRow(row)
  return operations.reduce((sum, operation) => sum + bytesOfUse(operation), 0)
}

/** The bytes of the registers that the write names. */
function freedBy ({ row: { shape } }: Write, head: Entry): number {
  let bytes = 0
  for (const entry of plainEntriesOf(head)) {
    if (shape.meets(entry.shape)) bytes += sizeOfRow(keepOf(entry.row, name => shape.has(name)))
  }
  return bytes
}
