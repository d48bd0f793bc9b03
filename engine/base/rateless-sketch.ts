/**
 * A rateless sketch, with which two replicas find the shards in which they differ (SPEC R32).
 *
 * The sketch summarizes numbered items, each with a 64-bit value, as an unbounded sequence of
 * symbols. Symbol 0 sums all items, and symbol i sums a share of 1 / (1 + i / 2) of them. The sums
 * are linear, so subtracting the sketches of two replicas gives the sketch of the items that
 * differ. About 1.4 symbols per differing item are enough to decode them.
 *
 *   symbol   three sums modulo a prime: low halves, high halves, low halves * (item + 1)
 *
 * The two values of an item are subtracted from each other. A shard that differs is therefore one
 * difference, whereas a sketch of the set of (shard, digest) pairs would have two.
 *
 * Invariants:
 * - An item with the value 0 is in no sum.
 * - The symbols of an item, and the way its value is computed, never change between releases.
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
function mixBits (bits: number): number {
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
function nextSymbolOf (item: number, index: number): number {
  const draw = (mixBits(Math.imul(item + 1, 0x9e3779b1) ^ mixBits(index + 1)) + 0.5) / 2 ** 32
  return index + Math.ceil((index + 1.5) * (1 / Math.sqrt(draw) - 1))
}

/**
 * Adds a value, or a difference of values, to each symbol that contains the item.
 * @param item must be below 2^21, so that its products are exact
 * @param touched is called with the index of each such symbol
 */
function addItem (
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
function addSymbols (symbols: Symbols, others: Symbols): void {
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

/*
 * The peeling decoder, which finds the items in a sketch of differences. A symbol with a single
 * item identifies it, because its third sum is its first sum times (item + 1). Removing that item
 * from all its symbols leaves further symbols with a single item.
 *
 * A result accounts for every symbol. Symbol 0 contains every item, so a difference is missed no
 * more often than two digests collide. The number of symbols bounds the work, whatever they
 * contain.
 */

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

/*
 * Probes estimate how many items differ between two replicas, so that the first answer has enough
 * symbols. Each item belongs to one probe, a byte that is the XOR of its items. Half of all items
 * share the first 16 probes, a quarter the next 16, and so on. The more items differ, the more
 * probes do. The error is about 20 %.
 *
 * Source: Flajolet & Martin, "Probabilistic Counting Algorithms for Data Base Applications" (1985).
 */

const PROBES_PER_LEVEL = 16
/** Enough for 2^17 items: the shards and the cursors of the largest cache. */
const LEVELS = 13
export const PROBE_BYTES = PROBES_PER_LEVEL * LEVELS

/** Changes in one probe cancel each other with a chance of one in 256. */
const SEEN_SHARE = 255 / 256
const GUESS_STEP = 1.05

/** XORs one half of an item's value into its probe. A second call removes it again. */
function toggleProbe (probes: Uint8Array, item: number, half: number): void {
  const bits = mixBits(~item)
  const level = Math.min(Math.clz32(bits), LEVELS - 1)
  const at = level * PROBES_PER_LEVEL + bits % PROBES_PER_LEVEL
  probes[at] = probes[at] as number ^ half
}

export function addProbes (probes: Uint8Array, others: Uint8Array): void {
  for (let at = 0; at < PROBE_BYTES; at++) probes[at] = probes[at] as number ^ others[at] as number
}

/** Estimates the number of differing items from the differing probes, up to `most`. */
export function estimateDifferences (theirs: Uint8Array, ours: Uint8Array, most: number): number {
  const differing = theirs.reduce((sum, probe, at) => sum + Number(probe !== ours[at]), 0)
  let items = Math.max(1, differing)
  while (items < most && expectedAt(items) < differing) items *= GUESS_STEP
  return Math.min(most, Math.ceil(items))
}

function expectedAt (items: number): number {
  let probes = 0
  for (let level = 0; level < LEVELS; level++) {
    const share = 2 ** -Math.min(level + 1, LEVELS - 1) / PROBES_PER_LEVEL
    probes += PROBES_PER_LEVEL * SEEN_SHARE * (1 - (1 - share) ** items)
  }
  return probes
}

/*
 * The sketch of one placement group. Each shard contributes two items: its entries and its
 * committed cursors. Sketches add up, so two nodes can compare all their shared groups with one
 * sketch.
 *
 * A change of a digest only marks its item as dirty, and the next round updates the dirty items. A
 * shard that changes a thousand times between two rounds costs one update. After `update`, the
 * values, symbols and probes match the current digests. A sketch takes 66 bytes per shard.
 */

export type ItemKind = 'entries' | 'cursors'
export const ITEMS_PER_SHARD = 2
export const VALUE_BYTES = 8

/** With 30,000 shards in 64 groups, enough for 900 differences. More symbols need a full pass. */
const KEPT_SYMBOLS_PER_SHARD = 4

export function itemOf (shard: number, kind: ItemKind): number {
  return shard * ITEMS_PER_SHARD + Number(kind === 'cursors')
}

export function shardOfItem (item: number): number {
  return Math.floor(item / ITEMS_PER_SHARD)
}

export function kindOfItem (item: number): ItemKind {
  return item % ITEMS_PER_SHARD === 0 ? 'entries' : 'cursors'
}

export class GroupSketch {
  readonly probes = new Uint8Array(PROBE_BYTES)
  readonly #shards: readonly number[]
  readonly #kept: Symbols
  /** The two halves of each item's value, in the order of the item numbers. */
  readonly #values: Uint32Array
  readonly #isMarked: Uint8Array
  #filled = 0

  /** @param shards the shards of the group, ascending */
  constructor (shards: readonly number[]) {
    this.#shards = shards
    this.#kept = emptySymbols(shards.length * KEPT_SYMBOLS_PER_SHARD)
    this.#values = new Uint32Array(this.places * 2)
    this.#isMarked = new Uint8Array(this.places).fill(1)
  }

  /** How many items the group has. */
  get places (): number {
    return this.#shards.length * ITEMS_PER_SHARD
  }

  /** How many items are not empty. */
  get filled (): number {
    return this.#filled
  }

  /** Marks an item as dirty. @param placeInGroup the index of its shard within the group */
  mark (placeInGroup: number, kind: ItemKind): void {
    this.#isMarked[itemOf(placeInGroup, kind)] = 1
  }

  /** @param digestOf returns the digest of an item, or null if the item is empty */
  update (digestOf: (shard: number, kind: ItemKind) => string | null): void {
    const marks = this.#isMarked
    for (let place = marks.indexOf(1); place >= 0; place = marks.indexOf(1, place + 1)) {
      marks[place] = 0
      const item = this.itemAt(place)
      const [low, high] = valueOfItem(item, digestOf(shardOfItem(item), kindOfItem(item)))
      const [oldLow, oldHigh] = this.valueAt(place)
      if (low === oldLow && high === oldHigh) continue
      addItem(this.#kept, item, subtractMod(low, oldLow), subtractMod(high, oldHigh))
      toggleProbe(this.probes, item, high ^ oldHigh)
      this.#filled += Number(low + high > 0) - Number(oldLow + oldHigh > 0)
      this.#values[2 * place] = low
      this.#values[2 * place + 1] = high
    }
  }

  itemAt (place: number): number {
    return itemOf(this.#shards[shardOfItem(place)] as number, kindOfItem(place))
  }

  valueAt (place: number): ItemValue {
    return [this.#values[2 * place] as number, this.#values[2 * place + 1] as number]
  }

  /** Adds the group's sketch to `symbols`, which may have any length. */
  addTo (symbols: Symbols): void {
    if (symbols.length <= this.#kept.length) return addSymbols(symbols, this.#kept)
    for (let place = 0; place < this.places; place++) {
      const [low, high] = this.valueAt(place)
      if (low + high > 0) addItem(symbols, this.itemAt(place), low, high)
    }
  }
}
