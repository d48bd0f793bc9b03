/**
 * Compresses blocks with Brotli (RFC 7932). Compactions write about as many bytes as deltas do, the
 * write-ahead log doubles both, and the records of a block have much in common. Incompressible data
 * grows by a few bytes.
 */
import { brotliCompressSync, brotliDecompressSync, constants } from 'node:zlib'
import { errorCodeOf } from '../../engine/base/thrown.js'

/**
 * The store uses the fastest quality, because commits wait for it. That takes a third of the time
 * of quality 2, and gives a fifth more bytes. A reader needs to know neither the quality nor the
 * window.
 */
const QUALITIES = { quick: 0, small: 2 }
const WINDOW_BITS = 16

/** By default Node allocates 16 KiB per call, which V8 frees late. Blocks may be far smaller. */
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
 * @returns bytes in their own buffer, or undefined if the data is not valid output of `compress`
 * @throws RangeError if the result would exceed `maxOutputLength`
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
