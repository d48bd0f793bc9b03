/** The answers of a node to others: to requests of peers, to writes, to requests of readers. */
import { isBytes, isPlainObject, isThenable } from '../../engine/checks/plain.js'
import type { HybridClock } from '../../engine/base/hlc.js'
import { BusyError, EnvelopeError, UnavailableError } from '../../engine/errors.js'
import { intervals } from '../../engine/timing.js'
import type { RequestServer } from '../../pubsub/requests/answer/request-server.js'
import { subjectOfRequest } from '../../replication/messages/permissions.js'
import type { Replicator } from '../../replication/replicator.js'
import type { Subscription } from '../../replication/transport/transport.js'
import { NO_ANSWER } from '../../replication/messages/request-reply.js'
import { traceReceive } from '../../replication/tracing/write-traces.js'
import { WriteServer } from '../../replication/writes/write-server.js'
import type { NodeContext } from '../node-context.js'
import type { NodeSelf } from './node-self.js'
import { FairQueue } from './fair-queue.js'

export interface NodeServerParts {
  readonly self: NodeSelf
  readonly clock: HybridClock
  readonly replicators: ReadonlyMap<string, Replicator>
  readonly requests: RequestServer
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
      if (ports.clock.monotonicMs() - sinceMs > intervals.replyWaitMs) {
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
    const { self, replicators } = this.#parts
    return messenger.serve(
      subjects.peerAll(self.id),
      request =>
        replicatorOf(replicators, self.name, cacheOf(request)).peerServer.answer(request)
    )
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
