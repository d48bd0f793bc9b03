/**
 * Tracks which rows of the table `blocks` belong to which shard. Rows are appended, and only the
 * row of a snapshot lists its blocks: an index by shard would cost another page write per
 * compaction.
 *
 *   pending --a snapshot takes it--> current --the next snapshot, a drop--> dead --> deleted
 *      +--its index is written again, a drop, the store is closed-----------^
 *
 * A small block shares its page with others, and deleting it rewrites that page and often its
 * neighbours. So small dead blocks wait for a sweep, which deletes them in table order.
 *
 * Invariants:
 * - Nothing changes here before the transaction is committed.
 * - Fewer blocks wait for a sweep than there are shards with blocks.
 */
import { ByteReader } from '../../../engine/bytes/byte-reader.js'
import { ByteWriter } from '../../../engine/bytes/byte-writer.js'
import type { StoreBatch } from '../../store.js'

/** Row ids by block index: those of the current snapshot, and those pending for the next one. */
export interface ShardBlockIds {
  readonly current: readonly number[]
  readonly given: readonly number[]
}

/** The changes that one batch makes. */
export interface BlockPlan {
  /** The ids for the blocks of the batch, in order. */
  readonly ids: readonly number[]
  readonly shards: ReadonlyMap<number, ShardBlockIds>
  readonly dying: readonly number[]
}

const NO_IDS: ShardBlockIds = { current: [], given: [] }

export class BlockLists {
  /**
   * Pending blocks for which the file had no space, by id. Only unfinished compactions have any.
   */
  readonly held = new Map<number, Uint8Array>()
  /** A shard with one block is kept as just that id. Lists would take five times the heap. */
  readonly #shards = new Map<number, ShardBlockIds | number>()
  readonly #dead = new Set<number>()
  /** Dead rows that wait for the next sweep. */
  readonly #unswept = new Set<number>()
  /** At startup only snapshots raise it, because the id of any other row may be corrupt. */
  #lastId = 0

  /** Notes a row that is in the file. It counts as dead unless `named` lists it later. */
  found (id: number): void {
    this.#dead.add(id)
  }

  /** No snapshot or running compaction has a greater id. */
  get lastId (): number {
    return this.#lastId
  }

  /** Notes the rows that a stored snapshot lists. */
  named (shard: number, ids: readonly number[]): void {
    this.#set(shard, { current: ids, given: ids })
    for (const id of ids) {
      this.#dead.delete(id)
      this.#lastId = Math.max(this.#lastId, id)
    }
  }

  currentOf (shard: number): readonly number[] {
    return this.#of(shard).current
  }

  #of (shard: number): ShardBlockIds {
    const ids = this.#shards.get(shard) ?? NO_IDS
    return typeof ids === 'number' ? { current: [ids], given: [ids] } : ids
  }

  #set (shard: number, ids: ShardBlockIds): void {
    const { current, given } = ids
    const isOne = current.length === 1 && given.length === 1 && current[0] === given[0]
    this.#shards.set(shard, isOne ? current[0] as number : ids)
  }

  plan ({ drops, blocks, snapshots }: Omit<StoreBatch, 'deltas' | 'cursors'>): BlockPlan {
    const shards = new Map(drops.map(shard => [shard, NO_IDS]))
    const of = (shard: number) => shards.get(shard) ?? this.#of(shard)
    let id = this.#lastId
    const ids = blocks.map(({ shard, index }) => {
      do id++
      while (this.#dead.has(id))
      const { current, given } = of(shard)
      shards.set(shard, { current, given: given.slice(0, index).concat(id) })
      return id
    })
    for (const { shard } of snapshots) shards.set(shard, { ...of(shard), current: of(shard).given })
    const dying = new Set(ids)
    for (const [shard, { current, given }] of shards) {
      const before = this.#of(shard)
      // An id never changes its index.
      for (const list of [before.current, before.given]) {
        list.forEach((each, i) => current[i] === each || given[i] === each || dying.add(each))
      }
      for (const each of given) dying.delete(each)
    }
    return { ids, shards, dying: [...dying] }
  }

  /** The pending blocks that belong to no snapshot once the plan is applied. */
  *waitingWith ({ shards }: BlockPlan): Generator<[shard: number, id: number], void, undefined> {
    for (const shard of new Set([...this.#shards.keys(), ...shards.keys()])) {
      const { current, given } = shards.get(shard) ?? this.#of(shard)
      for (const [index, id] of given.entries()) if (current[index] !== id) yield [shard, id]
    }
  }

  /** The rows that may be deleted in the plan's transaction, oldest first. */
  *deadWith ({ dying }: BlockPlan): Generator<number, void, undefined> {
    yield* this.#dead
    yield* this.#unswept
    yield* dying
  }

  /**
   * Like deadWith, without the rows that wait for a sweep.
   * @param small the dying rows that will wait for one
   */
  *dueWith ({ dying }: BlockPlan, small: ReadonlySet<number>): Generator<number, void, undefined> {
    yield* this.#dead
    for (const id of dying) if (!small.has(id)) yield id
  }

  done (
    { ids, shards, dying }: BlockPlan,
    deleted: readonly number[],
    small: ReadonlySet<number> = new Set()
  ): void {
    for (const [shard, lists] of shards) {
      if (lists === NO_IDS) this.#shards.delete(shard)
      else this.#set(shard, lists)
    }
    for (const id of dying) {
      if (!this.held.delete(id)) (small.has(id) ? this.#unswept : this.#dead).add(id)
    }
    for (const id of deleted) if (!this.#dead.delete(id)) this.#unswept.delete(id)
    this.#lastId = ids.at(-1) ?? this.#lastId
    if (this.#unswept.size < this.#shards.size) return
    for (const id of Float64Array.from(this.#unswept).sort()) this.#dead.add(id)
    this.#unswept.clear()
  }
}

/** The data of a snapshot's row: the ids of its blocks, then the snapshot. */
export function withIds (ids: readonly number[], snapshot: Uint8Array): Uint8Array {
  const writer = ByteWriter.begin()
  writer.list(ids, id => writer.count(id))
  writer.bare(snapshot)
  return writer.end()
}

/** @param data must have passed its checksum */
export function splitIds (data: Uint8Array): { ids: number[], snapshot: Uint8Array } {
  const { ids, snapshot } = viewIds(data)
  return { ids, snapshot: new Uint8Array(snapshot) }
}

/** Like splitIds, without a copy. */
export function viewIds (data: Uint8Array): ReturnType<typeof splitIds> {
  const reader = new ByteReader(data)
  const ids = reader.list(() => reader.count())
  return { ids, snapshot: data.subarray(data.length - reader.left) }
}
