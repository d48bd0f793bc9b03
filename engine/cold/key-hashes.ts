/** Hashes that tell, in four bytes an entry, which updates may have a key. None is stored. */
import { hash32 } from '../base/hash.js'
import type { Limits } from '../limits.js'
import { UpdateRefusedError } from '../errors.js'
import { decodeEntries } from '../log/update.js'
import { limitsOfStored } from '../merge/merging.js'

/** Not that of routing: the keys of one shard have much of that hash in common. */
const SEED = 0x7461696c

/** With a sign, as an Int32Array holds it. */
export function hashOfKey (key: string): number {
  return hash32(key, SEED) | 0
}

/** @throws as decodeUpdate */
export function keyHashesIn (update: Uint8Array, limits: Limits): number[] {
  const hashes: number[] = []
  decodeEntries(update, limitsOfStored(limits), (_, key) => {
    hashes.push(hashOfKey(key()))
    return false
  })
  return hashes
}

/** Undefined for a stored delta that is no plain update, such as a purge. It may have any key. */
export function keyHashesOfDelta (delta: Uint8Array, limits: Limits): number[] | undefined {
  try {
    return keyHashesIn(delta, limits)
  } catch (error) {
    if (error instanceof UpdateRefusedError) return undefined
    throw error
  }
}
