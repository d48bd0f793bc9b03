/**
 * The records that changed since a cursor, found by a walk over the log above the cursor. The log
 * holds only live entries, so a consumer finds at most the live records, however far behind it is.
 *
 * Incarnations are drained in turns of equal size. Each page begins with another one, because it
 * may be full after the first. So a busy writer cannot starve a quiet one. A record is given out
 * merged and current, whichever of its entries is met first. It does not come again in the same
 * round (cursor.ts), however many writers it has. The cursor moves past the entries that were
 * walked.
 *
 * The log has the oldest changes first, and a record that changes goes to its end. A reader that is
 * slower than the writers would never come to those that change most. So some of its pages begin
 * with records ahead of their turn (cursor-rotation.ts). These come again when the walk reaches
 * their place.
 *
 * A large record has a page of its own (SPEC B15). One that was written since the round began is
 * not put off for that, or it might never come. It begins a new round instead: each of its later
 * entries would bring it again, with only the few records between two of them.
 */
import { entriesBelow, type Cursor } from './cursor.js'
import { floorOfReader, onFloor, originOf } from './cursor-floors.js'
import { dueAhead, NEW_ROTATION, NONE_AHEAD, rotationAfter, rotationOf } from './cursor-rotation.js'
import { bringsNothing, isAfterRound } from './cursor-rounds.js'
import { hasSeen, type FloorMarks } from './garbage/floor.js'
import type { Entry } from './record/entry.js'
import { currentRow, joinedRow } from './record/reading.js'
import { isLargerThan } from './record/record-bytes.js'
import { claimsOf } from './record/record.js'
import type { Shard } from './shard.js'
import { hash32 } from './base/hash.js'
import { covers, EMPTY_VECTOR, meet, type StateVector } from './base/state-vector.js'
import type { Fields } from './base/values.js'
import { NO_ROW, sizeOfRow, type Row } from './row/row.js'

export interface Change extends Omit<ChangedRecord, 'row'> {
  readonly shard: number
  /** The whole record as it is now; empty when deleted. */
  readonly fields: Fields
  /**
   * A fencing token: a later delivery of this key to the same consumer group has a greater token,
   * compared as a string. Store it with the row and ignore smaller ones, and your target ends in
   * the final state even if two members overlap. Tokens of a watch are comparable only within that
   * watch.
   */
  readonly token: string
  /**
   * The traced writes that this change combines, as W3C `traceparent` strings, oldest first. Absent
   * if there are none, or tracing is off in this process.
   */
  readonly traceparents?: readonly string[]
}

/**
 * A change in the form that shards and messages use. Encoders compare with `===`: `row` is NO_ROW
 * itself for a deleted record, and `changed` is row.shape.names itself where all of it changed.
 */
export interface ChangedRecord {
  readonly key: string
  /** True if the record no longer exists, because it was deleted or all its fields have expired. */
  readonly deleted: boolean
  /** The whole record as it is now; NO_ROW when deleted. */
  readonly row: Row
  /** Names of the fields written since the cursor. */
  readonly changed: readonly string[]
  /** Set if unchanged fields are left out. Only with `filter.changedOnly`. */
  readonly isPartial?: true
  /**
   * The greatest version in the record, including purged tombstones, in microseconds since 1970.
   *
   * For a record that has only registers it does not decrease, with one exception: an event arrives
   * that is older than an unset whose tombstone the shard has purged and no longer remembers. With
   * counters, sets, maxima, minima and sequenced fields it can decrease, because clocks do not
   * order those: of two concurrent operations the one with the lower version may win, and a delete
   * may clear operations that have a higher version. The fields themselves never go back.
   */
  readonly version: number
}

/** One page of changes, or why there is none. */
export type ChangePage =
  /** `more` tells whether entries remain above the new cursor. */
  | {
    readonly outcome: 'changes',
    readonly changes: readonly ChangedRecord[],
    readonly cursor: Cursor,
    readonly more: boolean,
    /** Whether it ends with a large record, or before one. */
    readonly large?: 'given' | 'next' | undefined
  }
  /** This replica lacks entries that an earlier page was based on: ask another one, or later. */
  | { readonly outcome: 'behind' }
  /**
   * Tombstones that this reader had not seen were dropped. It has to start over, and then to forget
   * the records that do not come again.
   */
  | { readonly outcome: 'reset' }

export interface LargeRecords {
  /** A record of more is large. */
  readonly bytes: number
  /** Whether changes of other shards lie before this page in its reply. */
  readonly isBehindOthers: boolean
}

const NONE_LARGE: LargeRecords = { bytes: Infinity, isBehindOthers: false }

/** The vectors of a shard, which are known even while its records are not in memory. */
export type ShardVectors = Pick<Shard, 'stateVector' | 'known'> & { readonly floor: FloorMarks }

/**
 * The page that vectors alone decide: the shard is behind the cursor, or has to be read from the
 * start, or has nothing above the cursor. Null when its log has to be read.
 */
export function pageWithoutLog (vectors: ShardVectors, cursor: Cursor): ChangePage | null {
  const found = pageOrCursor(vectors, cursor)
  return 'outcome' in found ? found : null
}

/** That page, or the cursor from which to read the log. */
export function pageOrCursor (
  { stateVector, known, floor }: ShardVectors,
  asked: Cursor
): ChangePage | Cursor {
  const vectors = { stateVector, known, floor } // a shard computes them for each look
  if (!hasSeen(vectors, asked.witness)) return { outcome: 'behind' }
  const cursor = onFloor(vectors, asked)
  if (cursor === null) return { outcome: 'reset' }
  if (!covers(cursor.seen, stateVector)) return cursor
  return { outcome: 'changes', changes: [], cursor: atEnd(vectors, cursor), more: false }
}

/** At the end, what was seen is exactly what is there, so that its digest is the shard's. */
export function atEnd (vectors: ShardVectors, cursor: Cursor): Cursor {
  const { stateVector, known, floor } = vectors
  const { shard, generation } = cursor
  const seen = new Map(stateVector)
  // It covers the witness of the cursor, or would not answer it.
  const witness = known === stateVector ? seen : new Map(known)
  const retired = floor.below.size === 0
    ? EMPTY_VECTOR
    : new Map([...floor.below].filter(([incarnation]) => !stateVector.has(incarnation)))
  const end = { shard, generation, seen, witness, floor: EMPTY_VECTOR, retired }
  const { origin } = originOf(vectors, cursor)
  return origin === undefined ? end : { ...end, origin }
}

/**
 * @param limit most records to return, at least 1
 * @param maxBytes the page ends early once its records are about this large; default: no bound
 * @param maxPassed the page ends early, and may be empty, once it has passed so many entries that
 *   bring nothing new; default: no bound
 * @param until how far an excerpt has all entries above the cursor. Default: to the end
 */
export function changesSince (
  shard: Shard,
  asked: Cursor,
  limit: number,
  maxBytes = Infinity,
  maxPassed = Infinity,
  large = NONE_LARGE,
  until?: StateVector
): ChangePage {
  const { stateVector, known } = shard
  const cursor = pageOrCursor(shard, asked)
  if ('outcome' in cursor) return cursor
  const { round } = cursor
  const seen = new Map(cursor.seen)
  /** Whether each entry of the log is a whole record. To read `stateVector` has flushed. */
  const isFlat = shard.liveEntries === shard.index.size
  const met = new Set<string>()
  /** By key, whether the record was given out by an earlier page of the round. */
  const given = new Map<string, boolean>()
  const changes: ChangedRecord[] = []
  let bytes = 0
  let passed = 0
  const ending: { large?: 'given' | 'next', newRoundAt?: Entry } = {}
  const isFull = (): boolean =>
    changes.length >= limit || bytes >= maxBytes || passed >= maxPassed ||
    ending.large !== undefined
  const isLarge = (head: Entry): boolean => isLargerThan(head, large.bytes)
  const wouldShare = (head: Entry): boolean =>
    (changes.length > 0 || large.isBehindOthers) && isLarge(head)
  const give = (head: Entry): void => {
    if (isLarge(head)) ending.large = 'given'
    if (!isFlat) met.add(head.key)
    const change = changeOf(shard, head, cursor.seen)
    bytes += sizeOf(change)
    changes.push(change)
  }
  // It stands for chance: no state is needed, and no rhythm of the writers meets it.
  const chance = round === undefined && stateVector.size === 1
    ? 0
    : hash32(`${entriesBelow(cursor.seen)} ${entriesBelow(stateVector)}`)
  const rotation = rotationOf(round)
  const due = rotation === undefined || until !== undefined
    ? NONE_AHEAD
    : dueAhead(shard, cursor, rotation, limit, chance)
  for (const head of due.heads) {
    if (!isFull() && wouldShare(head)) ending.large = 'next'
    if (isFull()) break
    met.add(head.key)
    give(head)
  }
  const ahead = changes.length
  const above = [...until ?? stateVector].filter(([incarnation, end]) =>
    (seen.get(incarnation) ?? 0) < end
  )
  const first = chance % above.length
  let waiting = [...above.slice(first), ...above.slice(0, first)]
  let visited = 0
  do {
    const turn = Math.max(1, Math.floor((limit - changes.length) / waiting.length))
    waiting = waiting.filter(([incarnation, end]) => {
      let taken = 0
      let stoppedAt = end
      shard.log.eachLive(incarnation, seen.get(incarnation) ?? 0, entry => {
        if (entry.clock >= end) return false
        const isMet = met.size > 0 && met.has(entry.key)
        // A page that is full of records given ahead may have come to the end with them.
        if (!(isMet && ahead > 0) && (taken >= turn || isFull())) {
          stoppedAt = entry.clock
          return false
        }
        visited++
        if (isMet) return true
        const head = isFlat ? entry : shard.index.headOf(entry)
        if (round !== undefined && bringsNothing(head, entry, cursor.seen, round, given)) {
          passed++
          return true
        }
        if (wouldShare(head) && !isAfterRound(entry, round)) {
          ending.large = 'next'
          stoppedAt = entry.clock
          return false
        }
        taken++
        give(head)
        if (ending.large !== undefined && isAfterRound(entry, round)) ending.newRoundAt = entry
        return true
      })
      seen.set(incarnation, stoppedAt)
      return stoppedAt < end
    })
  } while (waiting.length > 0 && !isFull())
  const outcome = 'changes'
  if (covers(seen, stateVector)) {
    return { outcome, changes, cursor: atEnd(shard, cursor), more: false, large: ending.large }
  }
  const witness = new Map(known)
  const at = ending.newRoundAt
  const isOvertaken = (): boolean =>
    round !== undefined && entriesBelow(seen) - entriesBelow(cursor.seen) > visited &&
    covers(seen, meet(round.until, stateVector))
  const rotating = rotation ?? (isOvertaken() ? NEW_ROTATION : undefined)
  const next = {
    ...cursor,
    ...originOf(shard, cursor),
    seen,
    witness,
    floor: floorOfReader(witness, cursor),
    round: {
      // No record that was passed over lies in the new round: it may have changed since.
      since: at ? new Map(seen).set(at.incarnation, at.clock) : round?.since ?? cursor.seen,
      until: at ? witness : round?.until ?? witness,
      rotation: rotating === undefined
        ? EMPTY_VECTOR
        : rotationAfter(rotating, due, ahead, changes.length - ahead)
    }
  }
  return { outcome, changes, cursor: next, more: true, large: ending.large }
}

/** As sizeOfRow. */
function sizeOf ({ key, row, changed }: ChangedRecord): number {
  const names = changed === row.shape.names ? [] : changed
  return key.length + sizeOfRow(row) + names.reduce((sum, name) => sum + name.length, 0)
}

/** @param head of a record that has an entry above `seen` */
export function changeOf (
  shard: Pick<Shard, 'now' | 'versionOf'>,
  head: Entry,
  seen: StateVector
): ChangedRecord {
  const { key } = head
  // All of a plain one is above the cursor, or it would not have been met.
  const whole = head.isPlain ? head.row : isAbove(head, seen) ? joinedRow(head) : undefined
  if (whole !== undefined) {
    const version = shard.versionOf(head)
    return { key, deleted: whole === NO_ROW, row: whole, changed: whole.shape.names, version }
  }
  const row = currentRow(head, shard.now)
  const changed: string[] = []
  for (let entry: Entry | null = head; entry !== null; entry = entry.next) {
    if (entry.clock >= (seen.get(entry.incarnation) ?? 0)) {
      changed.push(
        ...entry.shape.names,
        ...claimsOf(entry).map(claim => claim.field)
      )
    }
  }
  return {
    key,
    deleted: row === NO_ROW,
    row,
    changed: [...new Set(changed)],
    version: shard.versionOf(head)
  }
}

/** Whether a delete or a replacement of a record lies above a vector. */
export function isClearedAbove (head: Entry | undefined, seen: StateVector): boolean {
  for (let entry = head ?? null; entry !== null; entry = entry.next) {
    if (entry.clears && entry.clock >= (seen.get(entry.incarnation) ?? 0)) return true
  }
  return false
}

function isAbove (head: Entry, seen: StateVector): boolean {
  for (let entry: Entry | null = head; entry !== null; entry = entry.next) {
    if (entry.clock < (seen.get(entry.incarnation) ?? 0)) return false
  }
  return true
}
