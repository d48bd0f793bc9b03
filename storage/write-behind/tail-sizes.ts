/**
 * How much of each shard is stored as deltas behind its snapshot: from this follows when folding
 * them into a new snapshot pays.
 *
 * A snapshot costs about its own size to write. One that is written whenever the deltas have
 * outgrown it at most doubles the bytes written, and a restart reads at most twice the bytes it
 * needs. A bound on the number of deltas keeps tails of tiny ones short.
 */

import type { Limits } from '../../engine/limits.js'

/** A large shard may have a delta for so many of its bytes: a few hundred do not pay a fold. */
const SNAPSHOT_BYTES_PER_DELTA = 256

/** The most that may lie behind a snapshot of so many bytes, its blocks included. */
function longestTail (
  snapshotBytes: number,
  { maxStoredDeltas, minStoredDeltaBytes }: Limits
): Pick<Tail, 'deltas' | 'deltaBytes'> {
  return {
    deltas: Math.max(maxStoredDeltas, Math.floor(snapshotBytes / SNAPSHOT_BYTES_PER_DELTA)),
    deltaBytes: Math.max(minStoredDeltaBytes, snapshotBytes)
  }
}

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

  /** Whether the deltas have outgrown the last snapshot, or are too many. */
  wantsSnapshot (shard: number): boolean {
    const tail = this.#tails.get(shard)
    if (tail === undefined) return false
    const { deltas, deltaBytes } = longestTail(tail.snapshotBytes, this.#limits)
    return tail.deltas >= deltas || tail.deltaBytes > deltaBytes
  }
}
