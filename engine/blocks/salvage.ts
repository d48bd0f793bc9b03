/**
 * Salvage: combines the intact blocks and deltas of a damaged shard into one diff (SPEC S11).
 *
 *   clocks of an incarnation   | block | damaged  | block | delta | damaged  | delta |
 *   the diff                   | as is | given up | as is | as is | given up | as is |
 *
 * A state vector cannot have gaps, so the clocks that are given up are encoded as superseded.
 * Entries keep their dots, because a counter distinguishes its totals by them. The diff has no
 * entry that any blob marks as superseded or retired.
 */
import { archiveOf, EMPTY_ARCHIVE, joinArchives, readTable,
  type TombstoneTable } from '../tombstones/archive.js'
import { groupedBy } from '../base/collections.js'
import { join, type StateVector } from '../base/state-vector.js'
import { UpdateRefusedError } from '../errors.js'
import { isAggregate, rowsOf as operationsOf } from '../fields/aggregates.js'
import type { FieldState } from '../fields/registry.js'
import type { Limits } from '../limits.js'
import { decodeImported, partsOfDelta, isDelta, runFrom, runsOf, type Run,
  decodeUpdate } from '../log/update.js'
import { ANY_SIZE } from '../merge.js'
import { Entry } from '../record/entry.js'
import { fieldStatesOf } from '../record/record.js'
import { decodeBlock, mayBeKeyPage } from './snapshot.js'

interface SalvagedIncarnation {
  /**
   * By clock. Of several stored versions of an entry, a later one lacks the fields that other
   * entries have won since.
   */
  readonly entries: Map<number, Entry>
  readonly superseded: Run[]
  end: number
}

/** Converts the blobs of a parent shard to those of a child shard (SPEC R62). */
export interface BlobConverter {
  readonly delta: (delta: Uint8Array, limits: Limits) => Uint8Array
  readonly vector: (vector: StateVector) => StateVector
}

/** Accepts the blobs in any order, because a damaged store cannot tell their ages. */
export class ShardSalvage {
  /** From the intact tombstone pages. */
  archive = EMPTY_ARCHIVE
  readonly #known: StateVector
  readonly #limits: Limits
  readonly #incarnations = new Map<number, SalvagedIncarnation>()
  #retired: StateVector = new Map()

  /** @param known all that the shard has already seen, which is not salvaged */
  constructor (known: StateVector, limits: Limits) {
    this.#known = new Map(known)
    this.#limits = { ...limits, ...ANY_SIZE }
  }

  /**
   * Adds a block. Key and tombstone pages are recognized by their contents, because the snapshot
   * that lists them may be lost.
   * @throws like `delta`
   */
  block (bytes: Uint8Array, converter?: BlobConverter): void {
    try {
      const { retired, update } = decodeBlock(bytes)
      this.delta(update, converter)
      this.#retired = join(this.#retired, converter?.vector(new Map(retired)) ?? new Map(retired))
    } catch (error) {
      const isNoUpdate = error instanceof RangeError || error instanceof UpdateRefusedError
      if (!isNoUpdate) throw error
      const tombstones = tombstonesIn(bytes)
      if (tombstones !== undefined) this.archive = joinArchives(this.archive, archiveOf(tombstones))
      else if (!mayBeKeyPage(bytes)) throw error
    }
  }

  /** @throws UpdateRefusedError, NewerReleaseError */
  delta (delta: Uint8Array, converter?: BlobConverter): void {
    if (!isDelta(delta)) return
    const imported = decodeImported(delta)
    if (imported !== undefined) {
      this.archive = joinArchives(this.archive, archiveOf(imported.table))
      return
    }
    const { dependency, update } = partsOfDelta(
      converter?.delta(delta, this.#limits) ?? delta,
      this.#limits
    )
    if (update === null) this.#retired = join(this.#retired, dependency)
    for (const whole of update === null ? [] : decodeUpdate(update, this.#limits)) {
      const run = runFrom(whole, this.#known.get(whole.incarnation) ?? 0)
      if (run === null) continue
      const incarnation: SalvagedIncarnation = this.#incarnations.get(run.incarnation) ??
        { entries: new Map(), superseded: [], end: 0 }
      this.#incarnations.set(run.incarnation, incarnation)
      incarnation.end = Math.max(incarnation.end, run.clock + run.length)
      if (run.entries === null) incarnation.superseded.push(run)
      for (const entry of run.entries ?? []) {
        const other = incarnation.entries.get(entry.clock) ?? entry
        incarnation.entries.set(entry.clock, partsOf(entry) < partsOf(other) ? entry : other)
      }
    }
  }

  /** Whether the shard had seen every entry. */
  get isEmpty (): boolean {
    return [...this.#incarnations.values()].every(({ entries }) => entries.size === 0)
  }

  /** Call this once, and merge the result without yielding. */
  diff (): Run[] {
    const all = [...this.#incarnations.values()].flatMap(liveIn)
      .filter(({ incarnation, clock }) => clock >= (this.#retired.get(incarnation) ?? 0))
    const kept = groupedBy(all, ({ incarnation }) => incarnation)
    return [...this.#incarnations].flatMap(([incarnation, { end }]) =>
      runsOf(incarnation, this.#known.get(incarnation) ?? 0, end, kept.get(incarnation) ?? [])
    )
  }
}

function tombstonesIn (block: Uint8Array): TombstoneTable | undefined {
  try {
    return readTable(block)
  } catch {
    return undefined
  }
}

/**
 * Counts the parts of an entry. The count only ever decreases, so the smallest version is the
 * latest.
 */
function partsOf (entry: Entry): number {
  const partsIn = (fieldState: FieldState): number =>
    isAggregate(fieldState)
      ? fieldState.count + operationsOf(fieldState).filter(row => !row.isEnded).length
      : 1
  return entry.shape.names.length + entry.shape.set + Number(entry.clears) +
    fieldStatesOf(entry).reduce((sum, fieldState) => sum + partsIn(fieldState), 0)
}

function liveIn ({ entries, superseded }: SalvagedIncarnation): Entry[] {
  const live: Entry[] = []
  let supersededBelow = 0
  // The sort is stable, so a run comes before an entry of its first clock.
  for (const each of [...superseded, ...entries.values()].sort((a, b) => a.clock - b.clock)) {
    if (!(each instanceof Entry)) {
      supersededBelow = Math.max(supersededBelow, each.clock + each.length)
    } else if (each.clock >= supersededBelow) live.push(each)
  }
  return live
}
