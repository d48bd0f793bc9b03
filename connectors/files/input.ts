/**
 * The bytes of an input file or of standard input, gunzipped when they are gzip.
 *
 * gzip is recognised by its first two bytes, so it works for a pipe and for a file without `.gz` as
 * well; a file that is named `.gz` and is not gzip is refused, because its text would be a
 * surprise. Reading is pulled by the consumer: nothing is read ahead but one chunk, and leaving the
 * loop closes the file.
 */
import { asError, errorCodeOf, messageOf } from '../../engine/base/thrown.js'
import { createReadStream } from 'node:fs'
import { Readable } from 'node:stream'
import { createGunzip, type Gunzip } from 'node:zlib'
import { ConfigError, MillpondError } from '../../engine/errors.js'

const CHUNK_BYTES = 64 * 1024
const GZIP_MAGIC = Buffer.from([0x1f, 0x8b])

/** The input broke off or is damaged. Rows before that point were handed out already. */
export class InputError extends MillpondError {
  constructor (message: string, cause?: unknown) {
    super('INPUT_UNREADABLE', message, { changed: 'maybe', retryable: false, cause })
  }
}

/** How an input is called in messages. */
export function inputName (file: string): string {
  return file === '-' ? 'standard input' : file
}

/**
 * @param file a path, or '-' for standard input
 * @param onBytes is told how many bytes were read so far, before any gunzip
 * @throws ConfigError when the file cannot be opened; InputError when reading it fails, or its gzip
 *   data is cut off or damaged
 */
export async function* readBytes (
  file: string,
  stdin: AsyncIterable<Uint8Array | string> = process.stdin,
  onBytes?: (bytes: number) => void
): AsyncGenerator<Buffer> {
  const source = file === '-' ? stdin : createReadStream(file, { highWaterMark: CHUNK_BYTES })
  const plain = source[Symbol.asyncIterator]() as AsyncIterator<Uint8Array | string>
  const chunks = onBytes === undefined ? plain : counted(plain, onBytes)
  try {
    const head = await readHead(chunks, file)
    if (head.subarray(0, GZIP_MAGIC.length).equals(GZIP_MAGIC)) {
      yield* gunzipped(rest(head, chunks, file), file)
    } else if (/\.gz$/i.test(file)) {
      throw new InputError(`${file} is named .gz but does not hold gzip data`)
    } else {
      yield* rest(head, chunks, file)
    }
  } finally {
    // A gunzip reads ahead, and the return would wait behind that read while a pipe is quiet.
    if (source instanceof Readable) source.destroy()
    await plain.return?.()
  }
}

function counted (
  chunks: AsyncIterator<Uint8Array | string>,
  onBytes: (bytes: number) => void
): AsyncIterator<Uint8Array | string> {
  let bytes = 0
  return {
    async next () {
      const next = await chunks.next()
      if (next.done !== true) onBytes(bytes += Buffer.byteLength(next.value))
      return next
    }
  }
}

/** Enough bytes to recognise gzip by: a pipe may deliver them one at a time. */
async function readHead (
  chunks: AsyncIterator<Uint8Array | string>,
  file: string
): Promise<Buffer> {
  let head: Buffer = Buffer.alloc(0)
  while (head.length < GZIP_MAGIC.length) {
    const chunk = await pull(chunks, file)
    if (chunk === undefined) break
    head = head.length === 0 ? chunk : Buffer.concat([head, chunk])
  }
  return head
}

async function* rest (
  head: Buffer,
  chunks: AsyncIterator<Uint8Array | string>,
  file: string
): AsyncGenerator<Buffer> {
  for (
    let chunk: Buffer | undefined = head;
    chunk !== undefined;
    chunk = await pull(chunks, file)
  ) yield chunk
}

async function pull (
  chunks: AsyncIterator<Uint8Array | string>,
  file: string
): Promise<Buffer | undefined> {
  try {
    const next = await chunks.next()
    if (next.done === true) return undefined
    const chunk = next.value
    return typeof chunk === 'string'
      ? Buffer.from(chunk)
      : Buffer.from(chunk.buffer, chunk.byteOffset, chunk.byteLength)
  } catch (error) {
    if (error instanceof InputError) throw error
    const reason = messageOf(error)
    // Only opening has these: the mistake is in the argument, and nothing was read yet.
    if (/^E(NOENT|ACCES|PERM|ISDIR|NOTDIR|LOOP|NAMETOOLONG)$/.test(errorCodeOf(error))) {
      throw new ConfigError(`cannot read ${inputName(file)}: ${reason}`, error)
    }
    throw new InputError(`reading ${inputName(file)} failed: ${reason}`, error)
  }
}

async function* gunzipped (chunks: AsyncIterator<Buffer>, file: string): AsyncGenerator<Buffer> {
  const gunzip = createGunzip({ chunkSize: CHUNK_BYTES })
  const fed = feed(gunzip, chunks)
  fed.catch((error: unknown) => gunzip.destroy(asError(error))) // the loop below throws it
  let bytes = 0
  try {
    for await (const chunk of gunzip as AsyncIterable<Buffer>) {
      bytes += chunk.length
      yield chunk
    }
    const unread = await fed
    for await (const chunk of rest(unread, chunks, file)) {
      if (chunk.every(byte => byte === 0)) continue
      throw new InputError(
        `the gzip data of ${inputName(file)} ends after ${gunzip.bytesWritten} bytes, and more ` +
          'follows that was not read; is the file damaged, or made of several?'
      )
    }
  } catch (error) {
    if (errorCodeOf(error) === 'Z_BUF_ERROR') {
      throw new InputError(
        `the gzip data of ${
          inputName(file)
        } is cut off after ${bytes} uncompressed bytes; is the file complete?`,
        error
      )
    }
    if (errorCodeOf(error).startsWith('Z_')) {
      throw new InputError(
        `the gzip data of ${inputName(file)} is damaged after ${bytes} uncompressed bytes: ${
          (error as Error).message
        }`,
        error
      )
    }
    throw error
  } finally {
    gunzip.destroy()
  }
}

/**
 * Node ends a gunzip at a zero behind a member, and says nothing of what follows.
 * @returns the bytes that it has left of the last chunk
 */
async function feed (gunzip: Gunzip, chunks: AsyncIterator<Buffer>): Promise<Buffer> {
  let goOn = (): void => {}
  gunzip.once('close', () => goOn()) // it need not call back once it has ended
  for (let next = await chunks.next(); next.done !== true; next = await chunks.next()) {
    const [chunk, before] = [next.value, gunzip.bytesWritten]
    await new Promise<void>(resolve => gunzip.write(chunk, goOn = () => resolve()))
    const taken = gunzip.bytesWritten - before
    if (taken < chunk.length || gunzip.destroyed) return chunk.subarray(taken)
  }
  gunzip.end()
  return Buffer.alloc(0)
}
