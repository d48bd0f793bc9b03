/**
 * Deduplication of batches. A batch may arrive more than once, because the network duplicates a
 * message or the writer resends a batch that seems lost. Applying it twice could count an increment
 * again, or apply a write after its writer was told that it was rejected. So only the first copy is
 * applied, and answered once its outcomes are known. A copy that arrives before then gets no reply,
 * and a later one gets the same outcomes. A writer that misses the reply sends reminders until it
 * has it.
 *
 * A writer numbers its batches to this process consecutively, as long as it waits for any. So
 * little needs to be remembered: the greatest number, and the lower ones that have not arrived. The
 * idea is from RIFL (Lee et al., "Implementing Linearizability at Large Scale and Low Latency",
 * SOSP 2015).
 *
 *   below `first`                  ended: ignored
 *   above `last`, or in `missing`  new: applied, or requested if the message is a reminder
 *   any other number               known: answered with its outcomes while its writer waits
 *
 * Each batch lists the batches that have ended, so that their outcomes can be dropped. Messages
 * arrive in any order, so a number that has left `missing` never returns, and neither does an
 * outcome.
 *
 * Invariants:
 * 1. A batch is applied once, however late a copy arrives, while its writer is remembered. A writer
 *    is remembered while there is capacity, or while it may be waiting for a reply.
 * 2. A writer that may be waiting is never evicted. If there is no capacity for a new writer, that
 *    writer waits and sends reminders until there is.
 */
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import { MISSING } from '../messages/request-reply.js'
import type { WriteBatch, WriteOutcomes } from './write-protocol.js'

interface TakenBatch {
  readonly outcomes: Promise<WriteOutcomes>
  isSettled: boolean
}

interface WriterBatches {
  /** The writer waits for no batch below this number. */
  first: number
  /** The greatest number so far. */
  last: number
  /** Numbers from `first` to `last` that have not arrived. */
  readonly missing: Set<number>
  readonly taken: Map<number, TakenBatch>
  /** Until when the writer may be waiting, on the monotonic clock. */
  untilMs: number
}

export class BatchDeduplicator {
  readonly #limits: Pick<Limits, 'maxRememberedWriters' | 'maxWritesInFlight'>
  readonly #clock: Pick<Clock, 'monotonicMs'>
  /** By cache and incarnation, least recently checked first. */
  readonly #writers = new Map<string, WriterBatches>()

  constructor (
    limits: Pick<Limits, 'maxRememberedWriters' | 'maxWritesInFlight'>,
    clock: Pick<Clock, 'monotonicMs'>
  ) {
    this.#limits = limits
    this.#clock = clock
  }

  /**
   * Calls `take` for the first copy of a batch.
   * @returns the outcomes, the same for each copy and reminder; MISSING for a reminder of a batch
   *   that has not arrived; undefined if the first copy will be answered, if the writer no longer
   *   waits, or if there is no capacity for the writer
   */
  once (
    { cache, writer, number, first, ended, timeoutMs, writes }: WriteBatch,
    take: (writes: Uint8Array) => Promise<WriteOutcomes>
  ): Promise<WriteOutcomes> | typeof MISSING | undefined {
    const batches = this.#batchesOf(`${writer} ${cache}`, timeoutMs)
    if (batches === undefined) return undefined
    batches.first = Math.max(batches.first, first)
    if (writes !== undefined) this.#reach(batches, ended.reduce((a, b) => Math.max(a, b), number))
    forget(batches, ended)
    const known = batches.taken.get(number)
    if (known !== undefined) return known.isSettled ? known.outcomes : undefined
    const isNew = number > batches.last || batches.missing.has(number)
    if (!isNew || number < batches.first) return undefined
    if (writes === undefined) return MISSING
    batches.missing.delete(number)
    const batch: TakenBatch = { outcomes: take(writes), isSettled: false }
    batches.taken.set(number, batch)
    const settled = (): void => {
      batch.isSettled = true
    }
    void batch.outcomes.then(settled, settled)
    return batch.outcomes
  }

  /**
   * Marks all new numbers up to this one as missing. To bound the work for one message, the older
   * numbers of a very long gap are treated as if they had arrived.
   */
  #reach (batches: WriterBatches, number: number): void {
    const { first, last, missing } = batches
    const from = Math.max(first, last + 1, number - this.#limits.maxWritesInFlight)
    for (let each = from; each <= number; each++) missing.add(each)
    batches.last = Math.max(last, number)
  }

  #batchesOf (name: string, timeoutMs: number): WriterBatches | undefined {
    const nowMs = this.#clock.monotonicMs()
    this.#evictOne(nowMs)
    let batches = this.#writers.get(name)
    if (batches === undefined) {
      if (this.#writers.size >= this.#limits.maxRememberedWriters) return undefined
      batches = { first: 1, last: 0, missing: new Set(), taken: new Map(), untilMs: 0 }
      this.#writers.set(name, batches)
    }
    batches.untilMs = Math.max(batches.untilMs, nowMs + timeoutMs + intervals.lateReminderMs)
    return batches
  }

  /** Checks one writer per call, round-robin, so that the cost does not depend on their number. */
  #evictOne (nowMs: number): void {
    const [longest] = this.#writers
    if (longest === undefined) return
    const [name, batches] = longest
    const isWaiting = nowMs < batches.untilMs
    const isFull = this.#writers.size >= this.#limits.maxRememberedWriters
    this.#writers.delete(name)
    if (isWaiting || !isFull) this.#writers.set(name, batches)
    if (!isWaiting) batches.taken.clear()
  }
}

/**
 * Drops the ended numbers. In `taken`, a late number may follow a greater one. It is then deleted
 * once the greater one is gone.
 */
function forget ({ first, missing, taken }: WriterBatches, ended: readonly number[]): void {
  for (const numbers of [missing, taken]) {
    for (const number of ended) numbers.delete(number)
    for (const number of numbers.keys()) {
      if (number >= first) break
      numbers.delete(number)
    }
  }
}
