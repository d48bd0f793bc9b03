/** The visits that wait for one shard, in the order in which they came (visits.ts). */
import type { StateVector } from '../../engine/base/state-vector.js'
import type { Need, Visitor } from '../residency/residency.js'

export interface WaitingVisit {
  readonly need: Need
  /** The id under which the shard wrote when the visit came. */
  readonly incarnation: number
  /** Of its floor then, for a stretch of the log. */
  readonly below: StateVector | undefined
  /** False once it has timed out. */
  isWanted: boolean
  readonly run: Visitor<void>
  readonly fail: (error: unknown) => void
  /** Ends it as VisitTerms.unfinished says. */
  readonly putOff: (() => void) | undefined
}

export function keysNeeded (need: Need): readonly string[] {
  return 'keys' in need ? need.keys : []
}

export class VisitLine {
  /** How many of the visits change the shard. */
  changes = 0
  readonly #visits: WaitingVisit[] = []
  /** Each with the number of visits that name it. */
  readonly #keys = new Map<string, number>()

  get first (): WaitingVisit | undefined {
    return this.#visits[0]
  }

  names (key: string): boolean {
    return this.#keys.has(key)
  }

  push (visit: WaitingVisit): void {
    this.#visits.push(visit)
    this.#count(visit, 1)
  }

  shift (): void {
    this.#count(this.#visits.shift() as WaitingVisit, -1)
  }

  #count ({ need }: WaitingVisit, more: number): void {
    if ('isChange' in need) this.changes += more
    for (const key of keysNeeded(need)) {
      const count = (this.#keys.get(key) ?? 0) + more
      if (count > 0) this.#keys.set(key, count)
      else this.#keys.delete(key)
    }
  }

  /** The first visits, as far as one read serves them all. They stay in the line. */
  batch (mostKeys: number): WaitingVisit[] {
    let left = mostKeys
    const end = this.#visits.findIndex(({ need }) =>
      need.kind !== 'keys' || (left -= need.keys.length) < 0
    )
    return this.#visits.slice(0, end === -1 ? undefined : Math.max(1, end))
  }
}
