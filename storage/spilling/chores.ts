/**
 * Background tasks that process a whole shard. The shard is loaded temporarily for them, unless it
 * is oversize and a pass over its blocks is enough.
 *
 *   trigger                               task
 *   a cold shard's delta log is long      compact the shard
 *   reads keep loading a delta log        compact the shard
 *   a field has expired                   unset all expired fields of the shard
 *   all delta logs together are long      compact some, so that a start has few deltas to read
 *   a cold parent is too large to split   compact it: its deltas may supersede much stored data
 */
import { Semaphore } from '../../engine/calls/semaphore.js'
import type { SpillingContext } from './spilling-context.js'
import { timeSlicerOf } from '../../engine/turns.js'

/** A node counts as calm in a sweep interval in which it stores fewer deltas than this. */
const CALM_DELTAS = 500
/**
 * To shorten its next start, a busy node compacts only small cold shards, and this share as many.
 */
const BUSY_SHARE = 1 / 32
/** To shorten a start, delta logs are compacted from this share of the cold limit on. */
const SHORT_DELTA_LOG = 1 / 8
const ANY_DELTA_LOG = Number.MIN_VALUE

export interface BackgroundTaskParts {
  /** Like ShardAccess.during, but callers that wait go first. */
  readonly during: (shard: number, work: () => Promise<void>) => Promise<void>
  /** @returns false if that needs the whole shard in memory */
  readonly compactColdShard: (shard: number) => Promise<boolean>
}

type Task = () => Promise<void>

export class BackgroundTasks {
  readonly #context: SpillingContext
  readonly #parts: BackgroundTaskParts
  /** Each shard has one background task at most. */
  readonly #shards = new Set<number>()
  readonly #compactedOnce = new Set<number>()
  readonly #slots: Semaphore
  #added = 0
  #hand = 0

  constructor (context: SpillingContext, parts: BackgroundTaskParts) {
    this.#context = context
    this.#parts = parts
    this.#slots = new Semaphore(Math.ceil(context.limits.maxHydrations / 4))
  }

  get isIdle (): boolean {
    return this.#shards.size === 0
  }

  /**
   * @param isDue checked again when the task is about to run
   * @param fromBlocks returns false if it needs the whole shard. `task` runs in that case
   */
  add (
    shard: number,
    isDue: () => boolean,
    fromBlocks: () => Promise<boolean>,
    task: Task
  ): void {
    const { isRunning, onFailed, ports } = this.#context
    if (this.#shards.has(shard) || !isRunning() || !isDue()) return
    this.#shards.add(shard)
    void this.#slots.run(async () => {
      await timeSlicerOf(ports).run(() => {}) // never run within the call that scheduled it
      if (isRunning() && isDue() && !await fromBlocks()) await this.#parts.during(shard, task)
    }).catch(onFailed).finally(() => this.#shards.delete(shard))
  }

  /** Compacts a shard whose delta log has at least this length (see DeltaLogSizes.coldLength). */
  compactIfLonger (shard: number, length: number): void {
    if (this.#isLong(shard, length)) this.#compact(shard, length)
  }

  /** Compacts a cold shard whose delta log slows down its reads. */
  compactForReads (shard: number): void {
    const { table, persister, compactions } = this.#context
    const isDue = (): boolean => table.isSpilled(shard) && !persister.isFailing
    this.add(shard, isDue, () => this.#parts.compactColdShard(shard), async () => compactions.soon(shard))
  }

  /**
   * Compacts a shard that has any deltas. It does so only once, as writers add new ones at once.
   */
  compactOnce (shard: number): void {
    const isDue = (): boolean => !this.#compactedOnce.has(shard) && this.#isLong(shard, ANY_DELTA_LOG)
    const fromBlocks = (): Promise<boolean> => {
      this.#compactedOnce.add(shard)
      return this.#parts.compactColdShard(shard)
    }
    this.add(shard, isDue, fromBlocks, async () => this.#context.compactions.soon(shard))
  }

  #isLong (shard: number, length: number): boolean {
    const { persister } = this.#context
    return !persister.isFailing &&
      (persister.tails.coldLength(shard) >= length || persister.wantsSnapshot(shard))
  }

  /** A separate method, so that a delta which triggers no compaction allocates no closure. */
  #compact (shard: number, length: number): void {
    const isDue = (): boolean => this.#isLong(shard, length)
    const compact = async (): Promise<void> => this.#context.compactions.soon(shard)
    this.add(shard, isDue, () => this.#parts.compactColdShard(shard), compact)
  }

  /**
   * Runs with each residency sweep. It also finds compactions that failed, or were due at startup.
   */
  sweep (): void {
    const { persister: { tails }, limits, table, topology: { numbers: shards } } = this.#context
    const areMany = tails.deltas > limits.maxCalmDeltas
    const isCalm = tails.added - this.#added < CALM_DELTAS
    this.#added = tails.added
    const most = limits.maxSweptTails * (isCalm ? 1 : BUSY_SHARE)
    for (
      let left = Math.min(shards, limits.maxSweptTails);
      left > 0 && this.#shards.size < most;
      left--
    ) {
      const shard = this.#hand = (this.#hand + 1) % shards
      const isCold = table.isSpilled(shard)
      const isCheap = isCold && tails.bytesOf(shard) <= limits.maxBlockBytes
      if (areMany && (isCalm || isCheap)) this.compactIfLonger(shard, SHORT_DELTA_LOG)
      else if (isCold) this.compactIfLonger(shard, 1)
    }
  }
}
