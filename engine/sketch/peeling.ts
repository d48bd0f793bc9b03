/**
 * The peeling decoder, which finds the items in a sketch of differences. A symbol with a single
 * item identifies it, because its third sum is its first sum times (item + 1). Removing that item
 * from all its symbols leaves further symbols with a single item.
 *
 * A result accounts for every symbol. Symbol 0 contains every item, so a difference is missed no
 * more often than two digests collide. The number of symbols bounds the work, whatever they
 * contain.
 */
import { addItem, countOf, isBlank, subtractMod, nextSymbolOf, PRIME, SUMS_PER_SYMBOL,
  type Symbols } from './symbols.js'

/**
 * @param difference is overwritten
 * @param isItem whether an item with this number can be in the sketches
 * @returns the items that differ, or null if there are too few symbols to decode them
 */
export function peel (difference: Symbols, isItem: (item: number) => boolean): number[] | null {
  const count = countOf(difference)
  const found = new Set<number>()
  const isChanged = new Uint8Array(count).fill(1)
  const touched = (index: number): void => void (isChanged[index] = 1)
  // Late symbols have the fewest items, so each sweep begins with them.
  for (let before = -1; found.size > before;) {
    before = found.size
    for (let index = count - 1; index >= 0; index--) {
      if (isChanged[index] === 0) continue
      isChanged[index] = 0
      const item = onlyItemOf(difference, index, isItem)
      if (item === null || found.has(item)) continue
      const at = index * SUMS_PER_SYMBOL
      const [low, high] = [difference[at] as number, difference[at + 1] as number]
      addItem(difference, item, subtractMod(0, low), subtractMod(0, high), touched)
      found.add(item)
      if (found.size > count) return null
    }
  }
  return isBlank(difference) ? [...found] : null
}

/** The item of a symbol that has exactly one. Otherwise null, except with a chance of 2^-15. */
export function onlyItemOf (
  symbols: Symbols,
  index: number,
  isItem: (item: number) => boolean
): number | null {
  const low = symbols[index * SUMS_PER_SYMBOL] as number
  if (low === 0) return null
  const item = multiplyMod(symbols[index * SUMS_PER_SYMBOL + 2] as number, inverseOf(low)) - 1
  if (!isItem(item)) return null
  let own = 0
  while (own < index) own = nextSymbolOf(item, own)
  return own === index ? item : null
}

/** Multiplies modulo PRIME in two halves, because the full product is not a safe integer. */
function multiplyMod (a: number, b: number): number {
  return (a * (b >>> 16) % PRIME * 2 ** 16 + a * (b & 0xffff)) % PRIME
}

/** The inverse modulo PRIME, by the extended Euclidean algorithm. */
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
