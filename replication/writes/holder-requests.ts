/**
 * Sends one batch of writes to a replica, and waits for their outcomes for as long as the writes
 * have left. A batch or its reply may get lost. So the sender sends reminders while no reply comes,
 * and the replica asks for the batch again if it never arrived (pending-requests.ts).
 *
 *   batch --> reply
 *         --none--> reminder --> the same reply as to the batch
 *                            --> missing --> batch
 *
 * A reminder carries no writes, so a replica that is only busy, or waits for a missing peer, does
 * not receive the same bytes twice. The replica identifies a batch by its number
 * (taken-batches.ts). A process must therefore have only one instance per cache: two would use the
 * same numbers, and one would get the outcomes of the other.
 */
import { isCount } from '../../engine/checks/decoded-values.js'
import { isPlainObject } from '../../engine/checks/plain.js'
import { EnvelopeError } from '../../engine/errors.js'
import { answerReserveMs } from '../../engine/timing.js'
import { encodeWrites } from '../../engine/write/write-bytes.js'
import type { CacheAccess } from '../contexts.js'
import type { NodeIncarnation } from '../membership/heartbeat.js'
import { traceForward, tracesIn, type WriteTraces } from '../tracing/write-traces.js'
import type { OutgoingWrite } from './outgoing-write.js'
import { outcomesIn, type WriteBatch, type WriteOutcomes } from './write-protocol.js'

/** The numbers of the batches in flight to one incarnation of a replica. */
interface SentNumbers {
  last: number
  /** The batches that wait for their outcomes, in ascending order. */
  readonly waiting: Set<number>
  /** Batches that have ended, and that have not been reported to the replica yet. */
  ended: number[]
}

/** Encoded writes, and what they have in common. */
export interface EncodedBatch extends Pick<OutgoingWrite, 'concern' | 'restamps'> {
  readonly bytes: Uint8Array
  readonly count: number
  readonly traces?: WriteTraces | undefined
  /** Whether a caller still waits for one of them. */
  readonly isWanted: () => boolean
  /** Called with the time that the batch was queued at its replica. */
  onAnswer?: (queuedMs: number) => void
}

/** @param writes must have the same write concern and the same `restamps` */
export function encodedBatchOf (writes: readonly OutgoingWrite[], writer: number): EncodedBatch {
  const [{ concern, restamps }] = writes as readonly [OutgoingWrite]
  return {
    bytes: encodeWrites(writes.map(({ write }) => write), writer),
    count: writes.length,
    concern,
    restamps,
    traces: tracesIn(writes),
    isWanted: () => !writes.every(({ isSettled }) => isSettled)
  }
}

/** A batch in flight to one incarnation of a replica. */
interface SentBatch {
  readonly replica: NodeIncarnation
  readonly encodedBatch: EncodedBatch
  readonly number: number
  readonly numbers: SentNumbers
  /** On the monotonic clock. */
  readonly endMs: number
}

export class ReplicaRequests {
  readonly #context: CacheAccess
  readonly #writer: number
  /** By incarnation of a replica, while batches to it are in flight. */
  readonly #numbers = new Map<number, SentNumbers>()
  /**
   * The greatest number so far. Numbering continues from it for a replica with nothing in flight.
   */
  #greatest = 0

  /** @param writer the incarnation of this process */
  constructor (context: CacheAccess, writer: number) {
    this.#context = context
    this.#writer = writer
  }

  /**
   * @param waitMs the timeout of the reply. The replica gets a little less, so that its reply can
   *   still say how far it got
   * @returns the outcomes, in the order of the writes
   * @throws EnvelopeError if the reply is malformed; UnavailableError, TimeoutError, BusyError or
   *   RemoteError from Messenger.request
   */
  async send (
    replica: NodeIncarnation,
    encodedBatch: EncodedBatch,
    waitMs: number
  ): Promise<WriteOutcomes> {
    const endMs = this.#context.ports.clock.monotonicMs() + waitMs
    const numbers = this.#numbers.get(replica.incarnation) ??
      { last: this.#greatest, waiting: new Set(), ended: [] }
    this.#numbers.set(replica.incarnation, numbers)
    const number = ++numbers.last
    this.#greatest = Math.max(this.#greatest, number)
    numbers.waiting.add(number)
    try {
      const ask = (traceparent?: string) =>
        this.#ask({ replica, encodedBatch, number, numbers, endMs }, waitMs, traceparent)
      return await traceForward(this.#context, replica.id, encodedBatch, ask)
    } finally {
      numbers.waiting.delete(number)
      numbers.ended.push(number)
      if (numbers.waiting.size === 0) this.#numbers.delete(replica.incarnation)
    }
  }

  async #ask (batch: SentBatch, waitMs: number, traceparent?: string): Promise<WriteOutcomes> {
    const { messenger, subjects } = this.#context
    const { replica, encodedBatch } = batch
    const answer = await messenger.request(
      subjects.writes(replica.id),
      this.#messageOf(batch, true),
      waitMs,
      {
        what: `write to node ${replica.id}`,
        changes: true,
        node: replica.id,
        traceparent,
        retryMessage: isMissing =>
          this.#isNeeded(batch) ? this.#messageOf(batch, isMissing) : undefined
      }
    )
    const { ranges, queuedMs } = isPlainObject(answer) ? answer : { ranges: answer, queuedMs: 0 }
    const outcomes = outcomesIn(ranges, encodedBatch.count)
    if (outcomes !== undefined) encodedBatch.onAnswer?.(isCount(queuedMs) ? queuedMs : 0)
    if (outcomes === undefined) {
      throw new EnvelopeError(
        'shape',
        `${replica.id} sent an invalid reply to a batch of writes`
      )
    }
    return outcomes
  }

  /**
   * Whether to send the batch or a reminder again. Writes that all their callers have given up must
   * not arrive late. After `endMs` the replica may have forgotten this process, and would apply the
   * batch a second time.
   */
  #isNeeded ({ encodedBatch, endMs }: SentBatch): boolean {
    return this.#context.ports.clock.monotonicMs() < endMs && encodedBatch.isWanted()
  }

  /** @param isWhole false for a reminder, which carries no writes */
  #messageOf (
    { replica, encodedBatch: { bytes, concern, restamps, traces }, number, numbers, endMs }: SentBatch,
    isWhole: boolean
  ): WriteBatch {
    const leftMs = Math.max(0, endMs - this.#context.ports.clock.monotonicMs())
    const [first = number] = numbers.waiting
    const message: WriteBatch = {
      cache: this.#context.cache,
      to: replica.incarnation,
      concern,
      timeoutMs: Math.max(0, Math.ceil(leftMs - answerReserveMs(leftMs))),
      restamps,
      writer: this.#writer,
      number,
      first,
      ended: []
    }
    if (!isWhole) return message
    message.writes = bytes
    if (traces !== undefined) message.traces = traces
    message.ended = numbers.ended.filter(each => each > first)
    numbers.ended = []
    return message
  }
}
