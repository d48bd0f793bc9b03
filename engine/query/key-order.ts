/**
 * Pages through the keys of a shard in order, for scans, queries and exports.
 *
 * Keys are stored unsorted. Going through all of them for each page is quadratic, so a large shard
 * gets a sorted KeyOrder. That is built in steps when a reader first asks, and is dropped after too
 * many changes without a read. Once it is complete, it has exactly the keys of the index.
 */
import { OrderedMap } from '../base/ordered-map.js'
import type { Table } from '../collections.js'
import type { Limits } from '../limits.js'
import type { Steps } from '../time-slices.js'

/*
 * Selecting the first keys after a position from unsorted keys. Sorting a large shard for each page
 * would block the event loop for nearly a tenth of a second. So a sample estimates the key up to
 * which there are about as many as requested, and only those are sorted. If they are too few, the
 * range is extended.
 */

/** The sample size, which makes the estimate accurate to a few percent of all keys. */
const SAMPLE = 512
/** Extra sample keys to include, because a second pass costs more than a few surplus keys. */
const SPARE = 6
/**
 * Sampling at this stride also covers keys that were written alternately, as by several sources.
 */
const GOLDEN_RATIO = (Math.sqrt(5) - 1) / 2

/**
 * @param after return only keys above this one, or all if null
 * @param isWanted filters the keys. It is called for few more keys than are returned
 * @returns at most `count` keys, in ascending order
 */
export function firstKeys (
  keys: readonly string[],
  after: string | null,
  count: number,
  isWanted: (key: string) => boolean = () => true
): string[] {
  const sample = keys.length > count ? sampleOf(keys) : []
  let share = Math.ceil(count / keys.length * SAMPLE) + SPARE
  const first: string[] = []
  let from = after
  do {
    const above = from
    const end = sample.filter(key => above === null || key > above)[share]
    const next = keys.filter(key =>
      (end === undefined || key <= end) && (above === null || key > above) && isWanted(key)
    )
    for (const key of next.sort()) first.push(key)
    from = end ?? null
    share *= 2 // Fewer keys matched than the sample predicted.
  } while (from !== null && first.length < count)
  return first.slice(0, count)
}

function sampleOf (keys: readonly string[]): string[] {
  return Array.from(
    { length: SAMPLE },
    (_, i) => keys[Math.floor(i * GOLDEN_RATIO % 1 * keys.length)] as string
  ).sort()
}

export interface KeyPage {
  /** Ascending. */
  readonly keys: readonly string[]
  /** The last key examined if more follow, and otherwise null. */
  readonly next: string | null
  /** How many keys were examined. */
  readonly looked: number
}

/** Replaces `maxQueryCandidates` if the keys are sorted, since more pages then cost little. */
const MAX_ORDERED_CANDIDATES = 500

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
    const { maxKeysPerPage } = this.#limits
    const keys: string[] = []
    let [next, looked] = [after, 0]
    this.#unreadChanges = 0
    for (const key of this.#keys.keysFrom(after ?? '') as Iterable<string>) {
      if (key === after) continue
      const isFull = keys.length >= Math.min(most, MAX_ORDERED_CANDIDATES)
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
