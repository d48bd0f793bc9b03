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

/** The greatest one below 2^32. */
export const PRIME = 2 ** 32 - 5
export const SUMS_PER_SYMBOL = 3
export const SYMBOL_BYTES = 4 * SUMS_PER_SYMBOL

/** The first symbols of a sketch, sum behind sum. */
export type Symbols = Uint32Array

/** Two halves, each below PRIME. */
export type ItemValue = readonly [low: number, high: number]

export function noSymbols (count: number): Symbols {
  return new Uint32Array(count * SUMS_PER_SYMBOL)
}

export function countOf (symbols: Symbols): number {
  return symbols.length / SUMS_PER_SYMBOL
}

/** The last step of MurmurHash3: a permutation in which each bit moves all others. */
export function scrambled (bits: number): number {
  const once = Math.imul(bits ^ bits >>> 16, 0x85ebca6b)
  const twice = Math.imul(once ^ once >>> 13, 0xc2b2ae35)
  return (twice ^ twice >>> 16) >>> 0
}

/**
 * The value of an item with this digest. Many shards have one digest, and their changes would
 * cancel each other in a sum: so the item is mixed in.
 * @param digest 16 hexadecimal digits; null for an item that has nothing
 */
export function valueOfItem (item: number, digest: string | null): ItemValue {
  if (digest === null) return [0, 0]
  const first = scrambled(parseInt(digest.slice(8), 16) ^ scrambled(item + 1))
  const high = scrambled(parseInt(digest.slice(0, 8), 16) ^ first)
  return [scrambled(first ^ high) % PRIME, high % PRIME]
}

export function plus (a: number, b: number): number {
  const sum = a + b
  return sum >= PRIME ? sum - PRIME : sum
}

export function minus (a: number, b: number): number {
  return a >= b ? a - b : a - b + PRIME
}

/** The symbol behind `index` that has the item. Math.sqrt is exact on every platform. */
export function nextSymbolOf (item: number, index: number): number {
  const draw = (scrambled(Math.imul(item + 1, 0x9e3779b1) ^ scrambled(index + 1)) + 0.5) / 2 ** 32
  return index + Math.ceil((index + 1.5) * (1 / Math.sqrt(draw) - 1))
}

/**
 * Adds a value, or a difference of values, to each symbol that has the item.
 * @param item below 2^21, so that its products are exact
 * @param touched hears of each of these symbols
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
    symbols[at] = plus(symbols[at] as number, low)
    symbols[at + 1] = plus(symbols[at + 1] as number, high)
    symbols[at + 2] = plus(symbols[at + 2] as number, placed)
    touched?.(index)
  }
}

/** @param others at least as many as `symbols` */
export function addSymbols (symbols: Symbols, others: Symbols): void {
  for (let at = 0; at < symbols.length; at++) {
    symbols[at] = plus(symbols[at] as number, others[at] as number)
  }
}

/** The sketch of the items in which two sketches differ, as long as the first. */
export function differenceOf (theirs: Symbols, ours: Symbols): Symbols {
  return theirs.map((sum, at) => minus(sum, ours[at] as number))
}

export function isBlank (symbols: Symbols): boolean {
  return symbols.every(sum => sum === 0)
}
