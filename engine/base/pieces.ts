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
