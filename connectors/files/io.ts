/**
 * Reads a file or standard input as bytes or lines, and defines the errors of file input and
 * output.
 *
 * gzip is recognized by its first two bytes, so it also works for a pipe and for a file without
 * `.gz`. A file that is named `.gz` and is not gzip is rejected. Reading is pull-based: at most one
 * chunk is read ahead, and leaving the loop closes the file.
 */
import { createReadStream } from 'node:fs'
import { Readable } from 'node:stream'
import { createGunzip, type Gunzip } from 'node:zlib'
import { asError, errorCodeOf, messageOf } from '../../engine/base/thrown.js'
import { ConfigError, MillpondError } from '../../engine/errors.js'

const CHUNK_BYTES = 64 * 1024
const GZIP_MAGIC = Buffer.from([0x1f, 0x8b])

/** The input broke off or is damaged. Rows before that point were handed out already. */
export class InputError extends MillpondError {
  constructor (message: string, cause?: unknown) {
    super('INPUT_UNREADABLE', message, { changed: 'maybe', retryable: false, cause })
  }
}

/** The name of an input in messages. */
export function inputName (file: string): string {
  return file === '-' ? 'standard input' : file
}

/**
 * @param file a path, or '-' for standard input
 * @param onBytes receives the number of bytes read so far, before decompression
 * @throws ConfigError if the file cannot be opened; InputError if reading fails, or the gzip data
 *   is truncated or damaged
 */
export async function* readBytes (
  file: string,
  stdin: AsyncIterable<Uint8Array | string> = process.stdin,
  onBytes?: (bytes: number) => void
): AsyncGenerator<Buffer> {
  const source = file === '-' ? stdin : createReadStream(file, { highWaterMark: CHUNK_BYTES })
  const chunks = chunksOf(source, file, onBytes)
  try {
    const { value: head = Buffer.alloc(0) } = await chunks.next()
    if (head.subarray(0, GZIP_MAGIC.length).equals(GZIP_MAGIC)) yield* gunzipped(head, chunks, file)
    else if (/\.gz$/i.test(file)) {
      throw new InputError(`${file} is named .gz but does not hold gzip data`)
    } else {
      yield head
      yield* chunks
    }
  } finally {
    // Destroy the source first. A gunzip reads ahead, and on a quiet pipe `return` would wait for
    // that read.
    if (source instanceof Readable) source.destroy()
    await chunks.return(undefined)
  }
}

/** The first chunk is long enough to recognise gzip by: a pipe may deliver single bytes. */
async function* chunksOf (
  source: AsyncIterable<Uint8Array | string>,
  file: string,
  onBytes?: (bytes: number) => void
): AsyncGenerator<Buffer, undefined> {
  const held: Buffer[] = []
  let bytes = 0
  try {
    for await (const chunk of source) {
      held.push(Buffer.from(chunk))
      bytes += Buffer.byteLength(chunk)
      onBytes?.(bytes)
      if (bytes >= GZIP_MAGIC.length) yield Buffer.concat(held.splice(0))
    }
    yield* held
  } catch (error) {
    // These codes come only from opening the file, so the argument is wrong and nothing was read
    // yet.
    if (/^E(NOENT|ACCES|PERM|ISDIR|NOTDIR|LOOP|NAMETOOLONG)$/.test(errorCodeOf(error))) {
      throw new ConfigError(`cannot read ${inputName(file)}: ${messageOf(error)}`, error)
    }
    throw new InputError(`reading ${inputName(file)} failed: ${messageOf(error)}`, error)
  }
}

async function* gunzipped (
  head: Buffer,
  chunks: AsyncGenerator<Buffer, undefined>,
  file: string
): AsyncGenerator<Buffer> {
  const data = `the gzip data of ${inputName(file)}`
  const gunzip = createGunzip({ chunkSize: CHUNK_BYTES })
  const fed = feed(gunzip, head, chunks)
  fed.catch((error: unknown) => gunzip.destroy(asError(error))) // the loop below throws it
  let bytes = 0
  try {
    for await (const chunk of gunzip as AsyncIterable<Buffer>) {
      bytes += chunk.length
      yield chunk
    }
    for (let rest: Buffer | undefined = await fed; rest; rest = (await chunks.next()).value) {
      if (rest.every(byte => byte === 0)) continue
      throw new InputError(
        `${data} ends after ${gunzip.bytesWritten} bytes, and more follows that was not read; is ` +
          'the file damaged, or made of several?'
      )
    }
  } catch (error) {
    if (!errorCodeOf(error).startsWith('Z_')) throw error
    const where = `after ${bytes} uncompressed bytes`
    const fault = errorCodeOf(error) === 'Z_BUF_ERROR'
      ? `is truncated ${where}; is the file complete?`
      : `is damaged ${where}: ${messageOf(error)}`
    throw new InputError(`${data} ${fault}`, error)
  } finally {
    gunzip.destroy()
  }
}

/**
 * Node.js ends a gunzip at a zero byte after a gzip member, and silently ignores what follows.
 * @returns the unconsumed bytes of the last chunk
 */
async function feed (
  gunzip: Gunzip,
  head: Buffer,
  chunks: AsyncIterator<Buffer, undefined>
): Promise<Buffer> {
  let proceed = (): void => {}
  gunzip.once('close', () => proceed()) // it need not call back once it has ended
  for (let chunk: Buffer | undefined = head; chunk; chunk = (await chunks.next()).value) {
    const before = gunzip.bytesWritten
    await new Promise<void>(resolve => gunzip.write(chunk, proceed = () => resolve()))
    const taken = gunzip.bytesWritten - before
    if (taken < chunk.length || gunzip.destroyed) return chunk.subarray(taken)
  }
  gunzip.end()
  return Buffer.alloc(0)
}

/*
 * Decodes bytes and cuts the text into lines, numbered from 1. A line keeps its end (`\n`, `\r\n`
 * or `\r`), which is data inside a quoted CSV cell. Lines come in one array for each chunk, because
 * awaiting each would cost more than the cutting.
 */

/** A `\r` at the end of a chunk waits: a `\n` may follow. */
const LINES = /[^\r\n]*(?:\r?\n|\r(?!$))/gy

export interface Line {
  readonly line: number
  /** Undefined if the line is longer than the limit. Such a line is never held whole. */
  readonly text: string | undefined
}

/** @param notText the message for invalid bytes, given the first line that was not read */
export async function* readLines (
  chunks: AsyncIterable<Uint8Array>,
  encoding: string,
  maxLength: number,
  notText: (line: number) => string
): AsyncGenerator<Line[]> {
  const decoder = new TextDecoder(encoding, { fatal: true })
  let [line, open, dropped] = [0, '', 0]
  const lineOf = (text: string): Line => {
    const length = dropped + text.length
    dropped = 0
    return { line: ++line, text: length > maxLength ? undefined : text }
  }
  try {
    for await (const chunk of chunks) {
      open += decoder.decode(chunk, { stream: true })
      const texts: string[] = open.match(LINES) ?? []
      open = open.slice(texts.reduce((sum, text) => sum + text.length, 0))
      if (texts.length > 0) yield texts.map(lineOf)
      if (open.length > maxLength) [dropped, open] = [maxLength, open.slice(-1)]
    }
    open += decoder.decode()
  } catch (error) {
    if (errorCodeOf(error) !== 'ERR_ENCODING_INVALID_ENCODED_DATA') throw error
    throw new InputError(notText(line + 1), error)
  }
  if (open !== '') yield [lineOf(open)]
}

/** A file sink or a command could not write its results, for example because the disk is full. */
export class OutputError extends MillpondError {
  constructor (message: string, cause?: unknown) {
    super('OUTPUT_UNWRITABLE', message, { changed: 'no', retryable: false, cause })
  }
}
