/**
 * An index of the entries whose batches or summaries cover given clocks of an incarnation. A hot
 * counter has many thousands, and nearly every new batch lies above them all.
 */
import type { AggregateState } from '../fields/aggregate-claims.js'
import type { Entry } from './entry.js'

interface CoveredEntry {
  readonly entry: Entry
  /** Infinity for a pending batch, until `find` notices that it was logged. */
  from: number
  to: number
}

interface IncarnationCoverage {
  ranges: CoveredEntry[]
  /** No range ends later, except those of this process's own batches. */
  end: number
}

export class CoverageIndex {
  readonly #byIncarnation = new Map<number, IncarnationCoverage>()

  add (fieldState: AggregateState, entry: Entry): void {
    const [of, from, to] = rangeOf(fieldState)
    const known = this.#byIncarnation.getOrInsertComputed(of, () => ({ ranges: [], end: 0 }))
    const last = known.ranges.at(-1)
    if (last?.entry === entry && last.from === from && last.to === to) return
    known.ranges.push({ entry, from, to })
    if (to !== Infinity) known.end = Math.max(known.end, to)
  }

  /** @param isCopy whether writer compaction created the state's entry */
  find (found: Entry[], fieldState: AggregateState, isCopy: boolean): void {
    const [of, from, to] = rangeOf(fieldState)
    const known = this.#byIncarnation.get(of)
    if (known === undefined || (from >= known.end && fieldState.covers === undefined && !isCopy)) return
    for (const range of known.ranges) {
      if (range.from === Infinity && range.entry.incarnation !== 0) {
        range.to = (range.from = range.entry.clock) + 1
      }
      if (range.from < to && from < range.to && range.entry.live) found.push(range.entry)
    }
  }

  /** Forgets dead entries. */
  prune (): void {
    for (const known of this.#byIncarnation.values()) {
      known.ranges = known.ranges.filter(({ entry }) => entry.live)
    }
  }
}

/** A total from schema 10 may cover no clock, but must still be merged with the next total. */
function rangeOf ({ covers, of, clock }: AggregateState): [of: number, from: number, to: number] {
  return covers === undefined
    ? [of, clock, clock + 1]
    : [covers.of, covers.from, Math.max(covers.to, covers.from + 1)]
}
