/**
 * Finds the entries of a wide record whose batches or summaries stand for the same clocks of an
 * incarnation. A hot counter has many thousands, and nearly every new batch lies above all of them.
 */
import type { AggregateClaim } from '../fields/aggregate-claims.js'
import type { Entry } from './entry.js'

interface Range {
  readonly entry: Entry
  /** Infinity until a pending batch is found to be logged. */
  from: number
  to: number
}

interface OfIncarnation {
  ranges: Range[]
  /** No range ends later, except those of this process's own batches. */
  end: number
}

export class CoverageIndex {
  readonly #byIncarnation = new Map<number, OfIncarnation>()

  add (claim: AggregateClaim, entry: Entry): void {
    const [of, from, to] = rangeOf(claim)
    const known = this.#byIncarnation.getOrInsertComputed(of, () => ({ ranges: [], end: 0 }))
    const last = known.ranges.at(-1)
    if (last?.entry === entry && last.from === from && last.to === to) return
    known.ranges.push({ entry, from, to })
    if (to !== Infinity) known.end = Math.max(known.end, to)
  }

  /** @param isCopy whether writer compaction made its entry */
  find (found: Entry[], claim: AggregateClaim, isCopy: boolean): void {
    const [of, from, to] = rangeOf(claim)
    const known = this.#byIncarnation.get(of)
    if (known === undefined || (from >= known.end && claim.covers === undefined && !isCopy)) return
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

/** A total of schema 10 may cover no clock, and still has to meet the next one. */
function rangeOf ({ covers, of, clock }: AggregateClaim): [of: number, from: number, to: number] {
  return covers === undefined
    ? [of, clock, clock + 1]
    : [covers.of, covers.from, Math.max(covers.to, covers.from + 1)]
}
