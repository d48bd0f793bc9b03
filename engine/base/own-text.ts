/**
 * Copying strings that live as long as a record. V8 represents a substring as a reference into its
 * parent. A key that was cut from a line of a file would thus keep the whole file in memory.
 */
import { MOST_BYTES_PER_UNIT } from '../bytes/byte-writer.js'

/** V8 copies substrings that are shorter than this. */
const MIN_SLICED_LENGTH = 13

/** Large enough for a key within the default limits. */
const scratchBuffer = Buffer.alloc(2048)

/** Returns an equal string that keeps no other string alive. */
export function detachedText (text: string): string {
  if (text.length < MIN_SLICED_LENGTH) return text
  if (text.length * MOST_BYTES_PER_UNIT > scratchBuffer.length) return Buffer.from(text).toString()
  return scratchBuffer.toString(undefined, 0, scratchBuffer.write(text))
}
