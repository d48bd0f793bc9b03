/**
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
import { bufferFields } from './buffered-fields.js'
import type { Entry } from '../record/entry.js'
import { filterRow, NO_ROW } from '../row/row.js'
import { NO_NAMES } from '../row/shape.js'
import { forgottenOf, purgedVersionOf, hasOnlyExpired, isPurged, type Horizon } from '../garbage/floor.js'
import { wideRecordOf } from '../record/crowds.js'
import { entriesOf, plainEntriesOf } from '../record/record.js'
import type { ShardState } from '../shard-state.js'
import { unsetting, type Write } from './write.js'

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
 * its fields (taking.ts).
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
    late: Math.max(1, write.version)
  }))
}

/** The least version that puts a write above the entry. */
function versionAbove (entry: Entry, { stamp }: Write): number {
  return entry.stamp < stamp ? entry.version : entry.version + 1
}

/** The first field that the write would set although a forgotten tombstone may hide it. */
export function mayRevive (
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
    return !isDecided && version <= forgottenOf(horizon, key, name) && !isPurged(horizon, write, name)
  })
}

/**
 * An expiring entry takes precedence, because it is later than the tombstone that is kept below it
 * (record/meeting.ts).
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
  const part = (names: ReadonlySet<string>) => ({ ...write, row: filterRow(row, n => names.has(n)) })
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
