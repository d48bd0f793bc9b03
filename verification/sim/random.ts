/**
 * Seeded randomness. Each subsystem draws from its own named fork. So an extra draw in one place
 * changes nothing elsewhere, and removing faults from a plan leaves the rest of the run much as it
 * was. Only this file imports pure-rand, whose Mersenne Twister gives unrelated streams even for
 * neighbouring seeds.
 */
import { mersenne } from 'pure-rand/generator/mersenne'
import { checksum32 } from '../../engine/base/hash.js'
import type { Random } from '../../engine/ports.js'

const utf8 = new TextEncoder()

export class SimRandom implements Random {
  readonly #seed: number
  readonly #generator: ReturnType<typeof mersenne>

  constructor (seed: number) {
    this.#seed = seed >>> 0
    this.#generator = mersenne(this.#seed)
  }

  /**
   * An independent stream of random numbers. It depends only on this one's seed and the name, not
   * on earlier draws.
   */
  fork (name: string): SimRandom {
    return new SimRandom(checksum32(utf8.encode(`${this.#seed}/${name}`)))
  }

  uint32 (): number {
    return this.#generator.next() >>> 0
  }

  /** In [0, 1). */
  fraction (): number {
    return this.uint32() / 2 ** 32
  }

  /** A whole number from `min` to `max`, both included. */
  int (min: number, max: number): number {
    return min + Math.floor(this.fraction() * (max - min + 1))
  }

  /** A number in [min, max). */
  between (min: number, max: number): number {
    return min + this.fraction() * (max - min)
  }

  /** True with this probability. It draws no number if the probability is 0 or 1. */
  chance (probability: number): boolean {
    return probability > 0 && (probability >= 1 || this.fraction() < probability)
  }

  /**
   * Picks one item at random.
   * @throws TypeError if the list is empty
   */
  pick<T> (items: readonly T[]): T {
    if (items.length === 0) throw new TypeError('nothing to pick from')
    return items[this.int(0, items.length - 1)] as T
  }

  /** Selects each item independently with this probability. */
  some<T> (items: readonly T[], probability: number): T[] {
    return items.filter(() => this.chance(probability))
  }

  shuffle<T> (items: readonly T[]): T[] {
    const shuffled = [...items]
    for (let i = shuffled.length - 1; i > 0; i--) {
      const j = this.int(0, i)
      ;[shuffled[i], shuffled[j]] = [shuffled[j] as T, shuffled[i] as T]
    }
    return shuffled
  }
}
