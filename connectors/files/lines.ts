/**
 * Decodes bytes and cuts the text into lines, numbered from 1. A line keeps its end (`\n`, `\r\n`
 * or `\r`), which is data inside a quoted CSV cell. Lines come in one array for each chunk, because
 * awaiting each would cost more than the cutting.
 */
import { errorCodeOf } from '../../engine/base/thrown.js'
import { InputError } from './input.js'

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
