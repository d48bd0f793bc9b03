/**
 * What the streams of all brokers share: a source that acknowledges messages at marks, and a sink
 * that commits marks once its messages are stored (SPEC P12, P13).
 *
 * The first connection must succeed, so that a wrong setting shows at once. After that, both retry
 * until they are stopped.
 */
import { Readable, Writable } from 'node:stream'
import { asError } from '../../engine/base/thrown.js'
import { describe, isPlainObject } from '../../engine/checks/arguments.js'
import { assertFunctions } from '../../engine/checks/options.js'
import { ConfigError, MillpondError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import type { Timer } from '../../engine/ports.js'
import type { SourcePosition } from '../../node/cache/write-arguments.js'
import { systemPorts } from '../../node/system.js'
import { callBackAfter, isTemporary, Retries, warnOnStream,
  type StreamCallback } from '../common.js'
import { jsonFields } from '../files/values.js'
import { Mark, UnalignedMark } from '../mark.js'
import type { SourceRecord } from '../streams/source.js'

export interface SourceMessage {
  /** The NATS subject, or the Kafka topic. */
  readonly subject: string
  /** The key of a Kafka message. */
  readonly key?: Uint8Array | undefined
  /** Undefined for a Kafka tombstone. */
  readonly value: Uint8Array | undefined
  /** The time that the broker has for the message, in milliseconds since 1970. */
  readonly at?: number | undefined
  /** Its source changes if the topic or stream is recreated. Plain subjects have no positions. */
  readonly position?: Required<SourcePosition>
}

/** One connection of a source. */
export interface Session {
  /** Ends or fails after `stop`. If it does so earlier, the source opens another session. */
  batches(): AsyncIterable<readonly SourceMessage[]>
  /** @returns a function that acknowledges all messages so far */
  checkpoint(): () => Promise<void>
  stop(): void
  close(): Promise<void>
}

/** The messages of a broker belong to no shard. */
const NO_SHARDS = {
  shardCursors: new Map<number, string>(),
  shards: new Set<number>(),
  resets: [],
  numbering: { least: 0, shardOf: () => 0 },
  isCaughtUp: false,
  watermarkMs: undefined,
  isIdle: false
}

/** Messages that a bridge takes from its source, or sends to its target, at a time. */
export const MAX_BRIDGE_BATCH = 1000
/** Bytes of messages in one buffer of a bridge's source, and between two of its marks. */
export const MAX_BRIDGE_BUFFER_BYTES = 16 * 1024 * 1024
/** How long a bridge holds a record back, and how often it acknowledges while its sink keeps up. */
export const BRIDGE_MARK_MS = 250

/**
 * A Readable of SourceMessages and Marks. Committing a mark acknowledges the messages before it. It
 * emits 'ready' once it has connected, and 'retry' with a RetryEvent after a later failure.
 */
export abstract class MessageSource extends Readable {
  readonly counts = { read: 0, dropped: 0, failedCommits: 0, retries: 0 }
  readonly #retries: Retries
  #running: Promise<void> | undefined
  #session: Session | undefined
  #unmarked = 0
  #unmarkedBytes = 0
  /** What was pushed since the buffer was last empty, which is at least what it holds. */
  #bufferedBytes = 0
  #markTimer: Timer | undefined
  /** Resolves when the last mark was committed, or never will be. */
  #lastMark = Promise.withResolvers<void>()
  #isLastMarkOpen = false
  #isStopped = false
  #resume: (() => void) | undefined

  constructor (private readonly name: string) {
    super({ objectMode: true, highWaterMark: MAX_BRIDGE_BATCH })
    this.#retries = new Retries(this, name)
    this.#lastMark.resolve()
  }

  protected abstract open (): Promise<Session>

  /** Stops reading, and ends the stream once all that it has emitted is acknowledged. */
  stop (): void {
    this.#isStopped = true
    this.#retries.stop()
    this.#session?.stop()
    this.#resume?.()
  }

  /** `_read` is not called again before the next push, so it cannot tell that all was read. */
  override read (size?: number): unknown {
    const item: unknown = super.read(size)
    if (this.#isFull && this.readableLength === 0) this.#resume?.()
    return item
  }

  get #isFull (): boolean {
    return this.#bufferedBytes >= MAX_BRIDGE_BUFFER_BYTES
  }

  override _read (): void {
    this.#running ??= this.#run().then(
      () => {
        if (!this.destroyed) this.push(null)
      },
      (error: unknown) => void this.destroy(asError(error))
    )
    this.#resume?.()
  }

  override _destroy (error: Error | null, destroyed: StreamCallback): void {
    this.stop()
    this.#markTimer?.cancel()
    this.#lastMark.resolve()
    callBackAfter(this.#running, () => destroyed(error))
  }

  async #run (): Promise<void> {
    let first: Session | undefined = await this.open()
    this.emit('ready')
    for (let attempt = 1;; attempt++) {
      const { read } = this.counts
      try {
        await this.#readFrom(first ?? await this.open())
      } catch (error) {
        if (this.#isStopped) return
        if (error instanceof MillpondError && !error.retryable) throw error
        if (this.counts.read > read) attempt = 1
        this.counts.retries++
        await this.#retries.backOff(error, attempt, systemPorts)
      }
      if (this.#isStopped) return
      first = undefined
    }
  }

  async #readFrom (session: Session): Promise<void> {
    this.#session = session
    try {
      if (this.#isStopped) return
      for await (const batch of session.batches()) {
        if (this.destroyed) return
        const bytes = batch.reduce((sum, { value }) => sum + (value?.length ?? 0), 0)
        this.#bufferedBytes = bytes + (this.readableLength === 0 ? 0 : this.#bufferedBytes)
        for (const message of batch) this.push(message)
        this.counts.read += batch.length
        this.#unmarked += batch.length
        // A session may hold on to its messages until they are acknowledged.
        this.#unmarkedBytes += bytes
        const { maxRecordsPerMark } = limits
        if (this.#unmarked >= maxRecordsPerMark || this.#unmarkedBytes >= MAX_BRIDGE_BUFFER_BYTES) {
          this.#mark()
        } else this.#markLater()
        const resumed = () => new Promise<void>(resolve => this.#resume = resolve)
        if (this.readableLength >= this.readableHighWaterMark && !this.#isStopped) await resumed()
        while (this.#isFull && this.readableLength > 0 && !this.#isStopped) await resumed()
      }
      if (!this.#isStopped) throw new Error(`${this.name} has lost its subscription`)
    } finally {
      if (this.#markTimer !== undefined) this.#mark()
      this.#session = undefined
      await this.#lastMark.promise
      await session.close()
    }
  }

  /**
   * Time adds a mark only once the last one is committed. Otherwise a slow sink would get a mark
   * for each small batch, which would slow it further.
   */
  #markLater (): void {
    this.#markTimer ??= systemPorts.timers.after(BRIDGE_MARK_MS, () => {
      this.#markTimer = undefined
      if (this.#isLastMarkOpen) this.#markLater()
      else this.#mark()
    })
  }

  #mark (): void {
    this.#markTimer?.cancel()
    this.#markTimer = undefined
    this.#unmarked = 0
    this.#unmarkedBytes = 0
    if (this.destroyed || this.#session === undefined) return
    const [acknowledge, done] = [this.#session.checkpoint(), Promise.withResolvers<void>()]
    this.#lastMark = done
    this.#isLastMarkOpen = true
    const failed = (error: unknown): false => {
      this.counts.failedCommits++
      warnOnStream(
        this,
        `${this.name} could not acknowledge messages that are written, so they may come again: ` +
          asError(error).message
      )
      if (this.#session !== undefined) this.#markLater()
      return false
    }
    const ended = (): void => {
      if (this.#lastMark === done) this.#isLastMarkOpen = false
      done.resolve()
    }
    const commit = () => acknowledge().then(() => true, failed).finally(ended)
    this.push(new UnalignedMark(NO_SHARDS, () => '', commit))
  }
}

/**
 * Called and awaited for a record that the target can never take. If it throws or is not set, the
 * stream fails.
 */
export type OnRefused = (error: Error, record: SourceRecord) => unknown

/** Passes a refusal to the handler. @throws if there is none */
export async function refuse (
  onRefused: OnRefused | undefined,
  record: SourceRecord,
  target: string,
  reason: string
): Promise<void> {
  const message = `${target} refuses the record ${describe(record.key)}: ${reason}`
  const error = new MillpondError('VALUE_REFUSED', message, { changed: 'no', retryable: false })
  if (onRefused === undefined) throw error
  await onRefused(error, record)
}

export interface Outgoing {
  readonly record: SourceRecord
  /** `{ key, deleted, fields, version, token }` as JSON. */
  readonly json: Buffer
}

/** One connection of a sink. */
export interface Target {
  /**
   * Resolves when the broker has stored the messages, which have distinct keys.
   * @returns those that it can never take, with the reason
   */
  send(messages: readonly Outgoing[]): Promise<Array<readonly [Outgoing, string]>>
  close(): Promise<void>
}

/** Bytes that a bridge sends at a time. Half of what a Kafka broker takes by default. */
const MAX_BRIDGE_BATCH_BYTES = 512 * 1024

/**
 * A Writable that sends the records of a Source to a broker. One batch is in flight at a time, and
 * it has each key once, so a retry cannot reorder the states of a key. It emits 'ready' once it has
 * connected, and 'retry' with a RetryEvent after a later failure.
 */
export abstract class MessageSink extends Writable {
  readonly counts = { written: 0, failed: 0, retries: 0 }
  readonly #retries: Retries
  readonly #batch = new Map<string, Outgoing>()
  #bytes = 0
  #target: Promise<Target> | undefined

  constructor (private readonly name: string, private readonly onRefused?: OnRefused) {
    super({ objectMode: true })
    assertFunctions({ onRefused })
    this.#retries = new Retries(this, name)
    Object.defineProperty(this.counts, 'retries', { get: () => this.#retries.count })
  }

  protected abstract open (): Promise<Target>

  override _construct (constructed: StreamCallback): void {
    this.#target = this.open()
    callBackAfter(this.#target.then(() => this.emit('ready')), constructed)
  }

  override _write (record: SourceRecord | Mark, _: unknown, proceed: StreamCallback): void {
    if (record instanceof Mark) {
      return callBackAfter(this.#flush().then(() => record.commit()), proceed)
    }
    const { key, deleted, fields, version, token } = record
    if (typeof key !== 'string' || !isPlainObject(fields) || record.isPartial === true) {
      const got = describe(record)
      return proceed(new ConfigError(`${this.name} takes whole records of a Source, got ${got}`))
    }
    const json = Buffer.from(
      JSON.stringify({ key, deleted, fields: jsonFields(fields), version, token })
    )
    this.#batch.set(key, { record, json })
    this.#bytes += json.length
    if (this.#batch.size < MAX_BRIDGE_BATCH && this.#bytes < MAX_BRIDGE_BATCH_BYTES) proceed()
    else callBackAfter(this.#flush(), proceed)
  }

  override _final (finish: StreamCallback): void {
    callBackAfter(this.#flush(), finish)
  }

  override _destroy (error: Error | null, destroyed: StreamCallback): void {
    this.#retries.stop()
    callBackAfter(this.#close(), () => destroyed(error))
  }

  async #close (): Promise<void> {
    await (await this.#target)?.close()
  }

  async #flush (): Promise<void> {
    const [messages, target] = [[...this.#batch.values()], await this.#target]
    this.#batch.clear()
    this.#bytes = 0
    if (messages.length === 0 || target === undefined) return
    const refused = await this.#retries.run(() => target.send(messages), systemPorts, isTemporary)
    this.counts.written += messages.length - refused.length
    for (const [{ record }, reason] of refused) {
      this.counts.failed++
      await refuse(this.onRefused, record, this.name, reason)
    }
  }
}

/**
 * Finds the items that make a batch fail, by halving it, and applies all others.
 * @param attempt applies all the items or none, and returns the reason if they are refused
 */
export async function applyOrSplit<T> (
  items: readonly T[],
  attempt: (some: readonly T[]) => Promise<string | undefined>
): Promise<Array<readonly [T, string]>> {
  const reason = items.length === 0 ? undefined : await attempt(items)
  if (reason === undefined) return []
  if (items.length === 1) return [[items[0] as T, reason]]
  const half = items.length >> 1
  return [...await applyOrSplit(items.slice(0, half), attempt),
    ...await applyOrSplit(items.slice(half), attempt)]
}
