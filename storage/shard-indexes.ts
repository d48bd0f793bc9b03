/**
 * The secondary indexes of a cache's shards. They are created with their shard, so they are
 * complete whenever the shard is. An index that is added later is built shard by shard.
 */
import { heapOfIndexes } from '../engine/cold/heap-size.js'
import type { Limits } from '../engine/limits.js'
import { indexed, type Condition, type IndexDeclaration } from '../engine/query/query.js'
import { commonIndexes, SecondaryIndexes, type QueryPage,
  type QueryPageOptions } from '../engine/query/secondary-index.js'
import { currentRow, isSetIn, rowWith } from '../engine/record/reading.js'
import { NO_ROW } from '../engine/row/row.js'
import type { Shard } from '../engine/shard.js'
import type { Steps } from '../engine/time-slices.js'
import type { ShardTable } from './shard-table.js'

const NOTHING: QueryPage = { records: [], next: null, looked: 0, bytes: 0 }

export class ShardIndexes {
  /** The indexes that every shard has completely. */
  #declared: IndexDeclaration
  /** The indexes that a new shard gets. Those that are not declared yet are being built. */
  #wanted: IndexDeclaration
  readonly #table: ShardTable
  readonly #limits: Limits
  readonly #onResized: (shard: number) => void
  /** The shards in memory, including those that are being hydrated. */
  readonly #shards = new Map<number, Shard>()
  readonly #indexes = new Map<number, SecondaryIndexes>()

  /**
   * @param declared the fields that can be queried. If there are none, indexes cost nothing
   * @param onResized called when a shard has got or lost an index
   */
  constructor (
    declared: IndexDeclaration,
    table: ShardTable,
    limits: Limits,
    onResized: (shard: number) => void
  ) {
    this.#declared = this.#wanted = declared
    this.#table = table
    this.#limits = limits
    this.#onResized = onResized
  }

  get declared (): IndexDeclaration {
    return this.#declared
  }

  /** Creates the indexes of a new, empty shard. */
  begin (shard: Shard): void {
    this.#shards.set(shard.shard, shard)
    this.#indexes.delete(shard.shard)
    if (Object.keys(this.#wanted).length > 0) this.#attach(shard, this.#wanted)
  }

  /**
   * Changes the indexes of all shards, in steps. Those that stay keep answering queries. Only one
   * call may run at a time.
   */
  *declare (wanted: IndexDeclaration): Steps {
    if (JSON.stringify(wanted) === JSON.stringify(this.#declared)) return
    this.#declared = commonIndexes(this.#declared, wanted)
    this.#wanted = wanted
    for (const shard of [...this.#shards.values()]) {
      const isKept = (): boolean => this.#shards.get(shard.shard) === shard
      if (!isKept()) continue
      if (Object.keys(wanted).length === 0) {
        shard.reportRecordsTo(undefined)
        this.#indexes.delete(shard.shard)
      } else {
        const indexes = this.#indexes.get(shard.shard) ?? this.#attach(shard, {})
        const building = indexes.declare(wanted, shard.index.keys())
        while (isKept() && building.next().done !== true) yield
      }
      this.#onResized(shard.shard)
      yield
    }
    this.#declared = wanted
  }

  #attach (shard: Shard, declaration: IndexDeclaration): SecondaryIndexes {
    const indexes = new SecondaryIndexes({
      declaration,
      limits: this.#limits,
      read: key => {
        const head = shard.index.get(key)
        return head === undefined ? NO_ROW : currentRow(head, head.isPlain ? 0 : shard.now)
      },
      // Read only the indexed fields: another field may be a set of 100,000 elements.
      readExpired: (key, fields) => {
        const head = shard.index.get(key)
        return head === undefined ? NO_ROW : rowWith(head, fields)
      },
      isSet: (key, field) => isSetIn(shard.index.get(key), field),
      keyOrder: () => shard.keyOrder()
    })
    this.#indexes.set(shard.shard, indexes)
    shard.reportRecordsTo(key => indexes.touch(key))
    return indexes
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
    this.#shards.delete(shard)
    this.#indexes.delete(shard)
  }
}
