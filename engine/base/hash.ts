/**
 * Hashing: where keys land, whether bytes arrived whole, and whether two states are the same.
 *
 * xxHash is stable across platforms and releases, which placement needs (a key must never move
 * because a library was updated), and fast enough to run on every key and every message.
 */
import xxhash from 'xxhash-wasm'

const api = await xxhash()

/** 32-bit hash of a text's UTF-8 bytes, for placement. Each `seed` is an independent function. */
export function hash32 (text: string, seed = 0): number {
  return api.h32(text, seed)
}

/** 64-bit hash of a text's UTF-8 bytes. */
export function hashOfText (text: string): bigint {
  return api.h64(text)
}

/** 53 bits of it: a safe integer. */
export function hash53 (text: string): number {
  return Number(BigInt.asUintN(53, hashOfText(text)))
}

/** 32-bit checksum of bytes: it finds damage, and is no protection against malice. */
export function checksum32 (bytes: Uint8Array): number {
  return api.h32Raw(bytes)
}

/**
 * 64-bit hash of bytes. The exclusive or of the hashes of many things stands for all of them, in
 * any order, and one can be put in or taken out without a look at the others.
 */
export function hash64 (bytes: Uint8Array): bigint {
  return api.h64Raw(bytes)
}

/** A 64-bit hash as 16 hexadecimal digits. */
export function hexOf (hash: bigint): string {
  return hash.toString(16).padStart(16, '0')
}

/** 64-bit digest of bytes as 16 hexadecimal digits. Equal digests are taken to mean equal bytes. */
export function digest64 (bytes: Uint8Array): string {
  return hexOf(hash64(bytes))
}
