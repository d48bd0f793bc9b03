/**
 * A rateless sketch of numbered items, each with a value of 64 bits (SPEC R32). The sketch is an
 * endless row of symbols. Symbol 0 sums all items, and symbol i sums a share of 1 / (1 + i / 2) of
 * them. The sums are linear: the sketches of two replicas subtract to the sketch of the items that
 * differ, and about 1.4 symbols for each of these tell which they are (peeling.ts).
 *
 *   symbol   three sums modulo a prime: low halves, high halves, low halves * (item + 1)
 *
 * The values of one item are subtracted from each other. So a shard that differs is one difference,
 * where a sketch of the set of (shard, digest) has two.
 *
 *   invariants   an item of value 0 is in no sum; the symbols of an item and its value never change
 *                between releases
 *
 * Source: Yang, Gilad & Alizadeh, "Practical Rateless Set Reconciliation" (SIGCOMM 2024).
 */

/** The greatest prime below 2^32. */
export const PRIME = 2 ** 32 - 5
export const SUMS_PER_SYMBOL = 3
export const SYMBOL_BYTES = 4 * SUMS_PER_SYMBOL

/** The first symbols of a sketch, as a flat array of their sums. */
export type Symbols = Uint32Array

/** Two halves, each below PRIME. */
export type ItemValue = readonly [low: number, high: number]

export function emptySymbols (count: number): Symbols {
  return new Uint32Array(count * SUMS_PER_SYMBOL)
}

export function countOf (symbols: Symbols): number {
  return symbols.length / SUMS_PER_SYMBOL
}

/** The finalizer of MurmurHash3: a permutation in which each input bit affects all output bits. */
export function mixBits (bits: number): number {
  const once = Math.imul(bits ^ bits >>> 16, 0x85ebca6b)
  const twice = Math.imul(once ^ once >>> 13, 0xc2b2ae35)
  return (twice ^ twice >>> 16) >>> 0
}

/**
 * The value of an item with this digest. The item number is mixed in, because many shards have the
 * same digest, and their changes would cancel out in a sum.
 * @param digest 16 hexadecimal digits, or null for an empty item
 */
export function valueOfItem (item: number, digest: string | null): ItemValue {
  if (digest === null) return [0, 0]
  const first = mixBits(parseInt(digest.slice(8), 16) ^ mixBits(item + 1))
  const high = mixBits(parseInt(digest.slice(0, 8), 16) ^ first)
  return [mixBits(first ^ high) % PRIME, high % PRIME]
}

export function addMod (a: number, b: number): number {
  const sum = a + b
  return sum >= PRIME ? sum - PRIME : sum
}

export function subtractMod (a: number, b: number): number {
  return a >= b ? a - b : a - b + PRIME
}

/** The next symbol after `index` that contains the item. Math.sqrt is exact on every platform. */
export function nextSymbolOf (item: number, index: number): number {
  const draw = (mixBits(Math.imul(item + 1, 0x9e3779b1) ^ mixBits(index + 1)) + 0.5) / 2 ** 32
  return index + Math.ceil((index + 1.5) * (1 / Math.sqrt(draw) - 1))
}

/**
 * Adds a value, or a difference of values, to each symbol that contains the item.
 * @param item must be below 2^21, so that its products are exact
 * @param touched is called with the index of each such symbol
 */
export function addItem (
  symbols: Symbols,
  item: number,
  low: number,
  high: number,
  touched?: (index: number) => void
): void {
  const placed = low * (item + 1) % PRIME
  const count = countOf(symbols)
  for (let index = 0; index < count; index = nextSymbolOf(item, index)) {
    const at = index * SUMS_PER_SYMBOL
    symbols[at] = addMod(symbols[at] as number, low)
    symbols[at + 1] = addMod(symbols[at + 1] as number, high)
    symbols[at + 2] = addMod(symbols[at + 2] as number, placed)
    touched?.(index)
  }
}

/** @param others at least as many as `symbols` */
export function addSymbols (symbols: Symbols, others: Symbols): void {
  for (let at = 0; at < symbols.length; at++) {
    symbols[at] = addMod(symbols[at] as number, others[at] as number)
  }
}

/**
 * Subtracts two sketches, which leaves the items that differ. The result is as long as `theirs`.
 */
export function differenceOf (theirs: Symbols, ours: Symbols): Symbols {
  return theirs.map((sum, at) => subtractMod(sum, ours[at] as number))
}

export function isBlank (symbols: Symbols): boolean {
  return symbols.every(sum => sum === 0)
}
