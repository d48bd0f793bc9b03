/** Things that are costly to make again, up to a total weight. The latest is kept at any weight. */
export class RecentlyUsed<K, V> {
  /** The least recently used first. */
  readonly #items = new Map<K, { readonly value: V, readonly weight: number }>()
  #weight = 0

  constructor (private readonly maxWeight: number) {}

  has (key: K): boolean {
    return this.#items.has(key)
  }

  /** Removes it, so that it is gone if its user fails before `put`. */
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
