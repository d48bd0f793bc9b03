/**
 * Tombstones and their end (D6). An entry is mute when it shows nothing and only hides: a delete,
 * an unset, a removal from a set. A mute entry has to stay for as long as an entry that it hides
 * could still arrive. Once every replica and every consumer has seen it, it may be dropped.
 *
 *   floor   every dropped dot lies below its state vector (floor.ts). A replica or consumer that
 *           has not seen as much cannot be patched, because no replica can tell it any more what to
 *           hide. It is reset to the whole state; until then no replica takes its entries
 *
 * Two replicas may drop a tombstone at different times. All the while they agree on every record
 * and on their state vectors.
 */
import type { Claim } from '../fields/kinds.js'
import { kindOf } from '../fields/lookup.js'
import type { Entry } from '../record/entry.js'
import { claimsOf, entriesOf, type Index } from '../record/record.js'
import { VERSION_UNITS_PER_MS } from '../base/hlc.js'
import type { StateVector } from '../base/state-vector.js'
import { intervals } from '../timing.js'
import type { GraveMemory } from './floor.js'

const CLOCK_UNITS = intervals.clockMarginMs * VERSION_UNITS_PER_MS

export interface CollectOptions {
  /** The entries that every replica and every consumer group has seen. */
  readonly stable: StateVector
  /**
   * A version-time. Entries written at it or later stay, because writes of older events may still
   * be on their way.
   */
  readonly before: number
  /** A version-time. Entries written before it are dropped even if some replica lacks them. */
  readonly forcedBefore: number
  /** How many more may wait for those who lack them: the oldest go. Default: all wait. */
  readonly mayWait?: number
  /** Which graves stay. Default: limits.maxGravesPerShard of them, of whatever age. */
  readonly memory?: GraveMemory
}

/** Whether an entry shows nothing. */
export function isMute (entry: Entry): boolean {
  return entry.shape.set === 0 && claimsOf(entry).every(claim => kindOf(claim).isMute(claim))
}

/**
 * The logged mute entries that were written before this version-time and hide nothing in their
 * record. A removal from a set may hide a copy of its add that is dated later, and both live
 * (fields/set.ts).
 */
function* idle (index: Index, before: number, now: number): Generator<Entry, void, undefined> {
  for (const head of index.values()) {
    let shown: Set<string> | undefined
    for (let entry: Entry | null = head; entry !== null; entry = entry.next) {
      if (entry.incarnation === 0 || writtenAt(entry, now) >= before || !isMute(entry)) continue
      if (claimsOf(entry).some(claim => kindOf(claim).staysUntil(claim) > now)) continue
      if (entry.hasClaims && head.next !== null) {
        shown ??= shownIn(head)
        if (claimsOf(entry).some(claim => shown?.has(nameOf(claim)))) continue
      }
      yield entry
    }
  }
}

/**
 * Fields that have expired were unset when their time came: that write has the date of the entry it
 * ends. The clock may have gone back since.
 */
export function writtenAt ({ stamp, extra }: Entry, now: number): number {
  const expires = extra?.expires ?? 0
  return expires > stamp && expires <= now + CLOCK_UNITS ? expires : stamp
}

/** The names of the claims that show something. */
function shownIn (head: Entry): Set<string> {
  return new Set(
    entriesOf(head).flatMap(claimsOf).filter(claim => !kindOf(claim).isMute(claim)).map(nameOf)
  )
}

function nameOf (claim: Claim): string {
  const kind = kindOf(claim)
  return `${kind.name} ${claim.field} ${kind.nameOf(claim)}`
}

/**
 * The mute entries that may be dropped. Pending entries are not among them.
 * @param now the version-time
 */
export function collectable (
  index: Index,
  { stable, before, forcedBefore, mayWait = Infinity }: CollectOptions,
  now: number
): Entry[] {
  const found: Entry[] = []
  const waiting: Entry[] = []
  for (const entry of idle(index, before, now)) {
    const isFree = entry.clock < (stable.get(entry.incarnation) ?? 0) ||
      writtenAt(entry, now) < forcedBefore
    if (isFree) found.push(entry)
    else waiting.push(entry)
  }
  if (waiting.length <= mayWait) return found
  waiting.sort((a, b) => writtenAt(a, now) - writtenAt(b, now))
  return found.concat(waiting.slice(0, waiting.length - mayWait))
}

/** Whether a record has a logged mute entry that was written before this version-time. */
export function hasMute (index: Index, before: number, now: number): boolean {
  return idle(index, before, now).next().done !== true
}
