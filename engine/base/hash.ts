/**
 * Hashing: where keys land, whether bytes arrived whole, and whether two states are the same.
 *
 * xxHash is stable across platforms and releases, which placement needs (a key must never move
 * because a library was updated), and fast enough to run on every key and every message.
 */
import { SHORT_TEXT } from '../bytes/byte-writer.js'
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
  // For a short text a loop is quicker than a call of the runtime.
  let all = text.length <= SHORT_TEXT ? 0 : 0x80
  for (let i = 0; all < 0x80 && i < text.length; i++) all |= memory[i] = text.charCodeAt(i)
  if (all < 0x80) return text.length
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

/**
 * FNV-1a with a final mix, for tables in memory. It is never stored, and is quicker than xxHash.
 */
export function hashOfKey (key: string, seed: number): number {
  let hash = 0x811c9dc5 ^ seed
  for (let i = 0; i < key.length; i++) hash = Math.imul(hash ^ key.charCodeAt(i), 0x01000193)
  hash = Math.imul(hash ^ hash >>> 16, 0x85ebca6b)
  return hash ^ hash >>> 13
}

/**
 * 53 bits that stand for a key in a list of recent ones. The key itself could keep a long text in
 * memory (own-text.ts).
 */
export function fingerprintOf (key: string): number {
  let [low, high] = [0x811c9dc5 | 0, key.length]
  for (let i = 0; i < key.length; i++) {
    const unit = key.charCodeAt(i)
    low = Math.imul(low ^ unit, 0x01000193)
    high = Math.imul(high ^ high >>> 15 ^ unit, 0x85ebca6b)
  }
  return (high >>> 11) * 2 ** 32 + (low >>> 0)
}
