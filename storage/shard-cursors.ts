/**
 * The committed cursors of one shard by consumer group, and the markers of forgotten groups. A
 * cache may have millions of both. So the digest is updated with each change, and nothing scans
 * them all. A marker is kept as little more than its generation, which takes a tenth of the memory
 * of a cursor.
 */
import { hash64 } from '../engine/base/hash.js'
import { encodeCursor, forgottenAt, type Cursor } from '../engine/cursor.js'
import { LazyMap, LazySet } from '../engine/lazy-collections.js'

export interface Committed {
  readonly cursor: Cursor
  readonly bytes: Uint8Array
}

type ForgottenMarker = readonly [consumerGroup: string, generation: number]

export class ShardCursors {
  readonly #shard: number
  readonly #cursors = new Map<string, Committed>()
  /** The generation of each marker. */
  readonly #forgotten = new Map<string, number>()
  /** The other fields of the markers. A whole cursor for each would take many times the memory. */
  readonly #expired = new LazySet<string>()
  readonly #latestTerms = new LazyMap<string, number>()
  /** The oldest markers, with the very oldest last. Some of them may have been removed since. */
  #oldest: ForgottenMarker[] = []
  #digest = 0n

  constructor (shard: number) {
    this.#shard = shard
  }

  /** The XOR of the hashes of all cursors and markers. */
  get digest (): bigint {
    return this.#digest
  }

  /** How many consumer groups have a cursor. */
  get live (): number {
    return this.#cursors.size
  }

  /** How many consumer groups have a marker. */
  get forgotten (): number {
    return this.#forgotten.size
  }

  get (consumerGroup: string): Committed | undefined {
    const generation = this.#forgotten.get(consumerGroup)
    if (generation === undefined) return this.#cursors.get(consumerGroup)
    return this.#markerOf(consumerGroup, generation)
  }

  #markerOf (consumerGroup: string, generation: number): Committed {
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
    for (const [name, generation] of this.#forgotten) yield [name, this.#markerOf(name, generation)]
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

  /** Hashes the group's cursor or marker together with its name and shard; 0 if it has neither. */
  #hashOf (consumerGroup: string): bigint {
    const committed = this.get(consumerGroup)
    return committed === undefined
      ? 0n
      : hash64(Buffer.concat([Buffer.from(`${this.#shard} ${consumerGroup}\n`), committed.bytes]))
  }

  /** The group that was forgotten first, and when. All replicas agree on it. */
  get firstForgotten (): ForgottenMarker | undefined {
    for (;;) {
      if (this.#oldest.length === 0) this.#oldest = [...this.#forgotten].sort(laterFirst)
      const first = this.#oldest.at(-1)
      if (first === undefined || this.#forgotten.get(first[0]) === first[1]) return first
      this.#oldest.pop()
    }
  }

  dropMarker (consumerGroup: string): void {
    this.#retract(consumerGroup)
    this.#forgotten.delete(consumerGroup)
  }

  /** Takes a group out of the digest. Its map entry stays, and so keeps its position for paging. */
  #retract (consumerGroup: string): void {
    this.#digest ^= this.#hashOf(consumerGroup)
    this.#expired.delete(consumerGroup)
    this.#latestTerms.delete(consumerGroup)
  }
}

function laterFirst ([nameA, a]: ForgottenMarker, [nameB, b]: ForgottenMarker): number {
  return b - a || (nameA < nameB ? 1 : -1)
}
