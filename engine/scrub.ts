/**
 * The scrub of one shard: checksums that replicas can compare while writes continue (SPEC R37), and
 * the repair of records that differ.
 *
 *   cut      a state vector that all compared replicas have seen
 *   bucket   the records whose key hashes are equal modulo the number of buckets
 *   sum      the sum of the content hashes of a bucket's entries, independent of their order
 *   moved    a bucket with a live entry above the cut. Its sum is meaningless
 *
 * Tombstones are ignored, since each replica purges them at its own time. No clock is read, so an
 * expired field counts until it is unset.
 *
 * Replicas for which `isComparable` holds have the same sum in each bucket that has moved on none
 * of them.
 */
import { encodeCbor } from './base/cbor.js'
import { digest64, hash53, hashOfText } from './base/hash.js'
import { covers, type StateVector } from './base/state-vector.js'
import { kindOf } from './fields/registry.js'
import type { Limits } from './limits.js'
import { tupleOf } from './record/entry-codec.js'
import { cloneEntry, type Entry } from './record/entry.js'
import { entriesOf, fieldStatesOf } from './record/record.js'
import type { ShardState } from './shard-state.js'
import type { SeenAbove } from './tombstones/horizon.js'
import { isTombstone } from './tombstones/purge-rules.js'
import { flush } from './write/flush.js'

export const SUM_BYTES = 8

export interface ChecksumParams {
  readonly cut: StateVector
  readonly buckets: number
  /**
   * Hashes of keys to exclude, because a record that is written constantly would always move its
   * bucket.
   */
  readonly leftOut: ReadonlySet<number>
}

export interface Sums {
  /** SUM_BYTES for each bucket. */
  readonly sums: Uint8Array
  /** Hashes of the keys that have an entry above the cut. */
  readonly moved: readonly number[]
}

/**
 * Whether a shard can be compared at this cut. A purged tombstone above the cut would have changed
 * its bucket without marking it as moved.
 */
export function isComparable ({ known, horizon }: SeenAbove, cut: StateVector): boolean {
  return covers(known, cut) && covers(cut, horizon.below)
}

export function isAboveCut ({ incarnation, clock }: Entry, cut: StateVector): boolean {
  return clock >= (cut.get(incarnation) ?? 0)
}

/**
 * A hash of an entry's dot, timestamps and visible contents, or 0 for a tombstone. No value is
 * decoded.
 */
export function hashOfContents (entry: Entry): bigint {
  if (isTombstone(entry)) return 0n
  const { key, incarnation, clock, version, stamp, clears, shape, bytes, extra, copied } = entry
  const fieldStates = fieldStatesOf(entry).filter(fieldState =>
    !kindOf(fieldState).onlyHides(fieldState)
  )
  const head = [key, incarnation, clock, version, stamp, clears, extra?.expires ?? 0,
    extra?.late ?? 0, copied && [copied.of, copied.clock, copied.copies],
    shape.names.slice(0, shape.set),
    fieldStates.length > 0 && digest64(encodeCbor(fieldStates.map(tupleOf)))]
  return hashOfText(JSON.stringify(head) + bytes)
}

export function sumAt ({ sums }: Pick<Sums, 'sums'>, bucket: number): bigint {
  return new DataView(sums.buffer, sums.byteOffset, sums.length).getBigUint64(bucket * SUM_BYTES)
}

export function movedBuckets (all: readonly Sums[], buckets: number): Set<number> {
  return new Set(all.flatMap(({ moved }) => moved.map(hash => hash % buckets)))
}

/** The buckets that differ and have moved on neither side. */
export function differingBuckets (a: Sums, b: Sums): number[] {
  const buckets = a.sums.length / SUM_BYTES
  const moved = movedBuckets([a, b], buckets)
  return Array.from({ length: buckets }, (_, bucket) => bucket)
    .filter(bucket => !moved.has(bucket) && sumAt(a, bucket) !== sumAt(b, bucket))
}

/** A bucket count that gives about four entries per bucket. */
export function bucketsFor (entries: number, { maxScrubBuckets }: Limits): number {
  return Math.min(maxScrubBuckets, Math.max(16, Math.ceil(entries / 4)))
}

export class ShardChecksums {
  readonly #terms: ChecksumParams
  readonly #most: number
  readonly #onCounted: ((entry: Entry, bucket: number) => void) | undefined
  readonly #sums: DataView
  readonly #moved = new Set<number>()

  /**
   * @param onCounted called for each entry below the cut that is not excluded, including tombstones
   */
  constructor (
    terms: ChecksumParams,
    limits: Limits,
    onCounted?: (entry: Entry, bucket: number) => void
  ) {
    this.#terms = terms
    this.#most = limits.maxScrubMovedKeys
    this.#onCounted = onCounted
    this.#sums = new DataView(new ArrayBuffer(terms.buckets * SUM_BYTES))
  }

  /**
   * Call this exactly once for each live entry below the cut, and at least once for each one above
   * it.
   */
  readonly take = (entry: Entry): void => {
    const { cut, buckets, leftOut } = this.#terms
    const hash = hash53(entry.key)
    if (leftOut.has(hash)) return
    if (isAboveCut(entry, cut)) {
      if (this.#moved.size <= this.#most) this.#moved.add(hash)
      return
    }
    const at = hash % buckets * SUM_BYTES
    this.#sums.setBigUint64(at, this.#sums.getBigUint64(at) + hashOfContents(entry))
    this.#onCounted?.(entry, hash % buckets)
  }

  /** Null if more than limits.maxScrubMovedKeys records have moved. */
  get sums (): Sums | null {
    if (this.#moved.size > this.#most) return null
    return { sums: new Uint8Array(this.#sums.buffer), moved: [...this.#moved] }
  }
}

/*
 * Repair: replaces damaged entries with those of another replica, under the same dots (SPEC R38). A
 * merge cannot do that, because a shard never accepts a dot twice. Entries above the cut stay, and
 * are merged with the new ones. What the shard has seen does not change.
 */

export interface RecordRepair {
  readonly cut: StateVector
  /** By key, all live entries that the other replica has; none lies above the cut. */
  readonly records: ReadonlyMap<string, readonly Entry[]>
  /** The vector of the other replica's GC horizon. */
  readonly below: StateVector
}

export function dotOf ({ incarnation, clock }: Entry): string {
  return `${incarnation}:${clock}`
}

/** @returns false if the GC horizon has risen above the cut (nothing changed) */
export function repairRecords (state: ShardState, { cut, records, below }: RecordRepair): boolean {
  flush(state)
  if (!isComparable(state, cut)) return false
  for (const [key, theirs] of records) {
    const own = entriesOf(state.index.get(key))
    const [ownDots, theirDots] = [new Set(own.map(dotOf)), new Set(theirs.map(dotOf))]
    for (const entry of own) {
      const stays = isAboveCut(entry, cut) ||
        (!theirDots.has(dotOf(entry)) && mayBeDropped(entry, below))
      if (!stays) state.drop(entry)
    }
    for (const entry of theirs) {
      if (ownDots.has(dotOf(entry)) || !mayBeDropped(entry, state.horizon.below)) {
        revive(state, cloneEntry(entry))
      }
    }
    state.onRecord?.(key)
  }
  state.moved()
  state.settle()
  return true
}

/** Whether a replica with this GC horizon may have purged the entry. */
function mayBeDropped (entry: Entry, below: StateVector): boolean {
  return isTombstone(entry) && !isAboveCut(entry, below)
}

function revive (state: ShardState, entry: Entry): void {
  const { incarnation, clock } = entry
  // The incarnation may have been retired because its last entry was missing.
  const retired = state.retiredPart(incarnation)
  if (retired.length > 0) state.log.append(retired)
  let other: Entry | undefined
  state.log.eachLive(incarnation, clock, found => {
    if (found.clock === clock) other = found
    return false
  })
  if (other !== undefined) state.drop(other) // The entry at this dot has a damaged key.
  state.log.insert(entry)
  state.admit(entry)
}
