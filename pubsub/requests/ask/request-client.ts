/**
 * Asks nodes (see request-protocol.ts) and checks their answers. Where one holder cannot answer the
 * next one is asked, and all of them again for a while.
 */
import { settledWithin } from '../../../engine/base/settled-within.js'
import { pause } from '../../../engine/base/pause.js'
import { AbortedError, ClosedError, EnvelopeError, MillpondError,
  TimeoutError } from '../../../engine/errors.js'
import { describe, isPromised } from '../../../engine/checks/plain.js'
import type { Ports } from '../../../engine/ports.js'
import * as v from '../../../engine/checks/schema.js'
import { abortedBy, unlessAborted, beginCall, type Call,
  type CallOptions } from '../../../engine/calls/call.js'
import { besides } from '../../../engine/calls/all-of.js'
import { answerReserveMs, attemptMs, readRetryMs } from '../../../engine/timing.js'
import { turnsOf, type Turns } from '../../../engine/turns.js'
import type { Messenger } from '../../../replication/messages/messenger.js'
import type { RequestKind } from '../../../replication/messages/pending-requests.js'
import { noHolder, type Router } from '../../../replication/membership/router.js'
import { isToken } from '../../../engine/checks/names.js'
import { subjectOfRequest } from '../../../replication/messages/permissions.js'
import type { Subjects } from '../../../replication/messages/subjects.js'
import { CHANGES } from '../changing-requests.js'
import { ReadReplies, type Asked, type ReadRequest, type ReadReply } from '../request-protocol.js'
import { AwaitedNodes } from './awaited-nodes.js'
import { ReplySizes, type ReplyLimits } from './reply-sizes.js'
import { outlastsSplits, splitMeanwhile } from '../across-splits.js'
import type { TopologyShape } from '../../../engine/topology/topology.js'

/** @throws TypeError when it cannot be the name of a node */
export function assertNodeName (node: unknown): asserts node is string {
  if (typeof node === 'string' && isToken(node)) return
  throw new TypeError(`node must be the name of a node, got ${describe(node)}`)
}

/** Whether another holder may answer where one failed so, or the same one a little later. */
export function mayBeAnswered (error: unknown): error is MillpondError {
  return error instanceof MillpondError && error.retryable && !(error instanceof AbortedError)
}

export interface RequestClientOptions {
  readonly messenger: Messenger
  readonly ports: Ports
  readonly subjects: Subjects
  /** How long a call may take that does not say, and the first question to a node of any call. */
  readonly timeoutMs: number
  readonly limits: ReplyLimits
  /** The node this client runs on: it is asked without a message. */
  readonly self?: { readonly id: string, readonly answer: (request: unknown) => unknown }
}

/** How much of a call's time one of several nodes is given (attemptMs). */
export interface Share {
  /** How many nodes the rest of the time is for, this one included. */
  readonly nodes: number
  /** How often this one did not answer in time. Default: 0. */
  readonly silences?: number
}

/** For a node whose failure leads to a question to others. */
export const BEFORE_OTHERS: Share = { nodes: 2 }

const IN_KEY_ORDER: ReadonlySet<string> = new Set(['scan', 'find', 'export'])

export class RequestClient {
  readonly awaited: AwaitedNodes
  readonly #options: RequestClientOptions
  readonly #turns: Turns
  /** By call, the nodes that did not answer one of its questions in time. */
  readonly #silent = new WeakMap<Call, readonly string[]>()
  readonly #sizes: ReplySizes
  #closed = false

  constructor (options: RequestClientOptions) {
    this.#options = options
    this.#sizes = new ReplySizes(options.ports.clock, options.limits)
    this.awaited = new AwaitedNodes(options.ports.clock)
    this.#turns = turnsOf(options.ports)
  }

  /**
   * @param pieces it has the usual time for each, where its caller names none
   * @throws AbortedError when it was ended before it began
   */
  begin (options: CallOptions, pieces = 1): Call {
    const { ports: { clock }, timeoutMs } = this.#options
    return beginCall(options, timeoutMs * Math.max(1, Math.ceil(pieces)), clock)
  }

  /**
   * This node answers in the same turn of the event loop, unless that has lasted long enough: a
   * reader of its own records would let no timer run until it came to the end.
   * @param call the call that this is a part of. Default: one with the usual time
   * @param share the part of the call's time that this node is given. Default: all of it
   * @throws ClosedError, AbortedError, TimeoutError, UnavailableError, RemoteError; EnvelopeError
   *   when the answer is not one
   */
  async ask<Op extends ReadRequest['op']> (
    node: string,
    op: Op,
    request: Asked<Op>,
    call: Call = this.begin({}),
    share?: Share
  ): Promise<ReadReply<Op>> {
    const { ports: { clock }, timeoutMs, self } = this.#options
    this.assertOpen()
    const what = `${op} request to node ${node}`
    if (node === self?.id) {
      return await this.inTurn(what, call, () => {
        const answer = self.answer({
          op,
          ...request,
          ...patienceOf(op, call.deadlineMs - clock.monotonicMs())
        })
        return isPromised(answer) ? this.#inTime(answer, what, call, CHANGES[op]) : answer
      }) as ReadReply<Op>
    }
    const leftMs = call.deadlineMs - clock.monotonicMs()
    if (leftMs <= 0) throw new TimeoutError(what, call.timeoutMs, { changed: 'no' })
    const waitMs = share === undefined
      ? leftMs
      : attemptMs({ requestTimeoutMs: timeoutMs }, leftMs, share.nodes, share.silences)
    const changes = CHANGES[op]
    const kind = { what, changes, node, isPatient: op === 'poll' } // a consumer has no time to keep
    // A get has one time for all its replies, so smaller ones would only cost it trips.
    const isSized = op === 'poll' || IN_KEY_ORDER.has(op)
    const { maxBytes: wished = Infinity } = request as { readonly maxBytes?: number }
    const answer = isSized
      ? this.#sizes.ask(
        node,
        maxBytes =>
          this.#request(
            node,
            { op, ...request, maxBytes: Math.min(maxBytes, wished), ...patienceOf(op, waitMs) },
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
   * The nodes that have let a question of this call go unanswered, the latest last. A call of many
   * questions that gave such a node its share each time would have no time left for the others.
   */
  silentIn (call: Call): readonly string[] {
    return this.#silent.get(call) ?? []
  }

  /**
   * Does a piece of a call in this process, in the first turn of the event loop that has room. A
   * call without any time asks for the answer of this process: it waits for one turn at most.
   * @throws ClosedError, AbortedError, TimeoutError: the piece was not done; what the piece throws
   */
  async inTurn<T> (what: string, call: Call, piece: () => T): Promise<T> {
    const { timeoutMs, deadlineMs, signal } = call
    const assertWanted = (): void => {
      this.assertOpen()
      if (signal?.aborted === true) throw abortedBy(signal, 'no')
    }
    const wantedPiece = (): T => {
      assertWanted()
      return piece()
    }
    if (timeoutMs === 0) {
      if (this.#turns.isOver()) await this.#turns.next()
      return wantedPiece()
    }
    return await this.#turns.run(wantedPiece, () => {
      assertWanted()
      if (this.#options.ports.clock.monotonicMs() < deadlineMs) return
      throw new TimeoutError(what, timeoutMs, { changed: 'no' })
    })
  }

  /** An answer of this node that waits for its store. @throws TimeoutError, AbortedError */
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
    this.#sizes.trip(node, clock.monotonicMs() - askedMs)
    return reply
  }

  /**
   * Waits for a node that runs the cache: a client may be asked before it has heard one, as when
   * the cache is being added.
   * @throws ClosedError, AbortedError; UnavailableError when the time is up
   */
  async heard (router: Router, call: Call): Promise<void> {
    const { ports: { clock, timers } } = this.#options
    for (let round = 1; router.isUnheard; round++) {
      this.assertOpen()
      const leftMs = call.deadlineMs - clock.monotonicMs()
      if (leftMs <= 0) throw router.unheard()
      await unlessAborted(pause(timers, Math.min(readRetryMs(round), leftMs)), call.signal, 'no')
    }
  }

  /**
   * Asks the holders of a placement group in turn until one answers, which is one round. Where none
   * can, there is another round after a pause (readRetryMs), because a view catches up with nodes
   * that come and go. All of it ends within the call's time: a silent holder leaves
   * those that were not asked yet an equal part of what is left. Holders that were silent
   * earlier in the call are asked last.
   * @param first one of the holders, where another one than usual is to be asked first
   * @throws ClosedError, AbortedError; an error that trying again does not mend; else, when the
   *   time is up, the last refusal of a holder, TimeoutError where none answered, or
   *   UnavailableError where there is no holder. It says that nothing changed only if no attempt
   *   may have changed something
   */
  async askHolder<Op extends ReadRequest['op']> (
    router: Router,
    group: number,
    op: Op,
    request: Asked<Op>,
    call: Call = this.begin({}),
    first?: string
  ): Promise<ReadReply<Op>> {
    const { ports: { clock, timers } } = this.#options
    const leftMs = (): number => call.deadlineMs - clock.monotonicMs()
    /** By node, how often it did not answer in time. */
    const asked = new Map<string, number>()
    const silent = this.silentIn(call)
    let mayStand = false
    const told = (error: MillpondError): MillpondError =>
      mayStand ? besides(error, 'an earlier attempt may have taken effect') : error
    // Why a holder cannot answer says more than that it had no time left for another attempt.
    const refusals = new Map<string, MillpondError>()
    for (let round = 1;; round++) {
      this.assertOpen()
      const { shape } = request as { readonly shape?: TopologyShape }
      if (shape && (shape.history ?? '') < (router.shape.history ?? '') && !outlastsSplits(op)) {
        throw told(splitMeanwhile(router.cache))
      }
      let last: MillpondError | undefined
      const holders = [...router.holders(group)].sort((a, b) =>
        silent.indexOf(a) - silent.indexOf(b) || Number(b === first) - Number(a === first)
      )
      for (const [i, node] of holders.entries()) {
        if (!router.holders(group).includes(node)) continue // it has left during this round
        const silences = asked.get(node) ?? 0
        asked.set(node, silences)
        try {
          return await this.ask(node, op, request, call, { nodes: holders.length - i, silences })
        } catch (error) {
          if (!mayBeAnswered(error)) throw error instanceof MillpondError ? told(error) : error
          mayStand ||= error.changed !== 'no'
          if (error.code === 'TIMEOUT') asked.set(node, silences + 1) // or its store was late
          if (!(error instanceof TimeoutError)) refusals.set(node, error)
          last = error
        }
        if (leftMs() <= 0) break
      }
      if (leftMs() <= 0) {
        // That of a node which has left says nothing about those that hold the group now.
        const refusal = (holders.length > 0 ? holders : [...refusals.keys()])
          .flatMap(node => refusals.get(node) ?? []).at(-1)
        last ??= noHolder(router, [group])
        throw told(
          refusal ?? overAll(last, `${op} request to ${[...asked.keys()].join(', ')}`, call)
        )
      }
      const paused = pause(timers, Math.min(readRetryMs(round), leftMs()))
      await unlessAborted(paused, call.signal, mayStand ? 'maybe' : 'no')
    }
  }

  /** As AnswerSizes.farthestTripMs. */
  get farthestTripMs (): number {
    return this.#sizes.farthestTripMs
  }

  /** Asks nothing more: the node itself would go on answering, and others be asked in vain. */
  close (): void {
    this.#closed = true
  }

  /** @throws ClosedError */
  assertOpen (): void {
    if (this.#closed) throw new ClosedError('connection')
  }
}

/** The other half of the time is for the page itself, which is slow without that order. */
function patienceOf (op: string, leftMs: number): { readonly waitMs: number } | undefined {
  return IN_KEY_ORDER.has(op) ? { waitMs: Math.max(0, Math.floor(leftMs / 2)) } : undefined
}

/** A node that waits for others says so in time, or it would be taken for silent itself. */
function answeredWithin (request: object, waitMs: number): object {
  if (!('timeoutMs' in request) || typeof request.timeoutMs !== 'number') return request
  const mostMs = Math.ceil(waitMs - answerReserveMs(waitMs))
  return { ...request, timeoutMs: Math.min(request.timeoutMs, mostMs) }
}

/** The last attempt had a part of the call's time: what is told is the whole. */
function overAll (last: MillpondError, what: string, { timeoutMs }: Call): MillpondError {
  if (!(last instanceof TimeoutError)) return last
  return new TimeoutError(what, timeoutMs, { changed: last.changed, cause: last })
}
