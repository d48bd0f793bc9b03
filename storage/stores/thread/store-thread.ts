/**
 * The thread on which the SQLite stores of a process wait for the disk (SPEC S8). All stores share
 * one, since each thread costs a start and a heap.
 *
 *   starting --hello--> serving --error, exit--> ended: the next store starts a new thread
 *
 * Invariants:
 * - Each call gets one reply: the thread's, or a failure once the thread has ended.
 * - A write is never given up while the thread runs. Any other wait that keeps the event loop ends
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
  /** Counted by the waits that ran out, so that a process that was stopped gives nothing up. */
  waitedMs: number
}

type StorePatience = Readonly<Record<'storeSlowMs' | 'storeStallMs' | 'storeAnswerWaitMs', number>>

/** Long waits are made of these, and counted by them. */
const WAIT_MS = 100

let shared: { readonly thread: StoreThread, readonly started: Promise<unknown> } | undefined

/**
 * The thread of this process, started where there is none.
 * @throws where it cannot start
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
  readonly #patience: StorePatience
  readonly #worker: Worker
  readonly #port: MessagePort
  readonly #replies = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT))
  /** Bounded by the stores: each has one commit, and some reads of cold shards, under way. */
  readonly #unanswered = new Map<number, ThreadCall>()
  #lastId = 0
  #end: StoreReply | undefined

  constructor (start: (data: ThreadData) => Worker, patience: StorePatience = intervals) {
    this.#patience = patience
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

  /** @param handed buffers that are the thread's from now on */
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
    if (call.reply === undefined) await new Promise<void>(resolve => call.onReply = resolve)
    return this.resultNow(call)
  }

  /**
   * As `result`, but as `standStill` once intervals.storeStallMs have passed.
   * @param onSlow is called after intervals.storeSlowMs, while the event loop can still write a log
   * @throws StoreError
   */
  async resultOrStandStill (call: ThreadCall, onSlow: () => void): Promise<unknown> {
    const { storeSlowMs, storeStallMs } = this.#patience
    if (!await this.#isAnsweredWithin(call, storeSlowMs)) onSlow()
    await this.#isAnsweredWithin(call, storeStallMs - storeSlowMs)
    this.standStill(call)
    return await this.result(call)
  }

  /**
   * Keeps the event loop until the reply is there, or the thread has ended. It has no other bound:
   * a single turn would let a heartbeat out, and the peers would wait for this node again.
   */
  standStill (call: ThreadCall): void {
    while (call.reply === undefined && this.#isRunning) this.#sleep(call, WAIT_MS)
  }

  /**
   * The event `exit` needs a turn of the event loop, and a thread that runs out of memory sets no
   * flag. Node gives these figures at once: both 0, or `idle` as -1, for a thread that has ended.
   */
  get #isRunning (): boolean {
    const { active, idle } = this.#worker.performance.eventLoopUtilization()
    return active > 0 && idle >= 0
  }

  /** Counts short waits: the time in which the process was stopped or busy is not the disk's. */
  async #isAnsweredWithin (call: ThreadCall, mostMs: number): Promise<boolean> {
    if (call.reply !== undefined) return true
    await new Promise<void>(resolve => {
      const end = call.onReply = (): void => {
        clearInterval(timer)
        resolve()
      }
      let waitedMs = 0
      const timer = setInterval(() => {
        if ((waitedMs += WAIT_MS) >= mostMs) end()
      }, WAIT_MS).unref()
    })
    return call.reply !== undefined
  }

  /** Keeps the event loop until the reply is there. @throws StoreError */
  resultNow (call: ThreadCall): unknown {
    while (call.reply === undefined) this.waitFor(call, WAIT_MS)
    if ('failure' in call.reply) throw errorOfFailure(call.reply.failure)
    return call.reply.value
  }

  /**
   * Keeps the event loop until some reply comes, for `waitMs` at most.
   * @returns whether the call has its reply
   */
  waitFor (call: ThreadCall, waitMs: number): boolean {
    this.#sleep(call, waitMs)
    if (call.waitedMs >= this.#patience.storeAnswerWaitMs) {
      const text =
        `the storage thread has not responded for ${call.waitedMs} ms. Check the disk and ` +
        'the system log'
      this.#settle(call.id, { failure: failureOfError(new StoreError(text)) })
    }
    return call.reply !== undefined
  }

  #sleep (call: ThreadCall, waitMs: number): void {
    // Before the port is looked at: a reply that comes in between ends the wait at once.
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

  /** The driver may abort the process when its thread is ended in the middle of a call. */
  readonly #finish = (): void => {
    const last = [...this.#unanswered.values()].pop()
    while (last !== undefined && last.reply === undefined) this.waitFor(last, WAIT_MS)
  }
}
