/**
 * Tracks the size of each shard's snapshot and delta log, to decide when a compaction pays off.
 *
 * Writing a snapshot costs about its own size. Compacting whenever the deltas have outgrown the
 * snapshot at most doubles the bytes written, and a restart reads at most twice the bytes it needs.
 * A limit on the number of deltas keeps logs of tiny deltas short. The log of a large shard may be
 * a quarter longer, because the store shares the field layouts that are counted here for each
 * delta.
 *
 * Compacting a small shard alone writes whole pages for its snapshot and for its old block. So if
 * there are many shards, it waits for a neighbour, up to twice limits.minStoredDeltaBytes.
 *
 * Compacting an append-only shard removes nothing, so its log may be longer. It is still bounded,
 * because a few dead entries may be large.
 */

import type { Limits } from '../../engine/limits.js'

/**
 * A large shard may have one delta per this many bytes. A few hundred do not justify a compaction.
 */
const SNAPSHOT_BYTES_PER_DELTA = 256

/** From this snapshot size on, the delta log may grow to LARGE_DELTA_LOG_SHARE times that size. */
const LARGE_SNAPSHOT_BYTES = 32 * 1024
const LARGE_DELTA_LOG_SHARE = 1.25

/** The snapshots of this many shards lie on about one page of the file. */
const NEIGHBOURS = 32
/** With fewer shards, the snapshots lie on so few pages that compactions share them anyway. */
const MANY_SHARDS = 8 * NEIGHBOURS

/** The delta log of an append-only shard may grow to this multiple of its snapshot ... */
const GROWING_DELTA_LOG_SHARE = 3
/** ... if its deltas have at least this many bytes on average. */
const LARGE_DELTA_BYTES = 1024

/** A large cold shard may have one delta per this many bytes. */
const COLD_BYTES_PER_DELTA = 1024

/**
 * A shard is spilled with at most this share of the cold limit, or it would soon be loaded again.
 */
const LEAVING_DELTA_LOG = 0.5

/** A cold shard is compacted again if this share of it is in late blocks, as after a bulk load. */
const LATE_SHARE = 1 / 8

interface DeltaLog {
  snapshotBytes: number
  deltas: number
  deltaBytes: number
}

export class DeltaLogSizes {
  readonly #limits: Limits
  /** For a shard without deltas, only the size of its snapshot is kept, as a number. */
  readonly #deltaLogs = new Map<number, DeltaLog | number>()
  /** Bytes of the blocks that wait for their snapshot. */
  readonly #pendingBlockBytes = new Map<number, number>()
  readonly #mustCompact = new Set<number>()
  /**
   * The size of a shard's late blocks, if it is large. A reader keeps them in memory like deltas.
   */
  readonly #late = new Map<number, number>()
  /** The number of deltas in all delta logs, and how many were ever added. */
  deltas = 0
  added = 0

  constructor (limits: Limits) {
    this.#limits = limits
  }

  #of (shard: number): DeltaLog {
    const deltaLog = this.#deltaLogs.get(shard) ?? 0
    return typeof deltaLog === 'number' ? { snapshotBytes: deltaLog, deltas: 0, deltaBytes: 0 } : deltaLog
  }

  delta (shard: number, bytes: number): void {
    const deltaLog = this.#of(shard)
    if (deltaLog.deltas === 0) this.#deltaLogs.set(shard, deltaLog)
    this.deltas++
    this.added++
    deltaLog.deltas++
    deltaLog.deltaBytes += bytes
  }

  block (shard: number, index: number, bytes: number): void {
    this.#pendingBlockBytes.set(shard, bytes + (index === 0 ? 0 : this.#pendingBlockBytes.get(shard) ?? 0))
  }

  snapshot (shard: number, bytes: number): void {
    const snapshotBytes = bytes + (this.#pendingBlockBytes.get(shard) ?? 0)
    this.#end(shard)
    this.#deltaLogs.set(shard, snapshotBytes)
  }

  drop (shard: number): void {
    this.#end(shard)
    this.#deltaLogs.delete(shard)
  }

  #end (shard: number): void {
    this.deltas -= this.#of(shard).deltas
    this.#pendingBlockBytes.delete(shard)
    this.#mustCompact.delete(shard)
    this.#late.delete(shard)
  }

  /**
   * Notes that the store has more of the shard than a snapshot and updates, or less. The shard must
   * be compacted before it can be cold.
   */
  needsCompaction (shard: number): void {
    this.#mustCompact.add(shard)
  }

  isPlain (shard: number): boolean {
    return !this.#mustCompact.has(shard)
  }

  hasLateBlocks (shard: number, blocks: number): void {
    const bytes = blocks * this.#limits.maxBlockBytes
    if (bytes > this.#limits.maxLeavingTailBytes) this.#late.set(shard, bytes)
  }

  /** Whether a resident shard should be compacted before it is spilled. */
  isLongToLeave (shard: number): boolean {
    const { snapshotBytes, deltaBytes } = this.#of(shard)
    return this.coldLength(shard) > LEAVING_DELTA_LOG || this.#late.has(shard) ||
      deltaBytes > Math.min(snapshotBytes, this.#limits.maxLeavingTailBytes)
  }

  /** The length of a delta log, where 1 is the limit for a cold shard. */
  coldLength (shard: number): number {
    const { snapshotBytes, deltas, deltaBytes } = this.#of(shard)
    const { maxColdDeltas, minStoredDeltaBytes } = this.#limits
    return Math.max(
      deltas / Math.max(maxColdDeltas, snapshotBytes / COLD_BYTES_PER_DELTA),
      deltaBytes / Math.max(minStoredDeltaBytes, snapshotBytes / 2),
      (this.#late.get(shard) ?? 0) > snapshotBytes * LATE_SHARE ? 1 : 0
    )
  }

  /** The stored size of a shard: its snapshot, blocks and delta log. */
  bytesOf (shard: number): number {
    const { snapshotBytes, deltaBytes } = this.#of(shard)
    return snapshotBytes + deltaBytes
  }

  /** The shards around this one, including itself, that may be compacted with it. */
  neighboursToCompact (shard: number): number[] {
    if (this.#deltaLogs.size < MANY_SHARDS) return []
    const first = shard - shard % NEIGHBOURS
    return Array.from({ length: NEIGHBOURS }, (_, i) => first + i)
      .filter(each => this.#isLong(each, this.#limits.minStoredDeltaBytes))
  }

  /** Whether the deltas have outgrown the last snapshot, or are too many. */
  wantsSnapshot (shard: number): boolean {
    const times = this.#deltaLogs.size < MANY_SHARDS ? 1 : 2
    return this.#isLong(shard, this.#limits.minStoredDeltaBytes * times)
  }

  /** Whether the compaction may wait, given that nearly all entries of the shard are live. */
  mayGrow (shard: number): boolean {
    const { snapshotBytes, deltas, deltaBytes } = this.#of(shard)
    const { maxStoredDeltas, minGrowingTailBytes } = this.#limits
    return deltas < maxStoredDeltas && deltaBytes >= deltas * LARGE_DELTA_BYTES &&
      deltaBytes <= Math.max(minGrowingTailBytes, snapshotBytes * GROWING_DELTA_LOG_SHARE)
  }

  #isLong (shard: number, leastBytes: number): boolean {
    const { snapshotBytes, deltas, deltaBytes } = this.#of(shard)
    const paidDeltas = Math.floor(snapshotBytes / SNAPSHOT_BYTES_PER_DELTA)
    const paidBytes = snapshotBytes * (snapshotBytes < LARGE_SNAPSHOT_BYTES ? 1 : LARGE_DELTA_LOG_SHARE)
    return deltas >= Math.max(this.#limits.maxStoredDeltas, paidDeltas) ||
      deltaBytes > Math.max(leastBytes, paidBytes)
  }
}
