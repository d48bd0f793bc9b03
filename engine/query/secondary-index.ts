/**
 * The secondary indexes of one shard, and the queries that they answer.
 *
 * An index only proposes candidates. Each candidate is read and checked against all conditions, so
 * a record that has just expired or changed is never returned for its old value.
 *
 * Updates are lazy. `touch` only notes a key, which is reindexed at the next query or once
 * MAX_UNINDEXED_KEYS keys are waiting. A hot key thus costs one index update.
 *
 * Results are in key order, the only order that is the same on another replica, where a reader may
 * continue. The index does not have that order. So each page goes through the keys of all
 * candidates, and reads the first limits.maxQueryCandidates above `after`. If there are too many
 * candidates for that, the page walks the sorted keys of the shard instead (key-order.ts).
 *
 * Invariants:
 * - While no key is waiting, each key is indexed by exactly the value that its record has.
 * - The state depends only on the records, not on their history.
 */
import { detachedText } from '../base/bytes.js'
import { OrderedMap } from '../base/ordered-map.js'
import type { Fields, Value } from '../base/values.js'
import { LargeMap } from '../collections.js'
import type { Limits } from '../limits.js'
import { sizeOfRow, someFieldsIn, type Row } from '../row/row.js'
import { eachInSteps, finish, type Steps } from '../time-slices.js'
import { pageOfUnordered, type KeyOrder } from './key-order.js'
import { comparedSet, indexed, isIndexable, isMetBy, matches, type Condition, type IndexDeclaration,
  type IndexKind, type Scalar } from './query.js'

/*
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

/** The keys that have a certain value; never an empty set. */
type Posting = string | Set<string>

interface Postings {
  get(value: Scalar): Posting | undefined
  set(value: Scalar, posting: Posting): unknown
  delete(value: Scalar): unknown
}

type IndexDump = Array<readonly [value: Scalar | readonly [Scalar], keys: readonly string[]]>

class FieldIndex {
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
  #elementCount = 0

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
    this.#elementCount += now.size - elements.size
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

  /** The number of indexed elements, over all keys. */
  get elementCount (): number {
    return this.#elementCount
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

/** The callbacks must not change anything. */
export interface SecondaryIndexesOptions {
  readonly declaration: IndexDeclaration
  readonly limits: Limits
  /** The current record, or NO_ROW if there is none. */
  readonly read: (key: string) => Row
  /**
   * The same, including fields that have expired but are not unset yet. The indexes are built from
   * this. Otherwise they would depend on when they were built, and would lack fields that reappear
   * if the clock goes back. Default: `read`.
   */
  readonly readExpired?: (key: string, fields: readonly string[]) => Row
  /** Whether a field that reads as an array is a set. Default: none is. */
  readonly isSet?: (key: string, field: string) => boolean
  /** Gives the sorted keys of the shard (`Shard.keyOrder`). Default: there are none. */
  readonly keyOrder?: () => KeyOrder | undefined
}

export interface QueryPageOptions {
  /** The most records to return, at least 1. */
  readonly limit: number
  /** Only keys above this one. */
  readonly after?: string | null
  /**
   * The page ends early once its records are about this many bytes, but holds at least one record.
   * Default: limits.maxPollReplyBytes.
   */
  readonly maxBytes?: number
}

export interface QueryPage {
  /** In ascending order of their keys. */
  readonly records: ReadonlyArray<{ readonly key: string, readonly row: Row }>
  /** The last key examined, or null if there are no more above it. */
  readonly next: string | null
  /** The cost of the page: how many records were examined, as candidates or to update the index. */
  readonly looked: number
  /** The approximate size of the records. */
  readonly bytes: number
}

/**
 * Changed keys whose index update is deferred. A key that is written repeatedly meanwhile costs
 * one update. A query first updates all of them, which takes a few milliseconds.
 */
export const MAX_UNINDEXED_KEYS = 256

/** The indexes that both declare, with the same kind. */
export function commonIndexes (a: IndexDeclaration, b: IndexDeclaration): IndexDeclaration {
  return Object.fromEntries(Object.entries(a).filter(([field, kind]) => b[field] === kind))
}

/** What the indexes of a shard hold, summed over the fields. */
export interface IndexCounts {
  readonly keys: number
  readonly elements: number
}

export class SecondaryIndexes {
  #declaration: IndexDeclaration = {}
  readonly #limits: Limits
  readonly #read: (key: string) => Row
  readonly #readExpired: NonNullable<SecondaryIndexesOptions['readExpired']>
  readonly #isSet: (key: string, field: string) => boolean
  readonly #keyOrder: SecondaryIndexesOptions['keyOrder']
  /** Includes the indexes that are being built. */
  readonly #fields = new Map<string, FieldIndex>()
  readonly #touched = new Set<string>()
  /**
   * The last condition that was found to have many candidates. It affects only costs, not results.
   */
  #lastBroad: string | undefined

  constructor (options: SecondaryIndexesOptions) {
    const { declaration, read, readExpired = read, isSet = () => false, limits } = options
    this.#limits = limits
    this.#read = read
    this.#isSet = isSet
    this.#keyOrder = options.keyOrder
    this.#readExpired = readExpired
    finish(this.declare(declaration, []))
  }

  /** The indexes that are complete, and so can answer queries. */
  get declaration (): IndexDeclaration {
    return this.#declaration
  }

  /**
   * Removes the indexes that are no longer wanted, and builds the new ones in steps.
   * @param keys of all records. Later changes must arrive through `touch`
   */
  *declare (wanted: IndexDeclaration, keys: Iterable<string>): Steps {
    const kept = this.#declaration = commonIndexes(this.#declaration, wanted)
    const added = Object.entries(wanted).filter(([field]) => !Object.hasOwn(kept, field))
    for (const field of this.#fields.keys()) {
      if (!Object.hasOwn(kept, field)) this.#fields.delete(field)
    }
    for (const [field, kind] of added) this.#fields.set(field, new FieldIndex(kind, this.#limits))
    if (added.length > 0) yield* eachInSteps(keys, this.#limits, key => this.touch(key))
    this.#declaration = wanted
  }

  /** Notes that the record may have changed. */
  touch (key: string): void {
    this.#touched.add(key)
    if (this.#touched.size >= MAX_UNINDEXED_KEYS) this.refresh()
  }

  /**
   * Reindexes every key that was touched.
   * @returns how many there were
   */
  refresh (): number {
    const touched = [...this.#touched]
    if (touched.length === 0) return 0
    this.#touched.clear()
    const fields = [...this.#fields.keys()]
    const wanted = new Set(fields)
    for (const key of touched) {
      this.update(key, someFieldsIn(this.#readExpired(key, fields), wanted))
    }
    return touched.length
  }

  /**
   * Keys that wait count as indexed, because any query indexes them.
   * @param mostKeys an upper bound for the keys of the shard, since a waiting key may not be new
   */
  counts (mostKeys: number): IndexCounts {
    let [keys, elements] = [0, 0]
    for (const index of this.#fields.values()) {
      keys += Math.min(mostKeys, index.size + this.#touched.size)
      elements += index.elementCount
    }
    return { keys, elements }
  }

  /** Indexes a record by its indexed fields. `fields` is empty for a deleted record. */
  update (key: string, fields: Fields): void {
    for (const [field, index] of this.#fields) {
      const value = Object.hasOwn(fields, field) ? fields[field] : undefined
      index.set(key, value, Array.isArray(value) && this.#isSet(key, field))
    }
  }

  /**
   * The sorted keys that a query would walk, or undefined if it has too few candidates to need
   * them.
   * @param after the position of the page. For a later page the candidates are not counted again
   * @throws NotIndexedError
   */
  orderFor (conditions: readonly Condition[], after: string | null = null): KeyOrder | undefined {
    const most = this.#limits.maxKeysPerPage
    const by = this.#mostSelective(indexed(conditions, this.declaration))
    const index = this.#indexOf(by)
    if (index.size <= most) return undefined
    const text = JSON.stringify([by.field, by.range, by.element, [...by.values ?? []]])
    if (after === null || text !== this.#lastBroad) {
      const isBroad = index.count(by, most + 1) > most
      if (isBroad || text === this.#lastBroad) this.#lastBroad = isBroad ? text : undefined
    }
    return text === this.#lastBroad ? this.#keyOrder?.() : undefined
  }

  /**
   * @throws NotIndexedError if no index answers any of the conditions; QueryError if a set is
   *   compared with a scalar
   */
  query (
    conditions: readonly Condition[],
    { limit, after = null, maxBytes = this.#limits.maxPollReplyBytes }: QueryPageOptions
  ): QueryPage {
    const by = this.#mostSelective(indexed(conditions, this.declaration))
    const refreshed = this.refresh()
    for (const { field, element } of conditions) {
      if (element === undefined && this.#fields.get(field)?.hasSets === true) {
        throw comparedSet(field)
      }
    }
    const asked = new Set(conditions.map(({ field }) => field))
    const meets = (key: string, row: Row): boolean =>
      matches(someFieldsIn(row, asked), conditions, field => this.#isSet(key, field))
    const most = this.#limits.maxQueryCandidates
    const [index, order] = [this.#indexOf(by), this.orderFor([by], after)]
    const { keys, next, looked } = order?.isWhole === true
      ? order.page(after, most, key => index.meets(key, by))
      : pageOfUnordered(index.keys(by), after, most)
    const records: Array<{ key: string, row: Row }> = []
    let bytes = 0
    let at = 0
    for (; at < keys.length && records.length < limit && (bytes < maxBytes || at === 0); at++) {
      const key = keys[at] as string
      const row = this.#read(key)
      if (!meets(key, row)) continue
      records.push({ key, row })
      bytes += key.length + sizeOfRow(row)
    }
    return {
      records,
      next: at < keys.length ? keys[at - 1] as string : next,
      looked: refreshed + looked,
      bytes
    }
  }

  /**
   * The condition that the fewest keys meet. The cap on counting grows step by step, so that
   * counting costs no more than the result. If all conditions match very many keys, the first is
   * chosen.
   */
  #mostSelective (conditions: readonly Condition[]): Condition {
    let best = conditions[0] as Condition
    if (conditions.length === 1) return best
    for (let enough = 64;; enough *= 4) {
      let least = enough
      for (const condition of conditions) {
        const count = this.#indexOf(condition).count(condition, least)
        if (count >= least) continue
        best = condition
        least = count
      }
      if (least < enough || enough > this.#limits.maxKeysPerPage) return best
    }
  }

  #indexOf ({ field }: Condition): FieldIndex {
    return this.#fields.get(field) as FieldIndex
  }

  /** Everything in the indexes, for comparisons. */
  dump (): Record<string, IndexDump> {
    this.refresh()
    return Object.fromEntries([...this.#fields].map(([field, index]) => [field, index.dump()]))
  }
}
