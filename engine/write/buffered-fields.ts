/**
 * Registers in the write buffer: puts, unsets, deletes and replacements.
 *
 * These are the general rules, for records as objects. A write that replaces exactly one entry
 * takes over its object, which the garbage collector may have moved to the old generation already.
 */
import { NO_CLAIMS } from '../fields/claims.js'
import { crowdOf } from '../record/crowds.js'
import { Entry, type Extra } from '../record/entry.js'
import { keepOf, NO_ROW, type Row } from '../row/row.js'
import type { Shape } from '../row/shape.js'
import { KindError } from '../errors.js'
import { isMute } from '../garbage/garbage.js'
import { kindIn } from '../record/reading.js'
import { entriesOf, moveLast, replacedBy } from '../record/record.js'
import type { ShardState } from '../shard-state.js'
import { isClearing, type Write } from './write.js'

/**
 * @param isChecked whether assertRegisters was called for it, or it replaces fields of any kind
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
    keepWhatLost(state, write, row, clears)
  }
  return entry.live
}

/** @throws KindError when a field that is to be set to a value is no register */
export function assertRegisters (
  { index, now }: ShardState,
  key: string,
  { names, set }: Shape
): void {
  const head = index.get(key)
  if (head === undefined) return
  // Of a crowd it is known.
  if (crowdOf(head) === undefined && !entriesOf(head).some(entry => entry.hasClaims)) return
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
 * Whether only dots decide what a delete or replacement hides: the record has an entry of the same
 * version and stamp, from another writer. Of two puts that tie the later dot takes the fields that
 * both have; a delete cannot be taken apart like that. An entry that ties and clears as well is the
 * same write, taken before. Claims never tie with a delete: it is compared with their epochs.
 */
function isUndecided (head: Entry, { version, stamp }: Entry): boolean {
  const tied = entriesOf(head).filter(other =>
    !other.hasClaims && other.version === version && other.stamp === stamp
  )
  return tied.length > 0 && !tied.some(other => other.clears)
}

/**
 * Keeps what replicas have to confirm of a write that lost. Fields that a tombstone hides are not
 * logged: a replica that has dropped the tombstone would show them. The tombstone is logged once
 * more instead, as a retry of itself: a replica that confirms the retry confirms that the write is
 * hidden. The retry has the stamp of the tombstone, because with a later one it could hide what was
 * written after the tombstone.
 */
function keepWhatLost (
  { index, pending }: ShardState,
  write: Write,
  row: Row,
  clears: boolean
): void {
  const head = index.get(write.key)
  const hiders = head === undefined
    ? []
    : entriesOf(head).filter(entry =>
      !entry.hasClaims && isMute(entry) && (entry.clears || !clears) &&
      !entry.isOlderThan(write.version, write.stamp)
    )
  const left = withoutHidden(row, hiders)
  for (const hider of hiders) logAgain({ pending }, hider)
  if (left !== null) pending.keep(entryOfWrite(write, left, clears))
}

/** Logs a tombstone once more, with the same date. */
export function logAgain ({ pending }: Pick<ShardState, 'pending'>, tombstone: Entry): void {
  if (tombstone.incarnation !== 0) pending.keepOnce(tombstone, retryOf(tombstone))
}

function retryOf ({ key, version, stamp, row, clears, extra }: Entry): Entry {
  const { late = 0, expires = 0, written } = extra ?? {}
  const dated = { key, version, stamp, late, expires, ...written !== undefined && { written } }
  return entryOfWrite(dated, clears ? NO_ROW : row, clears)
}

/** The fields that none of the tombstones hides, or null when no value is left. */
function withoutHidden (row: Row, hiders: readonly Entry[]): Row | null {
  if (hiders.length === 0) return row
  if (hiders.some(entry => entry.clears)) return null
  const left = keepOf(row, name => !hiders.some(entry => entry.shape.has(name)))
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
  if (written !== undefined) return { expires, late, written, claims: NO_CLAIMS }
  return expires > 0 || late > 0 || set < names.length ? { expires, late, claims: NO_CLAIMS } : null
}
