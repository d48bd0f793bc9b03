/**
 * The deltas of a batch often begin with the same head, so each distinct head is sent once (SPEC
 * E27).
 */
import * as v from '../../engine/checks/schema.js'
import type { Limits } from '../../engine/limits.js'
import { UpdateHeads } from '../../engine/log/update-heads.js'

export const SharedHeads = v.object({
  all: v.array(v.bytes),
  /** For each delta, the index of its head in `all`. */
  numbers: v.array(v.count)
})

interface DeltasOfBatch {
  readonly deltas: Array<[shard: number, delta: Uint8Array]>
  /** Absent if the deltas include their heads. */
  readonly heads?: v.InferOutput<typeof SharedHeads> | undefined
}

export function shareHeads (deltas: DeltasOfBatch['deltas']): DeltasOfBatch {
  if (deltas.length < 2) return { deltas }
  const heads = new UpdateHeads()
  const numbers = deltas.map(([, delta]) => heads.add(delta))
  const { all } = heads
  const isRepeated = numbers.filter(number => number > 0).length >= all.length
  if (!isRepeated) return { deltas }
  return {
    deltas: deltas.map(([shard, delta], i) => [shard, restOf(delta, all[numbers[i] ?? 0]?.length)]),
    heads: { all, numbers }
  }
}

/**
 * V8 stores up to this many bytes inside a typed array, and allocates a buffer for the first view
 * of them.
 */
const MOST_INNER_BYTES = 64

function restOf (delta: Uint8Array, from = 0): Uint8Array {
  return delta.length <= MOST_INNER_BYTES ? delta.slice(from) : delta.subarray(from)
}

/**
 * Restores the heads. Returns null for a batch that no sender could have built: an unknown head, or
 * more bytes than fit into one message part.
 */
export function restoreHeads (
  { deltas, heads }: DeltasOfBatch,
  { maxPartBytes }: Limits
): DeltasOfBatch['deltas'] | null {
  if (heads === undefined) return deltas
  const whole: DeltasOfBatch['deltas'] = []
  let bytes = 0
  for (const [i, [shard, rest]] of deltas.entries()) {
    const head = heads.all[heads.numbers[i] ?? -1]
    if (head === undefined || (bytes += head.length) > maxPartBytes) return null
    whole.push([shard, Buffer.concat([head, rest])])
  }
  return whole
}
