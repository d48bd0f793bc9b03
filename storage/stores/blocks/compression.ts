/**
 * A block lies compressed in its row (ADR 34), as Brotli (RFC 7932). Folds write about as many
 * bytes as deltas do, the write-ahead log doubles both, and the records of a block have much in
 * common. Bytes in which nothing repeats grow by a few.
 */
import { brotliCompressSync, brotliDecompressSync, constants } from 'node:zlib'
import { errorCodeOf } from '../../../engine/base/thrown.js'

/** The third quickest quality, with a window of 64 KiB. A reader needs to know neither. */
const params = { [constants.BROTLI_PARAM_QUALITY]: 2, [constants.BROTLI_PARAM_LGWIN]: 16 }

export function compress (block: Uint8Array): Uint8Array {
  return brotliCompressSync(block, { params })
}

/** @returns bytes with memory of their own; undefined where `compress` did not make the data */
export function decompress (data: Uint8Array): Uint8Array | undefined {
  try {
    return new Uint8Array(brotliDecompressSync(data))
  } catch (error) {
    if (/^(?:Z_BUF_ERROR|ERR__ERROR_FORMAT_)/.test(errorCodeOf(error))) return undefined
    throw error
  }
}
