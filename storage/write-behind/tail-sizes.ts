/**
 * How much of each shard is stored as deltas behind its snapshot: from this follows when folding
 * them into a new snapshot pays.
 *
 * A snapshot costs about its own size to write. One that is written whenever the deltas have
 * outgrown it at most doubles the bytes written, and a restart reads at most twice the bytes it
 * needs. A bound on the number of deltas keeps tails of tiny ones short. The tail of a large shard
 * may be a quarter longer: the store shares the shapes that each delta counts here (ADR 39).
 *
 * A small shard that is folded alone writes whole pages for its snapshot and for its old block. So
 * among many shards it waits for a neighbour, up to twice limits.minStoredDeltaBytes (ADR 38).
 *
 * The fold of a shard that only grows has nothing to leave out.
 * Its tail may be longer (ADR 48). The tail has a bound still: a few dead entries may be large.
 */

import type { Limits } from '../../engine/limits.js'

/** A large shard may have a delta for so many of its bytes: a few hundred do not pay a fold. */
const SNAPSHOT_BYTES_PER_DELTA = 256

/** From this size on, a snapshot waits for so many times its bytes in deltas. */
const LARGE_SNAPSHOT_BYTES = 32 * 1024
const LARGE_TAIL_SHARE = 1.25

/** Shards whose snapshots lie on about one page of a file. */
const NEIGHBOURS = 32
/** The snapshots of fewer shards lie on so few pages that folds share them anyway. */
const MANY_SHARDS = 8 * NEIGHBOURS

/** The tail of a shard that only grows, beside its snapshot ... */
const GROWING_TAIL_SHARE = 3
/** ... where its deltas have so many bytes on average. */
const LARGE_DELTA_BYTES = 1024

interface Tail {
  snapshotBytes: number
  deltas: number
  deltaBytes: number
}

export class TailSizes {
  readonly #limits: Limits
  readonly #tails = new Map<number, Tail>()
  /** Bytes of the blocks that wait for their snapshot. */
  readonly #given = new Map<number, number>()

  constructor (limits: Limits) {
    this.#limits = limits
  }

  delta (shard: number, bytes: number): void {
    let tail = this.#tails.get(shard)
    if (tail === undefined) {
      this.#tails.set(shard, tail = { snapshotBytes: 0, deltas: 0, deltaBytes: 0 })
    }
    tail.deltas++
    tail.deltaBytes += bytes
  }

  block (shard: number, index: number, bytes: number): void {
    this.#given.set(shard, bytes + (index === 0 ? 0 : this.#given.get(shard) ?? 0))
  }

  snapshot (shard: number, bytes: number): void {
    const snapshotBytes = bytes + (this.#given.get(shard) ?? 0)
    this.#given.delete(shard)
    this.#tails.set(shard, { snapshotBytes, deltas: 0, deltaBytes: 0 })
  }

  drop (shard: number): void {
    this.#given.delete(shard)
    this.#tails.delete(shard)
  }

  /** Of the snapshot with its blocks, and of the deltas behind it. */
  bytesOf (shard: number): number {
    const { snapshotBytes = 0, deltaBytes = 0 } = this.#tails.get(shard) ?? {}
    return snapshotBytes + deltaBytes
  }

  /** The shards around this one, itself included, that may be folded with it. */
  neighboursToFold (shard: number): number[] {
    if (this.#tails.size < MANY_SHARDS) return []
    const first = shard - shard % NEIGHBOURS
    return Array.from({ length: NEIGHBOURS }, (_, i) => first + i)
      .filter(each => this.#isLong(each, this.#limits.minStoredDeltaBytes))
  }

  /** Whether the deltas have outgrown the last snapshot, or are too many. */
  wantsSnapshot (shard: number): boolean {
    const times = this.#tails.size < MANY_SHARDS ? 1 : 2
    return this.#isLong(shard, this.#limits.minStoredDeltaBytes * times)
  }

  /** Whether the fold may wait where nearly all entries of the shard are live. */
  mayGrow (shard: number): boolean {
    const { snapshotBytes = 0, deltas = 0, deltaBytes = 0 } = this.#tails.get(shard) ?? {}
    const { maxStoredDeltas, minGrowingTailBytes } = this.#limits
    return deltas < maxStoredDeltas && deltaBytes >= deltas * LARGE_DELTA_BYTES &&
      deltaBytes <= Math.max(minGrowingTailBytes, snapshotBytes * GROWING_TAIL_SHARE)
  }

  #isLong (shard: number, leastBytes: number): boolean {
    const tail = this.#tails.get(shard)
    if (tail === undefined) return false
    const { snapshotBytes, deltas, deltaBytes } = tail
    const paidDeltas = Math.floor(snapshotBytes / SNAPSHOT_BYTES_PER_DELTA)
    const paidBytes = snapshotBytes * (snapshotBytes < LARGE_SNAPSHOT_BYTES ? 1 : LARGE_TAIL_SHARE)
    return deltas >= Math.max(this.#limits.maxStoredDeltas, paidDeltas) ||
      deltaBytes > Math.max(leastBytes, paidBytes)
  }
}
