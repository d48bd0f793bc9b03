/**
 * Packs items into lists, in order, each of as many as fit.
 * @param maxBytes of each list; an item that is larger goes by itself
 */
export function packed<T> (
  items: readonly T[],
  bytesOf: (item: T) => number,
  { maxBytes, maxItems = Infinity }: { readonly maxBytes: number, readonly maxItems?: number }
): Array<{ readonly items: T[], readonly bytes: number }> {
  const packs: Array<{ readonly items: T[], bytes: number }> = []
  for (const item of items) {
    const bytes = bytesOf(item)
    const last = packs[packs.length - 1]
    if (last === undefined || last.items.length >= maxItems || last.bytes + bytes > maxBytes) {
      packs.push({ items: [item], bytes })
    } else {
      last.items.push(item)
      last.bytes += bytes
    }
  }
  return packs
}

/** Cuts a list into pieces of a bounded length, in order; of an empty list there are none. */
export function piecesOf<T> (items: readonly T[], length: number): T[][] {
  return listOf(Math.ceil(items.length / length), i => items.slice(i * length, (i + 1) * length))
}

/** As Array.from with a length, which V8 runs item by item in its runtime. */
export function listOf<T> (length: number, itemAt: (index: number) => T): T[] {
  const items: T[] = []
  for (let index = 0; index < length; index++) items.push(itemAt(index))
  return items
}
