/**
 * Which rows of the table `blocks` belong to which shard. Rows are appended, and only the row of a
 * snapshot says whose they are: an index by shard would cost a page more with each fold.
 *
 *   given --a snapshot takes it--> current --the next snapshot, a drop--> dead --> deleted
 *     +--its index is given again, a drop, the store is closed------------^
 *
 * A small block shares its page with others, and to delete it writes that page and
 * often its neighbours. So such a block waits for a sweep, in the order of the table.
 *
 *   invariants   1. nothing changes here before the transaction is in the file
 *                2. fewer blocks wait for a sweep than there are shards with blocks
 */
import { ByteReader } from '../../../engine/bytes/byte-reader.js'
import { ByteWriter } from '../../../engine/bytes/byte-writer.js'
import type { StoreBatch } from '../../store.js'

/** Ids of rows, by the index of the block. */
export interface ShardBlockIds {
  readonly current: readonly number[]
  readonly given: readonly number[]
}

/** All that one batch changes. */
export interface BlockPlan {
  /** Of the blocks of the batch, in their order. */
  readonly ids: readonly number[]
  readonly shards: ReadonlyMap<number, ShardBlockIds>
  readonly dying: readonly number[]
}

const NO_IDS: ShardBlockIds = { current: [], given: [] }

export class BlockLists {
  /** Given blocks for which the file had no room, by id: those of unfinished folds at most. */
  readonly held = new Map<number, Uint8Array>()
  /** Of a shard with one block only that id is kept: lists would take five times the heap. */
  readonly #shards = new Map<number, ShardBlockIds | number>()
  readonly #dead = new Set<number>()
  /** Dead as well, until the next sweep. */
  readonly #unswept = new Set<number>()
  /** Only snapshots raise it at the start: the id of another row may have rotted. */
  #lastId = 0

  /** A row is in the file. It is dead unless `named` says otherwise, later. */
  found (id: number): void {
    this.#dead.add(id)
  }

  /** No snapshot or fold has a greater id. */
  get lastId (): number {
    return this.#lastId
  }

  /** A snapshot in the file has these rows. */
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

  /** The given blocks that no snapshot has once a plan is done. */
  *waitingWith ({ shards }: BlockPlan): Generator<[shard: number, id: number], void, undefined> {
    for (const shard of new Set([...this.#shards.keys(), ...shards.keys()])) {
      const { current, given } = shards.get(shard) ?? this.#of(shard)
      for (const [index, id] of given.entries()) if (current[index] !== id) yield [shard, id]
    }
  }

  /** The rows that may be deleted in the transaction of a plan, the oldest first. */
  *deadWith ({ dying }: BlockPlan): Generator<number, void, undefined> {
    yield* this.#dead
    yield* this.#unswept
    yield* dying
  }

  /** As deadWith, without those that wait for a sweep. @param small dying ones that will */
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

/** @param data whose checksum holds */
export function splitIds (data: Uint8Array): { ids: number[], snapshot: Uint8Array } {
  const { ids, snapshot } = viewIds(data)
  return { ids, snapshot: new Uint8Array(snapshot) }
}

/** The same without a copy. */
export function viewIds (data: Uint8Array): ReturnType<typeof splitIds> {
  const reader = new ByteReader(data)
  const ids = reader.list(() => reader.count())
  return { ids, snapshot: data.subarray(data.length - reader.left) }
}
