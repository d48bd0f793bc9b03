/**
 * Answers the requests that reach a node: those of peers, batches of writes, and reads. On a busy
 * node, writes and reads wait in a bounded fair queue.
 */
import type { HybridClock } from '../../engine/base/hlc.js'
import { asError } from '../../engine/base/thrown.js'
import { isBytes, isPlainObject, isThenable } from '../../engine/checks/arguments.js'
import { BusyError, EnvelopeError, UnavailableError } from '../../engine/errors.js'
import { timeSlicerOf, type SlicerPorts } from '../../engine/time-slices.js'
import type { RequestServer } from '../../pubsub/server/request-server.js'
import type { Replicator } from '../../replication/replicator.js'
import { NO_ANSWER, REPLY_WAIT_MS } from '../../replication/transport/messenger.js'
import { subjectOfRequest } from '../../replication/transport/subjects.js'
import { traceReceive } from '../../replication/transport/tracing.js'
import type { Subscription } from '../../replication/transport/transport.js'
import { WriteServer } from '../../replication/writes/write-server.js'
import type { NodeContext } from '../context.js'
import type { NodeSelf } from './node-state.js'

/*
 * The order in which a busy node runs the work that waits for its event loop (SPEC B11).
 *
 *   writes     in order of arrival -------------------------+
 *                                                           +--> half of the time for each
 *   requests   one queue for each process, round robin -----+
 *
 * This is fair queuing (Nagle, RFC 970). If one process runs a thousand consumers, a get from
 * another process waits for one poll, not for a thousand.
 */

/**
 * The minimum time that is charged for a task, because the clock may be too coarse to measure it.
 */
const MIN_TASK_MS = 0.01

interface Job {
  readonly run: () => void
  readonly refuse: (error: Error) => void
}

export class FairQueue {
  readonly #ports: SlicerPorts
  /**
   * The caller bounds requests and writes. No sender's queue is empty, and the first one is served
   * next.
   */
  readonly #requestsBySender = new Map<string, Job[]>()
  readonly #writes: Job[] = []
  /** How much more time writes have had than requests, while both waited. */
  #leadMs = 0
  #isWorking = false

  constructor (ports: SlicerPorts) {
    this.#ports = ports
  }

  /** Whether a task may run at once, without being queued. */
  get isFree (): boolean {
    return this.#isEmpty && !timeSlicerOf(this.#ports).isOver()
  }

  get #isEmpty (): boolean {
    return this.#requestsBySender.size + this.#writes.length === 0
  }

  /** @throws what the task throws */
  write (task: () => unknown): Promise<unknown> {
    return this.#add(this.#writes, task)
  }

  /** @throws BusyError if it is evicted by `freeCapacityFor`; what the task throws */
  request (sender: string, task: () => unknown): Promise<unknown> {
    const requests = this.#requestsBySender.get(sender) ?? []
    this.#requestsBySender.set(sender, requests)
    return this.#add(requests, task)
  }

  /**
   * Rejects the newest request of the process with the longest queue, unless that is at most one
   * longer than the sender's.
   * @returns whether a request was rejected
   */
  freeCapacityFor (sender: string): boolean {
    let longest: Job[] = []
    for (const requests of this.#requestsBySender.values()) {
      if (requests.length > longest.length) longest = requests
    }
    const { length } = longest
    if (length <= (this.#requestsBySender.get(sender)?.length ?? 0) + 1) return false
    longest.pop()?.refuse(
      new BusyError(
        `${length} requests of this process are already queued on the node. Make fewer calls ` +
          'at a time'
      )
    )
    return true
  }

  #add (jobs: Job[], task: () => unknown): Promise<unknown> {
    return new Promise((resolve, refuse) => {
      jobs.push({ run: () => resolve(task()), refuse })
      if (!this.#isWorking) void this.#work()
    })
  }

  async #work (): Promise<void> {
    const turns = timeSlicerOf(this.#ports)
    this.#isWorking = true
    while (!this.#isEmpty) {
      await turns.run(() => {
        do this.#doNext()
        while (!this.#isEmpty && !turns.isOver())
      })
    }
    this.#isWorking = false
  }

  #doNext (): void {
    const { clock } = this.#ports
    const isShared = this.#requestsBySender.size > 0 && this.#writes.length > 0
    const isWrite = isShared ? this.#leadMs <= 0 : this.#requestsBySender.size === 0
    const job = isWrite ? this.#writes.shift() : this.#nextRequest()
    const fromMs = clock.monotonicMs()
    try {
      job?.run()
    } catch (error) {
      job?.refuse(asError(error))
    }
    const tookMs = Math.max(MIN_TASK_MS, clock.monotonicMs() - fromMs)
    this.#leadMs = isShared ? this.#leadMs + (isWrite ? tookMs : -tookMs) : 0
  }

  #nextRequest (): Job | undefined {
    const [sender, requests] = this.#requestsBySender.entries().next().value as [string, Job[]]
    this.#requestsBySender.delete(sender)
    if (requests.length > 1) this.#requestsBySender.set(sender, requests)
    return requests.shift()
  }
}

export interface NodeServerParts {
  readonly self: NodeSelf
  readonly clock: HybridClock
  readonly replicators: ReadonlyMap<string, Replicator>
  readonly requests: Pick<RequestServer, 'answer'>
  /** See RunningCaches.assertGeneration. */
  readonly assertGeneration: (request: unknown) => void
}

/** Stands for a batch of writes when a meter is selected. */
const WRITES = { op: 'write' }

/**
 * A batch that waits behind fewer bytes is delayed by other work, so slowing the writers would not
 * help.
 */
const MIN_BACKLOG_BYTES = 64 * 1024

export class NodeServer {
  readonly #context: NodeContext
  readonly #parts: NodeServerParts
  readonly #queue: FairQueue
  #subscriptions: Subscription[] = []
  #waiting = 0
  /** The size of the queued write batches: as charged against the limit, and as actually sent. */
  #waitingBytes = 0
  #backlogBytes = 0

  constructor (context: NodeContext, parts: NodeServerParts) {
    this.#context = context
    this.#parts = parts
    this.#queue = new FairQueue(context.ports)
  }

  start (): void {
    const { messenger, subjects, limits, ports } = this.#context
    const { self, clock, replicators } = this.#parts
    const writes = new WriteServer({
      incarnation: self.incarnation,
      replicatorOf: cache => replicatorOf(replicators, self.name, cache),
      clock,
      monotonic: ports.clock,
      limits
    })
    const take = traceReceive(
      this.#context.tracing,
      batch => this.#measured(WRITES, () => this.#queueWrites(writes, batch)) as Promise<unknown>
    )
    const answer = (request: unknown, subject: string, sender: string): unknown => {
      const needed = subjectOfRequest(subjects, self.name, request)
      if (subject !== needed) {
        throw new EnvelopeError('shape', `this request must be sent on the subject ${needed}`)
      }
      return this.#measured(request, () => this.#answerOrQueue(request, sender))
    }
    this.#subscriptions = [
      this.#servePeers(),
      messenger.serve(subjects.writes(self.name), take),
      messenger.serve(subjects.administration(self.name), answer),
      messenger.serve(subjects.groupRequests(self.name, '*'), answer),
      messenger.serve(subjects.requests(self.name), answer)
    ]
  }

  #measured (request: unknown, answer: () => unknown): unknown {
    const meter = this.#context.metering?.answering(request)
    if (meter === undefined) return answer()
    const begunMs = meter.begin()
    const given = answer()
    if (isThenable(given)) return meter.until(begunMs, given)
    meter.end(begunMs)
    return given
  }

  /**
   * Many requests may arrive in one turn of the event loop, and each may read thousands of records,
   * so they are queued. The queue is bounded in length and in waiting time, because clients give up
   * on late answers. An answer that is ready is returned without a promise, so that it is sent
   * before the next one is computed.
   * @throws BusyError, and the errors of RequestServer.answer
   */
  #answerOrQueue (request: unknown, sender: string): unknown {
    const { maxWaitingRequests } = this.#context.limits
    if (this.#waiting >= maxWaitingRequests && !this.#queue.freeCapacityFor(sender)) {
      return Promise.reject(
        new BusyError(
          `${this.#waiting} requests are already queued on the node. Make fewer calls at a time`
        )
      )
    }
    const answer = this.#queue.isFree
      ? this.#parts.requests.answer(request)
      : this.#answerLater(request, sender)
    return isThenable(answer) ? this.#counted(answer) : answer
  }

  #answerLater (request: unknown, sender: string): Promise<unknown> {
    const { ports } = this.#context
    const sinceMs = ports.clock.monotonicMs()
    return this.#queue.request(sender, () => {
      if (ports.clock.monotonicMs() - sinceMs > REPLY_WAIT_MS) {
        throw new BusyError('this node is overloaded. Try again later')
      }
      return this.#parts.requests.answer(request)
    })
  }

  async #counted (answer: Promise<unknown>): Promise<unknown> {
    this.#waiting++
    try {
      return await answer
    } finally {
      this.#waiting--
    }
  }

  /**
   * A batch of writes takes milliseconds, and dozens may arrive together. If the queue is full, the
   * batch is dropped as if it were lost, and its writer resends it. A rejection could be false,
   * because another copy of the batch may have been applied.
   */
  async #queueWrites (writes: WriteServer, batch: unknown): Promise<unknown> {
    const { limits: { maxWaitingRequests, maxWaitingWriteBytes } } = this.#context
    if (this.#waitingBytes >= maxWaitingWriteBytes) return NO_ANSWER
    const sent = isPlainObject(batch) && isBytes(batch['writes']) ? batch['writes'].length : 0
    const bytes = Math.max(sent, Math.ceil(maxWaitingWriteBytes / maxWaitingRequests))
    const [served, { clock }] = [this.#subscriptions, this.#context.ports]
    const arrivedMs = clock.monotonicMs()
    const isBehindWrites = this.#backlogBytes >= MIN_BACKLOG_BYTES
    this.#waitingBytes += bytes
    this.#backlogBytes += sent
    return await this.#queue.write(() => {
      this.#waitingBytes -= bytes
      this.#backlogBytes -= sent
      const queuedMs = Math.floor(clock.monotonicMs() - arrivedMs)
      if (served !== this.#subscriptions) return NO_ANSWER
      this.#parts.assertGeneration(batch)
      return writes.take(batch, queuedMs, isBehindWrites)
    })
  }

  /**
   * Call it when the node's id has changed. From then on it answers only peers, under the new id.
   */
  servePeersOnly (): void {
    for (const subscription of this.#subscriptions) subscription.close()
    this.#subscriptions = [this.#servePeers()]
  }

  #servePeers (): Subscription {
    const { messenger, subjects } = this.#context
    const { self, replicators, assertGeneration } = this.#parts
    return messenger.serve(subjects.peerAll(self.id), request => {
      assertGeneration(request)
      return replicatorOf(replicators, self.name, cacheOf(request)).peerServer.answer(request)
    })
  }
}

/** @throws UnavailableError when the node does not run the cache */
export function replicatorOf (
  replicators: ReadonlyMap<string, Replicator>,
  node: string,
  cache: string
): Replicator {
  const replicator = replicators.get(cache)
  if (replicator === undefined) {
    throw new UnavailableError(`${node} does not run cache ${JSON.stringify(cache)}`)
  }
  return replicator
}

function cacheOf (request: unknown): string {
  const cache = (request as { cache?: unknown } | null)?.cache
  return typeof cache === 'string' ? cache : ''
}
