/**
 * The secondary indexes of a cache's shards. They are created with their shard, so they are
 * complete whenever the shard is.
 */
import { heapOfIndexes } from '../engine/cold/heap-size.js'
import type { Limits } from '../engine/limits.js'
import { indexed, type Condition, type IndexDeclaration } from '../engine/query/query.js'
import { SecondaryIndexes, type QueryPage,
  type QueryPageOptions } from '../engine/query/secondary-index.js'
import { currentRow, isSetIn, rowWith } from '../engine/record/reading.js'
import { NO_ROW, type Row } from '../engine/row/row.js'
import type { Shard } from '../engine/shard.js'
import type { ShardTable } from './shard-table.js'

const NOTHING: QueryPage = { records: [], next: null, looked: 0, bytes: 0 }

export class ShardIndexes {
  readonly #declared: IndexDeclaration
  readonly #fields: readonly string[]
  readonly #table: ShardTable
  readonly #limits: Limits
  readonly #indexes = new Map<number, SecondaryIndexes>()

  /** @param declared the fields that can be queried. If there are none, indexes cost nothing */
  constructor (declared: IndexDeclaration, table: ShardTable, limits: Limits) {
    this.#declared = declared
    this.#fields = Object.keys(declared)
    this.#table = table
    this.#limits = limits
  }

  /**
   * Creates the indexes of a new shard.
   * @param found returns the shard, also while it is being hydrated
   * @returns a function to call with the key of each record that may have changed
   */
  begin (shard: number, found: () => Shard): ((key: string) => void) | undefined {
    const fields = this.#fields
    if (fields.length === 0) return undefined
    const read = (key: string, isNow: boolean): Row => {
      const resident = found()
      const head = resident.index.get(key)
      if (head === undefined) return NO_ROW
      // Read only the indexed fields: another field may be a set of 100,000 elements.
      if (!isNow) return rowWith(head, fields)
      return currentRow(head, head.isPlain ? 0 : resident.now)
    }
    const indexes = new SecondaryIndexes({
      declaration: this.#declared,
      limits: this.#limits,
      read: key => read(key, true),
      readExpired: key => read(key, false),
      isSet: (key, field) => isSetIn(found().index.get(key), field),
      keyOrder: () => found().keyOrder()
    })
    this.#indexes.set(shard, indexes)
    return key => indexes.touch(key)
  }

  /**
   * Returns a page of the shard's records that meet all conditions, in key order. A cold shard is
   * hydrated, which builds its indexes.
   * @throws NotIndexedError, QueryError, ColdShardError
   */
  query (shard: number, conditions: readonly Condition[], options: QueryPageOptions): QueryPage {
    const residency = this.#table.at(shard)
    switch (residency.state) {
      case 'resident':
        return this.#ask(shard, conditions, options)
      case 'cold':
        this.#table.hydrate(residency.facts)
        return this.#ask(shard, conditions, options)
      case 'absent':
        // An empty shard refuses the same conditions as any other.
        indexed(conditions, this.#declared)
        return NOTHING
    }
  }

  #ask (shard: number, conditions: readonly Condition[], options: QueryPageOptions): QueryPage {
    const indexes = this.#indexes.get(shard)
    if (indexes !== undefined) return indexes.query(conditions, options)
    indexed(conditions, this.#declared) // throws, because no field is declared
    return NOTHING
  }

  of (shard: number): SecondaryIndexes | undefined {
    return this.#indexes.get(shard)
  }

  /** Estimates the memory that the indexes of a shard take. */
  bytesOf ({ shard, liveEntries }: Shard): number {
    const indexes = this.#indexes.get(shard)
    return indexes === undefined ? 0 : heapOfIndexes(indexes.counts(liveEntries))
  }

  drop (shard: number): void {
    this.#indexes.delete(shard)
  }
}
