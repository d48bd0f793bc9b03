/**
 * Hashing: where keys land, whether bytes arrived whole, and whether two states are the same.
 *
 * xxHash is stable across platforms and releases, which placement needs (a key must never move
 * because a library was updated), and fast enough to run on every key and every message.
 */
import { mem, xxh32, xxh64 } from './xxhash-module.js'

const PAGE_BYTES = 65_536
const encoder = new TextEncoder()
let memory = new Uint8Array(mem.buffer)

/** The module's memory, grown to at least `length` bytes. Each input is copied to its start. */
function memoryFor (length: number): Uint8Array {
  if (length > memory.length) {
    mem.grow(Math.ceil((length - memory.length) / PAGE_BYTES))
    memory = new Uint8Array(mem.buffer)
  }
  return memory
}

/** @returns the number of bytes copied */
function copyText (text: string): number {
  return encoder.encodeInto(text, memoryFor(3 * text.length)).written
}

function copyBytes (bytes: Uint8Array): number {
  memoryFor(bytes.length).set(bytes)
  return bytes.length
}

/** 32-bit hash of a text's UTF-8 bytes, for placement. Each `seed` is an independent function. */
export function hash32 (text: string, seed = 0): number {
  return xxh32(0, copyText(text), seed) >>> 0
}

/** 64-bit hash of a text's UTF-8 bytes. */
export function hashOfText (text: string): bigint {
  return BigInt.asUintN(64, xxh64(0, copyText(text), 0n))
}

/** 53 bits of it: a safe integer. */
export function hash53 (text: string): number {
  return Number(BigInt.asUintN(53, hashOfText(text)))
}

/** 32-bit checksum of bytes: it finds damage, and is no protection against malice. */
export function checksum32 (bytes: Uint8Array): number {
  return xxh32(0, copyBytes(bytes), 0) >>> 0
}

/**
 * 64-bit hash of bytes. The exclusive or of the hashes of many things stands for all of them, in
 * any order, and one can be put in or taken out without a look at the others.
 */
export function hash64 (bytes: Uint8Array): bigint {
  return BigInt.asUintN(64, xxh64(0, copyBytes(bytes), 0n))
}

/** A 64-bit hash as 16 hexadecimal digits. */
export function hexOf (hash: bigint): string {
  return hash.toString(16).padStart(16, '0')
}

/** 64-bit digest of bytes as 16 hexadecimal digits. Equal digests are taken to mean equal bytes. */
export function digest64 (bytes: Uint8Array): string {
  return hexOf(hash64(bytes))
}
