/**
 * Work that no caller waits for, and that goes through a whole shard. The shard is a guest
 * meanwhile, unless it is oversize and its blocks will do.
 *
 *   a cold tail has grown long   the shard is folded
 *   reads keep meeting a tail    the shard is folded
 *   a field is due               all that has expired in the shard is unset
 *   all tails together are long  some are folded, so that a start has few deltas to read
 *   a cold parent lacks room     it is folded: its tail may have ended much of what is stored
 */
import { Semaphore } from '../../engine/calls/semaphore.js'
import type { SpillingContext } from './spilling-context.js'
import { turnsOf } from '../../engine/turns.js'

/** A node is calm in a sweep interval in which it stores fewer deltas. */
const CALM_DELTAS = 500
/** Any other folds only small cold shards for its next start, and so few of them. */
const BUSY_SHARE = 1 / 32
/** For a start, tails are folded from this share of the longest cold one on. */
const SHORT_TAIL = 1 / 8
const ANY_TAIL = Number.MIN_VALUE

export interface ChoreParts {
  /** As ShardAccess.during, behind callers that wait. */
  readonly during: (shard: number, work: () => Promise<void>) => Promise<void>
  /** @returns false where it takes the whole shard */
  readonly foldCold: (shard: number) => Promise<boolean>
}

type Chore = () => Promise<void>

export class Chores {
  readonly #context: SpillingContext
  readonly #parts: ChoreParts
  /** Each shard has one chore at most. */
  readonly #shards = new Set<number>()
  readonly #foldedOnce = new Set<number>()
  readonly #places: Semaphore
  #added = 0
  #hand = 0

  constructor (context: SpillingContext, parts: ChoreParts) {
    this.#context = context
    this.#parts = parts
    this.#places = new Semaphore(Math.ceil(context.limits.maxHydrations / 4))
  }

  get isIdle (): boolean {
    return this.#shards.size === 0
  }

  /**
   * @param isDue is asked again when the turn of the shard has come
   * @param fromBlocks returns false where it takes the whole shard, and so `chore`
   */
  add (
    shard: number,
    isDue: () => boolean,
    fromBlocks: () => Promise<boolean>,
    chore: Chore
  ): void {
    const { isRunning, onFailed, ports } = this.#context
    if (this.#shards.has(shard) || !isRunning() || !isDue()) return
    this.#shards.add(shard)
    void this.#places.run(async () => {
      await turnsOf(ports).run(() => {}) // not within the call that found it due
      if (isRunning() && isDue() && !await fromBlocks()) await this.#parts.during(shard, chore)
    }).catch(onFailed).finally(() => this.#shards.delete(shard))
  }

  /** Folds a shard whose tail is so long, as TailSizes.coldLength tells it. */
  foldFrom (shard: number, length: number): void {
    if (this.#isLong(shard, length)) this.#fold(shard, length)
  }

  /** Folds a cold shard whose tail makes its reads slow. */
  foldForReads (shard: number): void {
    const { table, persister, folds } = this.#context
    const isDue = (): boolean => table.isSpilled(shard) && !persister.isFailing
    this.add(shard, isDue, () => this.#parts.foldCold(shard), async () => folds.soon(shard))
  }

  /** Folds a shard that has any tail. Only once: under writers it has a tail again at once. */
  foldOnce (shard: number): void {
    const isDue = (): boolean => !this.#foldedOnce.has(shard) && this.#isLong(shard, ANY_TAIL)
    const fromBlocks = (): Promise<boolean> => {
      this.#foldedOnce.add(shard)
      return this.#parts.foldCold(shard)
    }
    this.add(shard, isDue, fromBlocks, async () => this.#context.folds.soon(shard))
  }

  #isLong (shard: number, length: number): boolean {
    const { persister } = this.#context
    return !persister.isFailing &&
      (persister.tails.coldLength(shard) >= length || persister.wantsSnapshot(shard))
  }

  /** A method of its own, so that a delta which makes no fold due makes no closure either. */
  #fold (shard: number, length: number): void {
    const isDue = (): boolean => this.#isLong(shard, length)
    const fold = async (): Promise<void> => this.#context.folds.soon(shard)
    this.add(shard, isDue, () => this.#parts.foldCold(shard), fold)
  }

  /** For each residency sweep. It also finds folds that have failed, or that a start left. */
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
      if (areMany && (isCalm || isCheap)) this.foldFrom(shard, SHORT_TAIL)
      else if (isCold) this.foldFrom(shard, 1)
    }
  }
}
