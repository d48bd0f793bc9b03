/**
 * A long-lived map for large values that stay only for milliseconds, such as write requests.
 *
 * V8 replaces the hash table of a Map after a few deletes, and leaves the values in the old table.
 * Once the Map is in the old generation, so are its tables, and a scavenge treats everything in
 * them as alive. The values then survive until a full collection. Here the tables hold only boxes,
 * which are emptied on delete.
 */
export class TransientValueMap<K, V> {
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
