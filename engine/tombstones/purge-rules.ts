/**
 * The rules for purging tombstones. A tombstone is an entry that adds no value and only hides
 * others: a delete, an unset, or a removal from a set. It must stay as long as an entry that it
 * hides could still arrive. Once every replica and every consumer has seen it, it may be purged.
 *
 * Every purged dot lies below the GC horizon (horizon.ts). A replica or consumer that has not seen
 * everything up to the horizon cannot catch up incrementally, because no replica can still send it
 * the tombstones. It needs a full resync, and until then no replica accepts its entries.
 *
 * Two replicas may purge a tombstone at different times. Meanwhile they still agree on every record
 * and on their state vectors.
 */
import type { PurgeTimes } from './archive.js'
import { type FieldState, kindOf } from '../fields/registry.js'
import type { Entry } from '../record/entry.js'
import { fieldStatesOf, statesOfPart, type Index } from '../record/record.js'
import { VERSION_UNITS_PER_MS } from '../base/hlc.js'
import type { StateVector } from '../base/state-vector.js'

/**
 * How far the cluster time may go back. A field that expires within this time may already have
 * expired once, in which case its tombstone is that old.
 */
const CLOCK_MARGIN_MS = 60_000

const CLOCK_MARGIN = CLOCK_MARGIN_MS * VERSION_UNITS_PER_MS

export interface CollectOptions {
  /** The entries that every replica and every consumer group has seen. */
  readonly stable: StateVector
  /**
   * Entries written at or after this time stay, because writes of older events may still arrive.
   */
  readonly before: number
  /** Entries written before this time are purged even if a replica or consumer lacks them. */
  readonly forcedBefore: number
  /**
   * Entries written before this time wait for no replica or region, but still for the consumer
   * groups at these positions. Default: all entries wait for everyone.
   */
  readonly overdue?: { readonly before: number, readonly positions: readonly StateVector[] }
  /** The tombstones of these keys stay. */
  readonly spared?: ReadonlySet<string>
}

/** Which compacted tombstones a shard forgets. */
export interface Retention {
  /**
   * Nothing is forgotten until a tombstone is older than this, so the archive is seldom rewritten.
   */
  readonly due: PurgeTimes
  readonly before: PurgeTimes
}

/** Whether an entry adds no value to its record. */
export function isTombstone (entry: Entry): boolean {
  return entry.shape.set === 0 &&
    fieldStatesOf(entry).every(fieldState => kindOf(fieldState).onlyHides(fieldState))
}

/**
 * Whether a tombstone removes a sequenced field. Such a removal also hides states with later
 * epochs, so a purged field clear must end it as it ends a value.
 */
export function removesSequenced (entry: Entry): boolean {
  return fieldStatesOf(entry).some(({ kind }) => kind === 'sequenced')
}

/**
 * Creates a check of whether a logged entry is a tombstone, is old enough, and hides nothing in its
 * record. A removal from a set may hide a duplicate of its add with a later timestamp, in which
 * case both are live (engine/fields/set.ts). The removal of a sequenced field waits until it is the
 * field's only state, because the archive has one row per field.
 * @returns the check. It caches results, so it is exact only until the index changes
 */
export function idleCheck (
  index: Pick<Index, 'get'>,
  before: number,
  now: number
): (entry: Entry) => boolean {
  /** A cache, because one element may have thousands of removals, one for each id. */
  const visibleNames = new Map<string, ReadonlySet<string>>()
  const hides = (key: string, fieldState: FieldState): boolean => {
    const kind = kindOf(fieldState)
    if (kind.name === 'counter') return false // the rows that it hid are gone
    if (kind.name === 'sequenced') {
      return statesOfPart(index.get(key), fieldState.field, kind, undefined).length > 1
    }
    const place = JSON.stringify([key, fieldState.field, kind.name, kind.partOf(fieldState)])
    let visible = visibleNames.get(place)
    if (visible === undefined) {
      const all = statesOfPart(index.get(key), fieldState.field, kind, kind.partOf(fieldState))
      visible = new Set(
        all.filter(other => !kind.onlyHides(other)).map(other => kind.nameOf(other))
      )
      if (all.length > 1) visibleNames.set(place, visible)
    }
    return visible.has(kind.nameOf(fieldState))
  }
  return entry =>
    isTombstone(entry) && writtenAt(entry, now) < before &&
    !fieldStatesOf(entry).some(fieldState =>
      kindOf(fieldState).staysUntil(fieldState) > now || hides(entry.key, fieldState)
    )
}

/**
 * The time from which the age of a tombstone counts. The unset of expired fields carries the write
 * time of the entry that it ends, so its expiry time is used instead. The margin allows for a clock
 * that has gone back since.
 */
export function writtenAt ({ writtenAt: time, extra }: Entry, now: number): number {
  const expires = extra?.expires ?? 0
  return expires > time && expires <= now + CLOCK_MARGIN ? expires : time
}

/** When an entry changed its record. For the unset of expired fields, that is the expiry time. */
export function changedAt ({ writtenAt: time, shape, extra }: Entry): number {
  const isUnset = extra !== null && shape.set === 0 && shape.names.length > 0
  return isUnset ? Math.max(time, extra.expires) : time
}

export function isStable (entry: Entry, { stable }: CollectOptions): boolean {
  return isBelow(entry, stable)
}

/** Whether all who need an idle tombstone have seen it, or it has waited too long for them. */
export function mayBePurged (entry: Entry, options: CollectOptions, now: number): boolean {
  const [{ forcedBefore, overdue }, time] = [options, writtenAt(entry, now)]
  if (isStable(entry, options) || time < forcedBefore) return true
  return overdue !== undefined && time < overdue.before &&
    overdue.positions.every(position => isBelow(entry, position))
}

export function isBelow ({ incarnation, clock }: Entry, vector: StateVector): boolean {
  return clock < (vector.get(incarnation) ?? 0)
}
