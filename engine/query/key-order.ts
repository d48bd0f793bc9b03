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
  /** The last key that was looked at, where more follow; else null. */
  readonly next: string | null
  /** How many keys were looked at. */
  readonly looked: number
}

export class KeyOrder {
  readonly #keys = new OrderedMap<undefined>()
  readonly #limits: Limits
  /** It sees the deletes that come between steps. New keys are told anyway. */
  #source: Iterator<string, unknown> | null
  /** Of the keys that the index had at first: so many at most are not here yet. */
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

  /** Several readers may share the work, and each may leave it. */
  *filling (): Steps {
    for (let done = 1; this.#source !== null; done++) {
      const key = this.#source.next()
      if (key.done === true || this.#left === 0) this.#source = null
      else if (this.#keys.set(key.value, undefined)) this.#left--
      if (done % this.#limits.maxItemsPerStep === 0) yield
    }
  }

  /** @returns whether it is worth keeping: to fill a new one would cost more than its upkeep did */
  changed (key: string, isThere: boolean): boolean {
    if (isThere) this.#keys.set(key, undefined)
    else this.#keys.delete(key)
    return ++this.#unreadChanges * 2 <= this.#keys.size + this.#left
  }

  /**
   * The first wanted keys above `after`. There may be none, although more follow.
   * @param most 1 at least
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

/** As KeyOrder.page, of keys in no order. */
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
