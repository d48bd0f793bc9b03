/**
 * Buffers the batches that arrive after a gap. Of each it keeps the deltas that could not be merged
 * yet, which may be none. Once the gap is closed, the position advances over them without another
 * request.
 *
 * A sender keeps few batches, and its new deltas arrive faster than a large diff. Without this
 * buffer, a slow exchange would be outdated when it ends, and under steady writes so would the next
 * one.
 *
 * The oldest batches are evicted first, across all positions. That loses no data, because the next
 * exchange fetches what was written during the last one.
 */
import type { Limits } from '../../engine/limits.js'
import type { DeltaBatch } from './outbox.js'

type Deltas = DeltaBatch['deltas']

interface BufferedBatch {
  readonly position: object
  readonly sequence: number
  readonly deltas: Deltas
  readonly bytes: number
}

/** The approximate heap overhead of a buffered batch or delta. */
const OVERHEAD_BYTES = 256

export class GapBuffer {
  readonly #maxBytes: number
  readonly #byPosition = new WeakMap<object, Map<number, BufferedBatch>>()
  /** Oldest first. */
  readonly #all = new Set<BufferedBatch>()
  #bytes = 0

  constructor ({ maxGapBufferBytes }: Pick<Limits, 'maxGapBufferBytes'>) {
    this.#maxBytes = maxGapBufferBytes
  }

  /** @param position identifies the batches of one incarnation of a peer in one placement group */
  keep (position: object, sequence: number, unmerged: Deltas): void {
    this.drop(position, sequence)
    // Copy each delta, because it is a view that would pin the whole socket buffer.
    const deltas = unmerged.map(([shard, delta]): Deltas[number] => [shard, new Uint8Array(delta)])
    const bytes = deltas.reduce((sum, [, { length }]) => sum + length + OVERHEAD_BYTES, 0)
    const batch = { position, sequence, deltas, bytes: bytes + OVERHEAD_BYTES }
    const batches = this.#byPosition.get(position) ?? new Map<number, BufferedBatch>()
    this.#byPosition.set(position, batches.set(sequence, batch))
    this.#all.add(batch)
    this.#bytes += batch.bytes
    for (const oldest of this.#all) {
      if (this.#bytes <= this.#maxBytes) break
      this.drop(oldest.position, oldest.sequence)
    }
  }

  /** The unmerged deltas of a batch. Undefined if the batch is not buffered. */
  unmerged (position: object, sequence: number): Deltas | undefined {
    return this.#byPosition.get(position)?.get(sequence)?.deltas
  }

  drop (position: object, sequence: number): void {
    const batches = this.#byPosition.get(position)
    const batch = batches?.get(sequence)
    if (batches === undefined || batch === undefined) return
    batches.delete(sequence)
    this.#all.delete(batch)
    this.#bytes -= batch.bytes
  }

  /** @param last the last sequence to drop. Default: all */
  dropUpTo (position: object, last = Infinity): void {
    for (const sequence of this.#byPosition.get(position)?.keys() ?? []) {
      if (sequence <= last) this.drop(position, sequence)
    }
  }
}
