/**
 * A sorted map for range indexes. It wraps the B+ tree of sorted-btree, which is imported nowhere
 * else.
 *
 * Numbers come first, in ascending order. Strings follow, ordered by UTF-16 code units as `<`
 * compares them. A range never spans both types.
 */
import sortedBTree from 'sorted-btree'

export type Ordered = number | string

/** One end of a range. */
export interface RangeBound {
  readonly value: Ordered
  readonly inclusive: boolean
}

/** All values of one type between two bounds. A side without a bound includes every value. */
export interface Range {
  readonly type: 'number' | 'string'
  readonly from?: RangeBound
  readonly to?: RangeBound
}

/** The least value of each type. */
const LEAST = { number: -Infinity, string: '' } as const

// The package is CommonJS. Node exposes the module as the default import, and the class is that
// module's own default export.
const { default: BTree } = sortedBTree

export class OrderedMap<V> {
  readonly #tree = new BTree<Ordered, V>(undefined, compareOrdered)

  get size (): number {
    return this.#tree.size
  }
  get (key: Ordered): V | undefined {
    return this.#tree.get(key)
  }
  /** @returns whether the key is new */
  set (key: Ordered, value: V): boolean {
    return this.#tree.set(key, value)
  }
  delete (key: Ordered): void {
    this.#tree.delete(key)
  }

  /** Undefined if the map is empty. */
  get lastKey (): Ordered | undefined {
    return this.#tree.maxKey()
  }

  /** In ascending order. The map must not change meanwhile. */
  [Symbol.iterator] (): IterableIterator<[Ordered, V]> {
    return this.#tree.entries()
  }

  /** In ascending order. The map must not change meanwhile. */
  keysFrom (least: Ordered): Iterable<Ordered> {
    return this.#tree.keys(least)
  }

  /** The values in a range, in ascending order. The map must not change meanwhile. */
  *range ({ type, from, to }: Range): Generator<V, void, undefined> {
    // The iterator reuses this pair, so that iterating allocates nothing.
    const pair: [Ordered, V] = [0, undefined as V]
    for (const [key, value] of this.#tree.entries(from?.value ?? LEAST[type], pair)) {
      if (typeof key !== type) return
      if (from?.inclusive === false && key === from.value) continue
      if (to !== undefined && (to.inclusive ? key > to.value : key >= to.value)) return
      yield value
    }
  }
}

/** Whether a value lies in a range. A value of another type does not. */
export function isWithin (value: unknown, { type, from, to }: Range): boolean {
  if (typeof value !== type) return false
  const ordered = value as Ordered
  if (from !== undefined && (from.inclusive ? ordered < from.value : ordered <= from.value)) {
    return false
  }
  return to === undefined || (to.inclusive ? ordered <= to.value : ordered < to.value)
}

/** The order of the map. It is total, because NaN cannot be stored. */
export function compareOrdered (a: Ordered, b: Ordered): number {
  if (typeof a !== typeof b) return typeof a === 'number' ? -1 : 1
  return a < b ? -1 : a > b ? 1 : 0
}
