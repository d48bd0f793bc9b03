/**
 * A mark travels between the records of a pipeline, from a Source to its end (SPEC P1). No
 * connector lets a record pass it. So the end has the effects of exactly the records before it, and
 * can save them with its cursors. These are the aligned barriers of Carbone et al., "Lightweight
 * Asynchronous Snapshots for Distributed Dataflows" (2015).
 */

import type { Numbering } from '../../pubsub/consumer/options.js'
import { resetNoticeOf } from '../../pubsub/consumer/reset-notice.js'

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
