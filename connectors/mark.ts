/**
 * A mark is a checkpoint barrier. It travels between the records of a pipeline, from a Source to
 * the last step (SPEC P1), and no connector lets a record overtake it. The last step therefore has
 * the effects of exactly the records before the mark, and can save them together with its cursors.
 * These are the aligned barriers of Carbone et al., "Lightweight Asynchronous Snapshots for
 * Distributed Dataflows" (2015).
 */
import type { Ports } from '../engine/ports.js'
import { systemPorts } from '../node/system.js'
import type { Numbering } from '../pubsub/consumer/options.js'
import { resetNoticeOf } from '../pubsub/consumer/resets.js'

export interface MarkFacts {
  /** The position of the Source in all its shards. Pass it to `restore`. */
  readonly cursor: string
  /**
   * The position in each shard that has advanced since the previous mark. Store these if several
   * Sources share a group.
   */
  readonly shardCursors: ReadonlyMap<number, string>
  /** The shards that had records since the previous mark. */
  readonly shards: ReadonlySet<number>
  /**
   * Shards that are read again from the start, beginning after the previous mark. As with `resets`
   * of a batch, their keys that are not delivered again no longer exist. `knownKeys` turns those
   * into deletes. Without it, if deletes may have been missed and the last step commits the mark
   * without reading this property, the pipeline fails with DeletesMissedError.
   */
  readonly resets: readonly number[]
  /** The shard numbering that `resets` uses, like `numbering` of a batch. */
  readonly numbering: Numbering
  /** Whether every shard of the Source has been read to its end once. */
  readonly isCaughtUp: boolean
  /**
   * The watermark: an event time, in milliseconds since 1970, that every shard has reached except
   * idle ones. It never decreases. Late records with an earlier time can still arrive.
   */
  readonly watermarkMs: number | undefined
  /** Whether no shard has had a record for `idleAfterMs`. */
  readonly isIdle: boolean
}

export class Mark implements MarkFacts {
  readonly shardCursors: MarkFacts['shardCursors']
  readonly shards: MarkFacts['shards']
  readonly numbering: Numbering
  readonly isCaughtUp: boolean
  readonly watermarkMs: number | undefined
  readonly isIdle: boolean
  readonly #resets: MarkFacts['resets']
  readonly #cursor: () => string
  readonly #commit: () => Promise<boolean>

  /**
   * Marks are created by a Source.
   * @param cursor computed on demand, because it is long if there are many shards
   */
  constructor (
    facts: Omit<MarkFacts, 'cursor'>,
    cursor: () => string,
    commit: () => Promise<boolean>
  ) {
    this.shardCursors = facts.shardCursors
    this.shards = facts.shards
    this.#resets = facts.resets
    this.numbering = facts.numbering
    this.isCaughtUp = facts.isCaughtUp
    this.watermarkMs = facts.watermarkMs
    this.isIdle = facts.isIdle
    this.#cursor = cursor
    this.#commit = commit
  }

  get resets (): MarkFacts['resets'] {
    return resetNoticeOf.get(this)?.read() ?? this.#resets
  }

  get cursor (): string {
    return this.#cursor()
  }

  /**
   * Declares all records before this mark done, and commits them for the consumer group. Millpond's
   * sinks call it, and your own last step must too. It never rejects, because a later mark makes up
   * for a failed commit.
   * @returns whether the nodes have the commit
   */
  commit (): Promise<boolean> {
    return this.#commit()
  }
}

/**
 * A mark that only acknowledges the messages of a broker. It has no cursors to save with a state,
 * so a Sink goes on with later events, and does not pause for a round trip at each mark.
 */
export class UnalignedMark extends Mark {}

/*
 * Sizes the transactions of a DatabaseSink by their duration (SPEC P7). A transaction can end only
 * at a mark, because only a mark has cursors. So the sink measures its transactions, and its Source
 * spaces the marks accordingly. `source.restore(sink.claim)` links the two.
 */

/** A small transaction says little about a much larger one. */
const MAX_GROWTH = 8
/** The initial and smallest number of records in a transaction of a database sink. */
const MIN_RECORDS_PER_TRANSACTION = 16

export class Transactions {
  /** The most records between two marks. */
  maxRecords: number = MIN_RECORDS_PER_TRANSACTION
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
    const least = tookMs > targetMs ? MIN_RECORDS_PER_TRANSACTION : this.maxRecords
    this.maxRecords = Math.max(least, fitting)
  }
}

/** Keyed by the `claim` function of a DatabaseSink. */
export const transactionsOf = new WeakMap<object, Transactions>()
