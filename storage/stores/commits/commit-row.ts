/**
 * The row of a commit: its deltas behind each other, and beside them whose each is.
 *
 *   data     delta, delta, ...
 *   places   for each delta: shard, seq (8 bytes), from, length, checksum, and a checksum of these;
 *            the others have 4
 *
 * A byte that rots costs one delta: each says where it lies, and has checksums of its own. Where
 * the place of a delta is damaged, nobody knows any more whose it was.
 */
import type { DeltaRow } from '../stored-blobs.js'

/** Of a place without its checksum, and with it. */
const CHECKED_BYTES = 24
const PLACE_BYTES = 28

export interface CommitRow {
  readonly id: number
  readonly places: Uint8Array
  readonly data: Uint8Array
}

/** A delta with its shard and number. */
export interface StoredDelta extends DeltaRow {
  readonly shard: number
}

export interface DeltaPlace extends Omit<StoredDelta, 'data'> {
  readonly from: number
  readonly length: number
}

export function encodeCommit (deltas: readonly StoredDelta[]): Pick<CommitRow, 'places' | 'data'> {
  const places = Buffer.allocUnsafe(deltas.length * PLACE_BYTES)
  const all = Buffer.allocUnsafe(deltas.reduce((sum, { data }) => sum + data.length, 0))
  const view = viewOf(places)
  let at = 0
  let from = 0
  for (const { shard, seq, data, checksum } of deltas) {
    view.setUint32(at, shard, true)
    view.setFloat64(at + 4, seq, true)
    view.setUint32(at + 12, from, true)
    view.setUint32(at + 16, data.length, true)
    view.setUint32(at + 20, checksum, true)
    view.setInt32(at + CHECKED_BYTES, checksumAt(view, at), true)
    all.set(data, from)
    at += PLACE_BYTES
    from += data.length
  }
  return { places, data: all }
}

function viewOf ({ buffer, byteOffset, length }: Uint8Array): DataView {
  return new DataView(buffer, byteOffset, length)
}

/**
 * Of a place. Each step is one to one, so damage within one word is always found. A call of the
 * hash library costs more than all else that is done for a place.
 */
function checksumAt (view: DataView, at: number): number {
  let sum = 1
  for (let i = 0; i < CHECKED_BYTES; i += 4) {
    sum = Math.imul(sum ^ view.getInt32(at + i, true), 0x9e3779b1)
    sum ^= sum >>> 15
  }
  return sum
}

/** @param places whole ones: their checksums are not looked at again */
export function placesIn (places: Uint8Array): DeltaPlace[] {
  const view = viewOf(places)
  const found: DeltaPlace[] = []
  for (let at = 0; at + PLACE_BYTES <= places.length; at += PLACE_BYTES) {
    found.push({
      shard: view.getUint32(at, true),
      seq: view.getFloat64(at + 4, true),
      from: view.getUint32(at + 12, true),
      length: view.getUint32(at + 16, true),
      checksum: view.getUint32(at + 20, true)
    })
  }
  return found
}

/** How many places there are, damaged ones included. */
export function countPlaces (places: Uint8Array): number {
  return Math.ceil(places.length / PLACE_BYTES)
}

/** The places of a row that are whole: the same bytes where all are. */
export function wholePlaces (places: Uint8Array): Uint8Array {
  const view = viewOf(places)
  const whole: Uint8Array[] = []
  for (let at = 0; at + PLACE_BYTES <= places.length; at += PLACE_BYTES) {
    const isWhole = checksumAt(view, at) === view.getInt32(at + CHECKED_BYTES, true)
    if (isWhole) whole.push(places.subarray(at, at + PLACE_BYTES))
  }
  return whole.length === countPlaces(places) ? places : Buffer.concat(whole)
}
