/**
 * Texts that live as long as a record. V8 keeps a text that was cut out of a longer one as a place
 * in that, and so all of it in memory: a key cut out of a line would keep the file.
 */
import { MOST_BYTES_PER_UNIT } from '../bytes/byte-writer.js'

/** V8 copies shorter texts that are cut out of others. */
const SHORT_CUT = 13

/** Has room for a key of the usual bounds. */
const space = Buffer.alloc(2048)

/** The same text, on its own. */
export function ownText (text: string): string {
  if (text.length < SHORT_CUT) return text
  if (text.length * MOST_BYTES_PER_UNIT > space.length) return Buffer.from(text).toString()
  return space.toString(undefined, 0, space.write(text))
}
