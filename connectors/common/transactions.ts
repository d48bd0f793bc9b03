/**
 * Sizes the transactions of a DatabaseSink by their duration (SPEC P7). A transaction can end only
 * at a mark, because only a mark has cursors. So the sink measures its transactions, and its Source
 * spaces the marks accordingly. `source.restore(sink.claim)` links the two.
 */
import { limits } from '../../engine/limits.js'
import type { Ports } from '../../engine/ports.js'
import { systemPorts } from '../../node/system-ports.js'
import type { Mark } from './mark.js'

/** A small transaction says little about a much larger one. */
const MAX_GROWTH = 8

export class Transactions {
  /** The most records between two marks. */
  maxRecords: number = limits.minRecordsPerTransaction
  /** Replaced by the ports of the Source's cache once a Source is linked. */
  ports: Pick<Ports, 'clock' | 'timers'> = systemPorts
  closing: AbortSignal | undefined
  /** Notifies the Source that its open marks will not be committed. */
  onFailed: (() => void) | undefined
  /**
   * How many records the Source emitted before each mark. The sink cannot count them, because steps
   * may change the number of items.
   */
  recordsOf = new WeakMap<Mark, number>()
  /** Restarts the Source at the stored cursors. Returns false if the Source has ended. */
  onRestart: (() => boolean) | undefined
  #hasRestarted = false
  #shortestMs = Infinity

  constructor (private readonly targetMs: number) {}

  /** @returns whether the Source restarts. If so, all marks so far are void */
  restart (): boolean {
    if (this.onRestart?.() !== true) return false
    this.recordsOf = new WeakMap()
    return this.#hasRestarted = true
  }

  /** Whether the items before this mark must be dropped, because they will be delivered again. */
  isVoid (mark: Mark): boolean {
    return this.#hasRestarted && !this.recordsOf.has(mark)
  }

  /** Adjusts `maxRecords` to the duration of this mark's transaction. */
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

/** Keyed by the `claim` function of a DatabaseSink. */
export const transactionsOf = new WeakMap<object, Transactions>()
