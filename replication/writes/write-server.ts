/**
 * Applies batches of writes from other processes. Writes keep the versions that they arrive with,
 * except for late events and the entries of operations. So sending the same write to a second
 * replica changes nothing.
 *
 * If the record has a newer version, the write is rejected, and its writer restamps it
 * (write-versions.ts). After any retryable rejection, the later writes of that key in the batch are
 * skipped, so that a retry cannot reorder them.
 *
 * Each batch is applied once, however often it arrives. A batch for an earlier incarnation of this
 * name is ignored, because that incarnation may or may not have applied it.
 */
import type { HybridClock } from '../../engine/base/hlc.js'
import { checkKey } from '../../engine/base/values.js'
import * as v from '../../engine/checks/schema.js'
import { EnvelopeError, FutureVersionError, LimitError, MillpondError,
  WriteConcernError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import { checkOperations, decodeWrites, hasNoEventTime, type DecodedWrite,
  type Write } from '../../engine/write/write.js'
import type { ShardSet } from '../../storage/shard-set.js'
import { MISSING, NO_ANSWER, refusalOf } from '../transport/messenger.js'
import { withTraces } from '../transport/tracing.js'
import { TAKEN, type LocalWrites } from './local-writes.js'
import { inRanges, MAY_SUCCEED_ELSEWHERE, WriteBatch, type WriteAnswer, type WriteOutcome,
  type WriteOutcomes } from './write-protocol.js'

/*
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

/**
 * How long after its timeout a writer may still be waiting for the outcome of a batch. The reply
 * or the next reminder may be delayed while connections break and recover.
 */
export const LATE_REMINDER_MS = 30_000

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
    batches.untilMs = Math.max(batches.untilMs, nowMs + timeoutMs + LATE_REMINDER_MS)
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

/** The replica that takes the writes of a batch. */
export interface ServedReplicator {
  readonly writes: Pick<LocalWrites, 'take' | 'together'>
  readonly shards: Pick<
    ShardSet,
    'newerVersionFor' | 'takesAtOnce' | 'withShard' | 'homeOf'
  >
}

export interface WriteServerOptions {
  /** This incarnation. */
  readonly incarnation: number
  readonly replicatorOf: (cache: string) => ServedReplicator
  readonly clock: HybridClock
  readonly monotonic: Pick<Clock, 'monotonicMs'>
  readonly limits: Limits
}

export class WriteServer {
  readonly #options: WriteServerOptions
  readonly #taken: BatchDeduplicator

  constructor (options: WriteServerOptions) {
    this.#options = options
    this.#taken = new BatchDeduplicator(options.limits, options.monotonic)
  }

  /**
   * @param queuedMs how long the batch has waited on this node
   * @param isBehindWrites whether many other writes were ahead of it. Only then is its writer
   *   slowed
   * @throws EnvelopeError if the batch is malformed; UnavailableError if the cache does not run
   *   here. Errors of single writes are in their outcomes
   */
  async take (
    value: unknown,
    queuedMs = 0,
    isBehindWrites = false
  ): Promise<WriteAnswer | typeof MISSING | typeof NO_ANSWER> {
    const parsed = v.safeParse(WriteBatch, value)
    if (!parsed.success) {
      throw new EnvelopeError('shape', 'the batch of writes is malformed')
    }
    const batch = parsed.output
    if (batch.to !== this.#options.incarnation) return NO_ANSWER
    // The writer has stopped waiting. Applying the batch now would only make later ones late too.
    if (queuedMs > batch.timeoutMs + intervals.writeQueueTargetMs) return NO_ANSWER
    const replicator = this.#options.replicatorOf(batch.cache)
    const take = (writes: Uint8Array) => this.#takeAll(batch, writes, replicator)
    const answer = await this.#taken.once(batch, take) ?? NO_ANSWER
    if (!Array.isArray(answer)) return answer
    const ranges = inRanges(answer)
    return isBehindWrites && queuedMs > intervals.writeQueueTargetMs ? { ranges, queuedMs } : ranges
  }

  async #takeAll (
    batch: WriteBatch,
    writes: Uint8Array,
    replicator: ServedReplicator
  ): Promise<WriteOutcomes> {
    const { clock, limits } = this.#options
    const arrived = withTraces(arrivedIn(writes, batch.writer, limits), batch.traces)
    // The last write time is usually the latest, so the others need no read of the wall clock.
    clock.observe(arrived.at(-1)?.stamp ?? 0)
    const intake = new BatchIntake(this.#options, replicator, batch, arrived.length)
    replicator.writes.together(() => arrived.forEach((write, index) => intake.take(write, index)))
    return await intake.outcomes()
  }
}

/** A write with its index in the batch. */
type IndexedWrite = readonly [write: Write, place: number]

/** Takes the writes of one batch, and collects their outcomes. */
class BatchIntake {
  readonly #options: WriteServerOptions
  readonly #replicator: ServedReplicator
  readonly #batch: WriteBatch
  readonly #horizon: number
  readonly #outcomes: WriteOutcomes
  /** For each promise, the indexes of the writes that wait for it. A batch has few promises. */
  readonly #waits = new Map<Promise<void>, number[]>()
  readonly #refusedKeys = new Set<string>()
  /** By key, the writes that wait for their record to be read from a cold shard. */
  readonly #unread = new Map<string, IndexedWrite[]>()
  readonly #reads: Array<Promise<void>> = []

  constructor (
    options: WriteServerOptions,
    replicator: ServedReplicator,
    batch: WriteBatch,
    count: number
  ) {
    this.#options = options
    this.#replicator = replicator
    this.#batch = batch
    this.#horizon = options.clock.horizon()
    this.#outcomes = new Array<WriteOutcome | null>(count).fill(null)
  }

  take (arrived: DecodedWrite, index: number): void {
    const { shards } = this.#replicator
    try {
      const write = this.#checked(arrived)
      const unread = this.#unread.size === 0 ? undefined : this.#unread.get(write.key)
      const shard = shards.homeOf(write.key)
      if (unread !== undefined) unread.push([write, index])
      else if (shards.takesAtOnce(shard, write)) {
        this.#takeNow(shard, write, index, this.#batch.timeoutMs)
      } else this.#reads.push(this.#takeAfterRead(shard, [write, index]))
    } catch (error) {
      this.#refuse(arrived.key, index, outcomeOf(error))
    }
  }

  #takeNow (shard: number, write: Write, index: number, leftMs: number): void {
    const [{ shards, writes }, { restamps, concern }] = [this.#replicator, this.#batch]
    if (this.#refusedKeys.size > 0 && this.#refusedKeys.has(write.key)) {
      this.#outcomes[index] = SKIPPED
      return
    }
    try {
      const above = restamps && hasNoEventTime(write) ? shards.newerVersionFor(shard, write) : 0
      if (above > 0) {
        return this.#refuse(
          write.key,
          index,
          staleVersionOutcome(write.key, above, this.#options.clock.lead())
        )
      }
      const wait = writes.take(shard, write, concern, leftMs)
      if (wait === TAKEN || this.#waits.get(wait)?.push(index) !== undefined) return
      this.#waits.set(wait, [index])
      wait.catch(() => {}) // it is awaited once all reads have ended
    } catch (error) {
      this.#refuse(write.key, index, outcomeOf(error))
    }
  }

  #refuse (key: string, index: number, outcome: WriteOutcome): void {
    this.#outcomes[index] = outcome
    // A write that will not be retried does not block the later writes of its key.
    if (outcome.retryable || MAY_SUCCEED_ELSEWHERE.includes(outcome.code)) {
      this.#refusedKeys.add(key)
    }
  }

  /** Applies the writes of a key once its record has been read from a cold shard (SPEC S16). */
  async #takeAfterRead (shard: number, first: IndexedWrite): Promise<void> {
    const [{ monotonic }, { timeoutMs }, [{ key }]] = [this.#options, this.#batch, first]
    const [endMs, waiting] = [monotonic.monotonicMs() + timeoutMs, [first]]
    const work = (): void => {
      const leftMs = Math.max(0, Math.floor(endMs - monotonic.monotonicMs()))
      this.#unread.delete(key)
      for (const [write, index] of waiting) this.#takeNow(shard, write, index, leftMs)
    }
    this.#unread.set(key, waiting)
    try {
      const need = { kind: 'keys', keys: [key], isChange: true } as const
      await this.#replicator.shards.withShard(shard, need, work, { timeoutMs })
    } catch (error) {
      await Promise.resolve() // the rest of the batch may still add to `waiting`
      for (const [, index] of waiting) this.#outcomes[index] = outcomeOf(error)
    }
  }

  /** Resolves when each write has reached its write concern, or has failed. */
  async outcomes (): Promise<WriteOutcomes> {
    if (this.#reads.length > 0) await Promise.all(this.#reads)
    await Promise.all(Array.from(this.#waits, ([wait, indexes]) =>
      wait.catch((error: unknown) => {
        const outcome = outcomeOf(error)
        for (const index of indexes) this.#outcomes[index] = outcome
      })))
    return this.#outcomes
  }

  /** @throws FutureVersionError, LimitError; whatever checkKey and checkOperations throw */
  #checked (arrived: DecodedWrite): Write {
    const { limits } = this.#options
    const { key, row, operations } = arrived
    this.#assertNotAhead(arrived, this.#horizon)
    checkKey(key, limits)
    if (row === null) {
      throw new LimitError(
        `the fields of ${JSON.stringify(key)} are too large, nested too deeply or unreadable ` +
          'for this node. Check that clients and nodes use the same limits'
      )
    }
    if (operations === undefined) return arrived as Write
    const checked = checkOperations(operations, limits)
    for (const each of checked) {
      if ('at' in each) this.#assertNotAhead({ ...arrived, version: each.at }, this.#horizon)
    }
    return { ...arrived, row, operations: checked }
  }

  /** @throws FutureVersionError that says whose clock is off, and by how much */
  #assertNotAhead (write: DecodedWrite, horizon: number): void {
    const { key, version, written: stamp = write.stamp } = write
    const { clock } = this.#options
    if (version <= horizon && stamp <= horizon) return
    const whose = stamp > horizon ? 'the clock of its writer' : 'its event time'
    throw new FutureVersionError(
      `${JSON.stringify(key)}: ${whose} is ${clock.secondsAhead(Math.max(version, stamp))} s ` +
        `ahead of ${clock.timeName}. Correct the clock or the event time`
    )
  }
}

/** @throws EnvelopeError if the writes are malformed */
function arrivedIn (writes: Uint8Array, writer: number, limits: Limits): DecodedWrite[] {
  try {
    return decodeWrites(writes, writer, limits)
  } catch (error) {
    if (!(error instanceof RangeError)) throw error
    throw new EnvelopeError('shape', `the batch of writes is malformed: ${error.message}`)
  }
}

const SKIPPED: WriteOutcome = {
  code: 'UNAVAILABLE',
  message: 'an earlier write to the key was not taken',
  changed: 'no',
  retryable: true,
  isSkipped: true
}

function staleVersionOutcome (key: string, above: number, lead: number): WriteOutcome {
  const message = `${JSON.stringify(key)} has a newer version`
  const outcome = { code: 'OVERTAKEN', message, changed: 'no', retryable: true, above } as const
  return lead === 0 ? outcome : { ...outcome, lead }
}

function outcomeOf (error: unknown): WriteOutcome {
  if (error instanceof WriteConcernError) {
    const { wanted, reached, needed, reason } = error
    return { ...refusalOf(error), concern: { wanted, reached, needed, ...reason && { reason } } }
  }
  if (error instanceof MillpondError) return refusalOf(error)
  if (error instanceof TypeError) {
    return { code: 'VALUE_REFUSED', message: error.message, changed: 'no', retryable: false }
  }
  throw error
}
