/**
 * The metadata of a cold shard, and the writes that it can accept without reading its records.
 *
 * The metadata is updated with each delta (SPEC S15). Its vectors stay exact. Its counts become
 * upper bounds, since an entry of the delta log may supersede one that is not read.
 */
import { covers, EMPTY_VECTOR, join, type StateVector } from '../base/state-vector.js'
import { noFacts, noteEntry, noteRecord, withCounts,
  type ShardMetadata } from '../blocks/snapshot.js'
import { MillpondError } from '../errors.js'
import type { Limits } from '../limits.js'
import { decodeUpdate, entriesIn, partsOfDelta, runFrom, type Run } from '../log/update.js'
import { bytesOfEntry, bytesOfRow, type Entry } from '../record/entry.js'
import type { Shard } from '../shard.js'
import type { Steps } from '../time-slices.js'
import { endBelow, horizonBoundsOf, NO_HORIZON, type Horizon,
  type HorizonBounds } from '../tombstones/horizon.js'
import { isTombstone } from '../tombstones/purge-rules.js'
import { deltasOf } from '../write/flush.js'
import { entryOfWrite } from '../write/registers.js'
import { isClearing, type Write } from '../write/write.js'

export const EMPTY_METADATA: ShardMetadata = {
  stateVector: EMPTY_VECTOR,
  horizon: NO_HORIZON,
  facts: noFacts()
}

/**
 * The metadata as it is kept in memory. It omits the compacted tombstones, which may be thousands.
 * Only the snapshot has them.
 */
export type ColdMetadata = Omit<ShardMetadata, 'horizon'> & { readonly horizon: HorizonBounds }

type MetadataVectors = Pick<ColdMetadata, 'stateVector' | 'horizon'>

/** The whole GC horizon of a cold shard. Updates in the delta log never change it. */
export function horizonWith (
  { horizon }: MetadataVectors,
  snapshot: ShardMetadata | null
): Horizon {
  return horizon === NO_HORIZON
    ? NO_HORIZON
    : { ...snapshot?.horizon ?? NO_HORIZON, ...horizonBoundsOf(horizon) }
}

/** The next clock of an incarnation, also of a retired one. */
export function endInMetadata (
  { stateVector, horizon }: MetadataVectors,
  incarnation: number
): number {
  return stateVector.get(incarnation) ?? endBelow(horizon, incarnation)
}

/** The state vector including retired incarnations, like `Shard.known`. */
export function knownInMetadata ({ stateVector, horizon }: MetadataVectors): StateVector {
  return horizon.below.size === 0 ? stateVector : join(stateVector, horizon.below)
}

/** The parts of an update that are new, or null if there is a gap before it. */
export function freshRuns (metadata: MetadataVectors, runs: readonly Run[]): Run[] | null {
  const fresh: Run[] = []
  let last: Run | undefined
  for (const run of runs) {
    const end = endInMetadata(metadata, run.incarnation)
    if (run.incarnation !== last?.incarnation && run.clock > end) return null
    const part = runFrom(last = run, end)
    if (part !== null) fresh.push(part)
  }
  return fresh
}

/**
 * The metadata after an update of the delta log. The updates of one log may be applied in any
 * order.
 */
export function metadataAfter (
  metadata: ColdMetadata,
  runs: readonly Run[],
  limits: Limits
): ColdMetadata {
  const stateVector = new Map(metadata.stateVector)
  // A spread would take several times as long.
  const facts = Object.assign(noFacts(), metadata.facts)
  facts.isExact = false
  for (const { incarnation, clock, length, entries } of runs) {
    if (clock + length > endInMetadata(metadata, incarnation)) {
      stateVector.set(incarnation, clock + length)
    }
    for (const entry of entries ?? []) {
      noteEntry(facts, entry, limits)
      facts.recordBytes += bytesOfEntry(entry)
      facts.keys++
      facts.liveEntries++
      if (!isTombstone(entry)) facts.records++
    }
  }
  return { stateVector, horizon: metadata.horizon, facts }
}

/** Computes the metadata of a shard as of the last step. The shard may change between steps. */
export function* metadataOfShard (shard: Shard, limits: Limits): Steps<ShardMetadata> {
  const facts = noFacts()
  const [began, { horizon }] = [new Map(shard.stateVector), shard]
  const note = (entry: Entry): boolean => {
    noteEntry(facts, entry, limits)
    noteRecord(facts, entry, shard)
    return true
  }
  yield* shard.walking(note)
  const stateVector = new Map(shard.stateVector)
  for (const incarnation of stateVector.keys()) {
    shard.log.eachLive(incarnation, began.get(incarnation) ?? 0, note)
  }
  const isExact = covers(began, stateVector) && horizon === shard.horizon
  return { stateVector, horizon: shard.horizon, facts: withCounts(facts, shard, isExact) }
}

/*
 * Blind writes: writes and updates that are appended to the delta log of a cold shard without
 * reading its records (SPEC S16). Superseding needs no read, because it happens whenever the
 * entries are merged. A read is needed only if the shard might refuse a write, have it restamped,
 * or write something in response.
 */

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
 *   be trimmed (engine/merge.ts), or is invalid, so that the shard has to refuse it with a
 *   reason
 */
export function plainRuns (
  horizon: HorizonBounds,
  update: Uint8Array,
  limits: Limits
): Run[] | null {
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
  if (
    incarnations.has(incarnation) ||
    stateVector.size + incarnations.size >= limits.maxIncarnationsPerShard
  ) {
    return false
  }
  return entriesIn(fresh).every(({ version, hasFieldStates }) =>
    !hasFieldStates && version > horizon.newest
  )
}
