/**
 * Blind writes: writes and updates that are appended to the delta log of a cold shard without
 * reading its records (SPEC S16). Superseding needs no read, because it happens whenever the
 * entries are merged. A read is needed only if the shard might refuse a write, have it restamped,
 * or write something in response.
 */
import type { HorizonBounds } from '../garbage/floor.js'
import type { Limits } from '../limits.js'
import { MillpondError } from '../errors.js'
import { EMPTY_VECTOR, type StateVector } from '../base/state-vector.js'
import { partsOfDelta } from '../log/premise.js'
import type { Entry } from '../record/entry.js'
import { deltasOf } from '../write/flushing.js'
import { entriesIn, type Run } from '../log/run.js'
import { isClearing, type Write } from '../write/write.js'
import { bytesOfRow } from '../record/entry-size.js'
import { decodeUpdate } from '../log/update.js'
import { endInMetadata, type ColdMetadata } from './shard-row.js'
import { entryOfWrite } from '../write/buffered-fields.js'

/** Blind writes to one shard that are logged together. */
export class BlindWrites {
  readonly #row: ColdMetadata
  readonly #entries: Entry[] = []
  #newestVersion: number
  #recordBytes: number

  constructor (row: ColdMetadata) {
    this.#row = row
    this.#newestVersion = row.facts.newestVersion
    this.#recordBytes = row.facts.recordBytes
  }

  /** Whether a write can be added without reading its record. */
  takes (write: Write, limits: Limits): boolean {
    const [{ version, operations, row }, { horizon, facts: { claimedFields } }] = [write, this.#row]
    if (operations !== undefined || claimedFields === null) return false
    if (version <= this.#newestVersion || version <= horizon.newest) return false
    if (isClearing(write)) return claimedFields.length === 0
    return !claimedFields.some(field => row.shape.has(field)) &&
      this.#recordBytes + bytesOfRow(row) <= limits.maxRecordBytes
  }

  add (write: Write): void {
    this.#entries.push(entryOfWrite(write, write.row, isClearing(write)))
    this.#newestVersion = write.version
    this.#recordBytes += bytesOfRow(write.row)
  }

  /**
   * Assigns the dots, and encodes the writes.
   * @param row the current metadata of the shard
   */
  deltas (row: ColdMetadata, incarnation: number, { maxDeltaBytes }: Limits): Uint8Array[] {
    const [entries, clock] = [this.#entries, endInMetadata(row, incarnation)]
    entries.forEach((entry, i) => entry.setDot(incarnation, clock + i))
    return deltasOf({ incarnation, clock, length: entries.length, entries }, maxDeltaBytes)
  }
}

/**
 * Decodes an update that can be applied to the shard metadata alone.
 * @returns null if it needs the whole shard: it changes the GC horizon, has copies that may have to
 *   be trimmed (merge/late-copies.ts), or is invalid, so that the shard has to refuse it with a
 *   reason
 */
export function plainRuns (horizon: HorizonBounds, update: Uint8Array, limits: Limits): Run[] | null {
  try {
    const runs = decodeUpdate(update, limits)
    return horizon.below.size > 0 && hasCopies(runs) ? null : runs
  } catch (error) {
    if (error instanceof MillpondError) return null
    throw error
  }
}

/**
 * Splits a delta from another region into its causal dependency, which the metadata can check, and
 * a plain update. Writer summaries and copies (SPEC E29) need the whole shard, so they are returned
 * unsplit.
 */
export function plainParts (
  delta: Uint8Array,
  limits: Limits
): { readonly dependency: StateVector, readonly update: Uint8Array } {
  try {
    const { dependency, update } = partsOfDelta(delta, limits)
    if (update !== null && (update === delta || !hasCopies(decodeUpdate(update, limits)))) {
      return { dependency, update }
    }
  } catch (error) {
    if (!(error instanceof MillpondError)) throw error
  }
  return { dependency: EMPTY_VECTOR, update: delta }
}

function hasCopies (runs: readonly Run[]): boolean {
  return entriesIn(runs).some(({ copied }) => copied !== null)
}

/**
 * Whether these runs can be merged without reading any record.
 * @param fresh the result of `freshRuns`
 */
export function isBlindMerge (
  { stateVector, horizon }: ColdMetadata,
  fresh: readonly Run[],
  { limits, incarnation }: { limits: Limits, incarnation: number }
): boolean {
  const incarnations = new Set(fresh.map(run => run.incarnation))
  if (incarnations.has(incarnation) || stateVector.size + incarnations.size >= limits.maxIncarnationsPerShard) {
    return false
  }
  return entriesIn(fresh).every(({ version, hasFieldStates }) => !hasFieldStates && version > horizon.newest)
}
