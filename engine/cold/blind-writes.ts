/**
 * Writes and updates that go into the tail of a cold shard without a look at its records (SPEC
 * S16). Superseding needs no look: it happens whenever the entries meet. A look is needed where a
 * shard would refuse something, date it anew, or write something because of it.
 */
import type { FloorMarks } from '../garbage/floor.js'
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
import { endInRow, type ColdRow } from './shard-row.js'
import { entryOfWrite } from '../write/buffered-fields.js'

/** Blind writes to one shard that are logged together. */
export class BlindWrites {
  readonly #row: ColdRow
  readonly #entries: Entry[] = []
  #newestVersion: number
  #recordBytes: number

  constructor (row: ColdRow) {
    this.#row = row
    this.#newestVersion = row.facts.newestVersion
    this.#recordBytes = row.facts.recordBytes
  }

  /** Whether a write can follow them without a look at its record. */
  takes (write: Write, limits: Limits): boolean {
    const [{ version, operations, row }, { floor, facts: { claimedFields } }] = [write, this.#row]
    if (operations !== undefined || claimedFields === null) return false
    if (version <= this.#newestVersion || version <= floor.newest) return false
    if (isClearing(write)) return claimedFields.length === 0
    return !claimedFields.some(field => row.shape.has(field)) &&
      this.#recordBytes + bytesOfRow(row) <= limits.maxRecordBytes
  }

  add (write: Write): void {
    this.#entries.push(entryOfWrite(write, write.row, isClearing(write)))
    this.#newestVersion = write.version
    this.#recordBytes += bytesOfRow(write.row)
  }

  /** Gives them their dots. @param row as it is now */
  deltas (row: ColdRow, incarnation: number, { maxDeltaBytes }: Limits): Uint8Array[] {
    const [entries, clock] = [this.#entries, endInRow(row, incarnation)]
    entries.forEach((entry, i) => entry.setDot(incarnation, clock + i))
    return deltasOf({ incarnation, clock, length: entries.length, entries }, maxDeltaBytes)
  }
}

/**
 * The runs of an update that a row can follow.
 * @returns null for one that takes the whole shard: it changes the floor, has copies that the floor
 *   may trim (merge/late-copies.ts), or is refused there by name
 */
export function plainRuns (floor: FloorMarks, update: Uint8Array, limits: Limits): Run[] | null {
  try {
    const runs = decodeUpdate(update, limits)
    return floor.below.size > 0 && hasCopies(runs) ? null : runs
  } catch (error) {
    if (error instanceof MillpondError) return null
    throw error
  }
}

/**
 * A delta from another region is a plain update once its premise is seen, which a row can tell.
 * Any other is given back whole: eras and copies (SPEC E29) take the whole shard.
 */
export function plainParts (
  delta: Uint8Array,
  limits: Limits
): { readonly premise: StateVector, readonly update: Uint8Array } {
  try {
    const { premise, update } = partsOfDelta(delta, limits)
    if (update !== null && (update === delta || !hasCopies(decodeUpdate(update, limits)))) {
      return { premise, update }
    }
  } catch (error) {
    if (!(error instanceof MillpondError)) throw error
  }
  return { premise: EMPTY_VECTOR, update: delta }
}

function hasCopies (runs: readonly Run[]): boolean {
  return entriesIn(runs).some(({ copied }) => copied !== null)
}

/** @param fresh as freshRuns gives them */
export function isBlindMerge (
  { stateVector, floor }: ColdRow,
  fresh: readonly Run[],
  { limits, incarnation }: { limits: Limits, incarnation: number }
): boolean {
  const lives = new Set(fresh.map(run => run.incarnation))
  if (lives.has(incarnation) || stateVector.size + lives.size >= limits.maxIncarnationsPerShard) {
    return false
  }
  return entriesIn(fresh).every(({ version, hasClaims }) => !hasClaims && version > floor.newest)
}
