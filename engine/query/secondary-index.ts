/**
 * The secondary indexes of one shard, and the queries they answer.
 *
 * An index only proposes candidates. Every candidate is read and checked against all conditions
 * before it is handed out, so a record that expired a moment ago, or was written since, is never
 * shown for a value it had before.
 *
 *   touch(key)   the record may have changed. The key is only noted. It is looked at with the next
 *                query, or once limits.maxUnindexedKeys keys wait: a hammered key costs the index
 *                one update, as it costs the log one entry
 *
 * Results come in the order of keys, because no other order is the same at another replica, where a
 * reader may go on. The index does not have that order. So each page goes through the keys of all
 * candidates, and reads the first limits.maxQueryCandidates above `after` (first-keys.ts). Where
 * the candidates are too many for that, a page walks the keys of the shard (key-order.ts).
 *
 *   invariants   1. while no key waits, a key is in the index of a field exactly by the value that
 *                   its record has
 *                2. the state depends on the records alone, not on their history
 */
import { FieldIndex, type IndexDump } from './field-index.js'
import type { Limits } from '../limits.js'
import { comparedSet, indexed, matches, type Condition, type IndexDeclaration } from './query.js'
import type { Fields } from '../base/values.js'
import { sizeOfRow, someFieldsIn, type Row } from '../row/row.js'
import { pageOfUnordered, type KeyOrder } from './key-order.js'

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
  readonly readExpired?: (key: string) => Row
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

export class SecondaryIndexes {
  readonly declaration: IndexDeclaration
  readonly #limits: Limits
  readonly #read: (key: string) => Row
  readonly #readExpired: (key: string) => Row
  readonly #isSet: (key: string, field: string) => boolean
  readonly #keyOrder: SecondaryIndexesOptions['keyOrder']
  readonly #fields: ReadonlyMap<string, FieldIndex>
  readonly #indexed: ReadonlySet<string>
  readonly #touched = new Set<string>()
  /**
   * The last condition that was found to have many candidates. It affects only costs, not results.
   */
  #lastBroad: string | undefined

  constructor (options: SecondaryIndexesOptions) {
    const { declaration, read, readExpired = read, isSet = () => false, limits } = options
    this.#limits = limits
    this.declaration = declaration
    this.#read = read
    this.#isSet = isSet
    this.#keyOrder = options.keyOrder
    this.#readExpired = readExpired
    this.#indexed = new Set(Object.keys(declaration))
    this.#fields = new Map(
      Object.entries(declaration).map(([field, kind]) => [field, new FieldIndex(kind, limits)])
    )
  }

  /** Notes that the record may have changed. */
  touch (key: string): void {
    this.#touched.add(key)
    if (this.#touched.size >= this.#limits.maxUnindexedKeys) this.refresh()
  }

  /**
   * Reindexes every key that was touched.
   * @returns how many there were
   */
  refresh (): number {
    const touched = [...this.#touched]
    this.#touched.clear()
    for (const key of touched) {
      this.update(key, someFieldsIn(this.#readExpired(key), this.#indexed))
    }
    return touched.length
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
