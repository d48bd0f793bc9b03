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
import type { PurgeTimes } from '../archive/table.js'
import type { Claim } from '../fields/kinds.js'
import { kindOf } from '../fields/lookup.js'
import type { Entry } from '../record/entry.js'
import { claimsOf, claimsBeside, type Index } from '../record/record.js'
import { VERSION_UNITS_PER_MS } from '../base/hlc.js'
import type { StateVector } from '../base/state-vector.js'
import { intervals } from '../timing.js'

const CLOCK_UNITS = intervals.clockMarginMs * VERSION_UNITS_PER_MS

export interface CollectOptions {
  /** The entries that every replica and every consumer group has seen. */
  readonly stable: StateVector
  /**
   * A version-time. Entries written at it or later stay, because writes of older events may still
   * be on their way.
   */
  readonly before: number
  /** A version-time. Entries written before it are dropped, whoever lacks them. */
  readonly forcedBefore: number
  /**
   * Entries written before this version-time wait for no replica or region, but still for the
   * consumer groups at these positions. Default: all wait.
   */
  readonly overdue?: { readonly before: number, readonly positions: readonly StateVector[] }
  /** The tombstones of these keys stay. */
  readonly spared?: ReadonlySet<string>
}

/** Which compacted tombstones a shard forgets. */
export interface Retention {
  /** It waits until it has one from before these times, so that it seldom rewrites its archive. */
  readonly due: PurgeTimes
  readonly before: PurgeTimes
}

/** Whether an entry shows nothing. */
export function isMute (entry: Entry): boolean {
  return entry.shape.set === 0 && claimsOf(entry).every(claim => kindOf(claim).isMute(claim))
}

/**
 * Whether a mute entry has the removal of a sequenced field. It hides claims of later epochs too,
 * so a dropped reset has to end it like a value.
 */
export function removesSequenced (entry: Entry): boolean {
  return claimsOf(entry).some(({ kind }) => kind === 'sequenced')
}

/**
 * Whether a logged entry is mute, is old enough and hides nothing in its record. A removal from a
 * set may hide a copy of its add that is dated later, and both live (fields/set.ts). That of a
 * sequenced field waits until it is alone, because the archive has one row for the field.
 * @returns the check. It remembers what it saw, so it is exact only until the index changes
 */
export function idleCheck (
  index: Pick<Index, 'get'>,
  before: number,
  now: number
): (entry: Entry) => boolean {
  /** One element may have thousands of removals, one for each id. */
  const shownAt = new Map<string, ReadonlySet<string>>()
  const hides = (key: string, claim: Claim): boolean => {
    const kind = kindOf(claim)
    if (kind.name === 'counter') return false // the rows that it hid are gone
    if (kind.name === 'sequenced') {
      return claimsBeside(index.get(key), claim.field, kind, undefined).length > 1
    }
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
    !claimsOf(entry).some(claim => kindOf(claim).staysUntil(claim) > now || hides(entry.key, claim))
}

/**
 * Fields that have expired were unset when their time came: that write has the date of the entry it
 * ends. The clock may have gone back since.
 */
export function writtenAt ({ writtenAt: time, extra }: Entry, now: number): number {
  const expires = extra?.expires ?? 0
  return expires > time && expires <= now + CLOCK_UNITS ? expires : time
}

/** When an entry changed its record: the unset of what has expired has the stamp of its write. */
export function changedAt ({ writtenAt: time, shape, extra }: Entry): number {
  const isUnset = extra !== null && shape.set === 0 && shape.names.length > 0
  return isUnset ? Math.max(time, extra.expires) : time
}

export function isStable (entry: Entry, { stable }: CollectOptions): boolean {
  return isBelow(entry, stable)
}

/** Whether nobody needs an idle entry any more, or it has waited too long for those who do. */
export function mayBePurged (entry: Entry, options: CollectOptions, now: number): boolean {
  const [{ forcedBefore, overdue }, time] = [options, writtenAt(entry, now)]
  if (isStable(entry, options) || time < forcedBefore) return true
  return overdue !== undefined && time < overdue.before &&
    overdue.positions.every(position => isBelow(entry, position))
}

export function isBelow ({ incarnation, clock }: Entry, vector: StateVector): boolean {
  return clock < (vector.get(incarnation) ?? 0)
}
