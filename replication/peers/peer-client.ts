/**
 * Asks a peer one question of peer-protocol.ts and checks that the answer is shaped as one. Each
 * question is for one process life of the peer: under its name another may run by now.
 */
import * as v from '../../engine/checks/schema.js'
import { EnvelopeError, MillpondError, TimeoutError,
  UnavailableError } from '../../engine/errors.js'
import type { CacheContext } from '../contexts.js'
import type { NodeLife } from '../membership/heartbeat.js'
import { answerSizesOf, type AnswerSizes } from './answer-size.js'
import { BYTES_OF, type SizedOp } from './answer-bytes.js'
import { PeerAnswers, type PeerAnswer, type PeerOp, type PeerQuestion } from './peer-protocol.js'
import { RatedQuestions } from './rates/rated-questions.js'
import { assertHistory, isAboutShards } from './same-shards.js'

/** A question without its operation, the cache, and the life that is asked. */
type QuestionBody<Op extends PeerOp> = Omit<
  Extract<PeerQuestion, { op: Op }>,
  'op' | 'cache' | 'to'
>

/**
 * Whether a question ended because its peer has left or this node has no connection. Both happen
 * with every restart, and have events of their own: work that ends so is no failure of repair or
 * upkeep, and is not told as one.
 */
export function isOutOfReach (error: unknown): boolean {
  return error instanceof MillpondError &&
    (error.code === 'UNAVAILABLE' || error.code === 'CONNECTION')
}

interface AskOptions {
  /**
   * Whether the question is asked again while no answer comes: for one that costs little to answer.
   * Its caller bounds how many wait.
   */
  readonly isRepeated?: boolean
  /** Whether it passes the limits of repair. */
  readonly isUrgent?: boolean
}

export class PeerClient {
  /** Undefined where the node has no limits of repair. */
  readonly rated: RatedQuestions | undefined
  readonly #context: CacheContext
  readonly #sizes: AnswerSizes
  #fetchedBytes = 0

  constructor (context: CacheContext) {
    this.#context = context
    this.#sizes = answerSizesOf(context)
    this.rated = context.rates && new RatedQuestions(context, context.rates)
  }

  /** Bytes of the batches, diffs and blocks that peers have answered with, in this life. */
  get fetchedBytes (): number {
    return this.#fetchedBytes
  }

  /** Of a diff that came in the answer to a round. */
  countFetched (bytes: number): void {
    this.#fetchedBytes += bytes
  }

  /** How many bytes of these the peer would be asked for now. */
  roomAt (peer: NodeLife): number {
    return Math.min(this.#sizes.next(peer.id), this.rated?.answerBytes(peer) ?? Infinity)
  }

  /** A larger diff of this peer is fetched after the other placement groups (SPEC R31, R42). */
  promptBytesAt (peer: NodeLife): number {
    const { maxPromptDiffBytes } = this.#context.limits
    return Math.min(maxPromptDiffBytes, this.rated?.promptBytes(peer) ?? Infinity)
  }

  /** The life under this name, as last heard. @throws UnavailableError when it has left */
  life (peer: string): NodeLife {
    const incarnation = this.#context.membership.members.get(peer)?.incarnation
    if (incarnation === undefined) throw new UnavailableError(`${peer} has left the cluster`)
    return { id: peer, incarnation }
  }

  /**
   * Waits for the limits of repair first, where the node has some.
   * @throws EnvelopeError when the answer is not shaped as it should be; TimeoutError,
   *   UnavailableError, BusyError, RemoteError as Messenger.request does
   */
  ask<Op extends PeerOp> (
    peer: NodeLife,
    op: Op,
    question: QuestionBody<Op>,
    { isRepeated = false, isUrgent = false }: AskOptions = {}
  ): Promise<PeerAnswer<Op>> {
    const { history } = this.#context.topology
    const asked = history === '' ? question : { ...question, history }
    const send = (mostBytes: number) => this.#sized(peer, op, asked, isRepeated, mostBytes)
    if (this.rated?.applyTo(peer, op) !== true) return send(Infinity)
    const bytes = Object.hasOwn(BYTES_OF, op) ? this.roomAt(peer) : 0
    return this.rated.inTurn(peer, { bytes, isUrgent }, send)
  }

  async #sized<Op extends PeerOp> (
    peer: NodeLife,
    op: Op,
    question: QuestionBody<Op>,
    isRepeated: boolean,
    mostBytes: number
  ): Promise<PeerAnswer<Op>> {
    if (!Object.hasOwn(BYTES_OF, op)) return await this.#ask(peer, op, question, isRepeated)
    const { answered, failed, ...onLink } = this.#sizes.begin(peer.id)
    const maxBytes = Math.min(onLink.maxBytes, mostBytes)
    try {
      const answer = await this.#ask(peer, op, { ...question, maxBytes }, isRepeated)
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
    peer: NodeLife,
    op: Op,
    question: QuestionBody<Op>,
    isRepeated: boolean
  ): Promise<PeerAnswer<Op>> {
    const { cache, messenger, subjects, self, timing, ports: { clock } } = this.#context
    const askedMs = clock.monotonicMs()
    const asked = { op, cache, to: peer.incarnation, ...question }
    const answer = await messenger.request(
      subjects.peer(peer.id, self.id),
      asked,
      timing.requestTimeoutMs,
      {
        what: `${op} request to node ${peer.id}`,
        changes: false,
        node: peer.id,
        isPatient: true,
        ...isRepeated ? { messageAgain: () => asked } : {}
      }
    )
    this.#sizes.trip(peer.id, clock.monotonicMs() - askedMs)
    const { history = '' } = question as { readonly history?: string }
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
