/**
 * A block lies compressed in its row (ADR 34), as Brotli (RFC 7932). Folds write about as many
 * bytes as deltas do, the write-ahead log doubles both, and the records of a block have much in
 * common. Bytes in which nothing repeats grow by a few.
 */
import { brotliCompressSync, brotliDecompressSync, constants } from 'node:zlib'

/** The second quickest quality, with a window of 64 KiB. A reader needs to know neither. */
const params = { [constants.BROTLI_PARAM_QUALITY]: 1, [constants.BROTLI_PARAM_LGWIN]: 16 }

export function compress (block: Uint8Array): Uint8Array {
  return brotliCompressSync(block, { params })
}

/** @param data whose checksum holds. @returns bytes with memory of their own */
export function decompress (data: Uint8Array): Uint8Array {
  return new Uint8Array(brotliDecompressSync(data))
}
