/**
 * The sketch of one placement group. Each shard is two items: its entries, and its committed
 * cursors. Sketches add up, so any pair of nodes has one sketch of all the groups that it shares.
 *
 * Every change of a digest marks its item, and the next round brings the marked ones up to date. A
 * shard that changes a thousand times between two rounds costs one update.
 *
 *   invariants   after `update`, values, symbols and probes are those of the present digests
 *                memory: 66 bytes for each shard
 */
import { PROBE_BYTES, toggleProbe } from './probes.js'
import { addItem, addSymbols, minus, noSymbols, valueOfItem, type ItemValue,
  type Symbols } from './symbols.js'

export type ItemKind = 'entries' | 'cursors'
export const ITEMS_PER_SHARD = 2
export const VALUE_BYTES = 8

/** Of 30,000 shards in 64 groups, enough for 900 that differ. Later symbols take a pass. */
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
  /** Two halves for each place. Items have places in the order of their numbers. */
  readonly #values: Uint32Array
  readonly #isMarked: Uint8Array
  #filled = 0

  /** @param shards of the group, ascending */
  constructor (shards: readonly number[]) {
    this.#shards = shards
    this.#kept = noSymbols(shards.length * KEPT_SYMBOLS_PER_SHARD)
    this.#values = new Uint32Array(this.places * 2)
    this.#isMarked = new Uint8Array(this.places).fill(1)
  }

  /** How many items the group has. */
  get places (): number {
    return this.#shards.length * ITEMS_PER_SHARD
  }

  /** How many of them have something. */
  get filled (): number {
    return this.#filled
  }

  /** @param placeInGroup of the shard whose digest has changed */
  mark (placeInGroup: number, kind: ItemKind): void {
    this.#isMarked[itemOf(placeInGroup, kind)] = 1
  }

  /** @param digestOf as valueOfItem takes it */
  update (digestOf: (shard: number, kind: ItemKind) => string | null): void {
    const marks = this.#isMarked
    for (let place = marks.indexOf(1); place >= 0; place = marks.indexOf(1, place + 1)) {
      marks[place] = 0
      const item = this.itemAt(place)
      const [low, high] = valueOfItem(item, digestOf(shardOfItem(item), kindOfItem(item)))
      const [oldLow, oldHigh] = this.valueAt(place)
      if (low === oldLow && high === oldHigh) continue
      addItem(this.#kept, item, minus(low, oldLow), minus(high, oldHigh))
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

  /** Adds the group's symbols to these, however many they are. */
  addTo (symbols: Symbols): void {
    if (symbols.length <= this.#kept.length) return addSymbols(symbols, this.#kept)
    for (let place = 0; place < this.places; place++) {
      const [low, high] = this.valueAt(place)
      if (low + high > 0) addItem(symbols, this.itemAt(place), low, high)
    }
  }
}
