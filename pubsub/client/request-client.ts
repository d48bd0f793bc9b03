/**
 * Sends requests to nodes (pubsub/protocol/requests.ts) and validates their replies. If one replica
 * cannot answer, the client asks the next, and retries all of them until the deadline.
 */
import { backoffMs } from '../../engine/async/backoff.js'
import { abortedBy, asPartialFailure, beginCall, unlessAborted, type Call,
  type CallOptions } from '../../engine/async/call.js'
import { pause, settledWithin } from '../../engine/async/timers.js'
import { describe, isBytes, isPlainObject, isThenable,
  isToken } from '../../engine/checks/arguments.js'
import * as v from '../../engine/checks/schema.js'
import { AbortedError, ClosedError, EnvelopeError, MillpondError,
  TimeoutError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Clock, Ports } from '../../engine/ports.js'
import { timeSlicerOf, type TimeSlicer } from '../../engine/time-slices.js'
import { answerReserveMs, attemptMs } from '../../engine/timing.js'
import type { TopologyShape } from '../../engine/topology/topology.js'
import { noReplica, type Router } from '../../replication/membership/router.js'
import { AnswerSizes } from '../../replication/peers/peer-client.js'
import type { Messenger, RequestKind } from '../../replication/transport/messenger.js'
import { subjectOfRequest, type Subjects } from '../../replication/transport/subjects.js'
import { CHANGES_STATE, ReadReplies, type ReadReply, type ReadRequest,
  type RequestBody } from '../protocol/requests.js'
import { withGeneration } from '../../replication/membership/catalog.js'
import { isValidAcrossSplits, splitDuringCall } from '../protocol/splits.js'

/* Distinguishes a slow node from a silent one, by tracking the open requests to each. */

export class AwaitedNodes {
  readonly #clock: Pick<Clock, 'monotonicMs'>
  /** Each node with the time of its last reply, or of the first request after an idle period. */
  readonly #nodes = new Map<string, { requests: number, sinceMs: number }>()

  constructor (clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock
  }

  /** @returns a function to call once, when the request has ended */
  asked (node: string): (isAnswered: boolean) => void {
    const awaited = this.#nodes.get(node) ?? { requests: 0, sinceMs: this.#clock.monotonicMs() }
    if (awaited.requests++ === 0) this.#nodes.set(node, awaited)
    return isAnswered => {
      if (--awaited.requests === 0) this.#nodes.delete(node)
      else if (isAnswered) awaited.sinceMs = this.#clock.monotonicMs()
    }
  }

  /** Whether there are open requests, and none of their nodes has been silent for `withinMs`. */
  areAllAnswering (withinMs: number): boolean {
    const sinceMs = this.#clock.monotonicMs() - withinMs
    return this.#nodes.size > 0 && [...this.#nodes.values()].every(node => node.sinceMs > sinceMs)
  }
}

/*
 * Adapts how many bytes of records a reader requests at a time (SPEC R30). Over a slow link, a full
 * reply would exceed its timeout, and delay the heartbeats until the node is considered dead.
 */

type ReplyLimits = Pick<
  Limits,
  'maxPollReplyBytes'
>

/**
 * Many consumers of one process share maxPollReplyBytes between their polls. Each gets this much
 * at least: some hundred records.
 */
const MIN_POLL_REPLY_BYTES = 64 * 1024
/** Bytes of records in the first reply of a node. Later ones follow the speed of the link. */
const FIRST_REPLY_BYTES = 256 * 1024

class ReplySizes extends AnswerSizes {
  constructor (clock: Clock, limits: ReplyLimits) {
    super(clock, {
      minAnswerBytes: MIN_POLL_REPLY_BYTES,
      firstAnswerBytes: FIRST_REPLY_BYTES,
      maxDiffReplyBytes: limits.maxPollReplyBytes
    })
  }

  /**
   * Replies that are in flight at the same time, such as those to many consumers, share the link.
   */
  async ask (node: string, request: (maxBytes: number) => Promise<unknown>): Promise<unknown> {
    const { maxBytes, answered, failed } = this.begin(node)
    try {
      const reply = await request(maxBytes)
      answered(replyBytes(reply))
      return reply
    } catch (error) {
      failed(error instanceof TimeoutError)
      throw error
    }
  }
}

/** The size of the records in a reply that has not been validated yet. */
function replyBytes (reply: unknown): number {
  if (isBytes(reply)) return reply.length
  // Pages, or the records of an export: lists of entries, each with its dot.
  if (Array.isArray(reply)) return reply.reduce((sum: number, part) => sum + replyBytes(part), 0)
  return isPlainObject(reply) ? replyBytes(reply['records'] ?? reply['changes']) : 0
}

/** @throws TypeError if it is not a valid node name */
export function assertNodeName (node: unknown): asserts node is string {
  if (typeof node === 'string' && isToken(node)) return
  throw new TypeError(`node must be the name of a node, got ${describe(node)}`)
}

/**
 * Whether a request that failed with this error may succeed at another replica, or a little later.
 */
export function isRetryable (error: unknown): error is MillpondError {
  return error instanceof MillpondError && error.retryable && !(error instanceof AbortedError)
}

/**
 * The first backoff after no replica of a placement group could answer. It doubles each time.
 */
const MIN_READ_RETRY_MS = 10
/** The longest backoff, which is how long a waiting reader may take to notice a ready replica. */
const MAX_READ_RETRY_MS = 500

/** The backoff before replicas that could not answer are asked again. Rounds count from 1. */
export function readRetryMs (round: number): number {
  return backoffMs(round, MIN_READ_RETRY_MS, MAX_READ_RETRY_MS)
}

export interface RequestClientOptions {
  readonly messenger: Messenger
  readonly ports: Ports
  readonly subjects: Subjects
  /** The default timeout of a call. It also limits the first request to a node in any call. */
  readonly timeoutMs: number
  readonly limits: ReplyLimits
  /** The generation of a cache that its requests are meant for (SPEC R70). Default: 0. */
  readonly generationOf?: (cache: string) => number
  /** The node that this client runs on, which is called directly. */
  readonly self?: { readonly id: string, readonly answer: (request: unknown) => unknown }
}

/** Determines how much of a call's time one of several nodes gets (see attemptMs). */
export interface TimeShare {
  /** The number of nodes that share the remaining time, including this one. */
  readonly nodes: number
  /** How often this node has timed out. Default: 0. */
  readonly silences?: number
}

/** For a request that falls back to other nodes if it fails. */
export const WITH_FALLBACK: TimeShare = { nodes: 2 }

const IN_KEY_ORDER: ReadonlySet<string> = new Set(['scan', 'find', 'export'])

export class RequestClient {
  readonly awaited: AwaitedNodes
  readonly #options: RequestClientOptions
  readonly #slicer: TimeSlicer
  /** By call, the nodes that timed out on one of its requests. */
  readonly #silent = new WeakMap<Call, readonly string[]>()
  readonly #sizes: ReplySizes
  readonly #connection: { isClosed: boolean }

  /** @param parent shares its measurements of the link, and closes together with this client */
  constructor (options: RequestClientOptions, parent?: RequestClient) {
    this.#options = options
    this.#sizes = parent ? parent.#sizes : new ReplySizes(options.ports.clock, options.limits)
    this.awaited = parent?.awaited ?? new AwaitedNodes(options.ports.clock)
    this.#connection = parent ? parent.#connection : { isClosed: false }
    this.#slicer = timeSlicerOf(options.ports)
  }

  /** A client whose requests never reach a later cache of the same name. */
  forGeneration (generation: number): RequestClient {
    return new RequestClient({ ...this.#options, generationOf: () => generation }, this)
  }

  /**
   * @param chunks multiplies the default timeout, if the caller has set none
   * @throws AbortedError if the signal is already aborted
   */
  begin (options: CallOptions, chunks = 1): Call {
    const { ports: { clock }, timeoutMs } = this.#options
    return beginCall(options, timeoutMs * Math.max(1, Math.ceil(chunks)), clock)
  }

  /**
   * Sends one request to one node. The local node answers in the current time slice, unless that is
   * used up. Otherwise a reader of local records would block all timers until it finished.
   * @param call the call that the request belongs to. Default: a new one with the default timeout
   * @param share the part of the call's time that the node gets. Default: all of it
   * @throws ClosedError, AbortedError, TimeoutError, UnavailableError, RemoteError; EnvelopeError
   *   if the reply is malformed
   */
  async ask<Op extends ReadRequest['op']> (
    node: string,
    op: Op,
    body: RequestBody<Op>,
    call: Call = this.begin({}),
    share?: TimeShare
  ): Promise<ReadReply<Op>> {
    const { ports: { clock }, timeoutMs, self, generationOf } = this.#options
    this.assertOpen()
    const { cache = '' } = body as { readonly cache?: string }
    const request = withGeneration(body, generationOf?.(cache))
    const what = `${op} request to node ${node}`
    if (node === self?.id) {
      return await this.inTurn(what, call, () => {
        const answer = self.answer({
          op,
          ...request,
          ...sortWaitOf(op, call.deadlineMs - clock.monotonicMs())
        })
        return isThenable(answer) ? this.#inTime(answer, what, call, CHANGES_STATE[op]) : answer
      }) as ReadReply<Op>
    }
    const leftMs = call.deadlineMs - clock.monotonicMs()
    if (leftMs <= 0) throw new TimeoutError(what, call.timeoutMs, { changed: 'no' })
    const waitMs = share === undefined
      ? leftMs
      : attemptMs({ requestTimeoutMs: timeoutMs }, leftMs, share.nodes, share.silences)
    const changes = CHANGES_STATE[op]
    // a consumer has no deadline to meet
    const kind = { what, changes, node, extendsTimeout: op === 'poll' }
    // A get has one timeout for all its replies, so smaller replies would only add round trips.
    const isSized = op === 'poll' || IN_KEY_ORDER.has(op)
    const { maxBytes: requestedBytes = Infinity } = request as { readonly maxBytes?: number }
    const answer = isSized
      ? this.#sizes.ask(
        node,
        maxBytes =>
          this.#request(
            node,
            {
              op,
              ...request,
              maxBytes: Math.min(maxBytes, requestedBytes),
              ...sortWaitOf(op, waitMs)
            },
            waitMs,
            kind
          )
      )
      : this.#request(node, { op, ...answeredWithin(request, waitMs) }, waitMs, kind)
    let reply: unknown
    const ended = this.awaited.asked(node)
    try {
      reply = await unlessAborted(answer, call.signal, changes ? 'maybe' : 'no')
      ended(true)
    } catch (error) {
      ended(false)
      if (error instanceof TimeoutError) {
        this.#silent.set(call, [...this.silentIn(call).filter(each => each !== node), node])
      }
      throw error
    }
    const parsed = v.safeParse(ReadReplies[op], reply)
    if (!parsed.success) {
      throw new EnvelopeError('shape', `node ${node} sent an invalid reply to the ${op} request`)
    }
    return parsed.output
  }

  /**
   * The nodes that timed out during this call, the latest last. If a call of many requests gave
   * such a node its share each time, no time would be left for the others.
   */
  silentIn (call: Call): readonly string[] {
    return this.#silent.get(call) ?? []
  }

  /**
   * Runs a local step of a call in the first time slice that has capacity. A call with a timeout of
   * 0 wants the local answer, and waits for at most one time slice.
   * @throws ClosedError, AbortedError or TimeoutError if the step did not run; the errors of the
   *   step
   */
  async inTurn<T> (what: string, call: Call, chunk: () => T): Promise<T> {
    const { timeoutMs, deadlineMs, signal } = call
    const assertWanted = (): void => {
      this.assertOpen()
      if (signal?.aborted === true) throw abortedBy(signal, 'no')
    }
    const wantedChunk = (): T => {
      assertWanted()
      return chunk()
    }
    if (timeoutMs === 0) {
      if (this.#slicer.isOver()) await this.#slicer.next()
      return wantedChunk()
    }
    return await this.#slicer.run(wantedChunk, () => {
      assertWanted()
      if (this.#options.ports.clock.monotonicMs() < deadlineMs) return
      throw new TimeoutError(what, timeoutMs, { changed: 'no' })
    })
  }

  /**
   * Waits for a local answer that needs the store, up to the deadline.
   * @throws TimeoutError, AbortedError
   */
  async #inTime (
    answer: Promise<unknown>,
    what: string,
    call: Call,
    changes: boolean
  ): Promise<unknown> {
    const changed = changes ? 'maybe' : 'no'
    const { clock, timers } = this.#options.ports
    const leftMs = Math.max(0, call.deadlineMs - clock.monotonicMs())
    const isThere = await unlessAborted(settledWithin(answer, timers, leftMs), call.signal, changed)
    if (!isThere) throw new TimeoutError(what, call.timeoutMs, { changed })
    return await answer
  }

  async #request (
    node: string,
    request: object,
    waitMs: number,
    kind: RequestKind
  ): Promise<unknown> {
    const { messenger, subjects, ports: { clock } } = this.#options
    const askedMs = clock.monotonicMs()
    const subject = subjectOfRequest(subjects, node, request)
    const reply = await messenger.request(subject, request, waitMs, kind)
    this.#sizes.roundTrip(node, clock.monotonicMs() - askedMs)
    return reply
  }

  /**
   * Waits until a node that runs the cache is known. A client can be called before that, for
   * example while the cache is being added.
   * @throws ClosedError, AbortedError; UnavailableError if the time runs out
   */
  async untilDiscovered (router: Router, call: Call): Promise<void> {
    const { ports: { clock, timers } } = this.#options
    for (let round = 1; router.isUndiscovered; round++) {
      this.assertOpen()
      const leftMs = call.deadlineMs - clock.monotonicMs()
      if (leftMs <= 0) throw router.unheard()
      await unlessAborted(pause(timers, Math.min(readRetryMs(round), leftMs)), call.signal, 'no')
    }
  }

  /**
   * Asks the replicas of a placement group one after the other, until one answers. If none can, it
   * pauses (readRetryMs) and tries another round, because the view takes time to catch up with
   * nodes that join and leave.
   *
   * Everything ends within the call's deadline. A silent replica leaves an equal part of the
   * remaining time to each replica that was not asked yet. Replicas that were silent earlier in the
   * call are asked last.
   * @param first a replica to ask before the others
   * @throws ClosedError, AbortedError, or any error that is not retryable. If the time runs out:
   *   the last refusal of a replica, TimeoutError if none answered, or UnavailableError if there is
   *   no replica. The error says that nothing changed only if no attempt can have changed anything
   */
  async askReplica<Op extends ReadRequest['op']> (
    router: Router,
    group: number,
    op: Op,
    request: RequestBody<Op>,
    call: Call = this.begin({}),
    first?: string
  ): Promise<ReadReply<Op>> {
    const { ports: { clock, timers } } = this.#options
    const leftMs = (): number => call.deadlineMs - clock.monotonicMs()
    /** By node, how often it has timed out. */
    const asked = new Map<string, number>()
    const silent = this.silentIn(call)
    let mayHaveApplied = false
    const annotated = (error: MillpondError): MillpondError =>
      mayHaveApplied ? asPartialFailure(error, 'an earlier attempt may have taken effect') : error
    // A replica's refusal is more informative than the timeout of a later attempt.
    const refusals = new Map<string, MillpondError>()
    for (let round = 1;; round++) {
      this.assertOpen()
      const { shape } = request as { readonly shape?: TopologyShape }
      if (
        shape && (shape.history ?? '') < (router.shape.history ?? '') && !isValidAcrossSplits(op)
      ) {
        throw annotated(splitDuringCall(router.cache))
      }
      let last: MillpondError | undefined
      const replicas = [...router.replicas(group)].sort((a, b) =>
        silent.indexOf(a) - silent.indexOf(b) || Number(b === first) - Number(a === first)
      )
      for (const [i, node] of replicas.entries()) {
        if (!router.replicas(group).includes(node)) continue // it has left during this round
        const silences = asked.get(node) ?? 0
        asked.set(node, silences)
        try {
          return await this.ask(node, op, request, call, { nodes: replicas.length - i, silences })
        } catch (error) {
          if (!isRetryable(error)) throw error instanceof MillpondError ? annotated(error) : error
          mayHaveApplied ||= error.changed !== 'no'
          // also if its store was too slow
          if (error.code === 'TIMEOUT') asked.set(node, silences + 1)
          if (!(error instanceof TimeoutError)) refusals.set(node, error)
          last = error
        }
        if (leftMs() <= 0) break
      }
      if (leftMs() <= 0) {
        // The refusal of a node that has left says nothing about the current replicas.
        const refusal = (replicas.length > 0 ? replicas : [...refusals.keys()])
          .flatMap(node => refusals.get(node) ?? []).at(-1)
        last ??= noReplica(router, [group])
        throw annotated(
          refusal ?? withCallTimeout(last, `${op} request to ${[...asked.keys()].join(', ')}`, call)
        )
      }
      const paused = pause(timers, Math.min(readRetryMs(round), leftMs()))
      await unlessAborted(paused, call.signal, mayHaveApplied ? 'maybe' : 'no')
    }
  }

  /** See AnswerSizes.farthestRoundTripMs. */
  get farthestRoundTripMs (): number {
    return this.#sizes.farthestRoundTripMs
  }

  /**
   * Refuses further requests. Otherwise the local node would keep answering, and others would be
   * asked in vain.
   */
  close (): void {
    this.#connection.isClosed = true
  }

  /** @throws ClosedError */
  assertOpen (): void {
    if (this.#connection.isClosed) throw new ClosedError('connection')
  }
}

/**
 * Gives the node half of the remaining time to sort keys. The other half is for the page, which is
 * slow if they are not sorted.
 */
function sortWaitOf (op: string, leftMs: number): { readonly waitMs: number } | undefined {
  return IN_KEY_ORDER.has(op) ? { waitMs: Math.max(0, Math.floor(leftMs / 2)) } : undefined
}

/**
 * Shortens the timeout within a request. A node that waits for its peers must reply in time, or it
 * would seem silent itself.
 */
function answeredWithin (request: object, waitMs: number): object {
  if (!('timeoutMs' in request) || typeof request.timeoutMs !== 'number') return request
  const mostMs = Math.ceil(waitMs - answerReserveMs(waitMs))
  return { ...request, timeoutMs: Math.min(request.timeoutMs, mostMs) }
}

/**
 * The last attempt had only part of the call's time, so the error is restated with the whole
 * timeout.
 */
function withCallTimeout (last: MillpondError, what: string, { timeoutMs }: Call): MillpondError {
  if (!(last instanceof TimeoutError)) return last
  return new TimeoutError(what, timeoutMs, { changed: last.changed, cause: last })
}
