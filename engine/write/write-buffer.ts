/**
 * The write buffer, and the checks that a write passes on its way in. A write is added to the index
 * at once, and stays pending until the next flush appends it to the log (flush.ts).
 *
 * An ordinary put is merged straight into its packed record. Other writes to registers, including
 * late events, go through registers.ts. Operations on counters, sets and the like go through
 * operations.ts.
 *
 * The buffer is the index itself, so a buffered write is readable at once. An entry that is
 * superseded before the flush is never logged, so a hot key costs only one entry. At most
 * limits.maxPendingEntries entries are pending.
 */
import { detachedText } from '../base/bytes.js'
import { VERSION_UNITS_PER_MS } from '../base/hlc.js'
import { EventTooOldError, LimitError } from '../errors.js'
import { isAggregate, spanAround } from '../fields/aggregates.js'
import { isEndedBy, nextExpiryIn, type Operation } from '../fields/registry.js'
import { isLaterCall, restampBoundOf } from '../fields/set.js'
import { bytesOfFieldChange, bytesOfFieldStates, bytesOfRow, type Entry,
  type Extra } from '../record/entry.js'
import { mostBytesOfRecord, versionOf } from '../record/reading.js'
import { entriesTouchedBy, fieldStatesOf, fieldsWithStates, statesMetBy,
  statesOfField } from '../record/record.js'
import { WIDE_RECORD_SIZE, wideRecordOf } from '../record/wide-record.js'
import { filterRow } from '../row/row.js'
import type { ShardState } from '../shard-state.js'
import { isPurged, lastDropped, lastPurged, purgedTimestampOf, purgedVersionOf,
  type Horizon } from '../tombstones/horizon.js'
import { isTombstone, removesSequenced } from '../tombstones/purge-rules.js'
import { flush } from './flush.js'
import { bufferInChunks, bufferOperations, endsOperation, isEventOperation,
  latestFieldClear } from './operations.js'
import { assertNotForgotten, assertRegisters, bufferFields, bufferLate, entryOfWrite,
  isLateWrite } from './registers.js'
import { hasNoEventTime, isClearing, unsetting, type Write } from './write.js'

/**
 * Buffers one write.
 * @param keepLoser log the write even if it loses to an existing one, so that replicas can confirm
 *   it
 * @returns false if the write changed nothing, because it was older than the record or a retry
 * @throws KindError, LimitError, EventTooOldError (nothing changed)
 */
function bufferWrite (state: ShardState, write: Write, keepLoser = false): boolean {
  const { pending } = state
  const changed = write.operations !== undefined
    ? bufferOperations(state, write, write.operations, keepLoser)
    : write.late === undefined && isLateWrite(state, write)
    ? bufferLate(state, write, keepLoser)
    : bufferFields(state, write, keepLoser)
  if (pending.needsFlush()) flush(state)
  // Prefer the record's own key. The write's key may be a slice that keeps a long string alive.
  state.onRecord?.(state.index.get(write.key)?.key ?? write.key)
  return changed
}

/** Whether the write is newer than every purged tombstone. */
function isAboveHorizon ({ horizon }: ShardState, { version }: Pick<Write, 'version'>): boolean {
  return version > horizon.newest && version > horizon.forgotten
}

/**
 * The fast path: buffers an ordinary put without unpacking its record.
 * @returns false if the write needs the general path
 */
function bufferPacked (state: ShardState, write: Write): boolean {
  if (write.operations !== undefined || !isAboveHorizon(state, write)) return false
  if (!state.admitPacked(entryOfWrite(write, write.row, write.clears === true))) return false
  if (state.pending.needsFlush()) flush(state)
  state.onRecord?.(write.hasOwnKey === true ? write.key : detachedText(write.key))
  return true
}

/*
 * The size limit of a record (SPEC B7). A record is read as a whole, so one that fits into no
 * message could not be read, and would block consumers from the remainder of its shard. The replica
 * that accepts a write checks the limit. A merge never does.
 */

/** @throws LimitError if the write would grow its record beyond the limit */
function assertRecordFits ({ index, limits }: ShardState, write: Write): void {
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
  return operations.reduce(
    (sum, each) => each.kind === 'remove' ? sum : sum + bytesOfFieldChange(each),
    0
  )
}

/** A raised entry counts as beaten, because it may belong to an earlier event (registers.ts). */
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

/**
 * Checks a caller's write, and buffers it.
 * @returns false if the write changed nothing
 * @throws KindError, LimitError, EventTooOldError (nothing changed)
 */
export function applyWrite (state: ShardState, write: Write, keepLoser: boolean): boolean {
  if (bufferPacked(state, write)) return true
  assertRecordFits(state, write)
  if (write.operations !== undefined) return bufferWrite(state, write, keepLoser)
  if (!hasNoEventTime(write)) assertOutsideSpans(state, write)
  assertNotForgotten(state, write)
  // A late write is applied in parts, so check it first. A refused write must change nothing.
  if (isLateWrite(state, write) && !isClearing(write)) {
    assertRegisters(state, write.key, write.row.shape)
  }
  return bufferWrite(state, write, keepLoser)
}

/** @throws EventTooOldError if the write could end only a part of compacted operations */
function assertOutsideSpans ({ index }: ShardState, write: Write): void {
  const { key, version, row: { shape } } = write
  const head = index.get(key)
  if (head === undefined || head.isPlain || write.takesForgotten === true) return
  const clears = isClearing(write)
  for (const entry of entriesTouchedBy(head, shape, clears)) {
    for (const fieldState of fieldStatesOf(entry)) {
      const isEnded = clears || (shape.has(fieldState.field) && !shape.sets(fieldState.field))
      const span = isEnded && isAggregate(fieldState) ? spanAround(fieldState, version) : undefined
      if (span === undefined) continue
      throw new EventTooOldError(key, fieldState.field, version / VERSION_UNITS_PER_MS, {
        fromMs: span.first / VERSION_UNITS_PER_MS,
        toMs: span.last / VERSION_UNITS_PER_MS
      })
    }
  }
}

/*
 * Stale timestamps. A write that is timestamped by its writer's clock (`hasNoEventTime`) would lose
 * some of its effect if something newer arrived first. The replica therefore rejects it, and the
 * writer restamps it. A duplicate may arrive after the writer has given up. It is not restamped,
 * and so is never applied (SPEC E9).
 */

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
  const kept = touched.map(fieldState =>
    isAggregate(fieldState) ? fieldState.last : fieldState.epoch
  )
    .filter(date => date >= version)
  return Math.max(
    0,
    ...kept,
    ...touched.length > 0 && entry.version > version ? [entry.version] : []
  )
}

/*
 * Writes that a shard makes itself, to unset fields that have expired or that a purged tombstone
 * would have hidden. They are ordinary writes, so every replica and consumer sees them.
 */

/** The next write time. It is capped because a faulty peer may send the largest possible one. */
function rightAfter (stamp: number): number {
  return Math.min(stamp + 1, Number.MAX_SAFE_INTEGER)
}

/**
 * Unsets expired fields, so that consumers see the change. Reads omit them on time regardless.
 *
 * Every replica that does this makes the same write. It is ordered right after the entry and before
 * anything later, including an event of equal time, because each event reserves two write times
 * (write-dispatcher.ts). Only the expiry time shows how old the tombstone is. A counter instead
 * gets a field state that ends its increments.
 * @returns how many entries it unset, at most limits.maxExpiredPerSweep
 */
export function unsetExpired (state: ShardState): number {
  if (!state.hasExpiring) return 0
  flush(state)
  // Build all writes before buffering the first, because buffering may flush, and a flush changes
  // entries.
  const now = state.now()
  const due = state.log.expired(now, state.limits.maxExpiredPerSweep)
  const unsets = due.filter(({ hasFieldStates }) => !hasFieldStates).map(unsetOf)
  const counters = [
    ...Map.groupBy(due.filter(({ hasFieldStates }) => hasFieldStates), ({ key }) => key)
  ]
    .map(([key, entries]) => {
      const expired = entries.flatMap(fieldStatesOf).filter(fieldState =>
        nextExpiryIn([fieldState]) <= now
      )
      return { key, fields: new Set(expired.map(({ field }) => field)) }
    })
  for (const unset of unsets) bufferWrite(state, unset)
  for (const { key, fields } of counters) {
    const head = state.index.get(key)
    if (head === undefined) continue
    const fieldStates = Array.from(
      fields,
      field => ({ kind: 'expiry', field, epoch: now } as const)
    )
    bufferInChunks(state, { key, version: versionOf(head), stamp: now }, fieldStates, false)
    if (state.pending.needsFlush()) flush(state)
    state.onRecord?.(key)
  }
  return due.length
}

function unsetOf ({ key, version, stamp, shape, extra }: Entry): Write {
  const { expires, late, written } = extra as Extra
  const unset = { key, version, stamp: rightAfter(stamp), row: unsetting(shape.names), expires }
  return { ...unset, ...late > 0 && { late }, ...written !== undefined && { written } }
}

/** Whether the entry would need an unset if a purged tombstone turns out to cover it. */
export function mayNeedUnset (entry: Entry): boolean {
  return entry.live && (!isTombstone(entry) || removesSequenced(entry))
}

/**
 * Unsets the fields of an entry that have a compacted tombstone in `horizon`, as the purged
 * tombstones would have done. The sender of the entry had not seen these tombstones, and other
 * replicas may still have the entry.
 * @param spared fields whose compacted tombstone really belongs to another name
 */
export function reapplyPurged (
  state: ShardState,
  entry: Entry,
  horizon: Horizon,
  spared: ReadonlySet<string> = new Set()
): void {
  const { key, version, stamp } = entry
  const ended = entry.shape.names.filter(name => isPurged(horizon, entry, name))
  const withStates = fieldsWithStates(entry).filter(field => {
    const purgedVersion = spared.has(field) ? -1 : purgedVersionOf(horizon, key, field)
    return fieldStatesOf(entry).some(fieldState =>
      fieldState.field === field && isEndedBy(fieldState, purgedVersion)
    )
  })
  for (const name of [...ended, ...withStates]) {
    const { version: purgedVersion, stamp: written } = purgedTimestampOf(horizon, key, name)
    const row = unsetting([name])
    // Unset just above the entry, because a value with the tombstone's version may have been
    // written after the tombstone.
    const date = withStates.includes(name)
      ? { version: purgedVersion, stamp: Math.min(purgedVersion, written) }
      : { version: Math.max(version, purgedVersion - 1), stamp: rightAfter(stamp) }
    bufferWrite(state, { key, ...date, row })
  }
}
