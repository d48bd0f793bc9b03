/**
 * The messages between a store and the thread that has its file. Each request has one reply. The
 * thread begins requests in the order in which they were sent.
 */
import type { MessagePort } from 'node:worker_threads'
import { errorCodeOf, messageOf } from '../../../engine/base/thrown.js'
import { StoreError, type Changed } from '../../../engine/errors.js'
import { bytesInBatch, type StoreBatch, type StoredShard } from '../../store.js'
import type { SqliteStoreOptions } from '../sqlite-options.js'

export type ThreadedStoreOptions = Omit<SqliteStoreOptions, 'pace'>

/** `store` and `reader` are numbers that the sender has chosen. */
export type StoreRequest =
  | { readonly type: 'hello' }
  | { readonly type: 'open', readonly store: number, readonly options: ThreadedStoreOptions }
  | { readonly type: 'get', readonly store: number, readonly name: string }
  | { readonly type: 'set', readonly store: number, readonly name: string, readonly value: string }
  /** Its value is the next ShardPage. */
  | { readonly type: 'read', readonly store: number, readonly reader: number }
  | { readonly type: 'stop-reading', readonly store: number, readonly reader: number }
  | {
    readonly type: 'block',
    readonly store: number,
    readonly shard: number,
    readonly index: number
  }
  | { readonly type: 'quarantined', readonly store: number, readonly after: number }
  | { readonly type: 'commit', readonly store: number, readonly batch: StoreBatch }
  | { readonly type: 'close', readonly store: number }

export interface ShardPage {
  /** A large shard is cut into several, each with the next of its blocks and deltas. */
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
  /** One number, which grows with each reply: a caller that cannot await sleeps on it. */
  readonly replies: Int32Array
}

/** An error as it travels. A copy between threads would lose its class, its code and its facts. */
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
 * The batch with all its blobs in one new buffer, which can be handed over. A blob is often a view,
 * and a message would copy all that lies around it.
 */
export function packedBatch (given: StoreBatch): { batch: StoreBatch, buffer: ArrayBuffer } {
  const all = new Uint8Array(bytesInBatch(given))
  let at = 0
  const put = (blob: Uint8Array): Uint8Array => {
    all.set(blob, at)
    return all.subarray(at, at += blob.length)
  }
  const batch: StoreBatch = {
    deltas: given.deltas.map(({ shard, delta }) => ({ shard, delta: put(delta) })),
    blocks: given.blocks.map(row => ({ ...row, block: put(row.block) })),
    snapshots: given.snapshots.map(({ shard, snapshot }) => ({ shard, snapshot: put(snapshot) })),
    cursors: given.cursors.map(row => ({ ...row, cursor: row.cursor && put(row.cursor) })),
    drops: given.drops
  }
  return { batch, buffer: all.buffer }
}
