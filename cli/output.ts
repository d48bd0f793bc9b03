/**
 * Results on standard output, as NDJSON, text or tables.
 *
 * Lines are collected into chunks, and each chunk waits until the stream has accepted the previous
 * one, so the reader sets the pace. A reader that closes the pipe early, as in `millpond dump |
 * head`, ends the output without an error.
 */
import type { Writable } from 'node:stream'
import { OutputError } from '../connectors/files/io.js'
import { jsonFields } from '../connectors/files/values.js'
import { errorCodeOf } from '../engine/base/thrown.js'
import type { CacheRecord } from '../node/cache/schema.js'
import type { WatchedBatch } from '../pubsub/consumer/watch.js'

const CHUNK_CHARS = 64 * 1024

/** The error codes of writes to a stream whose reader has exited. */
const READER_GONE = new Set(['EPIPE', 'ECONNRESET', 'ERR_STREAM_DESTROYED',
  'ERR_STREAM_WRITE_AFTER_END'])

const abandoned = new WeakSet<Writable>()

/** Waits until a stream has taken all that was written to it, unless it was abandoned. */
export async function drained (stream: Writable): Promise<void> {
  stream.on('error', () => {}) // the reader has exited, so the error cannot be reported
  if (!abandoned.has(stream)) await new Promise(resolve => stream.write('', resolve))
}

export class LineWriter {
  readonly #stream: Writable
  #pending: string[] = []
  #pendingChars = 0
  #isOpen = true
  /** The first error of the stream, until a call has thrown it. */
  #failure: Error | undefined
  #stopWaiting: (() => void) | undefined

  constructor (stream: Writable = process.stdout) {
    this.#stream = stream
    // A failed write also emits this event, which without a listener would crash the process. A
    // destroyed stream in a pipeline never calls back for its pending write.
    stream.on('error', error => this.#close(error))
    stream.on('close', () => this.#close())
  }

  /** Whether the stream still has a reader. */
  get isOpen (): boolean {
    return this.#isOpen
  }

  /**
   * Adds a value as one line of JSON. Lines are written once a chunk is full, or on `flush`.
   * @returns false if the reader has exited
   * @throws OutputError if the stream fails in any other way
   */
  async write (value: unknown): Promise<boolean> {
    return await this.writeText(`${JSON.stringify(value)}\n`)
  }

  /** Like `write`, for raw text that includes its own line ends. */
  async writeText (text: string): Promise<boolean> {
    this.#pending.push(text)
    this.#pendingChars += text.length
    return this.#pendingChars < CHUNK_CHARS ? this.#checkOpen() : this.flush()
  }

  /**
   * Writes all pending text, and waits until the stream has accepted it. Call it before a pause and
   * at the end. It returns and throws like `write`.
   */
  async flush (): Promise<boolean> {
    const text = this.#pending.join('')
    this.#pending = []
    this.#pendingChars = 0
    if (text === '' || !this.#isOpen) return this.#checkOpen()
    await new Promise<void>(resolve => {
      this.#stopWaiting = resolve
      this.#stream.write(text, error => error ? this.#close(error) : resolve())
    })
    return this.#checkOpen()
  }

  /** Stops waiting for the reader, as if it had exited. The last line may be cut off. */
  abandon (): void {
    abandoned.add(this.#stream)
    this.#close()
  }

  #close (error?: Error): void {
    if (this.#isOpen && !READER_GONE.has(errorCodeOf(error))) this.#failure = error
    this.#isOpen = false
    this.#stopWaiting?.()
  }

  /** @throws OutputError, once */
  #checkOpen (): boolean {
    const error = this.#failure
    if (error === undefined) return this.#isOpen
    this.#failure = undefined
    throw new OutputError(`writing the output failed: ${error.message}`, error)
  }
}

/**
 * Writes each value as a line and stops asking for more when the reader has gone.
 * @returns how many were handed to the stream
 */
export async function writeNdjson (
  values: AsyncIterable<unknown> | Iterable<unknown>,
  stream?: Writable
): Promise<number> {
  const lines = new LineWriter(stream)
  let count = 0
  for await (const value of values) {
    if (!await lines.write(value)) return count
    count++
  }
  await lines.flush()
  return count
}

/** Writes text for people. @throws OutputError */
export async function writeText (text: string): Promise<void> {
  const lines = new LineWriter()
  await lines.writeText(text)
  await lines.flush()
}

/** Sorts by key in the order of the keys' UTF-8 bytes, in place. */
export function sortByKey<T extends { readonly key: string }> (records: T[]): T[] {
  return records.sort((a, b) => compareKeys(a.key, b.key))
}

/**
 * The order of two keys' UTF-8 bytes, which is that of their code points. A plain `<` compares
 * UTF-16 units, where the surrogates of characters above U+FFFF come before U+E000 to U+FFFF.
 */
export function compareKeys (a: string, b: string): number {
  const shared = Math.min(a.length, b.length)
  for (let i = 0; i < shared; i++) {
    const unitA = a.charCodeAt(i)
    const unitB = b.charCodeAt(i)
    if (unitA !== unitB) return rank(unitA) - rank(unitB)
  }
  return a.length - b.length
}

/** Ranks surrogates after all other code units, and otherwise keeps the order. */
function rank (unit: number): number {
  return unit >= 0xd800 && unit <= 0xdfff ? unit + 0x10000 : unit
}

/** Tables for people, with text aligned left and numbers aligned right. */
export function table (header: readonly string[], given: ReadonlyArray<readonly string[]>): string {
  // A consumer group can have any name, and control characters must not reach the terminal.
  const rows = given.map(row => row.map(cell => cell.replaceAll(/\p{Cc}/gu, '\uFFFD')))
  const isNumber = header.map((_, column) =>
    rows.length > 0 && rows.every(row => /^[\d.,]*$/.test(row[column] ?? ''))
  )
  const widths = header.map((name, column) =>
    Math.max(name.length, ...rows.map(row => row[column]?.length ?? 0))
  )
  return [header, ...rows].map(row =>
    `${
      row.map((cell, column) =>
        isNumber[column] === true
          ? cell.padStart(widths[column] ?? 0)
          : cell.padEnd(widths[column] ?? 0)
      ).join('  ').trimEnd()
    }\n`
  ).join('')
}

/* The line formats of records and changes, shared by all commands that print them. */

export function lineOfRecord ({ key, fields, version }: CacheRecord): object {
  return { key, fields: jsonFields(fields), version }
}

/**
 * A reset is printed before the changes of its shard. Keys of that shard that do not appear again
 * are gone.
 * @returns false if the reader of standard output has exited
 */
export async function printChanges (batch: WatchedBatch, lines: LineWriter): Promise<boolean> {
  for (const shard of batch.resets) {
    if (!await lines.write({ reset: true, shard })) return false
  }
  for (const { key, deleted, fields, changed, version, shard, token } of batch.changes) {
    const line = { key, deleted, fields: jsonFields(fields), changed, version, shard, token }
    if (!await lines.write(line)) return false
  }
  return await lines.flush()
}
