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
import { horizonOfReader, alignWithHorizon, originOf } from './cursor-floors.js'
import { pickEarlyRecords, NEW_ROTATION, NO_EARLY_RECORDS, rotationAfter, rotationOf } from './cursor-rotation.js'
import { isAlreadyDelivered, isAfterRound } from './cursor-rounds.js'
import { hasSeen, type HorizonBounds } from './garbage/floor.js'
import type { Entry } from './record/entry.js'
import { currentRow, joinedRow } from './record/reading.js'
import { isLargerThan } from './record/record-bytes.js'
import { fieldStatesOf } from './record/record.js'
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
 * A change in the form that shards and messages use. Encoders rely on object identity: `row` is
 * NO_ROW for a deleted record, and `changed` is `row.shape.names` if every field changed.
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

/** One page of changes, or the reason why there is none. */
export type ChangePage =
  /** `more` is true if entries remain above the new cursor. */
  | {
    readonly outcome: 'changes',
    readonly changes: readonly ChangedRecord[],
    readonly cursor: Cursor,
    readonly more: boolean,
    /** Set if the page ends with a large record ('given') or just before one ('next'). */
    readonly large?: 'given' | 'next' | undefined
  }
  /**
   * This replica lacks entries that an earlier page was based on. Ask another replica, or retry
   * later.
   */
  | { readonly outcome: 'behind' }
  /**
   * Tombstones were purged before this reader saw them. It has to read the shard from the start,
   * and then drop the records that are not delivered again.
   */
  | { readonly outcome: 'reset' }

export interface LargeRecords {
  /** A record of more bytes counts as large. */
  readonly bytes: number
  /** Whether the reply already holds changes of other shards. */
  readonly isBehindOthers: boolean
}

const NO_LARGE_RECORDS: LargeRecords = { bytes: Infinity, isBehindOthers: false }

/** The vectors of a shard, which are known even while its records are not in memory. */
export type ShardVectors = Pick<Shard, 'stateVector' | 'known'> & { readonly horizon: HorizonBounds }

/**
 * Returns the page if the vectors alone decide it: the shard is behind the cursor, has to be read
 * from the start, or has nothing above the cursor. Returns null if the log has to be read.
 */
export function pageWithoutLog (vectors: ShardVectors, cursor: Cursor): ChangePage | null {
  const found = pageOrCursor(vectors, cursor)
  return 'outcome' in found ? found : null
}

/**
 * Returns the page if the vectors alone decide it, and otherwise the cursor from which to read the
 * log.
 */
export function pageOrCursor (
  { stateVector, known, horizon }: ShardVectors,
  asked: Cursor
): ChangePage | Cursor {
  const vectors = { stateVector, known, horizon } // A Shard computes these on each access.
  if (!hasSeen(vectors, asked.readDependency)) return { outcome: 'behind' }
  const cursor = alignWithHorizon(vectors, asked)
  if (cursor === null) return { outcome: 'reset' }
  if (!covers(cursor.seen, stateVector)) return cursor
  return { outcome: 'changes', changes: [], cursor: atEnd(vectors, cursor), more: false }
}

/**
 * The cursor at the end of the log. Its `seen` is exactly the shard's state vector, so that their
 * digests match.
 */
export function atEnd (vectors: ShardVectors, cursor: Cursor): Cursor {
  const { stateVector, known, horizon } = vectors
  const { shard, generation } = cursor
  const seen = new Map(stateVector)
  // `known` covers the old read dependency, or this shard would not be answering.
  const readDependency = known === stateVector ? seen : new Map(known)
  const retired = horizon.below.size === 0
    ? EMPTY_VECTOR
    : new Map([...horizon.below].filter(([incarnation]) => !stateVector.has(incarnation)))
  const end = { shard, generation, seen, readDependency, horizon: EMPTY_VECTOR, retired }
  const { origin } = originOf(vectors, cursor)
  return origin === undefined ? end : { ...end, origin }
}

/**
 * Reads the next page of changes above a cursor.
 * @param limit the most records to return, at least 1
 * @param maxBytes the page ends early once its records are about this large. Default: no limit
 * @param maxPassed the page ends early, and may be empty, once it has skipped this many entries of
 *   records that were already delivered. Default: no limit
 * @param until how far a partial shard has all entries above the cursor. Default: to the end
 */
export function changesSince (
  shard: Shard,
  asked: Cursor,
  limit: number,
  maxBytes = Infinity,
  maxPassed = Infinity,
  large = NO_LARGE_RECORDS,
  until?: StateVector
): ChangePage {
  const { stateVector, known } = shard
  const cursor = pageOrCursor(shard, asked)
  if ('outcome' in cursor) return cursor
  const { round } = cursor
  const seen = new Map(cursor.seen)
  /**
   * Whether each log entry is a whole record. Reading `stateVector` above has flushed the shard.
   */
  const isFlat = shard.liveEntries === shard.index.size
  const handled = new Set<string>()
  /** By key, whether an earlier page of this round delivered the record. */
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
  const deliver = (head: Entry): void => {
    if (isLarge(head)) ending.large = 'given'
    if (!isFlat) handled.add(head.key)
    const change = changeOf(shard, head, cursor.seen)
    bytes += sizeOfChange(change)
    changes.push(change)
  }
  // Pick the first writer by a hash of the cursor: stateless, and uncorrelated with write patterns.
  const chance = round === undefined && stateVector.size === 1
    ? 0
    : hash32(`${entriesBelow(cursor.seen)} ${entriesBelow(stateVector)}`)
  const rotation = rotationOf(round)
  const due = rotation === undefined || until !== undefined
    ? NO_EARLY_RECORDS
    : pickEarlyRecords(shard, cursor, rotation, limit, chance)
  for (const head of due.heads) {
    if (!isFull() && wouldShare(head)) ending.large = 'next'
    if (isFull()) break
    handled.add(head.key)
    deliver(head)
  }
  const ahead = changes.length
  const above = [...until ?? stateVector].filter(([incarnation, end]) =>
    (seen.get(incarnation) ?? 0) < end
  )
  const first = chance % above.length
  let waiting = [...above.slice(first), ...above.slice(0, first)]
  let visited = 0
  do {
    const quota = Math.max(1, Math.floor((limit - changes.length) / waiting.length))
    waiting = waiting.filter(([incarnation, end]) => {
      let taken = 0
      let stoppedAt = end
      shard.log.eachLive(incarnation, seen.get(incarnation) ?? 0, entry => {
        if (entry.clock >= end) return false
        const isHandled = handled.size > 0 && handled.has(entry.key)
        // Keep skipping records that were delivered early, even on a full page: they may be all
        // that is left.
        if (!(isHandled && ahead > 0) && (taken >= quota || isFull())) {
          stoppedAt = entry.clock
          return false
        }
        visited++
        if (isHandled) return true
        const head = isFlat ? entry : shard.index.headOf(entry)
        if (round !== undefined && isAlreadyDelivered(head, entry, cursor.seen, round, given)) {
          passed++
          return true
        }
        if (wouldShare(head) && !isAfterRound(entry, round)) {
          ending.large = 'next'
          stoppedAt = entry.clock
          return false
        }
        taken++
        deliver(head)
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
  const readDependency = new Map(known)
  const at = ending.newRoundAt
  const isFallingBehind = (): boolean =>
    round !== undefined && entriesBelow(seen) - entriesBelow(cursor.seen) > visited &&
    covers(seen, meet(round.until, stateVector))
  const rotating = rotation ?? (isFallingBehind() ? NEW_ROTATION : undefined)
  const next = {
    ...cursor,
    ...originOf(shard, cursor),
    seen,
    readDependency,
    horizon: horizonOfReader(readDependency, cursor),
    round: {
      // Skipped records must not fall into the new round, because they may have changed since.
      since: at ? new Map(seen).set(at.incarnation, at.clock) : round?.since ?? cursor.seen,
      until: at ? readDependency : round?.until ?? readDependency,
      rotation: rotating === undefined
        ? EMPTY_VECTOR
        : rotationAfter(rotating, due, ahead, changes.length - ahead)
    }
  }
  return { outcome, changes, cursor: next, more: true, large: ending.large }
}

/** The approximate size of a change, measured like `sizeOfRow`. */
function sizeOfChange ({ key, row, changed }: ChangedRecord): number {
  const names = changed === row.shape.names ? [] : changed
  return key.length + sizeOfRow(row) + names.reduce((sum, name) => sum + name.length, 0)
}

/** @param head the first entry of a record that has an entry above `seen` */
export function changeOf (
  shard: Pick<Shard, 'now' | 'versionOf'>,
  head: Entry,
  seen: StateVector
): ChangedRecord {
  const { key } = head
  // A plain record lies entirely above the cursor, or the walk would not have reached it.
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
        ...fieldStatesOf(entry).map(fieldState => fieldState.field)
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

/** Whether the record has a delete or a replacement above `seen`. */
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
