/**
 * Key hashes of four bytes per entry, which show which updates may contain a key. They are never
 * stored.
 */
import { hash32 } from '../base/hash.js'
import type { Limits } from '../limits.js'
import { UpdateRefusedError } from '../errors.js'
import { decodeEntries } from '../log/update.js'
import { limitsOfStored } from '../merge.js'

/** Differs from the routing seed, because the keys of one shard share much of that hash. */
const SEED = 0x7461696c

/** The hash is signed, as an Int32Array holds it. */
export function hashOfKey (key: string): number {
  return hash32(key, SEED) | 0
}

/** @throws like `decodeUpdate` */
export function keyHashesIn (update: Uint8Array, limits: Limits): number[] {
  const hashes: number[] = []
  decodeEntries(update, limitsOfStored(limits), (_, key) => {
    hashes.push(hashOfKey(key()))
    return false
  })
  return hashes
}

/**
 * Returns undefined for a stored delta that is not a plain update, such as a purge record. That may
 * affect any key.
 */
export function keyHashesOfDelta (delta: Uint8Array, limits: Limits): number[] | undefined {
  try {
    return keyHashesIn(delta, limits)
  } catch (error) {
    if (error instanceof UpdateRefusedError) return undefined
    throw error
  }
}
