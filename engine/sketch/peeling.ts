/**
 * Finds the items of a sketch of differences (symbols.ts). A symbol with one item names it: its
 * third sum is its first times (item + 1). The item is taken out of all its symbols, which leaves
 * further ones with one item.
 *
 *   invariants   a result accounts for every symbol. Symbol 0 has every item, so a difference is
 *                overlooked no more often than two digests collide
 *                the work is bounded by the number of symbols, whatever they hold
 */
import { addItem, countOf, isBlank, minus, nextSymbolOf, PRIME, SUMS_PER_SYMBOL,
  type Symbols } from './symbols.js'

/**
 * @param difference is used up
 * @param isItem whether the sketches may have an item of this number
 * @returns the items that differ; null where the symbols are too few to tell
 */
export function peel (difference: Symbols, isItem: (item: number) => boolean): number[] | null {
  const count = countOf(difference)
  const found = new Set<number>()
  const isChanged = new Uint8Array(count).fill(1)
  const touched = (index: number): void => void (isChanged[index] = 1)
  // Late symbols have the fewest items: a sweep begins with them.
  for (let before = -1; found.size > before;) {
    before = found.size
    for (let index = count - 1; index >= 0; index--) {
      if (isChanged[index] === 0) continue
      isChanged[index] = 0
      const item = onlyItemOf(difference, index, isItem)
      if (item === null || found.has(item)) continue
      const at = index * SUMS_PER_SYMBOL
      const [low, high] = [difference[at] as number, difference[at + 1] as number]
      addItem(difference, item, minus(0, low), minus(0, high), touched)
      found.add(item)
      if (found.size > count) return null
    }
  }
  return isBlank(difference) ? [...found] : null
}

/** The item of a symbol that has one; else null, but for a chance of one in 2^15 at most. */
export function onlyItemOf (
  symbols: Symbols,
  index: number,
  isItem: (item: number) => boolean
): number | null {
  const low = symbols[index * SUMS_PER_SYMBOL] as number
  if (low === 0) return null
  const item = times(symbols[index * SUMS_PER_SYMBOL + 2] as number, inverseOf(low)) - 1
  if (!isItem(item)) return null
  let own = 0
  while (own < index) own = nextSymbolOf(item, own)
  return own === index ? item : null
}

/** In two halves: the whole product is no safe integer. */
function times (a: number, b: number): number {
  return (a * (b >>> 16) % PRIME * 2 ** 16 + a * (b & 0xffff)) % PRIME
}

/** By the extended algorithm of Euclid. */
function inverseOf (number: number): number {
  let [rest, next, factor, nextFactor] = [PRIME, number, 0, 1]
  while (next > 0) {
    const quotient = Math.floor(rest / next)
    const left = rest - quotient * next
    const leftFactor = factor - quotient * nextFactor
    rest = next
    factor = nextFactor
    next = left
    nextFactor = leftFactor
  }
  return factor < 0 ? factor + PRIME : factor
}
