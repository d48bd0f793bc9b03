/**
 * A SQLite store whose file is open on the store thread, so that a slow disk does not block the
 * event loop (SPEC S8). The file and its guarantees are those of sqlite-store.ts.
 *
 * - open, commit, close, readBlock and the calls of `cold` wait without blocking the event loop.
 * - shards yields null while the thread reads a page of shards. A damaged shard begins a new page,
 *   so its damage is quarantined only when the caller asks for that shard.
 * - getMeta, setMeta and readBlockSync block the event loop, as the port requires, and wait behind
 *   earlier commits.
 *
 * An overdue commit also blocks the event loop, on purpose. A node whose disk hangs must fall
 * silent, so that others take its place. Otherwise it would remain a replica that confirms nothing.
 */
import { resolve } from 'node:path'
import process from 'node:process'
import { clearInterval, setInterval } from 'node:timers'
import { MessageChannel, receiveMessageOnPort, Worker, type MessagePort } from 'node:worker_threads'
import { messageOf } from '../../engine/base/thrown.js'
import { StoreError } from '../../engine/errors.js'
import { intervals } from '../../engine/timing.js'
import { coldReadsBy, type QuarantinePage, type Store, type StoreBatch,
  type StoredShard } from '../store.js'
import { checkSqliteOptions, closedError } from './sqlite-file.js'
import { errorOfFailure, failureOfError, packedBatch, unpackedBlock, type Numbered, type ShardPage,
  type StoreReply, type StoreRequest, type ThreadData,
  type ThreadedStoreOptions } from './thread-messages.js'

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

/* Starts the worker thread, isolated from the flags and preloads of the host program. */

/** Few objects on the thread outlive a request. */
const YOUNG_HEAP_MIB = 4

/**
 * @param here the URL of this module
 * @throws Error that says why no thread can start
 */
export function startWorker (workerData: ThreadData, here = import.meta.url): Worker {
  const extension = /\/stores\/threaded-store\.([jt]s)(?:\?|$)/.exec(here)?.[1]
  // Beside a bundle, a file with the worker's name would belong to the host program.
  if (extension === undefined) {
    throw new Error('millpond was bundled; mark it as external in the bundler')
  }
  if (Object.hasOwn(process, 'permission')) {
    throw new Error("a worker thread would bypass Node's permission model")
  }
  return new Worker(new URL(`thread-main.${extension}`, here), {
    workerData,
    transferList: [workerData.port],
    resourceLimits: { maxYoungGenerationSizeMb: YOUNG_HEAP_MIB },
    // A module that the process preloads expects to run only once. It may open a port, for example.
    env: { ...process.env, NODE_OPTIONS: '' },
    execArgv: extension === 'js' ? [] : ['--import', import.meta.resolve('tsx')]
  })
}

/*
 * The thread on which the SQLite stores of a process wait for the disk (SPEC S8). All stores share
 * one, since each thread costs a start and a heap.
 *
 *   starting --hello--> serving --error, exit--> ended: the next store starts a new thread
 *
 * Invariants:
 * - Each call gets one reply: the thread's, or a failure once the thread has ended.
 * - A write never times out while the thread runs. Any other wait that blocks the event loop ends
 *   after intervals.storeAnswerWaitMs.
 * - The thread keeps the process alive only while a call waits for its reply.
 */

/** A request that was sent. */
interface ThreadCall {
  readonly id: number
  reply?: StoreReply
  onReply?: () => void
  /**
   * The sum of the short waits that timed out. Time in which the process was paused does not count.
   */
  waitedMs: number
}

type StoreTimeout = Readonly<Record<'storeSlowMs' | 'storeStallMs' | 'storeAnswerWaitMs', number>>

/** Long waits are made of short waits of this length, and are measured by counting them. */
const WAIT_MS = 100

let shared: { readonly thread: StoreThread, readonly started: Promise<unknown> } | undefined

/**
 * Returns the store thread of this process, and starts it if needed.
 * @throws if it cannot start
 */
export async function sharedStoreThread (): Promise<StoreThread> {
  if (shared === undefined || shared.thread.hasEnded) {
    const thread = new StoreThread(startWorker)
    shared = { thread, started: thread.result(thread.send({ type: 'hello' })) }
  }
  const { thread, started } = shared
  await started
  return thread
}

export class StoreThread {
  readonly #timeout: StoreTimeout
  readonly #worker: Worker
  readonly #port: MessagePort
  readonly #replies = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT))
  /** Bounded, because each store has only one commit and a few cold reads in flight. */
  readonly #unanswered = new Map<number, ThreadCall>()
  #lastId = 0
  #end: StoreReply | undefined

  constructor (start: (data: ThreadData) => Worker, timeout: StoreTimeout = intervals) {
    this.#timeout = timeout
    const { port1, port2 } = new MessageChannel()
    this.#worker = start({ port: port2, replies: this.#replies })
    this.#worker.on('error', error => this.#ended(error))
    this.#worker.on('exit', status => this.#ended(new Error(`status ${status}`)))
    this.#worker.unref()
    this.#port = port1
    port1.on('message', ({ id, body }: Numbered<StoreReply>) => this.#settle(id, body))
    port1.unref()
    process.on('exit', this.#finish)
  }

  get hasEnded (): boolean {
    return this.#end !== undefined
  }

  /** A number that no other store, reader or call of this thread has. */
  nextId (): number {
    return ++this.#lastId
  }

  /** @param handed buffers that are transferred to the thread */
  send (body: StoreRequest, handed: ArrayBuffer[] = []): ThreadCall {
    const call: ThreadCall = { id: this.nextId(), waitedMs: 0 }
    if (this.#end !== undefined) return { ...call, reply: this.#end }
    this.#port.postMessage({ id: call.id, body } satisfies Numbered<StoreRequest>, handed)
    this.#unanswered.set(call.id, call)
    this.#worker.ref()
    return call
  }

  /** @throws StoreError */
  async result (call: ThreadCall): Promise<unknown> {
    if (call.reply === undefined) await new Promise<void>(done => call.onReply = done)
    return this.resultNow(call)
  }

  /**
   * Like `result`, but blocks the event loop once intervals.storeStallMs have passed.
   * @param onSlow called after intervals.storeSlowMs, while the event loop can still write a log
   * @throws StoreError
   */
  async resultOrBlock (call: ThreadCall, onSlow: () => void): Promise<unknown> {
    const { storeSlowMs, storeStallMs } = this.#timeout
    if (!await this.#isAnsweredWithin(call, storeSlowMs)) onSlow()
    await this.#isAnsweredWithin(call, storeStallMs - storeSlowMs)
    this.blockUntilReply(call)
    return await this.result(call)
  }

  /**
   * Blocks the event loop until the reply arrives or the thread ends. There is no timeout: a single
   * iteration of the loop would send a heartbeat, and the peers would wait for this node again.
   */
  blockUntilReply (call: ThreadCall): void {
    while (call.reply === undefined && this.#isRunning) this.#sleep(call, WAIT_MS)
  }

  /**
   * The `exit` event needs the event loop, and a thread that runs out of memory sets no flag. Node
   * returns these values synchronously. For an ended thread, both are 0 or `idle` is -1.
   */
  get #isRunning (): boolean {
    const { active, idle } = this.#worker.performance.eventLoopUtilization()
    return active > 0 && idle >= 0
  }

  /**
   * Counts short waits, so that time in which the process was paused or busy is not blamed on the
   * disk.
   */
  async #isAnsweredWithin (call: ThreadCall, mostMs: number): Promise<boolean> {
    if (call.reply !== undefined) return true
    await new Promise<void>(done => {
      const end = call.onReply = (): void => {
        clearInterval(timer)
        done()
      }
      let waitedMs = 0
      const timer = setInterval(() => {
        if ((waitedMs += WAIT_MS) >= mostMs) end()
      }, WAIT_MS).unref()
    })
    return call.reply !== undefined
  }

  /** Blocks the event loop until the reply arrives. @throws StoreError */
  resultNow (call: ThreadCall): unknown {
    while (call.reply === undefined) this.waitFor(call, WAIT_MS)
    if ('failure' in call.reply) throw errorOfFailure(call.reply.failure)
    return call.reply.value
  }

  /**
   * Blocks the event loop until any reply arrives, for at most `waitMs`.
   * @returns whether this call has its reply
   */
  waitFor (call: ThreadCall, waitMs: number): boolean {
    this.#sleep(call, waitMs)
    if (call.waitedMs >= this.#timeout.storeAnswerWaitMs) {
      const text =
        `the storage thread has not responded for ${call.waitedMs} ms. Check the disk and ` +
        'the system log'
      this.#settle(call.id, { failure: failureOfError(new StoreError(text)) })
    }
    return call.reply !== undefined
  }

  #sleep (call: ThreadCall, waitMs: number): void {
    // Read the counter before the port, so that a reply in between ends the wait at once.
    const seen = Atomics.load(this.#replies, 0)
    this.#receive()
    if (call.reply !== undefined) return
    if (Atomics.wait(this.#replies, 0, seen, waitMs) === 'timed-out') call.waitedMs += waitMs
    this.#receive()
  }

  #receive (): void {
    for (;;) {
      const reply = receiveMessageOnPort(this.#port)?.message as Numbered<StoreReply> | undefined
      if (reply === undefined) return
      this.#settle(reply.id, reply.body)
    }
  }

  #settle (id: number, reply: StoreReply): void {
    const call = this.#unanswered.get(id)
    if (call === undefined) return
    this.#unanswered.delete(id)
    if (this.#unanswered.size === 0) this.#worker.unref()
    call.reply = reply
    call.onReply?.()
  }

  #ended (cause: unknown): void {
    if (this.#end !== undefined) return
    this.#receive()
    const text = `the storage thread has exited (${messageOf(cause)}). What was stored before is ` +
      'intact. Restart the node'
    const end = { failure: failureOfError(new StoreError(text, cause, { retryable: false })) }
    this.#end = end
    for (const id of this.#unanswered.keys()) this.#settle(id, end)
    process.off('exit', this.#finish)
  }

  /**
   * Waits for open calls on exit. The driver may abort the process if its thread ends during a
   * call.
   */
  readonly #finish = (): void => {
    const last = [...this.#unanswered.values()].pop()
    while (last !== undefined && last.reply === undefined) this.waitFor(last, WAIT_MS)
  }
}
