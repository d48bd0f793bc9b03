/**
 * The row of a commit: its deltas behind each other, and beside them whose each is.
 *
 *   data     each head (update-heads.ts) behind its length, then each delta without its head
 *   places   for each delta: shard, seq (6 bytes), where its head is (2), from, length, checksum,
 *            and a checksum of these; these have 4 bytes each
 *
 * A byte that rots damages one delta, or those of one head: each says where it lies, and has
 * checksums of its own. Where the place of a delta is damaged, nobody knows any more whose it was.
 */
import { UpdateHeads } from '../../../engine/log/update-heads.js'
import type { DeltaRow } from '../stored-blobs.js'

/** Of a place without its checksum, and with it. */
const CHECKED_BYTES = 24
const PLACE_BYTES = 28
const WORD = 2 ** 32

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
  /** 0 where it has no head. */
  readonly headFrom: number
  /** These two are of its rest. */
  readonly from: number
  readonly length: number
}

/** @param room takes the data, where they fit */
export function encodeCommit (
  deltas: readonly StoredDelta[],
  room?: Buffer
): Pick<CommitRow, 'places' | 'data'> {
  const heads = new UpdateHeads()
  const numbers = deltas.map(({ data }) => heads.add(data))
  let from = 0
  const headFroms = heads.all.map(({ length }) => length === 0 ? 0 : (from += 2 + length) - length)
  const places = Buffer.allocUnsafe(deltas.length * PLACE_BYTES)
  const view = viewOf(places)
  const ends = deltas.map(({ shard, seq, data, checksum }, i) => {
    const at = i * PLACE_BYTES
    const head = numbers[i] as number
    const length = data.length - (heads.all[head] as Uint8Array).length
    view.setUint32(at, shard, true)
    view.setUint32(at + 4, seq >>> 0, true)
    view.setUint16(at + 8, seq / WORD, true)
    view.setUint16(at + 10, headFroms[head] as number, true)
    view.setUint32(at + 12, from, true)
    view.setUint32(at + 16, length, true)
    view.setUint32(at + 20, checksum, true)
    view.setInt32(at + CHECKED_BYTES, checksumAt(view, at), true)
    return from += length
  })
  const all = room && from <= room.length ? room.subarray(0, from) : Buffer.allocUnsafe(from)
  // A view of each rest would take longer. So deltas are copied whole, the last one first: the
  // one before it then overwrites its head.
  for (let i = deltas.length - 1; i >= 0; i--) {
    const { data } = deltas[i] as StoredDelta
    all.set(data, (ends[i] as number) - data.length)
  }
  heads.all.forEach((head, i) => {
    if (i > 0) all.set(head, all.writeUInt16LE(head.length, (headFroms[i] as number) - 2))
  })
  return { places, data: all }
}

/** The delta at a place of a row's data, with memory of its own. Its checksum tells of damage. */
export function deltaAt (data: Uint8Array, { headFrom, from, length }: DeltaPlace): Uint8Array {
  const headLength = (data[headFrom - 2] ?? 0) | (data[headFrom - 1] ?? 0) << 8
  const head = data.subarray(headFrom, headFrom + headLength)
  const rest = data.subarray(from, from + length)
  const delta = new Uint8Array(head.length + rest.length)
  delta.set(head)
  delta.set(rest, head.length)
  return delta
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
      seq: view.getUint32(at + 4, true) + view.getUint16(at + 8, true) * WORD,
      headFrom: view.getUint16(at + 10, true),
      from: view.getUint32(at + 12, true),
      length: view.getUint32(at + 16, true),
      checksum: view.getUint32(at + 20, true)
    })
  }
  return found
}

/** For each place of a row, the bytes of its rest and its share of its head. */
export function weightsOf (places: readonly DeltaPlace[]): number[] {
  const { from: headBytes = 0, headFrom: first } = places[0] ?? {}
  if (places.every(({ headFrom }) => headFrom === first)) {
    return places.map(({ length }) => length + Math.ceil(headBytes / places.length))
  }
  const shares = new Map<number, { users: number, bytes: number }>()
  const ofEach = places.map(({ headFrom }) => {
    let share = shares.get(headFrom)
    if (share === undefined) shares.set(headFrom, share = { users: 0, bytes: 0 })
    share.users++
    return share
  })
  let end = headBytes
  for (const [headFrom, share] of [...shares].sort(([a], [b]) => b - a)) {
    if (headFrom > 0) share.bytes = Math.ceil((end - headFrom) / share.users)
    end = headFrom
  }
  return places.map(({ length }, i) => length + (ofEach[i]?.bytes ?? 0))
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
