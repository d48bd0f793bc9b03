/**
 * Stale timestamps. A write that is timestamped by its writer's clock (`hasNoEventTime`) would lose
 * some of its effect if something newer arrived first. The replica therefore rejects it, and the
 * writer restamps it. A duplicate may arrive after the writer has given up. It is not restamped,
 * and so is never applied (SPEC E9).
 */
import { isAggregate } from '../fields/aggregate-claims.js'
import type { Operation } from '../fields/kinds.js'
import { isLaterCall, restampBoundOf } from '../fields/set.js'
import { endsOperation, isEventOperation, latestFieldClear } from './operations.js'
import { purgedVersionOf, lastPurged, lastDropped, type Horizon } from '../garbage/floor.js'
import type { Entry } from '../record/entry.js'
import { wideRecordOf } from '../record/crowds.js'
import { statesMetBy, fieldStatesOf, entriesTouchedBy } from '../record/record.js'
import type { ShardState } from '../shard-state.js'
import { isAboveHorizon } from './write-buffer.js'
import { isClearing, type Write } from './write.js'

/**
 * Finds an entry or a purged tombstone to which the write would lose some of its effect. An entry
 * that is an earlier delivery of the same write does not count.
 * @returns the version above which the write has to be restamped, or 0 if it can be applied as it
 *   is
 */
export function newerVersionThan (state: ShardState, write: Write): number {
  const { index, horizon } = state
  const { key, version, stamp, operations } = write
  const isUsual = operations === undefined && isAboveHorizon(state, write)
  if (isUsual && state.table.isLatest(key, version, stamp)) return 0
  const head = index.get(key)
  if (operations !== undefined) {
    if (operations.some(isEventOperation)) return 0
    const hidden = hiddenElsewhere(state, write)
    if (hidden > 0) return hidden
    const isNewest = version > horizon.newest && !isAnyAfter(head, version)
    return isNewest ? 0 : Math.max(
      fieldClearAbove(head, horizon, write, operations),
      purgedAbove(horizon, write),
      addsAbove(head, write)
    )
  }
  const isOnTop = head === undefined ||
    (head.next === null && !head.hasFieldStates && head.isOlderThan(version, stamp))
  const { row: { shape } } = write
  const clears = isClearing(write)
  const touches = (name: string): boolean => clears || shape.has(name)
  if (isOnTop && version > horizon.newest) return 0
  let above = 0
  for (const entry of entriesTouchedBy(head, shape, clears)) {
    if (entry.hasFieldStates) above = Math.max(above, fieldStatesAbove(entry, write, touches))
    else if (winsOver(entry, write, touches)) above = Math.max(above, entry.version)
  }
  if (version > horizon.newest) return above
  // One of the forgotten tombstones may have belonged to this record.
  if (version <= horizon.forgotten) above = Math.max(above, horizon.forgotten)
  const purgedVersions = [...clears ? [purgedVersionOf(horizon, key)] : [],
    ...shape.names.map(name => purgedVersionOf(horizon, key, name))]
  return Math.max(above, ...purgedVersions.filter(purgedVersion => purgedVersion >= version))
}

/**
 * The timestamp that a long-delayed add with an id needs, or 0. Its removal may be purged here but
 * not on other replicas, which would hide the add if it kept its timestamp (SPEC E9).
 */
function hiddenElsewhere ({ horizon, now }: ShardState, write: Write): number {
  const { key, version, entered, operations } = write
  const isAdd = operations?.some(({ kind }) => kind === 'add') === true
  if (entered === undefined || !isAdd || horizon.newest === 0 || lastPurged(horizon, key) === 0) {
    return 0
  }
  return restampBoundOf(entered.sequence, version, now())
}

/**
 * Whether the record has an entry whose version or write time is after `time`. For a wide record
 * this is assumed, because scanning all its entries costs more than checking a few closely.
 */
function isAnyAfter (head: Entry | undefined, time: number): boolean {
  if (wideRecordOf(head) !== undefined) return true
  for (let entry = head ?? null; entry !== null; entry = entry.next) {
    if (entry.version > time || entry.stamp > time) return true
  }
  return false
}

/**
 * The latest field clear that is newer than an operation of the write, and so would end it (SPEC
 * E18).
 */
function fieldClearAbove (
  head: Entry | undefined,
  horizon: Horizon,
  { key, version }: Write,
  operations: readonly Operation[]
): number {
  let latest = 0
  for (const { field } of operations) {
    const dropped = version > horizon.newest ? 0 : lastDropped(horizon, key, field)
    const reset = latestFieldClear(head, field, dropped)
    if (endsOperation(reset, version)) latest = Math.max(latest, reset)
  }
  return latest
}

/**
 * The record's latest purged tombstone, if the write has an add that is older. The add may be a
 * duplicate of one that was removed, and nothing else remembers the removal (SPEC E9). Purged
 * tombstones are so old that an add whose writer is still waiting is hardly ever older.
 */
function purgedAbove (horizon: Horizon, { key, version, operations = [] }: Write): number {
  if (!operations.some(({ kind }) => kind === 'add')) return 0
  const dropped = lastPurged(horizon, key)
  return dropped >= version ? dropped : 0
}

/**
 * The latest add that a removal of the write would cancel although the add is newer. The removal
 * may be a duplicate of one that was applied before the add was made (SPEC E9). If its writer is
 * still waiting, it restamps the removal, which then cancels the adds that it has seen.
 */
function addsAbove (head: Entry | undefined, { version, operations, entered }: Write): number {
  let latest = 0
  for (const each of operations ?? []) {
    if (each.kind !== 'remove') continue
    for (const fieldState of statesMetBy(head, each)) {
      if (
        fieldState.kind === 'add' && fieldState.epoch > version &&
        (entered === undefined || !isLaterCall(fieldState, entered))
      ) latest = Math.max(latest, fieldState.epoch)
    }
  }
  return latest
}

function winsOver (
  entry: Entry,
  write: Write,
  touches: (name: string) => boolean
): boolean {
  if (entry.isOlderThan(write.version, write.stamp) || isSameWrite(entry, write)) return false
  return entry.clears || entry.shape.names.some(touches)
}

/**
 * Whether the entry is an earlier delivery of the same write. Two processes whose clocks follow the
 * same timestamp may give their writes equal ones, so the contents are compared too. An entry that
 * has since lost a field does not match. That is harmless, because whatever won the field is newer
 * than both.
 */
function isSameWrite ({ version, stamp, clears, extra, row }: Entry, write: Write): boolean {
  return version === write.version && stamp === write.stamp && clears === isClearing(write) &&
    (extra?.expires ?? 0) === (write.expires ?? 0) && row.bytes === write.row.bytes &&
    row.shape.text === write.row.shape.text
}

/**
 * The version that a field clear has to exceed because of these field states: the epochs that it
 * would not end, and the version of their entry. A clear is thus timestamped after every operation
 * that it has seen.
 */
function fieldStatesAbove (
  entry: Entry,
  { version }: Write,
  touches: (name: string) => boolean
): number {
  const touched = fieldStatesOf(entry).filter(fieldState => touches(fieldState.field))
  const kept = touched.map(fieldState => isAggregate(fieldState) ? fieldState.last : fieldState.epoch)
    .filter(date => date >= version)
  return Math.max(
    0,
    ...kept,
    ...touched.length > 0 && entry.version > version ? [entry.version] : []
  )
}
