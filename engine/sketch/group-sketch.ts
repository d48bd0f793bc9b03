/**
 * The sketch of one placement group. Each shard contributes two items: its entries and its
 * committed cursors. Sketches add up, so two nodes can compare all their shared groups with one
 * sketch.
 *
 * A change of a digest only marks its item as dirty, and the next round updates the dirty items. A
 * shard that changes a thousand times between two rounds costs one update. After `update`, the
 * values, symbols and probes match the current digests. A sketch takes 66 bytes per shard.
 */
import { PROBE_BYTES, toggleProbe } from './probes.js'
import { addItem, addSymbols, subtractMod, emptySymbols, valueOfItem, type ItemValue,
  type Symbols } from './symbols.js'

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
