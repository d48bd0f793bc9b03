/**
 * The size limit of a record (SPEC B7). A record is read as a whole, so one that fits into no
 * message could not be read, and would block consumers from the remainder of its shard. The replica
 * that accepts a write checks the limit. A merge never does.
 */
import { LimitError } from '../errors.js'
import { wideRecordOf, WIDE_RECORD_SIZE } from '../record/crowds.js'
import { bytesOfFieldStates, bytesOfRow, bytesOfFieldChange } from '../record/entry-size.js'
import type { Entry } from '../record/entry.js'
import { mostBytesOfRecord } from '../record/record-bytes.js'
import { statesOfField, statesMetBy, fieldStatesOf, entriesTouchedBy } from '../record/record.js'
import { filterRow } from '../row/row.js'
import type { ShardState } from '../shard-state.js'
import { isClearing, type Write } from './write.js'

/** @throws LimitError if the write would grow its record beyond the limit */
export function assertRecordFits ({ index, limits }: ShardState, write: Write): void {
  const head = index.get(write.key)
  // Two entries are far below the bound.
  if (head === undefined || head.next === null || isClearing(write)) return
  const added = addedBy(write)
  const wideRecord = wideRecordOf(head)
  // A record that is not wide has few entries, each of a bounded size. Field names count twice in
  // that size.
  const isFew = wideRecord === undefined
  if (isFew && WIDE_RECORD_SIZE * limits.maxEntryBytes * 2 + added <= limits.maxRecordBytes) return
  const most = mostBytesOfRecord(head)
  if (most + added <= limits.maxRecordBytes) return
  const growth = added - ineffectiveBytesOf(write, head) - freedBy(write, head)
  if (growth <= 0 || (wideRecord?.countBytes() ?? most) + growth <= limits.maxRecordBytes) return
  throw new LimitError(
    `record ${JSON.stringify(write.key)} would have more than ${limits.maxRecordBytes} bytes; ` +
      'unset some of its fields, or spread them over several keys'
  )
}

function addedBy ({ row, operations }: Write): number {
  if (operations === undefined) return bytesOfRow(row)
  return operations.reduce((sum, each) => each.kind === 'remove' ? sum : sum + bytesOfFieldChange(each), 0)
}

/** A raised entry counts as beaten, because it may belong to an earlier event (late-writes.ts). */
function isBeaten (entry: Entry, { version, stamp }: Write): boolean {
  return entry.isOlderThan(version, stamp) || (entry.extra?.late ?? 0) > 0
}

/**
 * The bytes of the write that will have no effect: fields that lose, and outdated unsets of
 * counters, sets and the like.
 */
function ineffectiveBytesOf (write: Write, head: Entry): number {
  const { row } = write
  const names = new Set<string>()
  for (const entry of entriesTouchedBy(head, row.shape, false)) {
    if (isBeaten(entry, write)) continue
    for (const name of entry.shape.names) names.add(name)
    for (const { field } of fieldStatesOf(entry)) if (!row.shape.sets(field)) names.add(field)
  }
  const ineffective = filterRow(row, name => names.has(name))
  return ineffective.shape.names.length === 0 ? 0 : bytesOfRow(ineffective)
}

/** The bytes of everything that the write replaces. */
function freedBy (write: Write, head: Entry): number {
  const { row: { shape }, operations } = write
  let bytes = 0
  for (const operation of operations ?? []) {
    const { field, kind } = operation
    if (kind === 'edit') continue // An edit replaces nothing.
    // A reader gets one number, however many operations the field has.
    const before = kind === 'increment' || kind === 'max' || kind === 'min'
      ? statesOfField(head, field).slice(0, 1)
      : statesMetBy(head, operation)
    // An operation may lose, so it is credited with no more than its own size.
    const met = before.reduce(
      (sum, fieldState) => Math.max(sum, bytesOfFieldChange(fieldState)),
      0
    )
    if (operation.kind !== 'remove') bytes += Math.min(met, bytesOfFieldChange(operation))
  }
  for (const entry of operations === undefined ? entriesTouchedBy(head, shape, false) : []) {
    if (!isBeaten(entry, write)) continue
    if (shape.meets(entry.shape)) bytes += bytesOfRow(filterRow(entry.row, name => shape.has(name)))
    else bytes += bytesOfFieldStates(fieldStatesOf(entry).filter(({ field }) => shape.has(field)))
  }
  return bytes
}
