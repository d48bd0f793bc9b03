/**
 * Asks a peer one request of peer-protocol.ts and checks that the answer is shaped as one. Each
 * request is for one incarnation of the peer: under its name another may run by now.
 */
import * as v from '../../engine/checks/schema.js'
import { EnvelopeError, MillpondError, TimeoutError,
  UnavailableError } from '../../engine/errors.js'
import type { CacheContext } from '../contexts.js'
import type { NodeIncarnation } from '../membership/heartbeat.js'
import { answerSizesOf, type AnswerSizes } from './answer-size.js'
import { BYTES_OF, type SizedOp } from './answer-bytes.js'
import { PeerAnswers, type PeerAnswer, type PeerOp, type PeerRequest } from './peer-protocol.js'
import { RateLimitedRequests } from './rates/rated-questions.js'
import { assertHistory, isAboutShards } from './same-shards.js'

/** A request without its operation, its cache and the target incarnation. */
type RequestBody<Op extends PeerOp> = Omit<
  Extract<PeerRequest, { op: Op }>,
  'op' | 'cache' | 'to'
>

/**
 * Whether a request failed because the peer has left or this node has no connection. Both happen at
 * every restart and have their own events, so they are not reported as failures of repair or
 * maintenance.
 */
export function isUnreachable (error: unknown): boolean {
  return error instanceof MillpondError &&
    (error.code === 'UNAVAILABLE' || error.code === 'CONNECTION')
}

interface AskOptions {
  /**
   * Whether to resend the request until a reply arrives. Use it only for requests that are cheap to
   * answer. The caller limits how many are pending.
   */
  readonly isRepeated?: boolean
  /** Whether the request bypasses the rate limits of repair. */
  readonly isUrgent?: boolean
}

export class PeerClient {
  /** Undefined if the node has no rate limits for repair. */
  readonly rated: RateLimitedRequests | undefined
  readonly #context: CacheContext
  readonly #sizes: AnswerSizes
  #fetchedBytes = 0

  constructor (context: CacheContext) {
    this.#context = context
    this.#sizes = answerSizesOf(context)
    this.rated = context.rates && new RateLimitedRequests(context, context.rates)
  }

  /** Bytes of the batches, diffs and blocks that this incarnation has received in replies. */
  get fetchedBytes (): number {
    return this.#fetchedBytes
  }

  /** Counts a diff that came with the reply to a round. */
  countFetched (bytes: number): void {
    this.#fetchedBytes += bytes
  }

  /** The reply size that would be requested from this peer now. */
  replyBytesFor (peer: NodeIncarnation): number {
    return Math.min(this.#sizes.next(peer.id), this.rated?.answerBytes(peer) ?? Infinity)
  }

  /** A diff larger than this is fetched after the other placement groups (SPEC R31, R42). */
  promptBytesAt (peer: NodeIncarnation): number {
    const { maxPromptDiffBytes } = this.#context.limits
    return Math.min(maxPromptDiffBytes, this.rated?.promptBytes(peer) ?? Infinity)
  }

  /** The latest known incarnation of a peer. @throws UnavailableError if it has left */
  life (peer: string): NodeIncarnation {
    const incarnation = this.#context.membership.members.get(peer)?.incarnation
    if (incarnation === undefined) throw new UnavailableError(`${peer} has left the cluster`)
    return { id: peer, incarnation }
  }

  /**
   * Sends a request, after waiting for the rate limits of repair if the node has any.
   * @throws EnvelopeError if the reply is malformed; TimeoutError, UnavailableError, BusyError or
   *   RemoteError from Messenger.request
   */
  ask<Op extends PeerOp> (
    peer: NodeIncarnation,
    op: Op,
    request: RequestBody<Op>,
    { isRepeated = false, isUrgent = false }: AskOptions = {}
  ): Promise<PeerAnswer<Op>> {
    const { history } = this.#context.topology
    const asked = history === '' ? request : { ...request, history }
    const send = (byteLimit: number) => this.#askWithSize(peer, op, asked, isRepeated, byteLimit)
    if (this.rated?.applyTo(peer, op) !== true) return send(Infinity)
    const bytes = Object.hasOwn(BYTES_OF, op) ? this.replyBytesFor(peer) : 0
    return this.rated.inTurn(peer, { bytes, isUrgent }, send)
  }

  async #askWithSize<Op extends PeerOp> (
    peer: NodeIncarnation,
    op: Op,
    request: RequestBody<Op>,
    isRepeated: boolean,
    byteLimit: number
  ): Promise<PeerAnswer<Op>> {
    if (!Object.hasOwn(BYTES_OF, op)) return await this.#ask(peer, op, request, isRepeated)
    const { answered, failed, ...onLink } = this.#sizes.begin(peer.id)
    const maxBytes = Math.min(onLink.maxBytes, byteLimit)
    try {
      const answer = await this.#ask(peer, op, { ...request, maxBytes }, isRepeated)
      const bytes = BYTES_OF[op as SizedOp](answer as never)
      this.#fetchedBytes += bytes
      answered(bytes)
      return answer
    } catch (error) {
      failed(error instanceof TimeoutError)
      throw error
    }
  }

  async #ask<Op extends PeerOp> (
    peer: NodeIncarnation,
    op: Op,
    request: RequestBody<Op>,
    isRepeated: boolean
  ): Promise<PeerAnswer<Op>> {
    const { cache, messenger, subjects, self, timing, ports: { clock } } = this.#context
    const askedMs = clock.monotonicMs()
    const asked = { op, cache, to: peer.incarnation, ...request }
    const answer = await messenger.request(
      subjects.peer(peer.id, self.id),
      asked,
      timing.requestTimeoutMs,
      {
        what: `${op} request to node ${peer.id}`,
        changes: false,
        node: peer.id,
        extendsTimeout: true,
        ...isRepeated ? { retryMessage: () => asked } : {}
      }
    )
    this.#sizes.roundTrip(peer.id, clock.monotonicMs() - askedMs)
    const { history = '' } = request as { readonly history?: string }
    if (isAboutShards(op)) assertHistory(this.#context.topology, history)
    const parsed = v.safeParse(PeerAnswers[op], answer)
    if (!parsed.success) {
      throw new EnvelopeError(
        'shape',
        `the reply of ${peer.id} to the ${op} request is malformed`
      )
    }
    return parsed.output
  }
}
