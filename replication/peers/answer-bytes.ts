/** The size of replies that carry records. Both sides compute it in the same way. */
import type { DeltaBatch } from '../deltas/outbox.js'
import { bytesOfNotes } from '../tracing/record-traces.js'
import type { PeerAnswer, ShardDiff } from './peer-protocol.js'

/** The largest CBOR size of a pair of numbers: a retired incarnation and its final clock. */
const PAIR_BYTES = 15

export type SizedOp = 'resend' | 'pull' | 'blocks' | 'tombstones'

/** Includes the GC horizon, which is most of the diff if the records of a shard were deleted. */
export function bytesOfDiff ({ update, known, floor: horizon, retired }: ShardDiff): number {
  return update.length + known.length + (horizon?.length ?? 0) + retired.length * PAIR_BYTES
}

export function bytesOfBatches (batches: readonly DeltaBatch[] | null): number {
  return sumOf(
    batches ?? [],
    ({ deltas, heads, cursors, traces }) =>
      sumOf(deltas, ([, delta]) => delta.length) + sumOf(heads?.all ?? [], head => head.length) +
      sumOf(cursors, ([, , cursor]) => cursor.length) + bytesOfNotes(traces)
  )
}

export const BYTES_OF: { readonly [op in SizedOp]: (answer: PeerAnswer<op>) => number } = {
  resend: groups => sumOf(groups, ([, batches]) => bytesOfBatches(batches)),
  pull: packed => packed.length,
  blocks: answer => sumOf(answer?.blocks ?? [], block => block.length),
  tombstones: chunk => chunk?.rows.length ?? 0
}

function sumOf<T> (items: readonly T[], bytesOf: (item: T) => number): number {
  return items.reduce((sum, item) => sum + bytesOf(item), 0)
}
