/**
 * A SQLite store whose file is open on the store thread, so that a slow disk does not keep the
 * event loop (SPEC S8). The file and its promises are those of sqlite-store.ts.
 *
 *   open, commit, close   wait for the thread while the event loop goes on. So do readBlock
 *                         and the calls of `cold`.
 *   shards                gives null while the thread reads. It reads a page of shards at a time.
 *                         A damaged shard begins a page, so its damage is set aside only when the
 *                         caller asks for it.
 *   getMeta, setMeta      keep the event loop, as the port asks, behind the commits before them.
 *                         So does readBlockSync.
 *
 * A commit that is overdue keeps the event loop too, on purpose: a node whose disk hangs must fall
 * silent, so that others take its place. Else it stays a replica that confirms nothing.
 */
import { resolve } from 'node:path'
import { intervals } from '../../../engine/timing.js'
import type { QuarantinePage, Store, StoreBatch, StoredShard } from '../../store.js'
import { closedError } from '../sqlite-errors.js'
import { checkSqliteOptions } from '../sqlite-options.js'
import { packedBatch, unpackedBlock, type ShardPage,
  type ThreadedStoreOptions } from './messages.js'
import type { StoreThread, ThreadCall } from './store-thread.js'
import { coldReadsBy } from '../../cold-reads.js'

/** Most steps of a read take less. During a longer one, the iteration yields to its caller. */
const READ_WAIT_MS = 1

export class ThreadedStore implements Store {
  /** The store may be used once this call has succeeded. It fails like openSqliteStore. */
  readonly opening: ThreadCall
  readonly cold = coldReadsBy(async (method, argument, filter) => {
    this.#assertOpen('read')
    return await this.#thread.result(
      this.#thread.send({ type: 'cold', store: this.#id, method, argument, filter })
    )
  })
  readonly #thread: StoreThread
  readonly #id: number
  readonly #path: string
  readonly #onSlow: () => void
  #closing: Promise<unknown> | undefined

  /**
   * @param onSlow called for each write that takes longer than intervals.storeSlowMs
   * @throws TypeError that names the invalid option
   */
  constructor (thread: StoreThread, options: ThreadedStoreOptions, onSlow = (): void => {}) {
    checkSqliteOptions(options)
    this.#thread = thread
    this.#onSlow = onSlow
    const store = this.#id = thread.nextId()
    const path = this.#path = resolve(options.path)
    this.opening = thread.send({ type: 'open', store, options: { ...options, path } })
  }

  getMeta (name: string): string | undefined {
    this.#assertOpen('read')
    const call = this.#thread.send({ type: 'get', store: this.#id, name })
    return this.#thread.resultNow(call) as string | undefined
  }

  setMeta (name: string, value: string): void {
    this.#assertOpen('write a setting to')
    const call = this.#thread.send({ type: 'set', store: this.#id, name, value })
    this.#thread.blockUntilReply(call)
    if (call.waitedMs >= intervals.storeSlowMs) this.#onSlow()
    this.#thread.resultNow(call)
  }

  *shards (): Iterable<StoredShard | null> {
    const thread = this.#thread
    const reading = { store: this.#id, reader: thread.nextId() }
    const blocks: Uint8Array[] = []
    const deltas: Uint8Array[] = []
    try {
      for (;;) {
        this.#assertOpen('read')
        const call = thread.send({ type: 'read', ...reading })
        while (!thread.waitFor(call, READ_WAIT_MS)) yield null
        const { shards, isLast } = thread.resultNow(call) as ShardPage
        yield null // receiving a page is a step of its own
        for (const { isCut, ...chunk } of shards) {
          this.#assertOpen('read')
          for (const block of chunk.blocks) blocks.push(block)
          for (const delta of chunk.deltas) deltas.push(delta)
          if (isCut !== true) yield { ...chunk, blocks: blocks.splice(0), deltas: deltas.splice(0) }
        }
        if (isLast) return
      }
    } finally {
      if (this.#closing === undefined) thread.send({ type: 'stop-reading', ...reading })
    }
  }

  async readBlock (shard: number, index: number): Promise<Uint8Array | undefined> {
    this.#assertOpen('read')
    const call = this.#thread.send({ type: 'block', store: this.#id, shard, index })
    const block = await this.#thread.result(call) as string | undefined
    return block === undefined ? undefined : unpackedBlock(block)
  }

  readonly readBlockSync = (shard: number, index: number): Uint8Array | undefined => {
    this.#assertOpen('read')
    const call = this.#thread.send({ type: 'block', store: this.#id, shard, index })
    const block = this.#thread.resultNow(call) as string | undefined
    return block === undefined ? undefined : unpackedBlock(block)
  }

  async quarantined (after: number): Promise<QuarantinePage> {
    this.#assertOpen('read')
    const call = this.#thread.send({ type: 'quarantined', store: this.#id, after })
    return await this.#thread.result(call) as QuarantinePage
  }

  async commit (given: StoreBatch): Promise<void> {
    this.#assertOpen('write to')
    const batch = packedBatch(given)
    const call = this.#thread.send({ type: 'commit', store: this.#id, batch }, [batch.buffer])
    await this.#thread.resultOrBlock(call, this.#onSlow)
  }

  readonly erase = async (): Promise<void> => {
    this.#assertOpen('write to')
    await this.#thread.result(this.#thread.send({ type: 'erase', store: this.#id }))
  }

  async close (): Promise<void> {
    const isFirst = this.#closing === undefined
    this.#closing ??= this.#thread.result(this.#thread.send({ type: 'close', store: this.#id }))
    // A later call also returns only once the file is released. Only the first one reports a
    // failure.
    await (isFirst ? this.#closing : Promise.allSettled([this.#closing]))
  }

  #assertOpen (doing: string): void {
    if (this.#closing !== undefined) throw closedError(doing, this.#path)
  }
}
