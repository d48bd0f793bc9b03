/**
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
import { hash53 } from './base/hash.js'
import { covers, type StateVector } from './base/state-vector.js'
import { ROTATION_PAGES, type Cursor, type Round } from './cursor.js'
import type { Entry } from './record/entry.js'
import type { Shard } from './shard.js'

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

export const NEW_ROTATION: Rotation = { pages: 0, walked: 0, all: 0, newest: 0, turn: 0, size: 0 }
export const NO_EARLY_RECORDS: EarlyRecords = { heads: [], of: 'all' }

/**
 * The fields that are stored in `Round.rotation`, in order. Any other elements of that vector are
 * ignored.
 */
const ROTATION_FIELDS = ['pages', 'walked', 'all', 'newest', 'turn', 'size'] as const

export function rotationOf (round: Round | undefined): Rotation | undefined {
  if (round?.rotation.has(ROTATION_PAGES) !== true) return undefined
  const numbers = ROTATION_FIELDS.map((name, i) => [name, round.rotation.get(ROTATION_PAGES + i) ?? 0])
  return Object.fromEntries(numbers) as Rotation
}

/**
 * Computes `Round.rotation` after a page.
 * @param ahead how many records of `due` the page delivered
 * @param others how many other records it delivered
 */
export function rotationAfter (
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
 * @param chance any whole number, used as a source of randomness
 */
export function pickEarlyRecords (
  shard: Shard,
  { seen, readDependency }: Cursor,
  rotation: Rotation,
  limit: number,
  chance: number
): EarlyRecords {
  const isOrdered = waitsBetween(shard, seen, readDependency)
  const earned = isOrdered ? Math.floor(rotation.walked / WALKED_PER_EARLY) : limit
  if (earned < Math.min(limit, Math.max(1, rotation.size))) return NO_EARLY_RECORDS
  const waiting = [...waitingRecords(shard, seen, chance).values()]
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
function waitingRecords (shard: Shard, seen: StateVector, chance: number): Map<string, Entry> {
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
  const span = spans[chance % spans.length]
  if (walks.length === 0 || span === undefined) return heads
  const { incarnation, from, end } = span
  left = maxRotatedEntries
  log.eachLive(incarnation, from + hash53(`${chance}`) % (end - from), entry => {
    heads.set(entry.key, index.headOf(entry))
    return --left > 0
  })
  return heads
}
