/**
 * The bound of a record (SPEC B7). A record is read in one piece, so one that no message holds
 * could not be read, and would keep consumers from the rest of its shard. The holder that takes a
 * write checks it; a merge refuses nothing.
 */
import { LimitError } from '../errors.js'
import { crowdOf, LEAST_OF_CROWD } from '../record/crowds.js'
import { bytesOfClaims, bytesOfRow, bytesOfUse } from '../record/entry-size.js'
import type { Entry } from '../record/entry.js'
import { mostBytesOfRecord } from '../record/record-bytes.js'
import { claimsAbout, claimsMetBy, claimsOf, entriesTouchedBy } from '../record/record.js'
import { keepOf } from '../row/row.js'
import type { ShardState } from '../shard-state.js'
import { isClearing, type Write } from './write.js'

/** @throws LimitError when the write would make its record larger, and too large */
export function assertRecordHasRoom ({ index, limits }: ShardState, write: Write): void {
  const head = index.get(write.key)
  // Two entries are far below the bound.
  if (head === undefined || head.next === null || isClearing(write)) return
  const added = addedBy(write)
  const crowd = crowdOf(head)
  // A record that is not wide has few entries, each of a bounded size in which names count twice.
  const isFew = crowd === undefined
  if (isFew && LEAST_OF_CROWD * limits.maxEntryBytes * 2 + added <= limits.maxRecordBytes) return
  const most = mostBytesOfRecord(head)
  if (most + added <= limits.maxRecordBytes) return
  const growth = added - idleIn(write, head) - freedBy(write, head)
  if (growth <= 0 || (crowd?.countBytes() ?? most) + growth <= limits.maxRecordBytes) return
  throw new LimitError(
    `record ${JSON.stringify(write.key)} would have more than ${limits.maxRecordBytes} bytes; ` +
      'unset some of its fields, or spread them over several keys'
  )
}

function addedBy ({ row, operations }: Write): number {
  if (operations === undefined) return bytesOfRow(row)
  return operations.reduce((sum, each) => each.kind === 'remove' ? sum : sum + bytesOfUse(each), 0)
}

/** An entry that was raised may be of an earlier event (late-writes.ts). */
function isBeaten (entry: Entry, { version, stamp }: Write): boolean {
  return entry.isOlderThan(version, stamp) || (entry.extra?.late ?? 0) > 0
}

/** The bytes of its fields that lose, and of old unsets of counters, sets and the like. */
function idleIn (write: Write, head: Entry): number {
  const { row } = write
  const names = new Set<string>()
  for (const entry of entriesTouchedBy(head, row.shape, false)) {
    if (isBeaten(entry, write)) continue
    for (const name of entry.shape.names) names.add(name)
    for (const { field } of claimsOf(entry)) if (!row.shape.sets(field)) names.add(field)
  }
  const idle = keepOf(row, name => names.has(name))
  return idle.shape.names.length === 0 ? 0 : bytesOfRow(idle)
}

/** The bytes of all that the write takes the place of. */
function freedBy (write: Write, head: Entry): number {
  const { row: { shape }, operations } = write
  let bytes = 0
  for (const operation of operations ?? []) {
    const { field, kind } = operation
    if (kind === 'edit') continue // it replaces nothing
    // A reader gets one number, however many operations the field has.
    const before = kind === 'increment' || kind === 'max' || kind === 'min'
      ? claimsAbout(head, field).slice(0, 1)
      : claimsMetBy(head, operation)
    // An operation may lose, so it makes no room for others.
    const met = before.reduce(
      (sum, claim) => Math.max(sum, bytesOfUse(claim)),
      0
    )
    if (operation.kind !== 'remove') bytes += Math.min(met, bytesOfUse(operation))
  }
  for (const entry of operations === undefined ? entriesTouchedBy(head, shape, false) : []) {
    if (!isBeaten(entry, write)) continue
    if (shape.meets(entry.shape)) bytes += bytesOfRow(keepOf(entry.row, name => shape.has(name)))
    else bytes += bytesOfClaims(claimsOf(entry).filter(({ field }) => shape.has(field)))
  }
  return bytes
}
