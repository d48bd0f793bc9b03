/**
 * A map that never stops for long. V8 makes the table of a Map anew, in one go, whenever
 * that is full or mostly empty: 80 ms at 260,000 keys. So beyond a number of keys, new ones go into
 * one of many further tables, by their hash (SPEC B14). No key ever moves.
 *
 *   invariants   a key is in one table. An iteration sees each key that is there throughout, once
 */
import { hashOfKey } from './base/hash.js'

type Key = string | number | boolean | null

/** The part of a Map that it has. No value may be undefined. */
export interface Table<K, V> extends Iterable<[K, V]> {
  readonly size: number
  get(key: K): V | undefined
  has(key: K): boolean
  set(key: K, value: V): unknown
  delete(key: K): unknown
  keys(): IterableIterator<K>
  values(): IterableIterator<V>
}

/** With these, no table is larger than the first below eight million keys. */
const FURTHER_BITS = 6

export class LargeMap<K extends Key, V> implements Table<K, V> {
  readonly #first = new Map<K, V>()
  readonly #mostOfFirst: number
  #further: Array<Map<K, V>> | undefined
  #furtherSize = 0

  constructor (mostOfFirst: number) {
    this.#mostOfFirst = mostOfFirst
  }

  get size (): number {
    return this.#first.size + this.#furtherSize
  }

  get (key: K): V | undefined {
    const value = this.#first.get(key) // it may be null
    return value === undefined ? this.#further?.[placeOf(key)]?.get(key) : value
  }

  has (key: K): boolean {
    return this.get(key) !== undefined
  }

  set (key: K, value: V): void {
    const first = this.#first
    if ((this.#further === undefined && first.size < this.#mostOfFirst) || first.has(key)) {
      first.set(key, value)
      return
    }
    const table = (this.#further ??= [])[placeOf(key)] ??= new Map<K, V>()
    const { size } = table
    this.#furtherSize += table.set(key, value).size - size
  }

  delete (key: K): void {
    if (this.#first.delete(key) || this.#further?.[placeOf(key)]?.delete(key) !== true) return
    if (--this.#furtherSize === 0) this.#further = undefined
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

  /** Keys that come during an iteration may be left out. */
  #each<T> (of: (table: Map<K, V>) => IterableIterator<T>): IterableIterator<T> {
    const further = this.#further
    return further === undefined ? of(this.#first) : chained([this.#first, ...further], of)
  }
}

function* chained<M, T> (
  tables: ReadonlyArray<M | undefined>,
  of: (table: M) => Iterable<T>
): IterableIterator<T> {
  for (const table of tables) if (table !== undefined) yield* of(table)
}

function placeOf (key: Key): number {
  return hashOfKey(String(key), 0) >>> (32 - FURTHER_BITS)
}
