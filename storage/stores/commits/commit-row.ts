/**
 * The row of a commit: its deltas behind each other, and beside them whose each is.
 *
 *   data     each head (update-heads.ts) behind its length, then each delta without its head,
 *            the last one first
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
/** Where the numbers of a place lie, behind its shard. */
const SEQ = 4
const HEAD = 10
const FROM = 12
const LENGTH = 16
const CHECKSUM = 20
const WORD = 2 ** 32
/** A larger row gets memory of its own. */
const USUAL_ROW_BYTES = 128 * 1024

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

/**
 * Makes rows in one pass, in memory that it uses again: a row is valid until the next one begins.
 *
 * A view of each rest would take longer than all else. So deltas are copied whole, from the end of
 * the data to its start: each overwrites the head of the one before.
 */
export class CommitWriter {
  readonly #usual = Buffer.allocUnsafeSlow(USUAL_ROW_BYTES)
  #room = this.#usual
  #view = viewOf(this.#room)
  #heads = new UpdateHeads()
  /** Places grow up from the start of the room, and rests down from its end. */
  #placesEnd = 0
  #restsFrom = 0

  /** @param bytes of all deltas together */
  begin (deltas: number, bytes: number): void {
    const most = bytes + deltas * (PLACE_BYTES + 2)
    this.#room = most <= USUAL_ROW_BYTES ? this.#usual : Buffer.allocUnsafeSlow(most)
    this.#view = viewOf(this.#room)
    this.#heads = new UpdateHeads()
    this.#placesEnd = 0
    this.#restsFrom = this.#room.length
  }

  add (shard: number, seq: number, checksum: number, delta: Uint8Array): void {
    const view = this.#view
    const at = this.#placesEnd
    const head = this.#heads.add(delta)
    const length = delta.length - (this.#heads.all[head] as Uint8Array).length
    this.#room.set(delta, this.#restsFrom - delta.length)
    this.#restsFrom -= length
    this.#placesEnd += PLACE_BYTES
    view.setUint32(at, shard, true)
    view.setUint32(at + SEQ, seq >>> 0, true)
    view.setUint16(at + SEQ + 4, seq < WORD ? 0 : seq / WORD, true)
    view.setUint16(at + HEAD, head, true) // this and the next are put right at the end
    view.setUint32(at + FROM, this.#restsFrom, true)
    view.setUint32(at + LENGTH, length, true)
    view.setUint32(at + CHECKSUM, checksum, true)
  }

  end (): Pick<CommitRow, 'places' | 'data'> {
    const view = this.#view
    const { all } = this.#heads
    let bytes = 0
    const headFroms = all.map(({ length }) => length === 0 ? 0 : (bytes += 2 + length) - length)
    const start = this.#restsFrom - bytes
    const data = this.#room.subarray(start)
    all.forEach((head, i) => {
      if (i > 0) data.set(head, data.writeUInt16LE(head.length, (headFroms[i] as number) - 2))
    })
    for (let at = 0; at < this.#placesEnd; at += PLACE_BYTES) {
      view.setUint16(at + HEAD, headFroms[view.getUint16(at + HEAD, true)] as number, true)
      view.setUint32(at + FROM, view.getUint32(at + FROM, true) - start, true)
      view.setInt32(at + CHECKED_BYTES, checksumAt(view, at), true)
    }
    const places = this.#room.subarray(0, this.#placesEnd)
    // Neither a large row nor its deltas are kept in memory.
    this.begin(0, 0)
    return { places, data }
  }
}

/** Of deltas that have their numbers and checksums. */
export function encodeCommit (deltas: readonly StoredDelta[]): Pick<CommitRow, 'places' | 'data'> {
  const writer = new CommitWriter()
  writer.begin(deltas.length, deltas.reduce((sum, { data }) => sum + data.length, 0))
  for (const { shard, seq, checksum, data } of deltas) writer.add(shard, seq, checksum, data)
  return writer.end()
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

/**
 * @param places whole ones: their checksums are not looked at again
 * @param only a shard. Default: all
 */
export function placesIn (places: Uint8Array, only?: number): DeltaPlace[] {
  const view = viewOf(places)
  const found: DeltaPlace[] = []
  for (let at = 0; at + PLACE_BYTES <= places.length; at += PLACE_BYTES) {
    if (only !== undefined && view.getUint32(at, true) !== only) continue
    found.push({
      shard: view.getUint32(at, true),
      seq: seqAt(view, at),
      headFrom: view.getUint16(at + HEAD, true),
      from: view.getUint32(at + FROM, true),
      length: view.getUint32(at + LENGTH, true),
      checksum: view.getUint32(at + CHECKSUM, true)
    })
  }
  return found
}

function seqAt (view: DataView, at: number): number {
  return view.getUint32(at + SEQ, true) + view.getUint16(at + SEQ + 4, true) * WORD
}

/**
 * Goes through whole places, without an object for each.
 * @param visit `bytes` are those of the delta's rest, and its share of its head
 */
export function weighPlaces (
  places: Uint8Array,
  visit: (shard: number, seq: number, bytes: number) => void
): void {
  const view = viewOf(places)
  const shares = sharesOfHeads(view)
  for (let at = 0, head = 0, share = 0; at < places.length; at += PLACE_BYTES) {
    const its = view.getUint16(at + HEAD, true)
    if (its !== head) share = shares.get(head = its) ?? 0
    visit(view.getUint32(at, true), seqAt(view, at), view.getUint32(at + LENGTH, true) + share)
  }
}

/** By where a head is: its bytes over the number of deltas that have it. */
function sharesOfHeads (view: DataView): Map<number, number> {
  const users = new Map<number, number>()
  let end = Infinity
  for (let at = 0, streak = 1; at < view.byteLength; at += PLACE_BYTES, streak++) {
    end = Math.min(end, view.getUint32(at + FROM, true))
    const head = view.getUint16(at + HEAD, true)
    const next = at + PLACE_BYTES
    if (next < view.byteLength && view.getUint16(next + HEAD, true) === head) continue
    if (head > 0) users.set(head, (users.get(head) ?? 0) + streak)
    streak = 0
  }
  const shares = new Map<number, number>()
  for (const [head, count] of [...users].sort(([a], [b]) => b - a)) {
    shares.set(head, Math.ceil((end - head) / count))
    end = head
  }
  return shares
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
