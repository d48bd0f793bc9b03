/**
 * The records that a slow reader is given ahead of their turn (SPEC C5). A record that changes goes
 * to the end of the log, so a walk from the oldest change may never meet it. A rotation goes round
 * the waiting records by the hash of their keys, which no write changes. Its turns alternate: one
 * goes round all that wait, the next round those that changed last.
 *
 *   none --the walk has passed all that waited when the round began, and an entry that was
 *          superseded meanwhile--> rotating --the end of the log--> none
 *
 *   invariants   no position depends on it: a wrong rotation costs time, and never a change
 */
import { hash53 } from './base/hash.js'
import { covers, type StateVector } from './base/state-vector.js'
import { ROTATION_PAGES, type Cursor, type Round } from './cursor.js'
import type { Entry } from './record/entry.js'
import type { Shard } from './shard.js'

/** For so many records of the walk, one is given ahead. */
const WALKED_PER_AHEAD = 7
/** One in so many waiting records is of the newest. So these come about once in a pass. */
const WAITING_PER_NEWEST = 2 * (WALKED_PER_AHEAD + 1)

export interface Rotation {
  /** Only grows: of two cursors at one position, it tells the later. */
  readonly pages: number
  /** Records of the walk for which none was given ahead yet. */
  readonly walked: number
  /** The hash of the last key that was given ahead, of all and of the newest. */
  readonly all: number
  readonly newest: number
  /** 1 where the next turn is that of the newest. */
  readonly turn: number
  /** Records of the last page. Their bytes may end a page long before its limit. */
  readonly size: number
}

/** The heads of the records with which a page is to begin, and which ones they are taken from. */
export interface Ahead {
  readonly heads: readonly Entry[]
  readonly of: 'all' | 'newest'
}

export const NEW_ROTATION: Rotation = { pages: 0, walked: 0, all: 0, newest: 0, turn: 0, size: 0 }
export const NONE_AHEAD: Ahead = { heads: [], of: 'all' }

/** The elements of Round.rotation. Those that earlier builds wrote there are passed over. */
const ELEMENTS = ['pages', 'walked', 'all', 'newest', 'turn', 'size'] as const

export function rotationOf (round: Round | undefined): Rotation | undefined {
  if (round?.rotation.has(ROTATION_PAGES) !== true) return undefined
  const numbers = ELEMENTS.map((name, i) => [name, round.rotation.get(ROTATION_PAGES + i) ?? 0])
  return Object.fromEntries(numbers) as Rotation
}

/**
 * Round.rotation after a page.
 * @param ahead how many of `due` the page gave, and `others` how many beside these
 */
export function rotationAfter (
  before: Rotation,
  due: Ahead,
  ahead: number,
  others: number
): StateVector {
  const last = due.heads[ahead - 1]
  const after: Rotation = {
    ...before,
    pages: before.pages + 1,
    size: ahead + others,
    walked: Math.max(0, before.walked - ahead * WALKED_PER_AHEAD) + others,
    ...last && { [due.of]: placeOf(last), turn: Number(due.of === 'all') }
  }
  const elements = ELEMENTS.map((name, i) => [ROTATION_PAGES + i, after[name]] as const)
  return new Map(elements.filter(([, value]) => value > 0 && Number.isSafeInteger(value)))
}

/** Whether a live entry lies at or above one vector, and below the other. */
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
 * Mostly none, because finding them takes a look at all that waits. Each page has some where all
 * that waited was rewritten since the page before: the order of the log says nothing then.
 * @param chance any whole number
 */
export function dueAhead (
  shard: Shard,
  { seen, witness }: Cursor,
  rotation: Rotation,
  limit: number,
  chance: number
): Ahead {
  const isOrdered = waitsBetween(shard, seen, witness)
  const earned = isOrdered ? Math.floor(rotation.walked / WALKED_PER_AHEAD) : limit
  if (earned < Math.min(limit, Math.max(1, rotation.size))) return NONE_AHEAD
  const waiting = [...waitingRecords(shard, seen, chance).values()]
  const isOfNewest = isOrdered && rotation.turn === 1 && !covers(witness, shard.stateVector)
  const of = isOfNewest ? 'newest' : 'all'
  const newest = Math.min(waiting.length, shard.limits.maxRotatedEntries) / WAITING_PER_NEWEST
  const placed = (isOfNewest ? waiting.slice(0, Math.ceil(newest)) : waiting)
    .map(head => ({ head, at: placeOf(head) }))
    .sort((a, b) => a.at - b.at)
  const first = Math.max(0, placed.findIndex(({ at }) => at > rotation[of]))
  const inTurn = [...placed.slice(first), ...placed.slice(0, first)]
  return { heads: inTurn.slice(0, Math.min(limit, earned)).map(({ head }) => head), of }
}

function placeOf ({ key }: Entry): number {
  return hash53(key)
}

/**
 * The newest first. Where too many entries wait, those of the newest ones, and of as many from some
 * place: of records that are written in one order again and again, each has its chance.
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
