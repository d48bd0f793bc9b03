/**
 * Remembers the batches that came behind a gap: of each the deltas that could not be merged yet,
 * which may be none. Once the gap is closed, the position moves over them without asking anybody.
 *
 * Their sender keeps few batches, and its new deltas overtake a large diff. Without this buffer a
 * slow exchange would be out of date when it ends, and under steady writes the next one as well.
 *
 * The oldest batches go first, over all positions. That loses nothing: the next exchange fetches
 * what was written during the last one.
 */
import type { Limits } from '../../engine/limits.js'
import type { DeltaBatch } from './outbox.js'

type Deltas = DeltaBatch['deltas']

interface Buffered {
  readonly position: object
  readonly sequence: number
  readonly deltas: Deltas
  readonly bytes: number
}

/** The heap that a batch or a delta takes here beside its bytes, about. */
const OVERHEAD_BYTES = 256

export class GapBuffer {
  readonly #maxBytes: number
  readonly #byPosition = new WeakMap<object, Map<number, Buffered>>()
  /** Oldest first. */
  readonly #all = new Set<Buffered>()
  #bytes = 0

  constructor ({ maxGapBufferBytes }: Pick<Limits, 'maxGapBufferBytes'>) {
    this.#maxBytes = maxGapBufferBytes
  }

  /** @param position stands for the batches of one life of a peer in one placement group */
  keep (position: object, sequence: number, unmerged: Deltas): void {
    this.drop(position, sequence)
    // Copies: a delta is a view of all that the socket read with it.
    const deltas = unmerged.map(([shard, delta]): Deltas[number] => [shard, new Uint8Array(delta)])
    const bytes = deltas.reduce((sum, [, { length }]) => sum + length + OVERHEAD_BYTES, 0)
    const batch = { position, sequence, deltas, bytes: bytes + OVERHEAD_BYTES }
    const batches = this.#byPosition.get(position) ?? new Map<number, Buffered>()
    this.#byPosition.set(position, batches.set(sequence, batch))
    this.#all.add(batch)
    this.#bytes += batch.bytes
    for (const oldest of this.#all) {
      if (this.#bytes <= this.#maxBytes) break
      this.drop(oldest.position, oldest.sequence)
    }
  }

  /** The deltas of a batch that are not merged; undefined where the batch is not remembered. */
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

  /** @param last the last sequence that goes. Default: all */
  dropUpTo (position: object, last = Infinity): void {
    for (const sequence of this.#byPosition.get(position)?.keys() ?? []) {
      if (sequence <= last) this.drop(position, sequence)
    }
  }
}
