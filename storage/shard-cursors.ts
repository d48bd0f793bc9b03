/**
 * The committed cursors of one shard, by consumer group, and the marks of groups that were
 * forgotten. A cache may have millions of both. So their digest is kept up to date with each that
 * changes, and nothing ever looks at all of them. And of a mark, which has nothing but its
 * generation, nothing else is kept: a tenth of the memory of a cursor.
 */
import { hash64 } from '../engine/base/hash.js'
import { encodeCursor, forgottenAt, type Cursor } from '../engine/cursor.js'
import { LazyMap, LazySet } from '../engine/lazy-collections.js'

export interface Committed {
  readonly cursor: Cursor
  readonly bytes: Uint8Array
}

type GroupMark = readonly [consumerGroup: string, generation: number]

export class ShardCursors {
  readonly #shard: number
  readonly #cursors = new Map<string, Committed>()
  /** The generations of the marks. */
  readonly #forgotten = new Map<string, number>()
  /** The rest of the marks. A whole cursor for each would take many times the memory. */
  readonly #expired = new LazySet<string>()
  readonly #latestTerms = new LazyMap<string, number>()
  /** Marks that all others are later than, the first one last. Some may be gone. */
  #oldest: GroupMark[] = []
  #digest = 0n

  constructor (shard: number) {
    this.#shard = shard
  }

  /** The exclusive or of the hashes of all that is here. */
  get digest (): bigint {
    return this.#digest
  }

  /** How many consumer groups have a cursor. */
  get live (): number {
    return this.#cursors.size
  }

  /** How many have a mark. */
  get forgotten (): number {
    return this.#forgotten.size
  }

  get (consumerGroup: string): Committed | undefined {
    const generation = this.#forgotten.get(consumerGroup)
    if (generation === undefined) return this.#cursors.get(consumerGroup)
    return this.#markOf(consumerGroup, generation)
  }

  #markOf (consumerGroup: string, generation: number): Committed {
    const latestTerm = this.#latestTerms.get(consumerGroup)
    const cursor: Cursor = {
      ...forgottenAt(this.#shard, generation),
      ...this.#expired.has(consumerGroup) && { isExpired: true },
      ...latestTerm !== undefined && { latestTerm }
    }
    return { cursor, bytes: encodeCursor(cursor) }
  }

  *entries (): Generator<[consumerGroup: string, committed: Committed], void, undefined> {
    yield* this.#cursors
    for (const [name, generation] of this.#forgotten) yield [name, this.#markOf(name, generation)]
  }

  set (consumerGroup: string, committed: Committed): void {
    const { cursor: { isForgotten, isExpired, generation, latestTerm } } = committed
    this.#retract(consumerGroup)
    if (isForgotten === true) {
      this.#cursors.delete(consumerGroup)
      this.#forgotten.set(consumerGroup, generation)
      if (isExpired === true) this.#expired.add(consumerGroup)
      if (latestTerm !== undefined) this.#latestTerms.set(consumerGroup, latestTerm)
      if (generation <= (this.#oldest[0]?.[1] ?? -1)) this.#oldest = []
    } else {
      this.#forgotten.delete(consumerGroup)
      this.#cursors.set(consumerGroup, committed)
    }
    this.#digest ^= this.#hashOf(consumerGroup)
  }

  /** Of what is kept under the name, and whose it is; 0 for nothing. */
  #hashOf (consumerGroup: string): bigint {
    const committed = this.get(consumerGroup)
    return committed === undefined
      ? 0n
      : hash64(Buffer.concat([Buffer.from(`${this.#shard} ${consumerGroup}\n`), committed.bytes]))
  }

  /** The group that was forgotten first, and when. All replicas agree on it. */
  get firstForgotten (): GroupMark | undefined {
    for (;;) {
      if (this.#oldest.length === 0) this.#oldest = [...this.#forgotten].sort(laterFirst)
      const first = this.#oldest.at(-1)
      if (first === undefined || this.#forgotten.get(first[0]) === first[1]) return first
      this.#oldest.pop()
    }
  }

  /** Drops the mark of a group. */
  dropMark (consumerGroup: string): void {
    this.#retract(consumerGroup)
    this.#forgotten.delete(consumerGroup)
  }

  /** Takes a group out of the digest. Its entry stays, and so keeps its place for paging. */
  #retract (consumerGroup: string): void {
    this.#digest ^= this.#hashOf(consumerGroup)
    this.#expired.delete(consumerGroup)
    this.#latestTerms.delete(consumerGroup)
  }
}

function laterFirst ([nameA, a]: GroupMark, [nameB, b]: GroupMark): number {
  return b - a || (nameA < nameB ? 1 : -1)
}
