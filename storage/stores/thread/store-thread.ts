/**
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
import process from 'node:process'
import { clearInterval, setInterval } from 'node:timers'
import { MessageChannel, receiveMessageOnPort, type MessagePort,
  type Worker } from 'node:worker_threads'
import { messageOf } from '../../../engine/base/thrown.js'
import { StoreError } from '../../../engine/errors.js'
import { intervals } from '../../../engine/timing.js'
import { errorOfFailure, failureOfError, type Numbered, type StoreReply, type StoreRequest,
  type ThreadData } from './messages.js'
import { startWorker } from './start-worker.js'

/** A request that was sent. */
export interface ThreadCall {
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
