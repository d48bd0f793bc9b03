/**
 * A Readable of the changes that a consumer group is given, with marks between them (SPEC P2).
 *
 *   new --the first read--> reading <--> pushed back --stop(), or the consumer ends--> ended
 *
 *   invariants   nothing is committed but by the commit of a mark
 *                a member gives a shard up behind the commit of a mark that follows its records
 *                for a DatabaseSink, no key is given twice between two marks
 */
import { errorMonitor } from 'node:events'
import { Readable } from 'node:stream'
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { settledWithin } from '../../engine/base/settled-within.js'
import { asError } from '../../engine/base/thrown.js'
import { onAbort } from '../../engine/calls/on-abort.js'
import type { Change } from '../../engine/changes.js'
import { ClosedError, TimeoutError, UnavailableError } from '../../engine/errors.js'
import type { Timer } from '../../engine/ports.js'
import type { Cache } from '../../node/cache/cache.js'
import type { Schema } from '../../node/cache/cache-schema.js'
import type { ConsumerParts } from '../../node/cache/reading/consumer-parts.js'
import type { CheckedOptions, ConsumedBatch } from '../../pubsub/consumer/options.js'
import type { From } from '../../pubsub/cursors/from.js'
import { joinChanges } from '../../pubsub/handling/keyed-work.js'
import type { GroupMember } from '../../pubsub/member/group-member.js'
import type { Mark } from '../common/mark.js'
import { partsOfCache } from '../common/options.js'
import { Retries } from '../common/retries.js'
import type { StreamCallback } from '../common/stage.js'
import { transactionsOf, type Transactions } from '../common/transactions.js'
import { Marks } from './marks.js'
import { checkSourceOptions, type SourceOptions } from './source-options.js'
import { strayWritesEnded } from './stray-writes.js'
import { Watermark } from './watermark.js'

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
