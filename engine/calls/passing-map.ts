/**
 * A long-living map of large values that stay for milliseconds, such as requests with their puts.
 *
 * V8 replaces the table of a Map after a few deletes, and leaves the values in the old table. Once
 * the Map is old, so is each of its tables, and a scavenge takes all that they name for alive. The
 * values then stay until the whole heap is collected. Here a table names only boxes, which are
 * emptied.
 */
export class PassingMap<K, V> {
  readonly #boxes = new Map<K, { value: V | undefined }>()

  get size (): number {
    return this.#boxes.size
  }

  get (key: K): V | undefined {
    return this.#boxes.get(key)?.value
  }

  set (key: K, value: V): void {
    const box = this.#boxes.get(key)
    if (box === undefined) this.#boxes.set(key, { value })
    else box.value = value
  }

  delete (key: K): void {
    const box = this.#boxes.get(key)
    if (box === undefined) return
    box.value = undefined
    this.#boxes.delete(key)
  }

  clear (): void {
    for (const key of this.#boxes.keys()) this.delete(key)
  }

  keys (): Iterable<K> {
    return this.#boxes.keys()
  }
}
