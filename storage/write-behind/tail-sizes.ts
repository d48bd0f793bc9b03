/**
 * How much of each shard is stored as deltas behind its snapshot: from this follows when folding
 * them into a new snapshot pays.
 *
 * A snapshot costs about its own size to write. One that is written whenever the deltas have
 * outgrown it at most doubles the bytes written, and a restart reads at most twice the bytes it
 * needs. A bound on the number of deltas keeps tails of tiny ones short. The tail of a large shard
 * may be a quarter longer: the store shares the shapes that each delta counts here.
 *
 * A small shard that is folded alone writes whole pages for its snapshot and for its old block. So
 * among many shards it waits for a neighbour, up to twice limits.minStoredDeltaBytes.
 *
 * The fold of a shard that only grows has nothing to leave out.
 * Its tail may be longer. The tail has a bound still: a few dead entries may be large.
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

/** A large cold shard may have a delta for so many of its bytes. */
const COLD_BYTES_PER_DELTA = 1024

/** A shard leaves with so much of the longest cold tail at most. Else it would soon be back. */
const LEAVING_TAIL = 0.5

/** With so much of it in late blocks, as after a bulk load, a cold shard is folded again. */
const LATE_SHARE = 1 / 8

interface Tail {
  snapshotBytes: number
  deltas: number
  deltaBytes: number
}

export class TailSizes {
  readonly #limits: Limits
  /** Of a shard without deltas only the bytes of its snapshot are kept, as a number. */
  readonly #tails = new Map<number, Tail | number>()
  /** Bytes of the blocks that wait for their snapshot. */
  readonly #given = new Map<number, number>()
  readonly #unplain = new Set<number>()
  /** The bytes of late blocks, where these are many: a reader keeps them in memory like a tail. */
  readonly #late = new Map<number, number>()
  /** Deltas in all tails, and how many were ever added. */
  deltas = 0
  added = 0

  constructor (limits: Limits) {
    this.#limits = limits
  }

  #of (shard: number): Tail {
    const tail = this.#tails.get(shard) ?? 0
    return typeof tail === 'number' ? { snapshotBytes: tail, deltas: 0, deltaBytes: 0 } : tail
  }

  delta (shard: number, bytes: number): void {
    const tail = this.#of(shard)
    if (tail.deltas === 0) this.#tails.set(shard, tail)
    this.deltas++
    this.added++
    tail.deltas++
    tail.deltaBytes += bytes
  }

  block (shard: number, index: number, bytes: number): void {
    this.#given.set(shard, bytes + (index === 0 ? 0 : this.#given.get(shard) ?? 0))
  }

  snapshot (shard: number, bytes: number): void {
    const snapshotBytes = bytes + (this.#given.get(shard) ?? 0)
    this.#end(shard)
    this.#tails.set(shard, snapshotBytes)
  }

  drop (shard: number): void {
    this.#end(shard)
    this.#tails.delete(shard)
  }

  #end (shard: number): void {
    this.deltas -= this.#of(shard).deltas
    this.#given.delete(shard)
    this.#unplain.delete(shard)
    this.#late.delete(shard)
  }

  /** The store has more of the shard than a snapshot and updates, or less: it cannot be cold so. */
  needsFold (shard: number): void {
    this.#unplain.add(shard)
  }

  isPlain (shard: number): boolean {
    return !this.#unplain.has(shard)
  }

  hasLateBlocks (shard: number, blocks: number): void {
    const bytes = blocks * this.#limits.maxBlockBytes
    if (bytes > this.#limits.maxLeavingTailBytes) this.#late.set(shard, bytes)
  }

  /** Whether a shard that is in memory had better be folded before it leaves. */
  isLongToLeave (shard: number): boolean {
    const { snapshotBytes, deltaBytes } = this.#of(shard)
    return this.coldLength(shard) > LEAVING_TAIL || this.#late.has(shard) ||
      deltaBytes > Math.min(snapshotBytes, this.#limits.maxLeavingTailBytes)
  }

  /** The length of a tail, where 1 is as long as that of a cold shard should be. */
  coldLength (shard: number): number {
    const { snapshotBytes, deltas, deltaBytes } = this.#of(shard)
    const { maxColdDeltas, minStoredDeltaBytes } = this.#limits
    return Math.max(
      deltas / Math.max(maxColdDeltas, snapshotBytes / COLD_BYTES_PER_DELTA),
      deltaBytes / Math.max(minStoredDeltaBytes, snapshotBytes / 2),
      (this.#late.get(shard) ?? 0) > snapshotBytes * LATE_SHARE ? 1 : 0
    )
  }

  /** Of the snapshot with its blocks, and of the deltas behind it. */
  bytesOf (shard: number): number {
    const { snapshotBytes, deltaBytes } = this.#of(shard)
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
    const { snapshotBytes, deltas, deltaBytes } = this.#of(shard)
    const { maxStoredDeltas, minGrowingTailBytes } = this.#limits
    return deltas < maxStoredDeltas && deltaBytes >= deltas * LARGE_DELTA_BYTES &&
      deltaBytes <= Math.max(minGrowingTailBytes, snapshotBytes * GROWING_TAIL_SHARE)
  }

  #isLong (shard: number, leastBytes: number): boolean {
    const { snapshotBytes, deltas, deltaBytes } = this.#of(shard)
    const paidDeltas = Math.floor(snapshotBytes / SNAPSHOT_BYTES_PER_DELTA)
    const paidBytes = snapshotBytes * (snapshotBytes < LARGE_SNAPSHOT_BYTES ? 1 : LARGE_TAIL_SHARE)
    return deltas >= Math.max(this.#limits.maxStoredDeltas, paidDeltas) ||
      deltaBytes > Math.max(leastBytes, paidBytes)
  }
}
