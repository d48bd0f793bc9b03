/**
 * Field layouts. A Shape lists the names of a row's fields in the order of their values, followed
 * by the names that its entry unsets.
 *
 * The records of one feed have the same few layouts, so layouts are interned in a trie of names.
 * That is only an optimization. Equal layouts may be different objects if the trie was reset after
 * MAX_TRIE_NODES nodes, or if one of them was cut from a wide layout.
 */
import type { Fields, Value } from '../base/values.js'

type RecordConstructor = (values: { next(): Value }) => Fields

/**
 * The most trie nodes that are kept, typically of 60 bytes each. Without a limit, names that are
 * used only once would fill the memory.
 */
const MAX_TRIE_NODES = 65_536
/** Up to this many names, a linear search is faster than a map. */
const FEW_NAMES = 12
/** A wider layout gets a map only after this many searches, since a cut layout may be used once. */
const FEW_SEARCHES = 16
/** For how many other layouts the overlap is cached. Further ones are compared each time. */
const MOST_PAIRS = 16

/** With more names, the trie lookup takes longer than the rest of a put. */
const WIDE_NAMES = 32

let lastShapeId = 0

export class Shape {
  /** The names that have values, followed by those that are unset. */
  readonly names: readonly string[]
  /** Only constructorOf uses `reads` and `construct`. */
  reads = 0
  construct: RecordConstructor | undefined

  /** @param set how many of the names have a value in the row */
  constructor (names: readonly string[], readonly set: number) {
    this.names = names
  }

  /** The index of each name. Only layouts with many names have this map. */
  #places: Map<string, number> | undefined
  #searches = 0
  #pairs: WeakMap<Shape, { joined?: Shape } | null> | undefined
  #pairCount = 0
  readonly id = ++lastShapeId
  /** The id of the last layout found to be disjoint. A reference would keep that layout alive. */
  #lastDisjointId = 0
  #wasCut = false
  #text: string | undefined
  #nameBytes: number | undefined

  /** A string that is equal exactly for equal layouts. */
  get text (): string {
    return this.#text ??= JSON.stringify([this.set, ...this.names])
  }

  /** The encoded size of the names, slightly overestimated. */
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

  /** Whether the two layouts have a name in common. */
  meets (other: Shape): boolean {
    if (other.id === this.#lastDisjointId) return false
    if (this.names.length === 1) return other.has(this.names[0] as string)
    if (this.#pairWith(other) === null) return true
    this.#lastDisjointId = other.id
    return false
  }

  /**
   * The layout of a subset of the names. When a wide layout is cut for the first time, it may
   * belong to a single row, as may all layouts derived from it. The result is then not interned.
   * @param names the new layout takes ownership of this list
   */
  cutTo (names: readonly string[], set: number): Shape {
    const isShared = this.#wasCut || names.length <= WIDE_NAMES
    this.#wasCut = true
    return isShared ? shapeOf(names, set) : new Shape(names, set)
  }

  /** Concatenates two layouts. They must be disjoint and have no unset names. */
  followedBy (other: Shape): Shape {
    const pair = this.#pairWith(other)
    if (pair === null) {
      throw new TypeError(`the field layouts ${this.text} and ${other.text} overlap`)
    }
    return pair.joined ??= shapeOf([...this.names, ...other.names])
  }

  /**
   * Returns null if the layouts overlap. It is cached, as a record's feeds repeat the same pairs.
   */
  #pairWith (other: Shape): { joined?: Shape } | null {
    let pair = this.#pairs?.get(other)
    if (pair === undefined) {
      pair = this.names.some(name => other.has(name)) ? null : {}
      if (this.#pairCount++ < MOST_PAIRS) (this.#pairs ??= new WeakMap()).set(other, pair)
    }
    return pair
  }

  /** Whether this layout has every name of the other. */
  covers (other: Shape): boolean {
    return this === other || other.names.every(name => this.has(name))
  }
}

/** The layout of an entry without registers. It is the only layout without names. */
export const NO_NAMES = new Shape([], 0)

/** A node of the trie that interns layouts. The path to it is a list of names. */
class TrieNode {
  /** The layout in which all names on the path have values. */
  whole: Shape | undefined
  /** The layouts with unset names, by their number of values. */
  partial: Map<number, Shape> | undefined
  /** Nearly every node has a single child, which needs no map. */
  #firstChild: TrieNode | undefined
  #otherChildren: Map<string, TrieNode> | undefined

  constructor (readonly name = '') {}

  to (name: string): TrieNode {
    const known = this.#firstChild?.name === name
      ? this.#firstChild
      : this.#otherChildren?.get(name)
    if (known !== undefined) return known
    const next = new TrieNode(name)
    if (this.#firstChild === undefined) this.#firstChild = next
    else (this.#otherChildren ??= new Map()).set(name, next)
    trieSize++
    return next
  }
}

let trieRoot = new TrieNode()
let trieSize = 0

/** Returns the interned layout. @param set how many of the leading names have a value */
export function shapeOf (names: readonly string[], set = names.length): Shape {
  if (names.length === 0) return NO_NAMES
  let node = trieRoot
  for (const name of names) node = node.to(name)
  const isWhole = set === names.length
  const known = isWhole ? node.whole : node.partial?.get(set)
  if (known !== undefined) return known
  const shape = new Shape([...names], set)
  if (isWhole) node.whole = shape
  else (node.partial ??= new Map()).set(set, shape)
  if (trieSize > MAX_TRIE_NODES) {
    trieRoot = new TrieNode()
    trieSize = 0
  }
  return shape
}

/** What remains of a row after a later row has overwritten some of its fields. */
export interface Cut {
  /** The row's own layout if it loses nothing, and NO_NAMES if it loses everything. */
  readonly shape: Shape
  /** For each name of the row, whether it remains. */
  readonly keeps: readonly boolean[]
}

/** A direct-mapped cache, because the feeds of a record repeat the same pairs of layouts. */
const cuts = new Array<Cut & { readonly loser: number, readonly winner: number } | undefined>(4096)
  .fill(undefined)
const LOSES_ALL: Cut = { shape: NO_NAMES, keeps: [] }

/** @param loser must have no unset names */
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
  // Caching wide layouts would keep too much memory alive.
  return keeps.length > WIDE_NAMES * 4 ? cut : cuts[at] = cut
}

/*
 * Generated constructors. A field layout that is read often gets a function that builds its records
 * as object literals. With one loop for all layouts, V8 would look up each name of each record.
 *
 * Field names are untrusted, so they enter the code only as JSON string literals. A process that
 * forbids code generation from strings falls back to the loop, with the same results.
 */

/** A constructor is slower than the loop until V8 has optimized it, which takes milliseconds. */
export const READS_BEFORE_CONSTRUCTOR = 4096
/** V8 stores a larger literal as a dictionary. */
const MOST_NAMES = 120

/** Counts a read, and returns the layout's constructor once it has one. */
export function constructorOf (shape: Shape): RecordConstructor | undefined {
  if (shape.reads < READS_BEFORE_CONSTRUCTOR && ++shape.reads === READS_BEFORE_CONSTRUCTOR) {
    shape.construct = compiled(shape)
  }
  return shape.construct
}

function compiled ({ names, set }: Shape): RecordConstructor | undefined {
  if (set < names.length || set > MOST_NAMES) return undefined
  const cells = names.map(name => `${JSON.stringify(name)}: values.next()`)
  try {
    // oxlint-disable-next-line typescript/no-implied-eval
    return new Function('values', `return { ${cells.join(', ')} }`) as RecordConstructor
  } catch {
    return undefined
  }
}
