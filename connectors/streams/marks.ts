/**
 * The marks of one Source: what has happened since the last one, and which are not committed yet.
 *
 *   a mark   open --commit() of it or of a later one has ended--> done
 *
 *   invariants   a mark stands at the end of a batch, because only a batch has a cursor
 */
import { asError } from '../../engine/base/thrown.js'
import { commitKept } from '../../pubsub/consumer/commit-batch.js'
import type { ConsumedBatch } from '../../pubsub/consumer/options.js'
import { ResetNotice, resetNoticeOf } from '../../pubsub/consumer/reset-notice.js'
import { mayBeAnswered } from '../../pubsub/requests/ask/request-client.js'
import { Mark, type MarkFacts } from '../common/mark.js'

type EventTime = Pick<MarkFacts, 'watermarkMs' | 'isIdle'>

export class Marks {
  made = 0
  /** The number of the last mark that the nodes have. */
  committed = 0
  failedCommits = 0
  lastFailure: Error | undefined
  /** Since the last mark. */
  records = 0
  #done = 0
  #batch: ConsumedBatch | undefined
  #last: Mark | undefined
  #isOwed = false
  #shardCursors = new Map<number, string>()
  #shards = new Set<number>()
  #notice: ResetNotice | undefined
  /** By the number of their mark, until a commit covers it. */
  readonly #openNotices = new Map<number, ResetNotice>()
  /** Of the batch that has named them. */
  #numbering: ConsumedBatch['numbering'] | undefined
  /** Each with the number of the mark that it waits for. */
  readonly #waits = new Map<() => void, number>()

  /** @param onError is told of a commit that no later one can make up for */
  constructor (private readonly onError: (error: unknown) => void) {}

  get open (): number {
    return this.made - this.#done
  }

  get isCaughtUp (): boolean {
    return this.#batch?.isCaughtUp === true
  }

  /** Its records were given out. */
  note (batch: ConsumedBatch): void {
    this.#batch = batch
    this.#isOwed = true
    const notice = resetNoticeOf.get(batch)
    if (notice !== undefined) {
      // The mark takes over the duty to see that the program handles these resets.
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

  /** Whether a mark would tell something new. */
  hasNews ({ watermarkMs, isIdle }: EventTime): boolean {
    const last = this.#last
    return this.#isOwed || watermarkMs !== last?.watermarkMs || isIdle !== last?.isIdle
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
    this.#isOwed = false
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

  /** No further mark is going to be committed. */
  giveUp (): void {
    this.#doneUpTo(this.made)
  }

  /** The consumer begins again. Nothing of its batches so far is marked or committed any more. */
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
      await commitKept(batch)
      this.committed = Math.max(this.committed, number)
      this.lastFailure = undefined
      return true
    } catch (error) {
      this.failedCommits++
      this.lastFailure = asError(error)
      this.#isOwed = true
      if (!mayBeAnswered(error)) this.onError(error)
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
