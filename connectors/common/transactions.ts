/**
 * Sizes the transactions of a DatabaseSink by time (SPEC P7). A transaction can end only at a mark,
 * because only a mark has cursors. So the sink measures its transactions, and its Source places the
 * marks accordingly. The two meet in `source.restore(sink.claim)`.
 */
import { limits } from '../../engine/limits.js'
import type { Ports } from '../../engine/ports.js'
import { systemPorts } from '../../node/system-ports.js'
import type { Mark } from './mark.js'

/** A small transaction says little about a much larger one. */
const MAX_GROWTH = 8

export class Transactions {
  /** How many records may stand between two marks. */
  maxRecords: number = limits.minRecordsPerTransaction
  /** Those of the Source's cache, once there is a Source. */
  ports: Pick<Ports, 'clock' | 'timers'> = systemPorts
  closing: AbortSignal | undefined
  /** Tells the Source that its open marks will not be committed. */
  onFailed: (() => void) | undefined
  /** How many records the Source gave before each mark. Steps may change the number of items. */
  recordsOf = new WeakMap<Mark, number>()
  /** Has the Source begin again at the stored cursors. False if the Source is at its end. */
  onRestart: (() => boolean) | undefined
  #hasRestarted = false
  #shortestMs = Infinity

  constructor (private readonly targetMs: number) {}

  /** @returns whether the Source begins again. Then all marks so far are void. */
  restart (): boolean {
    if (this.onRestart?.() !== true) return false
    this.recordsOf = new WeakMap()
    return this.#hasRestarted = true
  }

  /** Whether the items before this mark must not be stored: they come again. */
  isVoid (mark: Mark): boolean {
    return this.#hasRestarted && !this.recordsOf.has(mark)
  }

  /** The transaction of this mark has taken so long. */
  measured (mark: Mark, tookMs: number): void {
    const records = this.recordsOf.get(mark) ?? 0
    if (records === 0) return
    // If even the shortest one is slow, most of its time may be a fixed cost. Smaller transactions
    // would then lower the throughput, and end no sooner.
    this.#shortestMs = Math.min(this.#shortestMs, tookMs)
    const targetMs = Math.max(this.targetMs, 2 * this.#shortestMs)
    const fitting = Math.floor(records * Math.min(MAX_GROWTH, targetMs / tookMs))
    const least = tookMs > targetMs ? limits.minRecordsPerTransaction : this.maxRecords
    this.maxRecords = Math.max(least, fitting)
  }
}

/** By the `claim` of a DatabaseSink. */
export const transactionsOf = new WeakMap<object, Transactions>()
