/**
 * The messages between a store and the thread that has its file. Each request has one reply. The
 * thread begins requests in the order in which they were sent.
 */
import type { MessagePort } from 'node:worker_threads'
import { listOf } from '../../engine/base/collections.js'
import { errorCodeOf, messageOf } from '../../engine/base/thrown.js'
import { StoreError, type Changed } from '../../engine/errors.js'
import { bytesInBatch, type StoreBatch, type StoredShard, type ColdReads,
  type DeltaLogFilter } from '../store.js'
import type { SqliteStoreOptions } from './sqlite-file.js'

export type ThreadedStoreOptions = Omit<SqliteStoreOptions, 'pace'>

/** `store` and `reader` are numbers that the sender has chosen. */
export type StoreRequest =
  | { readonly type: 'hello' }
  | { readonly type: 'open', readonly store: number, readonly options: ThreadedStoreOptions }
  | { readonly type: 'get', readonly store: number, readonly name: string }
  | { readonly type: 'set', readonly store: number, readonly name: string, readonly value: string }
  /** The reply is the next ShardPage. */
  | { readonly type: 'read', readonly store: number, readonly reader: number }
  | { readonly type: 'stop-reading', readonly store: number, readonly reader: number }
  | {
    readonly type: 'block',
    readonly store: number,
    readonly shard: number,
    readonly index: number
  }
  | { readonly type: 'quarantined', readonly store: number, readonly after: number }
  | {
    readonly type: 'cold',
    readonly store: number,
    readonly method: keyof ColdReads,
    readonly argument: unknown,
    readonly filter: DeltaLogFilter | undefined
  }
  | { readonly type: 'commit', readonly store: number, readonly batch: PackedBatch }
  | { readonly type: 'erase' | 'close', readonly store: number }

export interface ShardPage {
  /** A large shard is split into several items, each with the next of its blocks and deltas. */
  readonly shards: ReadonlyArray<StoredShard & { readonly isCut?: true }>
  readonly isLast: boolean
}

export type StoreReply = { readonly value: unknown } | { readonly failure: Failure }

export interface Numbered<Body> {
  readonly id: number
  readonly body: Body
}

export interface ThreadData {
  readonly port: MessagePort
  /** A counter of replies. A caller that cannot await blocks on it. */
  readonly replies: Int32Array
}

/**
 * An error as it is sent between threads. A structured clone would lose its class, code and flags.
 */
export interface Failure {
  readonly message: string
  readonly changed: Changed
  readonly retryable: boolean
  readonly cause: { readonly message: string, readonly code: string } | undefined
}

export function failureOfError (thrown: unknown): Failure {
  const { message, changed, retryable, cause } = thrown instanceof StoreError
    ? thrown
    : new StoreError(`the store failed in an unexpected way: ${messageOf(thrown)}`, thrown)
  return {
    message,
    changed,
    retryable,
    cause: cause === undefined ? undefined : { message: messageOf(cause), code: errorCodeOf(cause) }
  }
}

export function errorOfFailure ({ message, changed, retryable, cause }: Failure): StoreError {
  return new StoreError(
    message,
    cause && Object.assign(new Error(cause.message), { code: cause.code }),
    { changed, retryable }
  )
}

/**
 * A batch as it is sent to the thread. Cloning an object and its view costs more than storing a
 * small delta, so deltas and cursors are sent as numbers.
 */
export interface PackedBatch extends Omit<StoreBatch, 'deltas' | 'cursors'> {
  /** All blobs, first the deltas and then the cursors. The buffer can be transferred. */
  readonly buffer: ArrayBuffer
  /** The shard and the length of each delta. */
  readonly deltas: Float64Array
  /** The shard, the consumer group and the length of each cursor; -1 for one that is deleted. */
  readonly cursors: ReadonlyArray<number | string>
}

/**
 * Copies all blobs into one buffer. A blob is often a view, and a message would clone its whole
 * buffer.
 */
export function packedBatch (given: StoreBatch): PackedBatch {
  const all = new Uint8Array(bytesInBatch(given))
  const deltas = new Float64Array(given.deltas.length * 2)
  let at = 0
  given.deltas.forEach(({ shard, delta }, i) => {
    all.set(delta, at)
    at += delta.length
    deltas[i * 2] = shard
    deltas[i * 2 + 1] = delta.length
  })
  const cursors: Array<number | string> = []
  for (const { shard, consumerGroup, cursor } of given.cursors) {
    if (cursor !== null) all.set(cursor, at)
    at += cursor?.length ?? 0
    cursors.push(shard, consumerGroup, cursor?.length ?? -1)
  }
  const put = (blob: Uint8Array): Uint8Array => {
    all.set(blob, at)
    return all.subarray(at, at += blob.length)
  }
  return {
    buffer: all.buffer,
    deltas,
    blocks: given.blocks.map(row => ({ ...row, block: put(row.block) })),
    snapshots: given.snapshots.map(({ shard, snapshot }) => ({ shard, snapshot: put(snapshot) })),
    cursors,
    drops: given.drops
  }
}

export function unpackedBatch (packed: PackedBatch): StoreBatch {
  const { buffer, deltas: numbers, cursors: items, ...rest } = packed
  let at = 0
  const next = (length: number): Uint8Array =>
    new Uint8Array(buffer, (at += length) - length, length)
  const deltas = listOf(numbers.length / 2, i => (
    { shard: numbers[i * 2] as number, delta: next(numbers[i * 2 + 1] as number) }
  ))
  const cursors = listOf(items.length / 3, i => {
    const [shard, consumerGroup, length] = items.slice(i * 3, i * 3 + 3) as [number, string, number]
    return { shard, consumerGroup, cursor: length === -1 ? null : next(length) }
  })
  return { ...rest, deltas, cursors }
}

/**
 * A block is sent as a string. Reads allocate many buffers and little else, and V8 frees buffers
 * with a full GC unless the young generation fills up first. Strings fill it.
 */
export function packedBlock ({ buffer, byteOffset, length }: Uint8Array): string {
  return Buffer.from(buffer, byteOffset, length).toString('latin1')
}

/** @returns bytes in their own buffer */
export function unpackedBlock (text: string): Uint8Array {
  const block = new Uint8Array(text.length)
  Buffer.from(block.buffer).write(text, 'latin1')
  return block
}
