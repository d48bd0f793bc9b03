/**
 * Sends one batch of writes to a holder and waits for the outcome of each, no longer than the time
 * that the writes have left. A batch or its answer may get lost. So the holder is reminded while no
 * answer comes, and asks for the batch again where it has not arrived (pending-requests.ts).
 *
 *   batch --> answer
 *         --none--> reminder --> answer, the same as that to the batch
 *                            --> missing --> batch
 *
 * A reminder has no writes: a holder that is only busy, or waits for a missing replica, is not sent
 * the same bytes again. The number of a batch tells the holder which one it is (taken-batches.ts).
 * Two instances for one cache of a process would use the same numbers, and one would get the
 * outcomes of the other.
 */
import { isCount } from '../../engine/checks/decoded-values.js'
import { isPlainObject } from '../../engine/checks/plain.js'
import { EnvelopeError } from '../../engine/errors.js'
import { answerReserveMs } from '../../engine/timing.js'
import { encodeWrites } from '../../engine/write/write-bytes.js'
import type { CacheAccess } from '../contexts.js'
import type { NodeLife } from '../membership/heartbeat.js'
import { forwarding, tracesIn, type WriteTraces } from '../tracing/write-traces.js'
import type { OutgoingWrite } from './outgoing-write.js'
import { outcomesIn, type WriteBatch, type WriteOutcomes } from './write-protocol.js'

/** The numbers of the batches on their way to one process life of a holder. */
interface SentNumbers {
  last: number
  /** Those that wait for their outcomes, in ascending order. */
  readonly waiting: Set<number>
  /** Those that have ended, and that no batch has told the holder yet. */
  ended: number[]
}

/** Encoded writes, and what they have in common. */
export interface Parcel extends Pick<OutgoingWrite, 'concern' | 'restamps'> {
  readonly bytes: Uint8Array
  readonly count: number
  readonly traces?: WriteTraces | undefined
  /** Whether a caller still waits for one of them. */
  readonly isWanted: () => boolean
  /** Is told how long the batch has queued at its replica. */
  onAnswer?: (queuedMs: number) => void
}

/** @param writes that can share a batch (write-sender.ts) */
export function parcelOf (writes: readonly OutgoingWrite[], writer: number): Parcel {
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

/** A batch on its way to one process life of a holder. */
interface SentBatch {
  readonly holder: NodeLife
  readonly parcel: Parcel
  readonly number: number
  readonly numbers: SentNumbers
  /** On the monotonic clock. */
  readonly endMs: number
}

export class HolderRequests {
  readonly #context: CacheAccess
  readonly #writer: number
  /** By process life of a holder, as long as batches are on their way there. */
  readonly #numbers = new Map<number, SentNumbers>()
  /** The greatest number so far. From here a holder's numbers go on that had none on their way. */
  #greatest = 0

  /** @param writer the life of this process, which the writes entered in */
  constructor (context: CacheAccess, writer: number) {
    this.#context = context
    this.#writer = writer
  }

  /**
   * @param waitMs how long the answer may take; the replicas are given a little less, so that the
   *   answer can say how far it got
   * @returns the outcomes, in the order of the writes
   * @throws EnvelopeError when the answer is not shaped as outcomes; UnavailableError,
   *   TimeoutError, BusyError, RemoteError as Messenger.request does
   */
  async send (
    holder: NodeLife,
    parcel: Parcel,
    waitMs: number
  ): Promise<WriteOutcomes> {
    const endMs = this.#context.ports.clock.monotonicMs() + waitMs
    const numbers = this.#numbers.get(holder.incarnation) ??
      { last: this.#greatest, waiting: new Set(), ended: [] }
    this.#numbers.set(holder.incarnation, numbers)
    const number = ++numbers.last
    this.#greatest = Math.max(this.#greatest, number)
    numbers.waiting.add(number)
    try {
      const ask = (traceparent?: string) =>
        this.#ask({ holder, parcel, number, numbers, endMs }, waitMs, traceparent)
      return await forwarding(this.#context, holder.id, parcel, ask)
    } finally {
      numbers.waiting.delete(number)
      numbers.ended.push(number)
      if (numbers.waiting.size === 0) this.#numbers.delete(holder.incarnation)
    }
  }

  async #ask (batch: SentBatch, waitMs: number, traceparent?: string): Promise<WriteOutcomes> {
    const { messenger, subjects } = this.#context
    const { holder, parcel } = batch
    const answer = await messenger.request(
      subjects.writes(holder.id),
      this.#messageOf(batch, true),
      waitMs,
      {
        what: `write to node ${holder.id}`,
        changes: true,
        node: holder.id,
        traceparent,
        messageAgain: isMissing =>
          this.#isNeeded(batch) ? this.#messageOf(batch, isMissing) : undefined
      }
    )
    const { ranges, queuedMs } = isPlainObject(answer) ? answer : { ranges: answer, queuedMs: 0 }
    const outcomes = outcomesIn(ranges, parcel.count)
    if (outcomes !== undefined) parcel.onAnswer?.(isCount(queuedMs) ? queuedMs : 0)
    if (outcomes === undefined) {
      throw new EnvelopeError(
        'shape',
        `${holder.id} sent an invalid reply to a batch of writes`
      )
    }
    return outcomes
  }

  /**
   * Writes that all their callers have given up must not come late. After `endMs` the holder may
   * have forgotten this process, and would take the batch a second time.
   */
  #isNeeded ({ parcel, endMs }: SentBatch): boolean {
    return this.#context.ports.clock.monotonicMs() < endMs && parcel.isWanted()
  }

  /** @param isWhole whether it has the writes; a reminder has none */
  #messageOf (
    { holder, parcel: { bytes, concern, restamps, traces }, number, numbers, endMs }: SentBatch,
    isWhole: boolean
  ): WriteBatch {
    const leftMs = Math.max(0, endMs - this.#context.ports.clock.monotonicMs())
    const [first = number] = numbers.waiting
    const message: WriteBatch = {
      cache: this.#context.cache,
      to: holder.incarnation,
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
