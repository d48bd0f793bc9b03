/** Shorthands for writing to a Store and reading it back. */
import type { Store, StoreBatch, StoredShard } from '../storage/store.js'

export function bytesOf (...values: number[]): Uint8Array {
  return Uint8Array.from(values)
}

/** A batch with the parts given and nothing else. */
export function batch (parts: Partial<StoreBatch>): StoreBatch {
  return { deltas: [], blocks: [], snapshots: [], cursors: [], drops: [], ...parts }
}

export function readAll (store: Store): StoredShard[] {
  return [...store.shards()].filter(shard => shard !== null)
}
