/**
 * Maps and sets for two extremes: LargeMap for very many keys, and LazyMap and LazySet for
 * collections that are usually empty.
 *
 * LargeMap avoids long pauses. V8 rebuilds the table of a Map in one go whenever it is full or
 * mostly empty, which takes 80 ms at 260,000 keys. So beyond a given size, new keys go by their
 * hash into one of many overflow tables (SPEC B14). A key is in exactly one table and never moves.
 * An iteration sees each key once that is present throughout.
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
    if (this.#first.delete(key) || this.#overflow?.[overflowIndexOf(key)]?.delete(key) !== true) {
      return
    }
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

/*
 * A map and a set that allocate a table only while they hold something. An empty Map takes 184
 * bytes, and each of thousands of shards and consumers has a dozen of them for rare events.
 *
 * An iteration does not see items that are added after the collection was empty.
 */

const NO_ITEMS: readonly never[] = []

export class LazyMap<K, V> {
  #map: Map<K, V> | undefined

  get size (): number {
    return this.#map?.size ?? 0
  }
  get (key: K): V | undefined {
    return this.#map?.get(key)
  }
  set (key: K, value: V): void {
    this.#map ??= new Map()
    this.#map.set(key, value)
  }
  delete (key: K): void {
    if (this.#map?.delete(key) === true && this.#map.size === 0) this.clear()
  }
  clear (): void {
    this.#map = undefined
  }
  keys (): IterableIterator<K> {
    return this.#map?.keys() ?? NO_ITEMS.values()
  }
  values (): IterableIterator<V> {
    return (this.#map ?? NO_ITEMS).values()
  }
  [Symbol.iterator] (): IterableIterator<[K, V]> {
    return this.#map?.entries() ?? NO_ITEMS.values()
  }
}

export class LazySet<T> {
  #set: Set<T> | undefined

  get size (): number {
    return this.#set?.size ?? 0
  }
  has (item: T): boolean {
    return this.#set?.has(item) === true
  }
  add (item: T): this {
    this.#set ??= new Set()
    this.#set.add(item)
    return this
  }
  delete (item: T): boolean {
    if (this.#set?.delete(item) !== true) return false
    if (this.#set.size === 0) this.clear()
    return true
  }
  clear (): void {
    this.#set = undefined
  }
  [Symbol.iterator] (): IterableIterator<T> {
    return (this.#set ?? NO_ITEMS).values()
  }
}
