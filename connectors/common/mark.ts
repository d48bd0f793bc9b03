/**
 * A mark travels between the records of a pipeline, from a Source to its end (SPEC P1, ADR 65). No
 * connector lets a record pass it. So the end has the effects of exactly the records before it, and
 * can save them with its cursors. These are the aligned barriers of Carbone et al., "Lightweight
 * Asynchronous Snapshots for Distributed Dataflows" (2015).
 */

import type { Numbering } from '../../pubsub/consumer/options.js'
import { resetNoticeOf } from '../../pubsub/consumer/reset-notice.js'

export interface MarkFacts {
  /** The position in all shards of its Source, for `restore`. */
  readonly cursor: string
  /** The same for each shard that has moved since the mark before. Members store these. */
  readonly shardCursors: ReadonlyMap<number, string>
  /** The shards that had records since the mark before. */
  readonly shards: ReadonlySet<number>
  /**
   * Shards that are read anew, from the record behind the mark before on. As for `resets` of a
   * batch, their keys that do not come again are gone. `knownKeys` makes deletes of them. Without
   * it, the pipeline fails with DeletesMissedError if deletes may have been missed and its end
   * commits the mark without reading this property.
   */
  readonly resets: readonly number[]
  /** As that of a batch: the numbers by which `resets` goes. */
  readonly numbering: Numbering
  /** Whether each shard of its Source has been read to its end once. */
  readonly isCaughtUp: boolean
  /**
   * An event time, in milliseconds since 1970, that each shard has reached which is not idle. It
   * never goes back. Records with an earlier time can still come: they are late.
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

  /** A Source makes marks. @param cursor is long where there are many shards, so it comes late */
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
   * Says that all records before it are done, and commits them for the group. The sinks of Millpond
   * call it; an end of your own has to. It never rejects: a later mark makes up for a failure.
   * @returns whether the nodes have the commit
   */
  commit (): Promise<boolean> {
    return this.#commit()
  }
}
