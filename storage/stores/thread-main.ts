/**
 * The entry point of the store thread. It keeps the SQLite stores of the process open, and answers
 * requests.
 */
import { workerData } from 'node:worker_threads'
import type { Limits } from '../../engine/limits.js'
import type { Store, StoredShard, StoredTail } from '../store.js'
import { optionsForThread } from './sqlite-file.js'
import { openSqliteStore } from './sqlite-store.js'
import { failureOfError, packedBlock, unpackedBatch, type Numbered, type ShardPage, type StoreReply,
  type StoreRequest, type ThreadData } from './thread-messages.js'

interface Opened {
  readonly store: Store
  readonly limits: Limits
  readonly readers: Map<number, ShardSteps>
}

type ShardSteps = Iterator<ShardPage['shards'][number] | null, void>

const MOST_COPIED_BYTES = 256 * 1024

const { port, replies } = workerData as ThreadData
const stores = new Map<number, Opened>()

port.on('message', (request: Numbered<StoreRequest>) => void answer(request))

async function answer ({ id, body }: Numbered<StoreRequest>): Promise<void> {
  try {
    reply(id, { value: await serve(body) })
  } catch (error) {
    reply(id, { failure: failureOfError(error) })
  }
}

function reply (id: number, body: StoreReply): void {
  port.postMessage({ id, body } satisfies Numbered<StoreReply>, transferListOf(body))
  Atomics.add(replies, 0, 1)
  Atomics.notify(replies, 0)
}

/** A long delta log is transferred, because copying it would block the receiver's event loop. */
function transferListOf (body: StoreReply): ArrayBuffer[] {
  const bytes = 'value' in body
    ? (body.value as Partial<StoredTail> | null | undefined)?.deltas?.bytes
    : undefined
  return bytes !== undefined && bytes.length > MOST_COPIED_BYTES
    ? [bytes.buffer as ArrayBuffer]
    : []
}

function serve (request: StoreRequest): unknown {
  if (request.type === 'hello') return undefined
  if (request.type === 'open') {
    const store = openSqliteStore(optionsForThread(request.options))
    stores.set(request.store, { store, limits: request.options.limits, readers: new Map() })
    return undefined
  }
  const opened = stores.get(request.store)
  if (opened === undefined) throw new Error('the store is not open')
  const { store, limits, readers } = opened
  switch (request.type) {
    case 'get':
      return store.getMeta(request.name)
    case 'set':
      return store.setMeta(request.name, request.value)
    case 'read': {
      const reader = readers.get(request.reader) ?? chunksOf(store, limits)
      readers.set(request.reader, reader)
      return pageOf(reader, limits)
    }
    case 'stop-reading':
      readers.get(request.reader)?.return?.()
      return readers.delete(request.reader)
    case 'block':
      return store.readBlock(request.shard, request.index).then(block =>
        block && packedBlock(block)
      )
    case 'quarantined':
      return store.quarantined?.(request.after)
    case 'cold':
      return store.cold?.[request.method](request.argument as never, request.filter)
    case 'commit':
      return store.commit(unpackedBatch(request.batch))
    case 'erase':
      return store.erase?.()
    case 'close':
      stores.delete(request.store)
      // SQLite cannot close a file while a table is being read.
      for (const reader of readers.values()) reader.return?.()
      return store.close()
  }
}

/** Copying a message blocks the receiver's event loop, so a large shard is split into several. */
function* chunksOf (store: Store, { maxCommitBlobs, maxCommitBytes }: Limits): ShardSteps {
  for (const stored of store.shards()) {
    if (stored === null) {
      yield null
      continue
    }
    let chunk: Record<'blocks' | 'deltas', Uint8Array[]> = { blocks: [], deltas: [] }
    let bytes = 0
    for (const kind of ['blocks', 'deltas'] as const) {
      for (const blob of stored[kind]) {
        if (bytes >= maxCommitBytes || chunk[kind].length >= maxCommitBlobs) {
          yield { ...stored, ...chunk, snapshot: null, cursors: [], isCut: true }
          chunk = { blocks: [], deltas: [] }
          bytes = 0
        }
        chunk[kind].push(blob)
        bytes += blob.length
      }
    }
    yield { ...stored, ...chunk }
  }
}

/** Collects shards up to the next null, or about the size of a commit. A message costs 0.15 ms. */
function pageOf (reader: ShardSteps, { maxCommitBlobs, maxCommitBytes }: Limits): ShardPage {
  const shards: StoredShard[] = []
  for (let blobs = 0, bytes = 0; blobs < maxCommitBlobs && bytes < maxCommitBytes;) {
    const step = reader.next()
    if (step.done === true) return { shards, isLast: true }
    if (step.value === null) break
    const { snapshot, blocks, deltas, cursors } = step.value
    shards.push(step.value)
    blobs += 1 + deltas.length + cursors.length
    bytes += [...blocks, ...deltas].reduce((sum, blob) => sum + blob.length, snapshot?.length ?? 0)
  }
  return { shards, isLast: false }
}
