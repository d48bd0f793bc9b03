/**
 * A Readable of the changes that a consumer group receives, with marks (checkpoint barriers)
 * between them (SPEC P2).
 *
 *   new --first read--> reading <--> backpressure --stop(), or the consumer ends--> ended
 *
 * Invariants:
 * - Cursors are committed only by committing a mark.
 * - A member releases a shard only after committing a mark that follows the shard's records.
 * - A DatabaseSink receives no key twice between two marks.
 */
import { errorMonitor } from 'node:events'
import { Readable } from 'node:stream'
import { onAbort } from '../../engine/async/call.js'
import { settledWithin } from '../../engine/async/timers.js'
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { asError } from '../../engine/base/thrown.js'
import type { Change } from '../../engine/changes.js'
import { knownOptions } from '../../engine/checks/options.js'
import { ClosedError, TimeoutError, UnavailableError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import type { Timer } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import { copyToChildren, type Topology } from '../../engine/topology/topology.js'
import type { Cache } from '../../node/cache/cache.js'
import type { ConsumerParts } from '../../node/cache/internals.js'
import type { Schema } from '../../node/cache/schema.js'
import { isRetryable } from '../../pubsub/client/request-client.js'
import { attemptCommit } from '../../pubsub/consumer/consumer.js'
import type { GroupMember } from '../../pubsub/consumer/member.js'
import { CONSUME_OPTIONS, type CheckedOptions, type ConsumedBatch,
  type ConsumeOptions } from '../../pubsub/consumer/options.js'
import { ResetNotice, resetNoticeOf } from '../../pubsub/consumer/resets.js'
import { joinChanges } from '../../pubsub/consumer/suppression.js'
import type { From } from '../../pubsub/cursors.js'
import { assertCounts, partsOfCache, Retries, type StreamCallback } from '../common.js'
import { Mark, transactionsOf, type MarkFacts, type Transactions } from '../mark.js'

/*
 * The marks of one Source: what has happened since the last one, and which are not committed yet. A
 * mark is open until its own commit or that of a later mark has finished. A mark always comes at
 * the end of a batch, because only a batch has a cursor.
 */

type EventTime = Pick<MarkFacts, 'watermarkMs' | 'isIdle'>

class Marks {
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

export interface SourceRecord extends Change {
  /**
   * The record's event time in milliseconds since 1970: the latest `at` or write time in it.
   * Undefined for a delete that comes from `knownKeys`.
   */
  readonly at: number | undefined
}

export interface SourceOptions extends Omit<ConsumeOptions, 'tellsCaughtUp'> {
  /** The longest time between a record and the next mark, in milliseconds. Default: 1,000. */
  readonly markEveryMs?: number
  /** Also sends a mark after the batch that reaches this many records. Default: 10,000. */
  readonly markEveryRecords?: number
  /** A shard counts as idle after this many milliseconds without a record. Default: 5,000. */
  readonly idleAfterMs?: number
  /** How far the watermark is held back, in milliseconds from 0 up. Default: 0. */
  readonly latenessMs?: number
  /**
   * How long to wait for all marks to be committed, which must happen before the functions of
   * `restore` and `knownKeys` are called. After that time the Source fails with TimeoutError, and
   * so does a `checkpoint`. Default: 600,000.
   */
  readonly markTimeoutMs?: number
  /**
   * Attempts for a call of the `restore` or `knownKeys` function that fails with a temporary error,
   * from 1 up. Default: no limit.
   */
  readonly attempts?: number
}

/**
 * The default time that a Source waits for the commit of a checkpoint barrier. Slow targets need
 * minutes.
 */
const MARK_TIMEOUT_MS = 600_000
/** By default, a shard without a record for this long does not hold back the watermark. */
const SHARD_QUIET_MS = 5000

/** The options of `consume` are validated by the cache. @throws TypeError, ConfigError */
function checkSourceOptions (options: SourceOptions) {
  const {
    markEveryMs = intervals.markEveryMs,
    markEveryRecords = limits.maxRecordsPerMark,
    idleAfterMs = SHARD_QUIET_MS,
    latenessMs = 0,
    markTimeoutMs = MARK_TIMEOUT_MS,
    attempts,
    ...consuming
  } = knownOptions(
    options,
    [...CONSUME_OPTIONS.filter(name => name !== 'tellsCaughtUp'), 'markEveryMs', 'markEveryRecords',
      'idleAfterMs', 'latenessMs', 'markTimeoutMs', 'attempts'],
    'Source'
  )
  const own = { markEveryMs, markEveryRecords, idleAfterMs, markTimeoutMs }
  assertCounts(own)
  assertCounts({ latenessMs }, 0)
  return { ...own, latenessMs, attempts, consuming: { ...consuming, tellsCaughtUp: true } }
}

/*
 * A destroyed stream cannot tell when the writes of later steps in its pipeline end. They have
 * surely ended once the process has nothing left to do.
 */

const waiting = new Set<() => void>()

function endAll (): void {
  for (const end of waiting) end()
}

/** Resolves before the process exits, or after `mostMs`. It does not keep the process alive. */
function strayWritesEnded (mostMs: number): Promise<void> {
  return new Promise(resolve => {
    const end = (): void => {
      clearTimeout(timer)
      waiting.delete(end)
      if (waiting.size === 0) process.off('beforeExit', endAll)
      resolve()
    }
    const timer = setTimeout(end, mostMs).unref()
    if (waiting.size === 0) process.on('beforeExit', endAll)
    waiting.add(end)
  })
}

/*
 * The event time that the shards of a Source have reached (SPEC P3). A shard that has had no record
 * for a while is idle, and does not hold the watermark back. Idle time does not count during
 * backpressure, because the shards are not polled then.
 */

export class Watermark {
  /** By shard that is not idle: its greatest event time, and when it last had a record. */
  readonly #active = new Map<number, { atMs: number, heardMs: number }>()
  #greatestMs = -Infinity
  #reachedMs = -Infinity
  #firstMs: number | undefined

  constructor (private readonly idleAfterMs: number, private readonly latenessMs: number) {}

  note (shard: number, atMs: number, nowMs: number): void {
    const known = this.#active.get(shard)
    if (known === undefined) this.#active.set(shard, { atMs, heardMs: nowMs })
    else [known.atMs, known.heardMs] = [Math.max(known.atMs, atMs), nowMs]
    this.#greatestMs = Math.max(this.#greatestMs, atMs)
    this.#firstMs ??= nowMs
  }

  /**
   * Moves the state of parent shards to their children. A parent gets no more records, and would
   * hold the watermark back until it is idle.
   */
  follow (topology: Topology): void {
    copyToChildren(topology, this.#active, (a, b) => ({
      atMs: Math.min(a.atMs, b.atMs),
      heardMs: Math.max(a.heardMs, b.heardMs)
    }))
    // Copy the entries, because siblings share their parent's object and `note` changes it in
    // place.
    for (const [shard, known] of this.#active) this.#active.set(shard, { ...known })
  }

  /**
   * @param isCaughtUp whether every shard has been read. If not, the watermark first advances after
   *   `idleAfterMs`
   */
  at (nowMs: number, isCaughtUp: boolean): { watermarkMs: number | undefined, isIdle: boolean } {
    let leastMs = this.#greatestMs
    for (const [shard, { atMs, heardMs }] of this.#active) {
      if (nowMs - heardMs >= this.idleAfterMs) this.#active.delete(shard)
      else leastMs = Math.min(leastMs, atMs)
    }
    if (isCaughtUp || nowMs - (this.#firstMs ?? nowMs) >= this.idleAfterMs) {
      this.#reachedMs = Math.max(this.#reachedMs, leastMs - this.latenessMs)
    }
    const watermarkMs = this.#reachedMs === -Infinity ? undefined : this.#reachedMs
    return { watermarkMs, isIdle: this.#active.size === 0 }
  }
}

export type SourceCounts = Readonly<
  Record<'read' | 'marks' | 'openMarks' | 'failedCommits' | 'retries', number>
>

const STALLED =
  'the source cannot read pending changes, because nodes are down or its consumer group is ' +
  'paused'

/**
 * A Readable of a cache's changes, as SourceRecords and Marks. The last step of the pipeline must
 * commit each mark. The stream fails with ClosedError if its node or client closes first, so call
 * `stop` and await the pipeline before you close.
 */
export class Source<S extends Schema = Schema> extends Readable {
  readonly #parts: ConsumerParts
  readonly #options: ReturnType<typeof checkSourceOptions>
  readonly #marks = new Marks(error => this.#fail(error))
  readonly #watermark: Watermark
  readonly #retries: Retries
  /** Set if a DatabaseSink is the end of the pipeline. */
  #transactions: Transactions | undefined
  /** For that sink: the latest change of each key, until the next mark. */
  readonly #held = new Map<string, Change>()
  #consuming: CheckedOptions
  #batches: AsyncGenerator<ConsumedBatch, void, undefined> | undefined
  #member: GroupMember | undefined
  /**
   * Resolves when the writes of a failed pipeline have ended. Their keys are then redelivered, as
   * for any late work.
   */
  #strayWrites: Promise<void> | undefined
  #tick: Timer | undefined
  #stopListening: (() => void) | undefined
  /** The last checkpoint. Checkpoints finish in order. */
  #checkpoint: Promise<void> | undefined
  #read = 0
  /** The number of the first shard, in the numbering of the last batch. */
  #firstShard = 0
  #isStopped = false
  #hasEnded = false
  /** Called when the reader wants more. */
  #resume: (() => void) | undefined
  /** The total time spent under backpressure, and the start of the current pause. */
  #pausedMs = 0
  #pausedSinceMs: number | undefined

  /**
   * @throws the errors that `consume` throws at once. The stream fails with the errors of its loop
   */
  constructor (cache: Cache<S>, options: SourceOptions) {
    super({ objectMode: true })
    this.#parts = partsOfCache(cache, 'a Source')
    this.#options = checkSourceOptions(options)
    this.#consuming = this.#parts.check(this.#options.consuming)
    this.#retries = new Retries(this, `a Source of cache ${cache.name}`, this.#options.attempts)
    this.#watermark = new Watermark(this.#options.idleAfterMs, this.#options.latenessMs)
  }

  get counts (): SourceCounts {
    const { made: marks, open: openMarks, failedCommits } = this.#marks
    return { read: this.#read, marks, openMarks, failedCommits, retries: this.#retries.count }
  }

  /**
   * Starts after saved marks, which may come from several Sources. In each shard the most advanced
   * one counts. Call it before the first read.
   * @param cursors as in `from` of `consume`, or `[]` if no mark is saved yet. Pass a function if
   *   several Sources share the group
   * @throws TypeError, ConfigError
   */
  restore (cursors: Exclude<From, Date | number | 'earliest' | 'latest'>): this {
    if (this.#batches !== undefined) {
      throw new TypeError('restore must be called before the first read')
    }
    this.#consuming = this.#parts.check({ ...this.#options.consuming, from: cursors })
    this.#transactions = typeof cursors === 'function' ? transactionsOf.get(cursors) : undefined
    if (this.#transactions !== undefined) {
      this.#transactions.ports = this.#parts.ports
      this.#transactions.closing = this.#parts.closing
      this.#transactions.onRestart = () => this.#restart()
      this.#transactions.onFailed = () => this.#giveUp()
    }
    return this
  }

  /**
   * Sends a mark now. Do not await it in the loop that has to receive that mark.
   * @returns the mark once it is committed, or undefined if nothing was read yet
   * @throws rejects with the errors of a batch's `commit`; with TimeoutError after `markTimeoutMs`;
   *   with ClosedError if the Source has ended, or is destroyed before the commit
   */
  async checkpoint (): Promise<Mark | undefined> {
    await Promise.resolve() // a 'data' listener may call this in the middle of a batch
    if (this.#hasEnded || this.destroyed) throw new ClosedError('the source')
    const mark = this.#mark()
    const { made } = this.#marks
    await (this.#checkpoint = this.#withMarkTimeout(this.#marks.allDone()))
    if (this.#marks.committed < made) throw this.#marks.lastFailure ?? new ClosedError('the source')
    return mark
  }

  /** Stops reading, and ends the stream after a final mark, so that the pipeline ends cleanly. */
  stop (): void {
    this.#isStopped = true
    this.#retries.stop()
    this.#batches?.return().catch((error: unknown) => this.#fail(error))
    this.#resume?.()
  }

  /** A pipeline that fails does not destroy a Source that has ended, so this listens for it. */
  override pipe<T extends NodeJS.WritableStream> (destination: T, options?: { end?: boolean }): T {
    destination.once(errorMonitor, () => {
      if (this.readableEnded) this.#giveUp()
    })
    return super.pipe(destination, options)
  }

  override _read (): void {
    if (this.#batches === undefined) this.#run().catch((error: unknown) => this.#fail(error))
    this.#resume?.()
  }

  override _destroy (error: Error | null, destroyed: StreamCallback): void {
    this.#tick?.cancel()
    this.#stopListening?.()
    this.stop()
    if (!this.readableEnded) this.#giveUp()
    // If a stream closes after pushing its end, a pipeline sees no failure and keeps waiting. So
    // report an error.
    const isCutShort = this.#hasEnded && !this.readableEnded && this.listenerCount('error') > 0
    destroyed(error ?? (isCutShort ? new ClosedError('the source') : null))
  }

  /** Restarts for a DatabaseSink that has lost shards. @returns whether it restarted */
  #restart (): boolean {
    if (this.#isStopped || this.#hasEnded || this.destroyed) return false
    this.#mark() // the sink drops everything before this mark
    this.#marks.restart()
    const earlier = this.#batches
    this.#batches = this.#parts.consume(this.#hooked(this.#consuming))
    earlier?.return().catch((error: unknown) => this.#fail(error))
    return true
  }

  /** The pipeline has failed or was aborted. A write of its last step may still be in flight. */
  #giveUp (): void {
    if (this.#member?.isAtWork() === true) {
      this.#strayWrites ??= strayWritesEnded(this.#member.handOverMs)
    }
    this.#member?.quit()
    this.#marks.giveUp()
  }

  #fail (error: unknown): void {
    this.destroy(asError(error))
  }

  async #run (): Promise<void> {
    let batches = this.#batches = this.#parts.consume(this.#hooked(this.#consuming))
    // Ending without an error would make a job believe that it has read everything.
    const closed = (): void => this.#fail(new ClosedError('the node or client of the source'))
    if (this.#parts.closing.aborted) return closed()
    this.#stopListening = onAbort(this.#parts.closing, closed)
    if (this.#isStopped) await batches.return()
    if (!this.destroyed) this.#tickLater()
    for (;; batches = this.#batches) {
      for await (const batch of batches) {
        if (this.destroyed) return
        if (batches !== this.#batches) break
        if (!this.#emitBatch(batch) && !this.#isStopped) await this.#waitForReader()
      }
      if (batches === this.#batches) break
    }
    this.#tick?.cancel()
    this.#markIfChanged()
    this.#hasEnded = true
    // A pipeline that fails destroys only the streams that have not ended.
    await this.#checkpoint?.catch(() => {})
    // A pipeline would wait for the end of a stream that was destroyed, and never close.
    if (!this.destroyed) this.push(null)
  }

  /**
   * Adds the Source's hooks to the options. The program's functions read what it has stored, so
   * they are called only after everything emitted so far is committed.
   */
  #hooked ({ from, knownKeys, ...options }: CheckedOptions): CheckedOptions {
    const afterDrain =
      <T>(call: (shards: readonly number[]) => T) =>
      async (shards: readonly number[]): Promise<Awaited<T>> => {
        await this.#withMarkTimeout(this.#drained())
        if (this.destroyed) throw new ClosedError('the source')
        return await this.#retries.run(() => call(shards), this.#parts.ports)
      }
    return {
      ...options,
      from: from.kind === 'own' ? { ...from, textsOf: afterDrain(from.textsOf) } : from,
      ...knownKeys && { knownKeys: afterDrain(knownKeys) },
      maxRecords: () => this.#maxRecords,
      onStalled: () => this.#fail(new UnavailableError(STALLED)),
      onMember: member => {
        this.#member = member
        member.finishing = () => this.#drained().then(() => this.#strayWrites)
      }
    }
  }

  async #withMarkTimeout (commit: Promise<void>): Promise<void> {
    const { markTimeoutMs } = this.#options
    if (await settledWithin(commit, this.#parts.ports.timers, markTimeoutMs)) return
    const what = 'waiting for a mark to be committed (the last step of the pipeline must call ' +
      'mark.commit())'
    throw new TimeoutError(what, markTimeoutMs, { changed: 'no', retryable: false })
  }

  #drained (): Promise<void> {
    this.#markIfChanged()
    return this.#marks.allDone()
  }

  /** @returns whether the reader wants more */
  #emitBatch (batch: ConsumedBatch): boolean {
    const isTooMuch = this.#marks.records + batch.changes.length > this.#maxRecords
    if (batch.resets.length > 0 || (isTooMuch && this.#marks.records > 0)) this.#markIfChanged()
    const { least: firstShard } = batch.numbering
    if (firstShard !== this.#firstShard) this.#watermark.follow(this.#parts.readers.router.topology)
    this.#firstShard = firstShard
    const nowMs = this.#readingMs
    for (const change of batch.changes) {
      const at = eventTimeOf(change)
      if (at !== undefined) this.#watermark.note(change.shard, at, nowMs)
      if (this.#transactions === undefined) this.push(Object.assign(change, { at }))
      else this.#hold(change)
    }
    this.#read += batch.changes.length
    this.#marks.note(batch)
    const most = Math.min(this.#options.markEveryRecords, this.#maxRecords)
    if (this.#marks.records >= most) this.#mark()
    return this.readableLength < this.readableHighWaterMark
  }

  get #maxRecords (): number {
    return this.#transactions?.maxRecords ?? Infinity
  }

  #hold (change: Change): void {
    const { maxTracesPerRecord } = this.#parts.readers.limits
    const earlier = this.#held.get(change.key)
    this.#held.delete(change.key) // the record moves to the place of its latest change
    this.#held.set(change.key, earlier ? joinChanges(earlier, change, maxTracesPerRecord) : change)
  }

  async #waitForReader (): Promise<void> {
    const { clock } = this.#parts.ports
    const sinceMs = this.#pausedSinceMs = clock.monotonicMs()
    await new Promise<void>(resolve => this.#resume = resolve)
    this.#pausedMs += clock.monotonicMs() - sinceMs
    this.#resume = this.#pausedSinceMs = undefined
  }

  get #readingMs (): number {
    return (this.#pausedSinceMs ?? this.#parts.ports.clock.monotonicMs()) - this.#pausedMs
  }

  #tickLater (): void {
    this.#tick = this.#parts.ports.timers.after(this.#options.markEveryMs, () => {
      this.#tickLater()
      this.#markIfChanged()
    })
  }

  #markIfChanged (): void {
    const time = this.#watermark.at(this.#readingMs, this.#marks.isCaughtUp)
    if (this.#marks.hasChanges(time)) this.#mark(time)
  }

  #mark (time = this.#watermark.at(this.#readingMs, this.#marks.isCaughtUp)): Mark | undefined {
    const mark = this.#hasEnded || this.destroyed ? undefined : this.#marks.make(time)
    if (mark === undefined) return undefined
    const changes = [...this.#held.values()]
    this.#held.clear()
    this.#transactions?.recordsOf.set(mark, changes.length)
    for (const change of changes) this.push(Object.assign(change, { at: eventTimeOf(change) }))
    this.push(mark)
    return mark
  }
}

function eventTimeOf ({ version }: Change): number | undefined {
  return version === 0 ? undefined : version / VERSION_UNITS_PER_MS
}
