/** Damage that no checksum and no state vector tells of. */
import { decodeEntry, encodeEntry } from '../../engine/record/entry-bytes.js'
import { twinOf, type Entry } from '../../engine/record/entry.js'
import type { Shard } from '../../engine/shard.js'

/** The row with its last bit turned. */
function flipped ({ shape, bytes }: Entry) {
  const last = String.fromCharCode(bytes.charCodeAt(bytes.length - 1) ^ 1)
  return { shape, bytes: bytes.slice(0, -1) + last }
}

/** Whether the entry has a value that can still be read with its last bit turned. */
export function mayFlip (entry: Entry, { limits }: Shard): boolean {
  if (entry.shape.set === 0 || (entry.extra?.expires ?? 0) > 0) return false
  const twin = twinOf(entry)
  twin.row = flipped(entry)
  return decodeEntry(encodeEntry(twin), entry.lineage, limits) !== null
}

/** Turns a bit of the last value of an entry in memory. A second call turns it back. */
export function flipValue (entry: Entry): void {
  entry.row = flipped(entry)
}
