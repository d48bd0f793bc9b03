/**
 * The keys of a large shard in their order, for the pages of scans, queries and exports. Without it
 * each page goes through all keys (first-keys.ts), which is quadratic over all pages.
 *
 *   none --a reader asks--> filling, in steps --> whole --too many changes without a read--> none
 *
 *   invariants   once it is whole, it has exactly the keys of the index
 */
import type { Table } from '../large-map.js'
import { OrderedMap } from '../base/ordered-map.js'
import type { Limits } from '../limits.js'
import type { Steps } from '../steps.js'
import { firstKeys } from './first-keys.js'

export interface KeyPage {
  /** Ascending. */
  readonly keys: readonly string[]
  /** The last key examined if more follow, and otherwise null. */
  readonly next: string | null
  /** How many keys were examined. */
  readonly looked: number
}

export class KeyOrder {
  readonly #keys = new OrderedMap<undefined>()
  readonly #limits: Limits
  /** The iterator reflects deletes between steps. New keys arrive through `changed` anyway. */
  #source: Iterator<string, unknown> | null
  /** An upper bound on the initial keys that are still to be added. */
  #left: number
  #unreadChanges = 0

  constructor (index: Pick<Table<string, unknown>, 'keys' | 'size'>, limits: Limits) {
    this.#limits = limits
    this.#source = index.keys()
    this.#left = index.size
  }

  get isWhole (): boolean {
    return this.#source === null
  }

  /**
   * Builds the order in steps. Several readers may share the work, and each may stop at any time.
   */
  *filling (): Steps {
    for (let done = 1; this.#source !== null; done++) {
      const key = this.#source.next()
      if (key.done === true || this.#left === 0) this.#source = null
      else if (this.#keys.set(key.value, undefined)) this.#left--
      if (done % this.#limits.maxItemsPerStep === 0) yield
    }
  }

  /**
   * Records that a key was added or removed.
   * @returns whether the order is still worth keeping, because rebuilding it would cost more than
   *   its maintenance since the last read
   */
  changed (key: string, isThere: boolean): boolean {
    if (isThere) this.#keys.set(key, undefined)
    else this.#keys.delete(key)
    return ++this.#unreadChanges * 2 <= this.#keys.size + this.#left
  }

  /**
   * The first wanted keys above `after`. The page may be empty even if more follow.
   * @param most at least 1
   */
  page (after: string | null, most: number, isWanted: (key: string) => boolean): KeyPage {
    const { maxKeysPerPage, maxOrderedCandidates } = this.#limits
    const keys: string[] = []
    let [next, looked] = [after, 0]
    this.#unreadChanges = 0
    for (const key of this.#keys.keysFrom(after ?? '') as Iterable<string>) {
      if (key === after) continue
      const isFull = keys.length >= Math.min(most, maxOrderedCandidates)
      if (isFull || looked >= maxKeysPerPage) return { keys, next, looked }
      if (isWanted(key)) keys.push(key)
      next = key
      looked++
    }
    return { keys, next: null, looked }
  }
}

/** Like `KeyOrder.page`, for unsorted keys. */
export function pageOfUnordered (
  all: readonly string[],
  after: string | null,
  most: number,
  isWanted?: (key: string) => boolean
): KeyPage {
  const keys = firstKeys(all, after, most + 1, isWanted)
  const next = keys.length > most ? keys[most - 1] as string : null
  return { keys: keys.slice(0, most), next, looked: all.length }
}
