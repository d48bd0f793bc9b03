/**
 * Finds the most frequent keys of a stream in bounded memory, with the algorithm of Misra and
 * Gries. An add takes constant time on average. A count is never too high, and is too low by at
 * most the number of adds divided by the capacity.
 */
const NEGLIGIBLE_COUNT = 0.1

export class HotKeys {
  readonly #counts = new Map<string, { count: number }>()

  constructor (private readonly capacity: number) {}

  add (key: string): void {
    const counter = this.#counts.get(key)
    if (counter !== undefined) counter.count++
    else if (this.#counts.size < this.capacity) this.#counts.set(key, { count: 1 })
    else {
      for (const [other, each] of this.#counts) if (--each.count <= 0) this.#counts.delete(other)
    }
  }

  /** Multiplies all counts by `factor`, so that earlier adds weigh less. */
  decay (factor: number): void {
    for (const [key, counter] of this.#counts) {
      if ((counter.count *= factor) < NEGLIGIBLE_COUNT) this.#counts.delete(key)
    }
  }

  /** The most frequent first. */
  top (limit: number): Array<[key: string, count: number]> {
    return Array.from(this.#counts, ([key, { count }]): [string, number] => [key, count])
      .sort((a, b) => b[1] - a[1]).slice(0, limit)
  }
}
