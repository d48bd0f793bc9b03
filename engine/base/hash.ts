/**
 * Hash functions for placing keys, for checksums and for digests of state.
 *
 * xxHash is fast enough to run on every key and every message. It is also stable across platforms
 * and releases, which placement needs: a key must never move because a library was updated.
 */
import { SHORT_TEXT } from './bytes.js'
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
  // For a short string, a loop is faster than a native call.
  let all = text.length <= SHORT_TEXT ? 0 : 0x80
  for (let i = 0; all < 0x80 && i < text.length; i++) all |= memory[i] = text.charCodeAt(i)
  if (all < 0x80) return text.length
  return encoder.encodeInto(text, memoryFor(3 * text.length)).written
}

function copyBytes (bytes: Uint8Array): number {
  memoryFor(bytes.length).set(bytes)
  return bytes.length
}

/** 32-bit hash of a string's UTF-8 bytes, for placement. Each `seed` is an independent function. */
export function hash32 (text: string, seed = 0): number {
  return xxh32(0, copyText(text), seed) >>> 0
}

/** 64-bit hash of a string's UTF-8 bytes. */
export function hashOfText (text: string): bigint {
  return BigInt.asUintN(64, xxh64(0, copyText(text), 0n))
}

/** The low 53 bits of hashOfText, which form a safe integer. */
export function hash53 (text: string): number {
  return Number(BigInt.asUintN(53, hashOfText(text)))
}

/** 32-bit checksum. It detects corruption, but not tampering. */
export function checksum32 (bytes: Uint8Array): number {
  return xxh32(0, copyBytes(bytes), 0) >>> 0
}

/**
 * 64-bit hash of bytes. The XOR of many such hashes is an order-independent digest of a set, to
 * which an item can be added, or from which it can be removed, without reading the others.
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

/** FNV-1a with a final mix, for in-memory tables. It is faster than xxHash, and never stored. */
export function hashOfKey (key: string, seed: number): number {
  let hash = 0x811c9dc5 ^ seed
  for (let i = 0; i < key.length; i++) hash = Math.imul(hash ^ key.charCodeAt(i), 0x01000193)
  hash = Math.imul(hash ^ hash >>> 16, 0x85ebca6b)
  return hash ^ hash >>> 13
}

/**
 * A 53-bit fingerprint for lists of recent keys. Holding the key itself could keep a long string
 * alive (see detachedText).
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
