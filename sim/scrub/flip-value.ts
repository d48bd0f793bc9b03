/** Damage that neither a checksum nor a state vector reveals. */
import { decodeEntry, encodeEntry } from '../../engine/record/entry-bytes.js'
import { cloneEntry, type Entry } from '../../engine/record/entry.js'
import type { Shard } from '../../engine/shard.js'

/** The encoded values of an entry, with the last bit flipped. */
function flipped ({ shape, bytes }: Entry) {
  const last = String.fromCharCode(bytes.charCodeAt(bytes.length - 1) ^ 1)
  return { shape, bytes: bytes.slice(0, -1) + last }
}

/** Whether the entry has a value that still decodes with its last bit flipped. */
export function mayFlip (entry: Entry, { limits }: Shard): boolean {
  if (entry.shape.set === 0 || (entry.extra?.expires ?? 0) > 0) return false
  const twin = cloneEntry(entry)
  twin.row = flipped(entry)
  return decodeEntry(encodeEntry(twin), entry.lineage, limits) !== null
}

/** Flips a bit of the last value of an entry in memory. A second call flips it back. */
export function flipValue (entry: Entry): void {
  entry.row = flipped(entry)
}
