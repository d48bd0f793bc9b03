/** General-purpose list helpers and containers. Nothing here depends on the rest of Millpond. */

/**
 * Splits items into consecutive batches, each as full as the limits allow.
 * @param maxBytes the limit per batch. A larger item gets a batch of its own
 */
export function packIntoBatches<T> (
  items: readonly T[],
  bytesOf: (item: T) => number,
  { maxBytes, maxItems = Infinity }: { readonly maxBytes: number, readonly maxItems?: number }
): Array<{ readonly items: T[], readonly bytes: number }> {
  const batches: Array<{ readonly items: T[], bytes: number }> = []
  for (const item of items) {
    const bytes = bytesOf(item)
    const last = batches[batches.length - 1]
    if (last === undefined || last.items.length >= maxItems || last.bytes + bytes > maxBytes) {
      batches.push({ items: [item], bytes })
    } else {
      last.items.push(item)
      last.bytes += bytes
    }
  }
  return batches
}

/** Splits a list into consecutive chunks of at most `length` items. An empty list yields none. */
export function chunksOf<T> (items: readonly T[], length: number): T[][] {
  return listOf(Math.ceil(items.length / length), i => items.slice(i * length, (i + 1) * length))
}

/** Like Array.from({ length }), which is slower because V8 runs it item by item in its runtime. */
export function listOf<T> (length: number, itemAt: (index: number) => T): T[] {
  const items: T[] = []
  for (let index = 0; index < length; index++) items.push(itemAt(index))
  return items
}

/** Groups items by key. Items keep their order, and groups are ordered by their first item. */
export function groupedBy<K, T> (items: Iterable<T>, keyOf: (item: T) => K): Map<K, T[]> {
  const groups = new Map<K, T[]>()
  for (const item of items) {
    const key = keyOf(item)
    const group = groups.get(key)
    if (group === undefined) groups.set(key, [item])
    else group.push(item)
  }
  return groups
}

/** An unused handle takes a slot in each of two arrays, plus their spare capacity. */
const FREE_HANDLE_BYTES = 20

/** Assigns small positive integers to objects, so that typed arrays can refer to them. */
export class Handles<T> {
  #items: Array<T | undefined> = []
  #free: number[] = []

  get size (): number {
    return this.#items.length - this.#free.length
  }

  /** The memory of unused handles, which is released only when no handle is in use. */
  get spareBytes (): number {
    return this.#free.length * FREE_HANDLE_BYTES
  }

  add (item: T): number {
    const handle = this.#free.pop() ?? this.#items.length + 1
    this.#items[handle - 1] = item
    return handle
  }

  get (handle: number): T {
    return this.#items[handle - 1] as T
  }

  set (handle: number, item: T): void {
    this.#items[handle - 1] = item
  }

  delete (handle: number): void {
    this.#items[handle - 1] = undefined
    if (this.#free.push(handle) < this.#items.length) return
    this.#items = []
    this.#free = []
  }
}

/*
 * A Map or Set iterates in the order of insertion, so these two functions make a bounded one of it.
 */

/** Sets an entry as the newest one, and evicts the oldest if there are more than `maxSize`. */
export function setNewest<K, V> (map: Map<K, V>, key: K, value: V, maxSize: number): void {
  map.delete(key)
  map.set(key, value)
  dropOldest(map, maxSize)
}

/** Evicts the entries that were inserted first, until at most `maxSize` are left. */
export function dropOldest<K> (entries: Map<K, unknown> | Set<K>, maxSize: number): void {
  while (entries.size > maxSize) entries.delete(entries.keys().next().value as K)
}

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
