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
  /** Their keys are delivered again once they have ended, as for any late work. */
  #strayWrites: Promise<void> | undefined
  #tick: Timer | undefined
  #stopListening: (() => void) | undefined
  /** The last one. They end in their order. */
  #checkpoint: Promise<void> | undefined
  #read = 0
  /** The first shard by the numbers of the last batch. */
  #least = 0
  #isStopped = false
  #hasEnded = false
  /** Is called when the reader wants more. */
  #resume: (() => void) | undefined
  /** The time for which it was pushed back, and since when it is. */
  #stoodMs = 0
  #standsSinceMs: number | undefined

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
    await Promise.resolve() // a listener of 'data' calls it in the middle of a batch
    if (this.#hasEnded || this.destroyed) throw new ClosedError('the source')
    const mark = this.#mark()
    const { made } = this.#marks
    await (this.#checkpoint = this.#inTime(this.#marks.allDone()))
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
    // A pipeline takes the close of a stream that has pushed its end for no failure, and waits.
    const isCutShort = this.#hasEnded && !this.readableEnded && this.listenerCount('error') > 0
    destroyed(error ?? (isCutShort ? new ClosedError('the source') : null))
  }

  /** For a DatabaseSink that has lost shards. @returns whether it does */
  #restart (): boolean {
    if (this.#isStopped || this.#hasEnded || this.destroyed) return false
    this.#mark() // the sink drops all that is before it
    this.#marks.restart()
    const earlier = this.#batches
    this.#batches = this.#parts.consume(this.#hooked(this.#consuming))
    earlier?.return().catch((error: unknown) => this.#fail(error))
    return true
  }

  /** The pipeline has failed, or was aborted. A write of its end may still be under way. */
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
    // An end without an error would tell a job that it has read all.
    const closed = (): void => this.#fail(new ClosedError('the node or client of the source'))
    if (this.#parts.closing.aborted) return closed()
    this.#stopListening = onAbort(this.#parts.closing, closed)
    if (this.#isStopped) await batches.return()
    if (!this.destroyed) this.#tickLater()
    for (;; batches = this.#batches) {
      for await (const batch of batches) {
        if (this.destroyed) return
        if (batches !== this.#batches) break
        if (!this.#give(batch) && !this.#isStopped) await this.#pushedBack()
      }
      if (batches === this.#batches) break
    }
    this.#tick?.cancel()
    this.#markNews()
    this.#hasEnded = true
    // A pipeline that fails destroys only the streams that have not ended.
    await this.#checkpoint?.catch(() => {})
    // A pipeline would wait for the end of a stream that was destroyed, and never close.
    if (!this.destroyed) this.push(null)
  }

  /** The program's functions read what it has stored, so all that was given out has to be there. */
  #hooked ({ from, knownKeys, ...options }: CheckedOptions): CheckedOptions {
    const behindAll =
      <T>(call: (shards: readonly number[]) => T) =>
      async (shards: readonly number[]): Promise<Awaited<T>> => {
        await this.#inTime(this.#drained())
        if (this.destroyed) throw new ClosedError('the source')
        return await this.#retries.run(() => call(shards), this.#parts.ports)
      }
    return {
      ...options,
      from: from.kind === 'own' ? { ...from, textsOf: behindAll(from.textsOf) } : from,
      ...knownKeys && { knownKeys: behindAll(knownKeys) },
      maxRecords: () => this.#maxRecords,
      onStalled: () => this.#fail(new UnavailableError(STALLED)),
      onMember: member => {
        this.#member = member
        member.finishing = () => this.#drained().then(() => this.#strayWrites)
      }
    }
  }

  async #inTime (commit: Promise<void>): Promise<void> {
    const { markTimeoutMs } = this.#options
    if (await settledWithin(commit, this.#parts.ports.timers, markTimeoutMs)) return
    const what = 'waiting for a mark to be committed (the last step of the pipeline must call ' +
      'mark.commit())'
    throw new TimeoutError(what, markTimeoutMs, { changed: 'no', retryable: false })
  }

  #drained (): Promise<void> {
    this.#markNews()
    return this.#marks.allDone()
  }

  /** @returns whether the reader wants more */
  #give (batch: ConsumedBatch): boolean {
    const isTooMuch = this.#marks.records + batch.changes.length > this.#maxRecords
    if (batch.resets.length > 0 || (isTooMuch && this.#marks.records > 0)) this.#markNews()
    const { least } = batch.numbering
    if (least !== this.#least) this.#watermark.follow(this.#parts.readers.router.topology)
    this.#least = least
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

  async #pushedBack (): Promise<void> {
    const { clock } = this.#parts.ports
    const sinceMs = this.#standsSinceMs = clock.monotonicMs()
    await new Promise<void>(resolve => this.#resume = resolve)
    this.#stoodMs += clock.monotonicMs() - sinceMs
    this.#resume = this.#standsSinceMs = undefined
  }

  get #readingMs (): number {
    return (this.#standsSinceMs ?? this.#parts.ports.clock.monotonicMs()) - this.#stoodMs
  }

  #tickLater (): void {
    this.#tick = this.#parts.ports.timers.after(this.#options.markEveryMs, () => {
      this.#tickLater()
      this.#markNews()
    })
  }

  #markNews (): void {
    const time = this.#watermark.at(this.#readingMs, this.#marks.isCaughtUp)
    if (this.#marks.hasNews(time)) this.#mark(time)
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
