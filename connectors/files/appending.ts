/** Opens a file for appending lines. A crash may have truncated its last line. */
import { createReadStream } from 'node:fs'
import { open, type FileHandle } from 'node:fs/promises'
import { buffer } from 'node:stream/consumers'

const [NEWLINE, QUOTE] = [0x0a, 0x22]
const CUT_CHARACTER = /(?:[\xc0-\xff]|[\xe0-\xff][\x80-\xbf]|[\xf0-\xff][\x80-\xbf]{2})$/

export interface AppendedFile {
  readonly file: FileHandle
  /** False for a pipe or a device, which cannot be synced. */
  readonly isRegular: boolean
  /** To be written first: the header of an empty file, or the end of a line that was cut. */
  readonly opening: string
}

/** @param header the first line of a CSV. @throws Error if the file has another header */
export async function openToAppend (
  path: string,
  header: string | undefined
): Promise<AppendedFile> {
  // A handle that could read would keep a pipe open. The mode applies only to a new file.
  const file = await open(path, 'a', 0o600)
  try {
    const stats = await file.stat()
    const isRegular = stats.isFile()
    const size = isRegular && stats.size > 0 ? await wholeBytesOf(path, stats.size) : 0
    const opening = size > 0 ? await endOf(path, size, header) : header ?? ''
    if (isRegular && size < stats.size) await file.truncate(size)
    return { file, isRegular, opening }
  } catch (error) {
    await file.close()
    throw error
  }
}

/** The size without a truncated UTF-8 character at the end, which readers could not get past. */
async function wholeBytesOf (path: string, size: number): Promise<number> {
  const end = await buffer(createReadStream(path, { start: Math.max(0, size - 3) }))
  return size - (CUT_CHARACTER.exec(end.toString('latin1'))?.[0].length ?? 0)
}

/**
 * Returns the text that completes the last line. A CSV is read in full, because only the count of
 * all its quotes shows whether it ends inside a cell.
 */
async function endOf (path: string, size: number, header: string | undefined): Promise<string> {
  const expected = Buffer.from(header ?? '')
  const chunks = createReadStream(path, {
    start: header === undefined ? size - 1 : 0,
    end: size - 1
  })
  let [read, isQuoted, last] = [0, false, NEWLINE]
  for await (const chunk of chunks as AsyncIterable<Buffer>) {
    const part = expected.subarray(read, read + chunk.length)
    if (!chunk.subarray(0, part.length).equals(part)) {
      throw new Error(
        `its first line is not ${JSON.stringify(header)}: use another file`
      )
    }
    read += chunk.length
    last = chunk.at(-1) ?? last
    for (let at = -1; (at = chunk.indexOf(QUOTE, at + 1)) !== -1;) isQuoted = !isQuoted
  }
  if (read < expected.length) return expected.subarray(read).toString()
  if (isQuoted && header !== undefined) return '"\n'
  return last === NEWLINE ? '' : '\n'
}
