/**
 * The records that changed since a cursor, found by a walk over the log above the cursor (D7). The
 * log holds only live entries, so a consumer finds at most the live records, however far behind it
 * is.
 *
 * Incarnations are drained in turns of equal size. Each page begins with another one, because it
 * may be full after the first. So a busy writer cannot starve a quiet one. A record is given out
 * merged and current, whichever of its entries is met first. It does not come again in the same
 * round (cursor.ts), however many writers it has. The cursor moves past the entries that were
 * walked.
 *
 * The log has the oldest changes first, and a record that changes goes to its end. A reader that is
 * slower than the writers would never come to those that change most. So one page in a few begins
 * with the latest changes. A record that is given out ahead like this comes once more when the walk
 * reaches its place.
 */
import { entriesBelow, type Cursor, type Round } from './cursor.js'
import { floorOfReader, onFloor, originOf } from './cursor-floors.js'
import { hasSeen } from './garbage/floor.js'
import { isMute } from './garbage/garbage.js'
import type { Entry } from './record/entry.js'
import { currentRow, joinedRow } from './record/reading.js'
import { claimsOf } from './record/record.js'
import type { Shard } from './shard.js'
import { hash32 } from './base/hash.js'
import { covers, EMPTY_VECTOR, type StateVector } from './base/state-vector.js'
import type { Fields } from './base/values.js'
import { NO_ROW, sizeOfRow, type Row } from './row/row.js'

/**
 * One of so many pages begins with the latest changes. Whole pages, because the bound of a page may
 * be one record, or a number of bytes that one record fills.
 */
const PAGES_PER_LATEST = 8

export interface Change extends Omit<ChangedRecord, 'row'> {
  readonly shard: number
  /** The whole record as it is now; empty when deleted. */
  readonly fields: Fields
}

/**
 * A change in the form that shards and messages use. Encoders compare with `===`: `row` is NO_ROW
 * itself for a deleted record, and `changed` is row.shape.names itself where all of it changed.
 */
export interface ChangedRecord {
  readonly key: string
  /** Whether the record does not exist any more: it was deleted, or all its fields have expired. */
  readonly deleted: boolean
  /** The whole record as it is now; NO_ROW when deleted. */
  readonly row: Row
  /** Names of the fields written since the cursor. */
  readonly changed: readonly string[]
  /**
   * The greatest version in the record, tombstones that were dropped included: microseconds since
   * 1970. The version of a record that has only registers never goes back. With counters, sets,
   * maxima, minima and sequenced fields it may, because clocks do not decide about them: of two
   * concurrent operations the one with the lower version may win, and a delete may end operations
   * that have a higher version than the delete. The version of registers may go back for one reason
   * alone: an event comes that is older than an unset field, and the shard has dropped that
   * tombstone and forgotten its grave (SPEC E28). Fields themselves never go back.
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
    readonly more: boolean
  }
  /** This replica lacks entries that an earlier page was based on: ask another one, or later. */
  | { readonly outcome: 'behind' }
  /**
   * Tombstones that this reader had not seen were dropped. It has to start over, and then to forget
   * the records that do not come again.
   */
  | { readonly outcome: 'reset' }

/** The vectors of a shard, which are known even while its records are not in memory. */
export type ShardVectors = Pick<Shard, 'stateVector' | 'known' | 'floor'>

/**
 * The page that vectors alone decide: the shard is behind the cursor, or has to be read from the
 * start, or has nothing above the cursor. Null when its log has to be read.
 */
export function pageWithoutLog (vectors: ShardVectors, cursor: Cursor): ChangePage | null {
  const found = pageOrCursor(vectors, cursor)
  return 'outcome' in found ? found : null
}

/** That page, or the cursor from which to read the log. */
function pageOrCursor (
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
function atEnd (vectors: ShardVectors, cursor: Cursor): Cursor {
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
 */
export function changesSince (
  shard: Shard,
  asked: Cursor,
  limit: number,
  maxBytes = Infinity,
  maxPassed = Infinity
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
  const isFull = (): boolean => changes.length >= limit || bytes >= maxBytes || passed >= maxPassed
  const give = (head: Entry): void => {
    if (isOfLatest || !isFlat) met.add(head.key)
    const change = changeOf(shard, head, cursor.seen)
    bytes += sizeOf(change)
    changes.push(change)
  }
  // It stands for chance: no state is needed, and no rhythm of the writers meets it.
  const chance = round === undefined && stateVector.size === 1
    ? 0
    : hash32(`${entriesBelow(cursor.seen)} ${entriesBelow(stateVector)}`)
  const isOfLatest = round !== undefined && chance % PAGES_PER_LATEST === 0
  if (isOfLatest) {
    for (const head of latestIn(shard, cursor.seen, round.looked, limit)) {
      if (isFull()) break
      give(head)
    }
  }
  const above = [...stateVector].filter(([incarnation, end]) => (seen.get(incarnation) ?? 0) < end)
  const first = Math.floor(chance / PAGES_PER_LATEST) % above.length
  let waiting = [...above.slice(first), ...above.slice(0, first)]
  while (waiting.length > 0 && !isFull()) {
    const turn = Math.max(1, Math.floor((limit - changes.length) / waiting.length))
    waiting = waiting.filter(([incarnation, end]) => {
      let taken = 0
      let stoppedAt = end
      shard.log.eachLive(incarnation, seen.get(incarnation) ?? 0, entry => {
        if (taken >= turn || isFull()) {
          stoppedAt = entry.clock
          return false
        }
        if (met.size > 0 && met.has(entry.key)) return true
        const head = isFlat ? entry : shard.index.get(entry.key) as Entry
        if (round !== undefined && bringsNothing(head, entry, cursor.seen, round, given)) {
          passed++
          return true
        }
        taken++
        give(head)
        return true
      })
      seen.set(incarnation, stoppedAt)
      return stoppedAt < end
    })
  }
  const more = waiting.length > 0
  if (more) {
    const witness = new Map(known)
    return {
      outcome: 'changes',
      changes,
      cursor: {
        ...cursor,
        ...originOf(shard, cursor),
        seen,
        witness,
        floor: floorOfReader(witness, cursor),
        round: {
          since: round?.since ?? cursor.seen,
          until: round?.until ?? witness,
          looked: isOfLatest || round === undefined ? new Map(stateVector) : round.looked
        }
      },
      more
    }
  }
  return { outcome: 'changes', changes, cursor: atEnd(shard, cursor), more }
}

/**
 * Some of the records that changed after `looked`, at most `limit`. They are taken from another
 * place each time: of records that are written in one order again and again each has its chance.
 */
function latestIn (
  { log, index, stateVector }: Shard,
  seen: StateVector,
  looked: StateVector,
  limit: number
): Set<Entry> {
  const heads = new Set<Entry>()
  const grown = [...stateVector]
    .map(([incarnation, end]) => ({
      incarnation,
      from: Math.max(looked.get(incarnation) ?? 0, seen.get(incarnation) ?? 0),
      end
    }))
    .filter(({ from, end }) => end > from)
  for (const [i, { incarnation, from, end }] of grown.entries()) {
    const enough = Math.ceil(limit * (i + 1) / grown.length)
    let first = end
    log.eachLive(incarnation, from, ({ clock }) => {
      first = clock
      return false
    })
    if (first === end) continue
    log.eachLive(incarnation, first + hash32(`${end}`) % (end - first), entry => {
      if (heads.size >= enough) return false
      heads.add(index.get(entry.key) as Entry)
      return true
    })
  }
  return heads
}

/**
 * Whether the record was given out by an earlier page of the round, with what this entry says.
 * @param seen where the page begins
 * @param given what the page has found out: a record may have thousands of entries, each of which
 *   is met
 */
function bringsNothing (
  head: Entry,
  { key, clock, incarnation }: Entry,
  seen: StateVector,
  round: Round,
  given: Map<string, boolean>
): boolean {
  if (head.next === null || clock >= (round.until.get(incarnation) ?? 0)) return false
  const known = given.get(key) ?? wasGiven(head, seen, round)
  given.set(key, known)
  return known
}

/**
 * Whether the reader has passed another entry of the record in the round. An entry that only hides
 * others does not tell: the replica that gave the page may have dropped it, and given nothing for
 * it.
 */
function wasGiven (head: Entry, seen: StateVector, { since }: Round): boolean {
  for (let other: Entry | null = head; other !== null; other = other.next) {
    const { incarnation, clock } = other
    if (isMute(other)) continue
    if (clock < (seen.get(incarnation) ?? 0) && clock >= (since.get(incarnation) ?? 0)) return true
  }
  return false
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

function isAbove (head: Entry, seen: StateVector): boolean {
  for (let entry: Entry | null = head; entry !== null; entry = entry.next) {
    if (entry.clock < (seen.get(entry.incarnation) ?? 0)) return false
  }
  return true
}
