/**
 * The index of one field. It maps values to keys, and also each key to its indexed value, so a
 * caller need not keep the old record in order to update it.
 *
 * An equality index holds every scalar in a hash map. A range index holds numbers and strings in
 * order. If only one record has a value, as with most prices, the bare key replaces a set of one
 * key, which would take about 200 bytes.
 *
 * An equality index also holds the scalar elements of sets and arrays, for `contains`. They have
 * their own table, because an element is not equal to its field.
 */
import { LargeMap } from '../large-map.js'
import type { Limits } from '../limits.js'
import { detachedText } from '../base/own-text.js'
import { OrderedMap } from '../base/ordered-map.js'
import { isIndexable, isMetBy, type Condition, type IndexKind, type Scalar } from './query.js'
import type { Value } from '../base/values.js'

/** The keys that have a certain value; never an empty set. */
type Posting = string | Set<string>

interface Postings {
  get(value: Scalar): Posting | undefined
  set(value: Scalar, posting: Posting): unknown
  delete(value: Scalar): unknown
}

export type IndexDump = Array<readonly [value: Scalar | readonly [Scalar], keys: readonly string[]]>

export class FieldIndex {
  readonly #kind: IndexKind
  readonly #ordered = new OrderedMap<Posting>()
  readonly #hashed: LargeMap<Scalar, Posting>
  /** The one of these two that this kind of index uses. */
  readonly #byValue: Postings
  readonly #values: LargeMap<string, Scalar>
  readonly #byElement: LargeMap<Scalar, Posting>
  readonly #elements: LargeMap<string, Set<Scalar>>
  /** The keys in whose records the field is a set. */
  readonly #sets: LargeMap<string, true>

  constructor (kind: IndexKind, { maxKeysPerTable }: Limits) {
    this.#hashed = new LargeMap(maxKeysPerTable)
    this.#values = new LargeMap(maxKeysPerTable)
    this.#byElement = new LargeMap(maxKeysPerTable)
    this.#elements = new LargeMap(maxKeysPerTable)
    this.#sets = new LargeMap(maxKeysPerTable)
    this.#kind = kind
    this.#byValue = kind === 'range' ? this.#ordered : this.#hashed
  }

  /** Indexes a key by its record's current value, which is undefined if it has none. */
  set (key: string, value: Value | undefined, isSet = false): void {
    this.#setScalar(key, isIndexable(this.#kind, value) ? value : undefined)
    if (isSet) this.#sets.set(key, true)
    else if (this.hasSets) this.#sets.delete(key)
    if (this.#kind === 'equality' && Array.isArray(value)) this.#setElements(key, value)
    else if (this.#elements.size > 0) this.#setElements(key, [])
  }

  #setScalar (key: string, now: Scalar | undefined): void {
    const before = this.#values.get(key)
    if (before === now) return
    if (before !== undefined) removeKey(this.#byValue, before, key)
    if (now === undefined) {
      this.#values.delete(key)
      return
    }
    const value = ownScalar(now)
    this.#values.set(key, value)
    addKey(this.#byValue, value, key)
  }

  #setElements (key: string, list: readonly Value[]): void {
    const now = new Set(list.filter(element => isIndexable('equality', element)))
    const elements = this.#elements.get(key) ?? new Set()
    for (const element of elements) {
      if (now.delete(element)) continue
      elements.delete(element)
      removeKey(this.#byElement, element, key)
    }
    for (const element of [...now].map(ownScalar)) {
      elements.add(element)
      addKey(this.#byElement, element, key)
    }
    if (elements.size > 0) this.#elements.set(key, elements)
    else this.#elements.delete(key)
  }

  /** How many keys meet a condition. Counting ends once there are `enough`. */
  count (condition: Condition, enough: number): number {
    let count = 0
    for (const posting of this.#postings(condition)) {
      count += typeof posting === 'string' ? 1 : posting.size
      if (count >= enough) break
    }
    return count
  }

  meets (key: string, condition: Condition): boolean {
    return condition.element === undefined
      ? isMetBy(condition, this.#values.get(key))
      : this.#elements.get(key)?.has(condition.element) === true
  }

  /** The keys that meet a condition, each once, unordered. */
  keys (condition: Condition): string[] {
    const keys: string[] = []
    for (const posting of this.#postings(condition)) {
      if (typeof posting === 'string') keys.push(posting)
      else for (const key of posting) keys.push(key)
    }
    return keys
  }

  /** A key has one value and a condition one element, so no key is in two postings. */
  #postings ({ values, range, element }: Condition): Iterable<Posting> {
    if (range !== undefined) return this.#ordered.range(range)
    return values === undefined
      ? [element].flatMap(value => this.#byElement.get(value) ?? [])
      : [...values].flatMap(value => this.#byValue.get(value) ?? [])
  }

  /**
   * The whole index in a canonical order, for comparisons. An element is shown as an array of one.
   */
  dump (): IndexDump {
    const keysOf = (posting: Posting) =>
      typeof posting === 'string' ? [posting] : [...posting].sort()
    const values = this.#kind === 'range' ? [...this.#ordered] : sorted(this.#hashed)
    return [
      ...values.map(([value, posting]) => [value, keysOf(posting)] as const),
      ...sorted(this.#byElement).map(([value, posting]) => [[value], keysOf(posting)] as const)
    ]
  }

  /** The number of keys that have an indexed value, or indexed elements. */
  get size (): number {
    return this.#values.size + this.#elements.size
  }

  /** Whether the field is a set in any record. */
  get hasSets (): boolean {
    return this.#sets.size > 0
  }
}

function addKey (postings: Postings, value: Scalar, key: string): void {
  const posting = postings.get(value)
  if (posting === undefined) postings.set(value, key)
  else if (typeof posting === 'string') postings.set(value, new Set([posting, key]))
  else posting.add(key)
}

function removeKey (postings: Postings, value: Scalar, key: string): void {
  const posting = postings.get(value)
  if (typeof posting !== 'object') return void postings.delete(value)
  posting.delete(key)
  if (posting.size === 1) { for (const last of posting) postings.set(value, last) }
}

/** Copies a string, which may be a slice that would keep the whole record in memory. */
function ownScalar (value: Scalar): Scalar {
  return typeof value === 'string' ? detachedText(value) : value
}

function sorted (postings: Iterable<readonly [Scalar, Posting]>) {
  return [...postings].sort(([a], [b]) => orderOf(a) < orderOf(b) ? -1 : 1)
}

function orderOf (value: Scalar): string {
  return `${typeof value} ${String(value)}`
}
