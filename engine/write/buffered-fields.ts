/**
 * Registers in the write buffer: puts, unsets, deletes and replacements.
 *
 * These are the general rules, for records as objects. A write that replaces exactly one entry
 * takes over its object, which the garbage collector may have moved to the old generation already.
 */
import { NO_FIELD_STATES } from '../fields/claims.js'
import { wideRecordOf } from '../record/crowds.js'
import { Entry, type Extra } from '../record/entry.js'
import { filterRow, NO_ROW, type Row } from '../row/row.js'
import type { Shape } from '../row/shape.js'
import { KindError } from '../errors.js'
import { isTombstone } from '../garbage/garbage.js'
import { kindIn } from '../record/reading.js'
import { entriesOf, moveLast, replacedBy } from '../record/record.js'
import type { ShardState } from '../shard-state.js'
import { isClearing, type Write } from './write.js'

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
  if (wideRecordOf(head) === undefined && !entriesOf(head).some(entry => entry.hasFieldStates)) return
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
  return expires > 0 || late > 0 || set < names.length ? { expires, late, fieldStates: NO_FIELD_STATES } : null
}
