/**
 * Buffers writes to registers: puts, unsets, deletes and replacements, including events that arrive
 * after a tombstone was purged.
 *
 * This is the general path, for records as objects. A write that replaces exactly one entry reuses
 * its object, which the garbage collector may already have moved to the old generation.
 */
import { VERSION_UNITS_PER_MS } from '../base/hlc.js'
import { EventTooOldError, KindError } from '../errors.js'
import { NO_FIELD_STATES } from '../fields/registry.js'
import { Entry, type Extra } from '../record/entry.js'
import { kindIn } from '../record/reading.js'
import { entriesOf, moveLast, plainEntriesOf, replacedBy } from '../record/record.js'
import { wideRecordOf } from '../record/wide-record.js'
import { filterRow, NO_ROW, type Row } from '../row/row.js'
import { NO_NAMES, type Shape } from '../row/shape.js'
import type { ShardState } from '../shard-state.js'
import { forgottenOf, hasOnlyExpired, isPurged, purgedVersionOf,
  type Horizon } from '../tombstones/horizon.js'
import { isTombstone } from '../tombstones/purge-rules.js'
import { isClearing, unsetting, type Write } from './write.js'

/**
 * Buffers a put, unset, delete or replacement.
 * @param isChecked whether `assertRegisters` was already called for the write, or it replaces
 *   fields of any kind
 * @returns whether it changed anything
 * @throws KindError (nothing changed)
 */
export function bufferFields (
  state: ShardState,
  write: Write,
  keepLoser: boolean,
  isChecked = false
): boolean {
  const { row } = write
  const clears = isClearing(write)
  const head = state.index.get(write.key)
  const old = head === undefined ? undefined : replacedBy(head, write, row.shape, clears)
  if (head !== undefined && old !== undefined) {
    if (old.incarnation !== 0) state.pending.add(old)
    state.leaving(old)
    old.become(write.version, write.stamp, row, clears, extraOf(write, row.shape))
    moveLast(state.index, head, old)
    state.became(old)
    return true
  }
  if (head !== undefined && !clears && !isChecked) assertRegisters(state, write.key, row.shape)
  const entry = entryOfWrite(write, row, clears)
  if (head !== undefined && clears && isUndecided(head, entry)) {
    state.pending.keepUndecided(entry)
    return true
  }
  state.pending.add(entry)
  state.admit(entry)
  if (keepLoser && (!entry.live || entry.shape !== row.shape)) {
    logLosingWrite(state, write, row, clears)
  }
  return entry.live
}

/** @throws KindError if a field that is to be set to a value is not a register */
export function assertRegisters (
  { index, now }: ShardState,
  key: string,
  { names, set }: Shape
): void {
  const head = index.get(key)
  if (head === undefined) return
  // A wide record has an index, so it needs no scan of its entries.
  if (wideRecordOf(head) === undefined && !entriesOf(head).some(entry => entry.hasFieldStates)) {
    return
  }
  for (const name of names.slice(0, set)) {
    const kind = kindIn(head, name, now())
    if (kind !== undefined && kind !== 'register') {
      throw new KindError(
        `field ${name} is a ${kind} and cannot be set to a value; unset it first, or use ` +
          'another field'
      )
    }
  }
}

/**
 * Whether only the dots can decide what a delete or replacement hides. That is so if the record has
 * an entry from another writer with the same version and write time.
 *
 * If two puts tie, the later dot wins the fields that both have, but a delete cannot be taken apart
 * like that. A tied entry that also clears the record is the same write, applied earlier. Field
 * states never tie with a delete, which is compared with their epochs.
 */
function isUndecided (head: Entry, { version, stamp }: Entry): boolean {
  const tied = entriesOf(head).filter(other =>
    !other.hasFieldStates && other.version === version && other.stamp === stamp
  )
  return tied.length > 0 && !tied.some(other => other.clears)
}

/**
 * Logs what replicas need in order to confirm a write that lost.
 *
 * Fields that a tombstone hides are not logged, because a replica that has purged the tombstone
 * would show them. Instead the tombstone is logged again, as a retry of itself. A replica that
 * confirms the retry thereby confirms that the write is hidden. The retry keeps the tombstone's
 * write time, because with a later one it could hide what was written after the tombstone.
 */
function logLosingWrite (
  { index, pending }: ShardState,
  write: Write,
  row: Row,
  clears: boolean
): void {
  const head = index.get(write.key)
  const tombstones = head === undefined
    ? []
    : entriesOf(head).filter(entry =>
      !entry.hasFieldStates && isTombstone(entry) && (entry.clears || !clears) &&
      !entry.isOlderThan(write.version, write.stamp)
    )
  const left = withoutHidden(row, tombstones)
  for (const tombstone of tombstones) logAgain({ pending }, tombstone)
  if (left !== null) pending.keep(entryOfWrite(write, left, clears))
}

/** Logs a tombstone again, with the same version and write time. */
export function logAgain ({ pending }: Pick<ShardState, 'pending'>, tombstone: Entry): void {
  if (tombstone.incarnation !== 0) pending.keepOnce(tombstone, retryOf(tombstone))
}

function retryOf ({ key, version, stamp, row, clears, extra }: Entry): Entry {
  const { late = 0, expires = 0, written } = extra ?? {}
  const timed = { key, version, stamp, late, expires, ...written !== undefined && { written } }
  return entryOfWrite(timed, clears ? NO_ROW : row, clears)
}

/** The fields that none of the tombstones hides, or null if no value is left. */
function withoutHidden (row: Row, tombstones: readonly Entry[]): Row | null {
  if (tombstones.length === 0) return row
  if (tombstones.some(entry => entry.clears)) return null
  const left = filterRow(row, name => !tombstones.some(entry => entry.shape.has(name)))
  return left.shape.set === 0 ? null : left
}

export function entryOfWrite (write: Omit<Write, 'row'>, row: Row, clears: boolean): Entry {
  const { key, version, stamp } = write
  return new Entry(key, version, stamp, row, clears, 0, 0, extraOf(write, row.shape))
}

function extraOf (
  { expires = 0, late = 0, written }: Pick<Write, 'expires' | 'late' | 'written'>,
  { names, set }: Shape
): Extra | null {
  if (written !== undefined) return { expires, late, written, fieldStates: NO_FIELD_STATES }
  return expires > 0 || late > 0 || set < names.length
    ? { expires, late, fieldStates: NO_FIELD_STATES }
    : null
}

/*
 * Late events: writes that may be older than a tombstone which was purged, here or elsewhere.
 * Without special handling, a replica that has purged the tombstone would show the event, and one
 * that still has it would hide the event. They would have equal entries but different records.
 *
 * If the GC horizon still has the compacted tombstone, the event counts as deleted here too. If
 * that may have been forgotten, the event is either refused or raised. A raised entry gets a
 * version above every forgotten tombstone. It keeps its event time in `late`, so that the later of
 * two late events still wins. An event is not raised if a value in the field proves that no
 * tombstone hides it.
 */

const NO_FIELDS: ReadonlySet<string> = new Set()

interface LateWrites {
  /** The parts of the write to apply: none, an unchanged one, a raised one, or both. */
  readonly entering: readonly Write[]
  /**
   * The tombstones that hide the remainder. They are logged again if replicas have to confirm the
   * write.
   */
  readonly tombstones: readonly Write[]
}

/**
 * Whether a purged tombstone may be newer than the write. It may have been purged here, or another
 * replica may have raised an earlier event above the write because of it.
 */
export function isLateWrite ({ horizon, index }: ShardState, write: Write): boolean {
  if (write.version <= horizon.newest) return true
  const head = index.get(write.key)
  if (head === undefined || head.isPlain) return false
  for (const entry of wideRecordOf(head)?.raised ?? entriesOf(head)) {
    if (isOverRaised(entry, write)) return true
  }
  return false
}

/**
 * Buffers a late write. It may be applied in parts, so the caller must have checked the kinds of
 * its fields (write-buffer.ts).
 * @returns whether it changed anything
 */
export function bufferLate (state: ShardState, write: Write, keepLoser: boolean): boolean {
  if (write.row.shape === NO_NAMES) return bufferLateDelete(state, write, keepLoser)
  if (write.clears !== true) return bufferLatePut(state, write, keepLoser, NO_FIELDS)
  // A replacement is a delete followed at once by a put. Its writer has reserved both write times
  // for it (node/cache/write-dispatcher.ts).
  const { clears: _, ...put } = write
  const { key, version, stamp } = write
  const proving = entriesOf(state.index.get(key)).filter(entry => lateOf(entry) === 0)
  const hadValues = new Set(proving.flatMap(({ shape }) => shape.names.slice(0, shape.set)))
  bufferLateDelete(state, { key, version, stamp: Math.max(0, stamp - 1), row: NO_ROW }, keepLoser)
  return bufferLatePut(state, put, keepLoser, hadValues)
}

/**
 * @param hadValues fields whose value, until just now, proved that no forgotten tombstone hides
 *   them
 */
function bufferLatePut (
  state: ShardState,
  write: Write,
  keepLoser: boolean,
  hadValues: ReadonlySet<string>
): boolean {
  const head = state.index.get(write.key)
  const { entering, tombstones } = splitLateWrite(head, write, state.horizon, hadValues)
  if (keepLoser) { for (const tombstone of tombstones) bufferFields(state, tombstone, false) }
  return entering.map(part => bufferFields(state, part, keepLoser, true)).includes(true)
}

/**
 * A delete that is older than a purged one changes nothing, because the purged one hid everything
 * that this one would.
 *
 * It is still logged if replicas have to confirm it, or if the purged one was an expiry that will
 * be forgotten. Its version is then just below that of the purged delete. It cannot be equal,
 * because a write of that version may have come after the purged delete.
 */
function bufferLateDelete (state: ShardState, write: Write, keepLoser: boolean): boolean {
  const purgedVersion = purgedVersionOf(state.horizon, write.key)
  if (purgedVersion > write.version) {
    if (keepLoser || hasOnlyExpired(state.horizon, write.key)) {
      bufferFields(state, { ...write, version: Math.max(0, purgedVersion - 1) }, false)
    }
    return false
  }
  const raised = unsetsOfRaised(state.index.get(write.key), write)
  const changed = raised.map(unset => bufferFields(state, unset, keepLoser))
  return bufferFields(state, write, keepLoser) || changed.includes(true)
}

/**
 * A raised event has a greater version than a delete that really came after it. So the delete also
 * unsets its fields at the raised version.
 */
function unsetsOfRaised (head: Entry | undefined, write: Write): Write[] {
  const raised = head === undefined
    ? []
    : entriesOf(head).filter(entry =>
      entry.shape !== NO_NAMES && lateOf(entry) > 0 && isLater(write, entry)
    )
  return raised.map(entry => ({
    key: write.key,
    version: versionAbove(entry, write),
    stamp: write.stamp,
    row: unsetting(entry.shape.names),
    late: Math.max(1, write.version),
    ...write.written !== undefined && { written: write.written }
  }))
}

/** The least version that puts a write above the entry. */
function versionAbove (entry: Entry, { stamp }: Write): number {
  return entry.stamp < stamp ? entry.version : entry.version + 1
}

/** The first field that the write would set although a forgotten tombstone may hide it. */
function mayRevive (
  head: Entry | undefined,
  write: Write,
  horizon: Horizon
): string | undefined {
  const { key, version, row: { shape } } = write
  const entries = plainEntriesOf(head, shape.names)
  if (isCleared(entries, write)) return undefined
  return shape.names.slice(0, shape.set).find(name => {
    const winner = winnerOf(entries, name)
    const isDecided = winner !== undefined && (winner.shape.sets(name) || !isLater(write, winner))
    return !isDecided && version <= forgottenOf(horizon, key, name) &&
      !isPurged(horizon, write, name)
  })
}

/**
 * An expiring entry takes precedence, because it is later than the tombstone that is kept below it
 * (engine/record/record.ts).
 */
function winnerOf (entries: readonly Entry[], name: string): Entry | undefined {
  return entries.find(entry => entry.isExpiring && entry.shape.has(name)) ??
    entries.find(entry => entry.shape.has(name))
}

/** Whether the record has a newer delete or replacement, which hides the write on every replica. */
function isCleared (entries: readonly Entry[], { version, stamp }: Write): boolean {
  return entries.some(entry => entry.clears && !entry.isOlderThan(version, stamp))
}

function splitLateWrite (
  head: Entry | undefined,
  write: Write,
  horizon: Horizon,
  hadValues: ReadonlySet<string>
): LateWrites {
  const { key, version, stamp, row } = write
  const entries = plainEntriesOf(head, row.shape.names)
  if (isCleared(entries, write)) return { entering: [write], tombstones: [] }
  const unchanged = new Set<string>()
  const above = new Set<string>()
  const purged = new Map<number, string[]>()
  let raisedTo = horizon.forgotten + 1
  for (const name of row.shape.names) {
    const winner = winnerOf(entries, name)
    const purgedVersion = purgedVersionOf(horizon, key, name)
    const isUnset = !row.shape.sets(name)
    const isRaised = winner !== undefined && lateOf(winner) > 0 && isLater(write, winner)
    const isAboveForgotten = hadValues.has(name) || version > forgottenOf(horizon, key, name)
    if (isDecidedByMerge(winner, write, name) || (isUnset && !isRaised)) unchanged.add(name)
    else if (!isUnset && isPurged(horizon, write, name)) {
      purged.set(purgedVersion, [...purged.get(purgedVersion) ?? [], name])
    } else if (isAboveForgotten && !isOverRaised(winner, write)) unchanged.add(name)
    else {
      above.add(name)
      if (winner !== undefined) raisedTo = Math.max(raisedTo, versionAbove(winner, write))
    }
  }
  const part = (names: ReadonlySet<string>) => ({
    ...write,
    row: filterRow(row, n => names.has(n))
  })
  return {
    entering: [
      ...unchanged.size > 0 ? [part(unchanged)] : [],
      ...above.size > 0 ?
        [{ ...part(above), version: raisedTo, late: Math.max(1, version) }] :
        []
    ],
    // Just below their original versions, as for a late delete.
    tombstones: [...purged].map(([purgedVersion, unset]) => ({
      key,
      version: purgedVersion - 1,
      stamp: stamp + 1,
      row: unsetting(unset)
    }))
  }
}

/**
 * Whether the ordinary merge rule can decide between the write and the entry that holds the field.
 * An older write loses to the entry, whatever was purged. A newer write wins if the entry has a
 * value at its original version: no tombstone hid that value, so none is newer than it, let alone
 * than the write.
 */
function isDecidedByMerge (winner: Entry | undefined, write: Write, name: string): boolean {
  if (winner === undefined) return false
  return !isLater(write, winner) || (lateOf(winner) === 0 && winner.shape.sets(name))
}

/**
 * Whether another replica, which has forgotten more tombstones, has raised an earlier event above
 * this write.
 */
function isOverRaised (winner: Entry | undefined, write: Write): boolean {
  return winner !== undefined && lateOf(winner) > 0 && isLater(write, winner) &&
    !winner.isOlderThan(write.version, write.stamp)
}

/** Whether the write is later than the entry that holds the field, by their event times. */
function isLater (write: Write, winner: Entry): boolean {
  const late = lateOf(winner)
  if (late === 0) return winner.isOlderThan(write.version, write.stamp)
  return late === write.version ? winner.stamp < write.stamp : late < write.version
}

function lateOf (entry: Entry): number {
  return entry.extra?.late ?? 0
}

/*
 * Events that may be older than a delete of which only the sketch is left (SPEC E28). If such an
 * event sets a field that has no value, it could revive what was deleted, and the shard cannot
 * tell. So it refuses the event, unless the caller has said that no such delete is expected.
 */

/** @throws EventTooOldError */
export function assertNotForgotten ({ index, horizon }: ShardState, write: Write): void {
  const { key, version, takesForgotten } = write
  if (horizon.sketch.cells.length === 0 || version > horizon.forgotten || takesForgotten === true) {
    return
  }
  const field = mayRevive(index.get(key), write, horizon)
  if (field !== undefined) throw new EventTooOldError(key, field, version / VERSION_UNITS_PER_MS)
}
