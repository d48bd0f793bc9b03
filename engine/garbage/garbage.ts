/**
 * Tombstones and their end. An entry is mute when it shows nothing and only hides: a delete, an
 * unset, a removal from a set. A mute entry has to stay for as long as an entry that it hides could
 * still arrive. Once every replica and every consumer has seen it, it may be dropped.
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
import { claimsOf, claimsBeside, type Index } from '../record/record.js'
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
  /** As many may wait for each record of the shard, where that is more. Default: 0. */
  readonly mayWaitPerRecord?: number
  /** The tombstones of these keys stay. */
  readonly spared?: ReadonlySet<string>
  /**
   * Which graves stay, and which removals of sequenced fields. Default: limits.maxGravesPerShard
   * graves, of whatever age, and all removals.
   */
  readonly memory?: GraveMemory
}

/** Whether an entry shows nothing. */
export function isMute (entry: Entry): boolean {
  return entry.shape.set === 0 && claimsOf(entry).every(claim => kindOf(claim).isMute(claim))
}

/**
 * Whether a mute entry has the removal of a sequenced field. That leaves no grave: so it stays
 * long, and is never dropped by force. It hides claims of later epochs too: so a dropped reset has
 * to end it like a value.
 */
export function removesSequenced (entry: Entry): boolean {
  return claimsOf(entry).some(claim => !kindOf(claim).isDated)
}

/** Which tombstones are old enough. */
export type Ages = Pick<CollectOptions, 'before' | 'memory'>

/**
 * Whether a logged entry is mute, is old enough and hides nothing in its record. A removal from a
 * set may hide a copy of its add that is dated later, and both live (fields/set.ts).
 * @returns the check. It remembers what it saw, so it is exact only until the index changes
 */
export function idleCheck (
  index: Pick<Index, 'get'>,
  { before, memory }: Ages,
  now: number
): (entry: Entry) => boolean {
  /** One element may have thousands of removals, one for each id. */
  const shownAt = new Map<string, ReadonlySet<string>>()
  const hides = (key: string, claim: Claim): boolean => {
    const kind = kindOf(claim)
    const place = JSON.stringify([key, claim.field, kind.name, kind.partOf(claim)])
    let shown = shownAt.get(place)
    if (shown === undefined) {
      const all = claimsBeside(index.get(key), claim.field, kind, kind.partOf(claim))
      shown = new Set(all.filter(other => !kind.isMute(other)).map(other => kind.nameOf(other)))
      if (all.length > 1) shownAt.set(place, shown)
    }
    return shown.has(kind.nameOf(claim))
  }
  return entry =>
    isMute(entry) && writtenAt(entry, now) < before &&
    (!removesSequenced(entry) || writtenAt(entry, now) < (memory?.since ?? 0)) &&
    !claimsOf(entry).some(claim => kindOf(claim).staysUntil(claim) > now || hides(entry.key, claim))
}

/**
 * Fields that have expired were unset when their time came: that write has the date of the entry it
 * ends. The clock may have gone back since.
 */
export function writtenAt ({ stamp, extra }: Entry, now: number): number {
  const expires = extra?.expires ?? 0
  return expires > stamp && expires <= now + CLOCK_UNITS ? expires : stamp
}

/** When an entry changed its record: the unset of what has expired has the stamp of its write. */
export function changedAt ({ stamp, shape, extra }: Entry): number {
  const isUnset = extra !== null && shape.set === 0 && shape.names.length > 0
  return isUnset ? Math.max(stamp, extra.expires) : stamp
}

export function isStable ({ incarnation, clock }: Entry, { stable }: CollectOptions): boolean {
  return clock < (stable.get(incarnation) ?? 0)
}
