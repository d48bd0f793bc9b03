/**
 * The marks of one Source: what has happened since the last one, and which are not committed yet. A
 * mark is open until its own commit or that of a later mark has finished. A mark always comes at
 * the end of a batch, because only a batch has a cursor.
 */
import { asError } from '../../engine/base/thrown.js'
import { attemptCommit } from '../../pubsub/consumer/commit-batch.js'
import type { ConsumedBatch } from '../../pubsub/consumer/options.js'
import { ResetNotice, resetNoticeOf } from '../../pubsub/consumer/reset-notice.js'
import { isRetryable } from '../../pubsub/requests/ask/request-client.js'
import { Mark, type MarkFacts } from '../common/mark.js'

type EventTime = Pick<MarkFacts, 'watermarkMs' | 'isIdle'>

export class Marks {
  made = 0
  /** The number of the last mark whose commit succeeded. */
  committed = 0
  failedCommits = 0
  lastFailure: Error | undefined
  /** The records since the last mark. */
  records = 0
  #done = 0
  #batch: ConsumedBatch | undefined
  #last: Mark | undefined
  #needsMark = false
  #shardCursors = new Map<number, string>()
  #shards = new Set<number>()
  #notice: ResetNotice | undefined
  /** By the number of their mark, until a commit covers it. */
  readonly #openNotices = new Map<number, ResetNotice>()
  /** The shard numbering of the batch that reported the resets. */
  #numbering: ConsumedBatch['numbering'] | undefined
  /** Each with the number of the mark that it waits for. */
  readonly #waits = new Map<() => void, number>()

  /** @param onError receives a commit failure that no later commit can make up for */
  constructor (private readonly onError: (error: unknown) => void) {}

  get open (): number {
    return this.made - this.#done
  }

  get isCaughtUp (): boolean {
    return this.#batch?.isCaughtUp === true
  }

  /** Call it after the records of a batch were emitted. */
  note (batch: ConsumedBatch): void {
    this.#batch = batch
    this.#needsMark = true
    const notice = resetNoticeOf.get(batch)
    if (notice !== undefined) {
      // The mark takes over the check that the program handles these resets.
      const { shards = [], missed = [] } = this.#notice ?? {}
      this.#notice = new ResetNotice(
        notice.consumerGroup,
        shards.concat(notice.read()),
        missed.concat(notice.missed)
      )
      this.#numbering = batch.numbering
    }
    this.records += batch.changes.length
    for (const { shard } of batch.changes) this.#shards.add(shard)
    for (const [shard, cursor] of batch.shardCursors) this.#shardCursors.set(shard, cursor)
  }

  /** Whether a new mark would differ from the last one. */
  hasChanges ({ watermarkMs, isIdle }: EventTime): boolean {
    const last = this.#last
    return this.#needsMark || watermarkMs !== last?.watermarkMs || isIdle !== last?.isIdle
  }

  /** @returns undefined before the first batch */
  make (time: EventTime): Mark | undefined {
    const [batch, shardCursors, shards] = [this.#batch, this.#shardCursors, this.#shards]
    if (batch === undefined) return undefined
    const [number, notice] = [++this.made, this.#notice]
    const facts = {
      ...time,
      isCaughtUp: batch.isCaughtUp,
      shardCursors,
      shards,
      resets: notice?.shards ?? [],
      numbering: this.#numbering ?? batch.numbering
    }
    this.#numbering = undefined
    this.#notice = undefined
    this.#shardCursors = new Map()
    this.#shards = new Set()
    this.#needsMark = false
    this.records = 0
    let commit: Promise<boolean> | undefined
    const commitOnce = (): Promise<boolean> => commit ??= this.#commit(batch, number)
    const mark = this.#last = new Mark(facts, () => batch.cursor, commitOnce)
    if (notice !== undefined) {
      resetNoticeOf.set(mark, notice)
      this.#openNotices.set(number, notice)
    }
    return mark
  }

  /** Resolves once all marks so far are done. */
  allDone (): Promise<void> {
    return new Promise(resolve => this.open === 0 ? resolve() : this.#waits.set(resolve, this.made))
  }

  /** Call it if none of the open marks will be committed. */
  giveUp (): void {
    this.#doneUpTo(this.made)
  }

  /** Call it when the consumer restarts. Its earlier batches are no longer marked or committed. */
  restart (): void {
    this.#batch = undefined
    this.#openNotices.clear()
    this.giveUp()
  }

  async #commit (batch: ConsumedBatch, number: number): Promise<boolean> {
    try {
      for (const [of, notice] of this.#openNotices) {
        if (of > number) break
        notice.assertHandled()
        this.#openNotices.delete(of)
      }
      await attemptCommit(batch)
      this.committed = Math.max(this.committed, number)
      this.lastFailure = undefined
      return true
    } catch (error) {
      this.failedCommits++
      this.lastFailure = asError(error)
      this.#needsMark = true
      if (!isRetryable(error)) this.onError(error)
      return false
    } finally {
      this.#doneUpTo(number)
    }
  }

  #doneUpTo (number: number): void {
    this.#done = Math.max(this.#done, number)
    for (const [resolve, awaited] of this.#waits) {
      if (awaited <= this.#done && this.#waits.delete(resolve)) resolve()
    }
  }
}
