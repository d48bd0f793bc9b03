import { EnvelopeError } from '../../engine/errors.js'
import { ByteReader } from '../../engine/bytes/byte-reader.js'

/**
 * Decodes the bytes of a reply, and checks that all of them were used.
 * @param what what the bytes should be, as in 'the changes of shard 3'
 * @throws EnvelopeError if `read` throws a RangeError, or leaves bytes over
 */
export function decodeAll<T> (bytes: Uint8Array, what: string, read: (from: ByteReader) => T): T {
  const reader = new ByteReader(bytes)
  try {
    const result = read(reader)
    if (reader.left > 0) throw new RangeError('unexpected bytes at the end')
    return result
  } catch (error) {
    if (!(error instanceof RangeError)) throw error
    throw new EnvelopeError('shape', `${what} cannot be read: ${error.message}`)
  }
}
