/**
 * A map that never stops for long. V8 makes the table of a Map again, in one go, whenever
 * that is full or mostly empty: 80 ms at 260,000 keys. So beyond a number of keys, new ones go into
 * one of many further tables, by their hash (SPEC B14). No key ever moves.
 *
 *   invariants   a key is in one table. An iteration sees each key that is there throughout, once
 */
import { hashOfKey } from './base/hash.js'

type Key = string | number | boolean | null

/** The subset of Map that LargeMap implements. Values must not be undefined. */
export interface Table<K, V> extends Iterable<[K, V]> {
  readonly size: number
  get(key: K): V | undefined
  has(key: K): boolean
  set(key: K, value: V): unknown
  delete(key: K): unknown
  keys(): IterableIterator<K>
  values(): IterableIterator<V>
}

/** With this many overflow tables, none is larger than the first below eight million keys. */
const OVERFLOW_BITS = 6

export class LargeMap<K extends Key, V> implements Table<K, V> {
  readonly #first = new Map<K, V>()
  readonly #firstCapacity: number
  #overflow: Array<Map<K, V>> | undefined
  #overflowSize = 0

  constructor (firstCapacity: number) {
    this.#firstCapacity = firstCapacity
  }

  get size (): number {
    return this.#first.size + this.#overflowSize
  }

  get (key: K): V | undefined {
    const value = this.#first.get(key) // The value may be null.
    return value === undefined ? this.#overflow?.[overflowIndexOf(key)]?.get(key) : value
  }

  has (key: K): boolean {
    return this.get(key) !== undefined
  }

  set (key: K, value: V): void {
    const first = this.#first
    if ((this.#overflow === undefined && first.size < this.#firstCapacity) || first.has(key)) {
      first.set(key, value)
      return
    }
    const table = (this.#overflow ??= [])[overflowIndexOf(key)] ??= new Map<K, V>()
    const { size } = table
    this.#overflowSize += table.set(key, value).size - size
  }

  delete (key: K): void {
    if (this.#first.delete(key) || this.#overflow?.[overflowIndexOf(key)]?.delete(key) !== true) return
    if (--this.#overflowSize === 0) this.#overflow = undefined
  }

  keys (): IterableIterator<K> {
    return this.#each(table => table.keys())
  }
  values (): IterableIterator<V> {
    return this.#each(table => table.values())
  }
  [Symbol.iterator] (): IterableIterator<[K, V]> {
    return this.#each(table => table.entries())
  }

  /** Keys that are added during an iteration may be left out. */
  #each<T> (of: (table: Map<K, V>) => IterableIterator<T>): IterableIterator<T> {
    const overflow = this.#overflow
    return overflow === undefined ? of(this.#first) : chained([this.#first, ...overflow], of)
  }
}

function* chained<M, T> (
  tables: ReadonlyArray<M | undefined>,
  of: (table: M) => Iterable<T>
): IterableIterator<T> {
  for (const table of tables) if (table !== undefined) yield* of(table)
}

function overflowIndexOf (key: Key): number {
  return hashOfKey(String(key), 0) >>> (32 - OVERFLOW_BITS)
}
