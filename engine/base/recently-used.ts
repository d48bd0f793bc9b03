/** An LRU cache with a limit on total weight. The newest item is kept whatever its weight. */
export class LruCache<K, V> {
  /** The least recently used first. */
  readonly #items = new Map<K, { readonly value: V, readonly weight: number }>()
  #weight = 0

  constructor (private readonly maxWeight: number) {}

  has (key: K): boolean {
    return this.#items.has(key)
  }

  /** Removes and returns an item, so that it is gone if the caller fails before `put`. */
  take (key: K): V | undefined {
    const item = this.#items.get(key)
    this.#items.delete(key)
    this.#weight -= item?.weight ?? 0
    return item?.value
  }

  put (key: K, value: V, weight: number): void {
    this.take(key)
    for (const oldest of this.#items.keys()) {
      if (this.#weight + weight <= this.maxWeight) break
      this.take(oldest)
    }
    this.#items.set(key, { value, weight })
    this.#weight += weight
  }
}
