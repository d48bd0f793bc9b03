/**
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
