/**
 * Reads the records that changed since a cursor, by walking the log above it. The log holds only
 * live entries, so a consumer finds at most the live records, however far behind it is.
 *
 * Each incarnation gets an equal share of a page. The first one varies from page to page, because
 * it alone may fill the page. So a busy writer cannot starve a quiet one. A record is delivered
 * merged and current, whichever of its entries is reached first. It is not delivered again in the
 * same round (cursor.ts), however many writers it has. The cursor moves past the entries that were
 * walked.
 *
 * The log has the oldest changes first, and a changed record moves to its end. A reader that is
 * slower than the writers would never reach the hottest records. So some of its pages begin with
 * records that are delivered early, and again when the walk reaches them.
 *
 * A large record gets its own page (SPEC B15). One that was written since the round began is not
 * deferred for that, or it might never be delivered. It begins a new round instead, because each of
 * its later entries would otherwise deliver it again, with only a few other records in between.
 */
import { hash32, hash53 } from './base/hash.js'
import { covers, EMPTY_VECTOR, join, meet, writerSummariesIn,
  type StateVector } from './base/state-vector.js'
import type { Fields } from './base/values.js'
import { entriesBelow, isStart, mayLackDeletes, ROTATION_PAGES, type Cursor,
  type Round } from './cursor.js'
import { FIRST_IMPORT_CLOCK } from './log/update.js'
import type { Entry } from './record/entry.js'
import { currentRow, isLargerThan, joinedRow } from './record/reading.js'
import { fieldStatesOf } from './record/record.js'
import { NO_ROW, sizeOfRow, type Row } from './row/row.js'
import type { Shard } from './shard.js'
import { canPatch, hasSeen, type HorizonBounds, type SeenAbove } from './tombstones/horizon.js'
import { isTombstone } from './tombstones/purge-rules.js'
import { expandWriterSummaries, membersOf, withoutMembers } from './tombstones/writer-summaries.js'

/*
 * Cursors and the GC horizon: whether a reader can continue, which tombstones it skips (SPEC C15),
 * and which incarnations of its cursor were replaced by a writer summary (SPEC E30).
 */

/**
 * Adapts a cursor to the GC horizon, replacing summarized incarnations by their writer summaries.
 * @returns null if the reader has to start over
 */
export function alignWithHorizon ({ known, horizon }: SeenAbove, cursor: Cursor): Cursor | null {
  if (mayLackDeletes(cursor)) return null
  if (horizon.below.size === 0) return cursor
  const passed = join(cursor.seen, cursor.retired)
  const { eras, below } = horizon
  const skippable = join(join(passed, horizonOfReader(known, cursor)), importsIn(below))
  if (canPatch(horizon, skippable)) return cursor
  if (
    !canPatch(horizon, expandWriterSummaries(eras, join(skippable, importsIn(membersOf(eras)))))
  ) return null
  // A writer summary does not record which of its members were read and which were skipped.
  const skipped = cursor.horizon.size === 0
    ? cursor.horizon
    : beyond(meet(cursor.horizon, membersOf(eras)), expandWriterSummaries(eras, passed))
  return {
    ...cursor,
    ...originAfter(skipped, known, cursor),
    seen: withoutMembers(eras, cursor.seen),
    horizon: withoutMembers(eras, cursor.horizon),
    retired: join(withoutMembers(eras, cursor.retired), writerSummariesIn(below))
  }
}

/**
 * Tombstones below this vector existed before the reader began. The reader never receives what they
 * hide, so it misses nothing if they are purged.
 */
function horizonOfReader (known: StateVector, cursor: Cursor): StateVector {
  return isStart(cursor) ? known : cursor.horizon
}

/** The origin of the next cursor. Only the first generation has one. */
function originOf ({ known, horizon }: SeenAbove, cursor: Cursor): Pick<Cursor, 'origin'> {
  const unseen = beyond(beyond(horizon.below, cursor.seen), cursor.retired)
  return originAfter(beyond(unseen, importsIn(unseen)), known, cursor)
}

/** The dots of imported tombstones. They hide nothing that was delivered from this shard. */
function importsIn (vector: StateVector): StateVector {
  return new Map([...vector].filter(([, end]) => end > FIRST_IMPORT_CLOCK))
}

function originAfter (
  skipped: StateVector,
  known: StateVector,
  cursor: Cursor
): Pick<Cursor, 'origin'> {
  const { origin, generation } = cursor
  if (generation > 0) return {}
  if (skipped.size === 0) return origin === undefined ? {} : { origin }
  const began = origin?.began ?? new Map(horizonOfReader(known, cursor))
  return { origin: { began, skipped: join(origin?.skipped ?? skipped, skipped) } }
}

function beyond (vector: StateVector, other: StateVector): StateVector {
  if (vector.size === 0) return vector
  return new Map([...vector].filter(([id, end]) => end > (other.get(id) ?? 0)))
}

/**
 * Shortens a read dependency by removing the incarnations that writer summaries cover. Without
 * this, joined cursors would keep every incarnation that they ever named.
 */
export function withShortReadDependency (cursor: Cursor, { eras, below }: HorizonBounds): Cursor {
  if (eras.length === 0 || !covers(cursor.readDependency, writerSummariesIn(below))) return cursor
  return { ...cursor, readDependency: withoutMembers(eras, cursor.readDependency) }
}

/*
 * Rotation: records that are delivered early to a slow reader (SPEC C5).
 *
 * A record that changes moves to the end of the log, so a walk from the oldest change may never
 * reach it. A rotation therefore cycles through the waiting records by key hash, which no write
 * changes. It alternates between two cycles: one over all waiting records, and one over the most
 * recently changed.
 *
 * The rotation starts once the walk has passed everything that was waiting when the round began,
 * and also an entry that was superseded meanwhile. It stops at the end of the log. The position of
 * the cursor never depends on it, so a wrong rotation costs time but never loses a change.
 */

/** One record is delivered early for every this many records of the ordinary walk. */
const WALKED_PER_EARLY = 7
/**
 * One in this many waiting records counts as newest, so that each of those is delivered about once
 * per pass.
 */
const WAITING_PER_NEWEST = 2 * (WALKED_PER_EARLY + 1)

export interface Rotation {
  /** Counts the pages. Of two cursors at the same position, the later one has more. */
  readonly pages: number
  /** Records of the walk that have not yet been matched by an early delivery. */
  readonly walked: number
  /**
   * The hash of the last key delivered early, in the cycle over all records and in that over the
   * newest.
   */
  readonly all: number
  readonly newest: number
  /** 1 if the cycle over the newest records is next. */
  readonly turn: number
  /** The number of records in the last page. Their size may end a page well before its limit. */
  readonly size: number
}

/** The records to deliver early at the start of a page, and the cycle that they come from. */
export interface EarlyRecords {
  readonly heads: readonly Entry[]
  readonly of: 'all' | 'newest'
}

const NEW_ROTATION: Rotation = { pages: 0, walked: 0, all: 0, newest: 0, turn: 0, size: 0 }
const NO_EARLY_RECORDS: EarlyRecords = { heads: [], of: 'all' }

/**
 * The fields that are stored in `Round.rotation`, in order. Any other elements of that vector are
 * ignored.
 */
const ROTATION_FIELDS = ['pages', 'walked', 'all', 'newest', 'turn', 'size'] as const

function rotationOf (round: Round | undefined): Rotation | undefined {
  if (round?.rotation.has(ROTATION_PAGES) !== true) return undefined
  const numbers = ROTATION_FIELDS.map((
    name,
    i
  ) => [name, round.rotation.get(ROTATION_PAGES + i) ?? 0])
  return Object.fromEntries(numbers) as Rotation
}

/**
 * Computes `Round.rotation` after a page.
 * @param ahead how many records of `due` the page delivered
 * @param others how many other records it delivered
 */
function rotationAfter (
  before: Rotation,
  due: EarlyRecords,
  ahead: number,
  others: number
): StateVector {
  const last = due.heads[ahead - 1]
  const after: Rotation = {
    ...before,
    pages: before.pages + 1,
    size: ahead + others,
    walked: Math.max(0, before.walked - ahead * WALKED_PER_EARLY) + others,
    ...last && { [due.of]: rotationHashOf(last), turn: Number(due.of === 'all') }
  }
  const elements = ROTATION_FIELDS.map((name, i) => [ROTATION_PAGES + i, after[name]] as const)
  return new Map(elements.filter(([, value]) => value > 0 && Number.isSafeInteger(value)))
}

/** Whether a live entry lies at or above `from` and below `to`. */
function waitsBetween ({ log }: Shard, from: StateVector, to: StateVector): boolean {
  let waits = false
  for (const [incarnation, end] of to) {
    log.eachLive(incarnation, from.get(incarnation) ?? 0, ({ clock }) => {
      waits ||= clock < end
      return false
    })
  }
  return waits
}

/**
 * Picks the records to deliver early. Most pages get none, because finding them scans all waiting
 * records. If everything that was waiting has been rewritten since the previous page, the order of
 * the log means nothing, and every page gets some.
 * @param randomness any whole number
 */
function pickEarlyRecords (
  shard: Shard,
  { seen, readDependency }: Cursor,
  rotation: Rotation,
  limit: number,
  randomness: number
): EarlyRecords {
  const isOrdered = waitsBetween(shard, seen, readDependency)
  const earned = isOrdered ? Math.floor(rotation.walked / WALKED_PER_EARLY) : limit
  if (earned < Math.min(limit, Math.max(1, rotation.size))) return NO_EARLY_RECORDS
  const waiting = [...waitingRecords(shard, seen, randomness).values()]
  const isOfNewest = isOrdered && rotation.turn === 1 && !covers(readDependency, shard.stateVector)
  const of = isOfNewest ? 'newest' : 'all'
  const newest = Math.min(waiting.length, shard.limits.maxRotatedEntries) / WAITING_PER_NEWEST
  const placed = (isOfNewest ? waiting.slice(0, Math.ceil(newest)) : waiting)
    .map(head => ({ head, at: rotationHashOf(head) }))
    .sort((a, b) => a.at - b.at)
  const first = Math.max(0, placed.findIndex(({ at }) => at > rotation[of]))
  const rotated = [...placed.slice(first), ...placed.slice(0, first)]
  return { heads: rotated.slice(0, Math.min(limit, earned)).map(({ head }) => head), of }
}

function rotationHashOf ({ key }: Entry): number {
  return hash53(key)
}

/**
 * The waiting records, newest first. If too many entries wait, it takes the newest ones and as many
 * again from a pseudo-random position. That way, records that are always written in the same order
 * all get a chance.
 */
function waitingRecords (shard: Shard, seen: StateVector, randomness: number): Map<string, Entry> {
  const { log, index, stateVector, limits: { maxRotatedEntries } } = shard
  const heads = new Map<string, Entry>()
  const spans = [...stateVector]
    .map(([incarnation, end]) => ({ incarnation, from: seen.get(incarnation) ?? 0, end }))
    .filter(({ from, end }) => from < end)
  let walks = spans.map(({ incarnation, from }) => log.newestFirst(incarnation, from))
  let left = maxRotatedEntries
  while (walks.length > 0 && left > 0) {
    walks = walks.filter(walk => {
      const next = walk.next()
      if (next.done === true) return false
      heads.set(next.value.key, index.headOf(next.value))
      left--
      return true
    })
  }
  const span = spans[randomness % spans.length]
  if (walks.length === 0 || span === undefined) return heads
  const { incarnation, from, end } = span
  left = maxRotatedEntries
  log.eachLive(incarnation, from + hash53(`${randomness}`) % (end - from), entry => {
    heads.set(entry.key, index.headOf(entry))
    return --left > 0
  })
  return heads
}

/*
 * Rounds: the round of a cursor (cursor.ts) shows which records the reader has already received.
 */

/**
 * Whether an earlier page of the round delivered the record, including the contents of this entry.
 * @param seen where the page begins
 * @param given caches the answers for this page, because a record may have thousands of entries
 */
export function isAlreadyDelivered (
  head: Entry,
  entry: Entry,
  seen: StateVector,
  round: Round,
  given: Map<string, boolean>
): boolean {
  if (head.next === null || isAfterRound(entry, round)) return false
  // a packed record has few entries
  if (head.first !== null) return wasDeliveredInRound(head, seen, round)
  const known = given.get(entry.key) ?? wasDeliveredInRound(head, seen, round)
  given.set(entry.key, known)
  return known
}

/**
 * Whether the reader has passed another entry of the record in this round. Tombstones do not count,
 * because the replica that served that page may have purged them and delivered nothing.
 */
function wasDeliveredInRound (head: Entry, seen: StateVector, { since }: Round): boolean {
  for (let other: Entry | null = head; other !== null; other = other.next) {
    const { incarnation, clock } = other
    if (isTombstone(other)) continue
    if (clock < (seen.get(incarnation) ?? 0) && clock >= (since.get(incarnation) ?? 0)) return true
  }
  return false
}

function isAfterRound ({ incarnation, clock }: Entry, round: Round | undefined): boolean {
  return round !== undefined && clock >= (round.until.get(incarnation) ?? 0)
}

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
export type ShardVectors = Pick<Shard, 'stateVector' | 'known'> & {
  readonly horizon: HorizonBounds
}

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
  const randomness = round === undefined && stateVector.size === 1
    ? 0
    : hash32(`${entriesBelow(cursor.seen)} ${entriesBelow(stateVector)}`)
  const rotation = rotationOf(round)
  const due = rotation === undefined || until !== undefined
    ? NO_EARLY_RECORDS
    : pickEarlyRecords(shard, cursor, rotation, limit, randomness)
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
  const first = randomness % above.length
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
