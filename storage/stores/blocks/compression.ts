/**
 * A block lies compressed in its row, as Brotli (RFC 7932). Folds write about as many bytes as
 * deltas do, the write-ahead log doubles both, and the records of a block have much in common.
 * Bytes in which nothing repeats grow by a few.
 */
import { brotliCompressSync, brotliDecompressSync, constants } from 'node:zlib'
import { errorCodeOf } from '../../../engine/base/thrown.js'

/**
 * The store uses the quickest quality, because commits wait behind it: it takes a third of the time
 * of quality 2, for a fifth more bytes. A reader needs to know neither that nor the window.
 */
const QUALITIES = { quick: 0, small: 2 }
const WINDOW_BITS = 16

/** Node takes 16 KiB for each call by itself, which V8 frees late: blocks may be far smaller. */
function chunkFor (bytes: number): number {
  return Math.max(constants.Z_MIN_CHUNK, Math.ceil(bytes))
}

export function compress (block: Uint8Array, aim: keyof typeof QUALITIES = 'small'): Uint8Array {
  const params = {
    [constants.BROTLI_PARAM_QUALITY]: QUALITIES[aim],
    [constants.BROTLI_PARAM_LGWIN]: WINDOW_BITS
  }
  return brotliCompressSync(block, { params, chunkSize: chunkFor(block.length / 2) })
}

/**
 * @returns bytes with memory of their own; undefined where `compress` did not make the data
 * @throws RangeError where they would be more than `maxOutputLength`
 */
export function decompress (data: Uint8Array, maxOutputLength?: number): Uint8Array | undefined {
  try {
    const options = { chunkSize: chunkFor(data.length * 4), maxOutputLength }
    return new Uint8Array(brotliDecompressSync(data, options))
  } catch (error) {
    if (/^(?:Z_BUF_ERROR|ERR__ERROR_FORMAT_)/.test(errorCodeOf(error))) return undefined
    throw error
  }
}
