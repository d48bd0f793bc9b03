/**
 * The names of a row's fields, in the order of their values, and the names that its entry unsets.
 *
 * Records of one feed have the same few shapes, so that a shape is one object for all of them. It
 * is found by walking from name to name. That is only a saving: equal shapes may be two objects,
 * once more than MOST_STEPS names were walked and the walk was begun anew, or where one was cut.
 */
import type { Fields, Value } from '../base/values.js'

export type RecordConstructor = (values: { next(): Value }) => Fields

/**
 * Steps of the walk that are remembered, most of about 60 bytes. Names that are used only once
 * would fill the memory otherwise.
 */
const MOST_STEPS = 65_536
/** So many are compared one by one: it is quicker than to look them up. */
const FEW_NAMES = 12
/** More names are searched so often before they get a map: a row that is cut has a shape once. */
const FEW_SEARCHES = 16
/** Other shapes of which one remembers whether it meets them. Later ones are compared anew. */
const MOST_PAIRS = 16

/** To walk more names takes longer than the rest of a put. */
const WIDE_NAMES = 32

let made = 0

export class Shape {
  /** Also the names that are unset, behind the others. */
  readonly names: readonly string[]
  /** Both belong to constructors.ts. */
  reads = 0
  construct: RecordConstructor | undefined

  /** @param set how many of the names have a value in the row */
  constructor (names: readonly string[], readonly set: number) {
    this.names = names
  }

  /** Only of shapes with many names. */
  #places: Map<string, number> | undefined
  #searches = 0
  #pairs: WeakMap<Shape, { joined?: Shape } | null> | undefined
  #pairCount = 0
  readonly id = ++made
  /** The last shape that it did not meet, by its id: the shape itself would stay in memory. */
  #lastApart = 0
  #wasCut = false
  #text: string | undefined
  #nameBytes: number | undefined

  /** The same for equal shapes, and for no others. */
  get text (): string {
    return this.#text ??= JSON.stringify([this.set, ...this.names])
  }

  /** How many bytes the names take where they are written, or a few more. */
  get nameBytes (): number {
    return this.#nameBytes ??= Buffer.byteLength(this.text)
  }

  has (name: string): boolean {
    return this.#placeOf(name) !== -1
  }

  /** Whether the field has a value in the row. */
  sets (name: string): boolean {
    const place = this.#placeOf(name)
    return place !== -1 && place < this.set
  }

  #placeOf (name: string): number {
    if (this.names.length <= FEW_NAMES) return this.names.indexOf(name)
    if (this.#places === undefined && this.#searches++ < FEW_SEARCHES) {
      return this.names.indexOf(name)
    }
    this.#places ??= new Map(this.names.map((each, place) => [each, place]))
    return this.#places.get(name) ?? -1
  }

  /** Whether it has some name of another one. */
  meets (other: Shape): boolean {
    if (other.id === this.#lastApart) return false
    if (this.names.length === 1) return other.has(this.names[0] as string)
    if (this.#with(other) === null) return true
    this.#lastApart = other.id
    return false
  }

  /**
   * The shape of some of its names. A wide shape that is cut for the first time may be that of one
   * row alone, as all that follow from it: these are not worth a walk.
   * @param names the list becomes the shape's
   */
  cutTo (names: readonly string[], set: number): Shape {
    const isShared = this.#wasCut || names.length <= WIDE_NAMES
    this.#wasCut = true
    return isShared ? shapeOf(names, set) : new Shape(names, set)
  }

  /** Its names, then those of another one. Both have values only, and do not meet. */
  followedBy (other: Shape): Shape {
    const pair = this.#with(other)
    if (pair === null) {
      throw new TypeError(`the field layouts ${this.text} and ${other.text} overlap`)
    }
    return pair.joined ??= shapeOf([...this.names, ...other.names])
  }

  /** Null where they meet. The feeds of a record bring the same pair again and again. */
  #with (other: Shape): { joined?: Shape } | null {
    let pair = this.#pairs?.get(other)
    if (pair === undefined) {
      pair = this.names.some(name => other.has(name)) ? null : {}
      if (this.#pairCount++ < MOST_PAIRS) (this.#pairs ??= new WeakMap()).set(other, pair)
    }
    return pair
  }

  /** Whether it has every name of another one. */
  covers (other: Shape): boolean {
    return this === other || other.names.every(name => this.has(name))
  }
}

/** Of an entry without registers: the only shape without names. */
export const NO_NAMES = new Shape([], 0)

/** Everything that has been walked up to here. */
class Step {
  /** The names so far, all with values. */
  whole: Shape | undefined
  /** The others, by how many of them have values. */
  partial: Map<number, Shape> | undefined
  /** Nearly every step has one way on, which needs no map. */
  #usual: Step | undefined
  #others: Map<string, Step> | undefined

  constructor (readonly name = '') {}

  to (name: string): Step {
    const known = this.#usual?.name === name ? this.#usual : this.#others?.get(name)
    if (known !== undefined) return known
    const next = new Step(name)
    if (this.#usual === undefined) this.#usual = next
    else (this.#others ??= new Map()).set(name, next)
    steps++
    return next
  }
}

let first = new Step()
let steps = 0

/** @param set how many of the names have a value in the row: they are the first ones */
export function shapeOf (names: readonly string[], set = names.length): Shape {
  if (names.length === 0) return NO_NAMES
  let step = first
  for (const name of names) step = step.to(name)
  const isWhole = set === names.length
  const known = isWhole ? step.whole : step.partial?.get(set)
  if (known !== undefined) return known
  const shape = new Shape([...names], set)
  if (isWhole) step.whole = shape
  else (step.partial ??= new Map()).set(set, shape)
  if (steps > MOST_STEPS) {
    first = new Step()
    steps = 0
  }
  return shape
}

/** What is left of a row once another one has taken its fields. */
export interface Cut {
  /** The row's own shape if it loses nothing, and NO_NAMES if it loses everything. */
  readonly shape: Shape
  /** For each of the row's names. */
  readonly keeps: readonly boolean[]
}

/** The feeds of a record bring the same pairs again and again. A collision replaces the older. */
const cuts = new Array<Cut & { readonly loser: number, readonly winner: number } | undefined>(4096)
  .fill(undefined)
const LOSES_ALL: Cut = { shape: NO_NAMES, keeps: [] }

/** @param loser has values for all its names */
export function cutOf (loser: Shape, winner: Shape): Cut {
  if (loser === winner) return LOSES_ALL
  const at = (Math.imul(loser.id, 61) + winner.id) & cuts.length - 1
  const known = cuts[at]
  if (known?.loser === loser.id && known.winner === winner.id) return known
  const keeps = loser.names.map(name => !winner.has(name))
  const kept = loser.names.filter((_, place) => keeps[place])
  const shape = kept.length === keeps.length
    ? loser
    : kept.length === 0
    ? NO_NAMES
    : loser.cutTo(kept, kept.length)
  const cut = { shape, keeps, loser: loser.id, winner: winner.id }
  // Wide shapes would keep too much memory alive.
  return keeps.length > WIDE_NAMES * 4 ? cut : cuts[at] = cut
}
