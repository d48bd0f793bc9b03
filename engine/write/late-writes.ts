/**
 * Writes of events that may be older than a tombstone which was dropped, here or elsewhere.
 *
 *   replica A   has dropped the tombstone       would show the event
 *   replica B   has the tombstone               hides it: equal entries, different records
 *
 * Where the floor remembers the grave of the tombstone, the event counts as deleted here too. Where
 * the grave may have been forgotten, the event is refused (forgotten-deletes.ts) or raised: its
 * entry gets a version above every forgotten tombstone, and keeps the time of the event beside it
 * (`late`), so that of two late events of a field the later one still wins. An event is not raised
 * where a value in the field proves that no tombstone hides it.
 */
import { bufferFields } from './buffered-fields.js'
import type { Entry } from '../record/entry.js'
import { keepOf, NO_ROW } from '../row/row.js'
import { NO_NAMES } from '../row/shape.js'
import { forgottenOf, graveOf, hasOnlyExpired, isBuried, type Floor } from '../garbage/floor.js'
import { crowdOf } from '../record/crowds.js'
import { entriesOf, plainEntriesOf } from '../record/record.js'
import type { ShardState } from '../shard-state.js'
import { unsetting, type Write } from './write.js'

const NO_FIELDS: ReadonlySet<string> = new Set()

interface LateWrites {
  /** The parts of the write that enter: none, one as it is, one raised, or both. */
  readonly entering: readonly Write[]
  /** The tombstones that hide the rest of it, to be logged again if replicas have to confirm it. */
  readonly tombstones: readonly Write[]
}

/**
 * Whether a tombstone that was dropped may be newer than the write: one that was dropped here, or
 * one for which another replica has raised an earlier event above the write.
 */
export function comesLate ({ floor, index }: ShardState, write: Write): boolean {
  if (write.version <= floor.newest) return true
  const head = index.get(write.key)
  if (head === undefined || head.isPlain) return false
  for (const entry of crowdOf(head)?.raised ?? entriesOf(head)) {
    if (isOverRaised(entry, write)) return true
  }
  return false
}

/**
 * Buffers a write that comes late. The kinds of its fields were checked, as it may be taken in
 * parts (taking.ts).
 * @returns whether it changed anything
 */
export function bufferLate (state: ShardState, write: Write, keepLoser: boolean): boolean {
  if (write.row.shape === NO_NAMES) return bufferLateDelete(state, write, keepLoser)
  if (write.clears !== true) return bufferLatePut(state, write, keepLoser, NO_FIELDS)
  // A replacement is a delete and a put right after it. Its writer has given out neither stamp to
  // another write (node/cache/write-dispatcher.ts).
  const { clears: _, ...put } = write
  const { key, version, stamp } = write
  const proving = entriesOf(state.index.get(key)).filter(entry => lateOf(entry) === 0)
  const hadValues = new Set(proving.flatMap(({ shape }) => shape.names.slice(0, shape.set)))
  bufferLateDelete(state, { key, version, stamp: Math.max(0, stamp - 1), row: NO_ROW }, keepLoser)
  return bufferLatePut(state, put, keepLoser, hadValues)
}

/** @param hadValues fields of which a value has just proved that no forgotten tombstone hides it */
function bufferLatePut (
  state: ShardState,
  write: Write,
  keepLoser: boolean,
  hadValues: ReadonlySet<string>
): boolean {
  const head = state.index.get(write.key)
  const { entering, tombstones } = cutLate(head, write, state.floor, hadValues)
  if (keepLoser) { for (const tombstone of tombstones) bufferFields(state, tombstone, false) }
  return entering.map(part => bufferFields(state, part, keepLoser, true)).includes(true)
}

/**
 * A delete that is older than a dropped one changes nothing: the dropped delete hid everything that
 * this one hides. If replicas have to confirm it, or the dropped one was an expiry that will be
 * forgotten, it is logged with a version just below that of the dropped one. It cannot have the
 * same version: a write of that version may have come after the dropped delete.
 */
function bufferLateDelete (state: ShardState, write: Write, keepLoser: boolean): boolean {
  const grave = graveOf(state.floor, write.key)
  if (grave > write.version) {
    if (keepLoser || hasOnlyExpired(state.floor, write.key)) {
      bufferFields(state, { ...write, version: Math.max(0, grave - 1) }, false)
    }
    return false
  }
  const raised = unsetsOfRaised(state.index.get(write.key), write)
  const changed = raised.map(unset => bufferFields(state, unset, keepLoser))
  return bufferFields(state, write, keepLoser) || changed.includes(true)
}

/** The events that were raised stand above a delete that came after them: it unsets them there. */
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
    late: Math.max(1, write.version)
  }))
}

/** The least version that puts a write above the entry. */
function versionAbove (entry: Entry, { stamp }: Write): number {
  return entry.stamp < stamp ? entry.version : entry.version + 1
}

/** The first field to which the write would give a value that a forgotten tombstone may hide. */
export function mayRevive (
  head: Entry | undefined,
  write: Write,
  floor: Floor
): string | undefined {
  const { key, version, row: { shape } } = write
  const entries = plainEntriesOf(head, shape.names)
  if (isCleared(entries, write)) return undefined
  return shape.names.slice(0, shape.set).find(name => {
    const winner = winnerOf(entries, name)
    const isDecided = winner !== undefined && (winner.shape.sets(name) || !isLater(write, winner))
    return !isDecided && version <= forgottenOf(floor, key, name) && !isBuried(floor, write, name)
  })
}

/** An expiring entry is later than the tombstone that stays below it (record/meeting.ts). */
function winnerOf (entries: readonly Entry[], name: string): Entry | undefined {
  return entries.find(entry => entry.isExpiring && entry.shape.has(name)) ??
    entries.find(entry => entry.shape.has(name))
}

/** Whether the record has a newer clear: it hides the write on every replica. */
function isCleared (entries: readonly Entry[], { version, stamp }: Write): boolean {
  return entries.some(entry => entry.clears && !entry.isOlderThan(version, stamp))
}

function cutLate (
  head: Entry | undefined,
  write: Write,
  floor: Floor,
  hadValues: ReadonlySet<string>
): LateWrites {
  const { key, version, stamp, row } = write
  const entries = plainEntriesOf(head, row.shape.names)
  if (isCleared(entries, write)) return { entering: [write], tombstones: [] }
  const asItIs = new Set<string>()
  const above = new Set<string>()
  const buried = new Map<number, string[]>()
  let raisedTo = floor.forgotten + 1
  for (const name of row.shape.names) {
    const winner = winnerOf(entries, name)
    const grave = graveOf(floor, key, name)
    const isUnset = !row.shape.sets(name)
    const isRaised = winner !== undefined && lateOf(winner) > 0 && isLater(write, winner)
    const isProven = hadValues.has(name) || version > forgottenOf(floor, key, name)
    if (isSafe(winner, write, name) || (isUnset && !isRaised)) asItIs.add(name)
    else if (!isUnset && isBuried(floor, write, name)) {
      buried.set(grave, [...buried.get(grave) ?? [], name])
    } else if (isProven && !isOverRaised(winner, write)) asItIs.add(name)
    else {
      above.add(name)
      if (winner !== undefined) raisedTo = Math.max(raisedTo, versionAbove(winner, write))
    }
  }
  const part = (names: ReadonlySet<string>) => ({ ...write, row: keepOf(row, n => names.has(n)) })
  return {
    entering: [
      ...asItIs.size > 0 ? [part(asItIs)] : [],
      ...above.size > 0 ?
        [{ ...part(above), version: raisedTo, late: Math.max(1, version) }] :
        []
    ],
    // Just below the versions they had, as that of a late delete.
    tombstones: [...buried].map(([grave, unset]) => ({
      key,
      version: grave - 1,
      stamp: stamp + 1,
      row: unsetting(unset)
    }))
  }
}

/**
 * Whether the entry that holds the field decides about the write as any two entries decide. A write
 * that is older than the entry loses to it, whatever was dropped. A write that is newer wins, if
 * the entry shows a value at its own version: no tombstone hid that value, so none is newer
 * than it, let alone than the write.
 */
function isSafe (winner: Entry | undefined, write: Write, name: string): boolean {
  if (winner === undefined) return false
  return !isLater(write, winner) || (lateOf(winner) === 0 && winner.shape.sets(name))
}

/** Whether another replica has raised an earlier event above this one: it has forgotten more. */
function isOverRaised (winner: Entry | undefined, write: Write): boolean {
  return winner !== undefined && lateOf(winner) > 0 && isLater(write, winner) &&
    !winner.isOlderThan(write.version, write.stamp)
}

/** Whether the write is later than the entry that holds the field, by the times of the events. */
function isLater (write: Write, winner: Entry): boolean {
  const late = lateOf(winner)
  if (late === 0) return winner.isOlderThan(write.version, write.stamp)
  return late === write.version ? winner.stamp < write.stamp : late < write.version
}

function lateOf (entry: Entry): number {
  return entry.extra?.late ?? 0
}
