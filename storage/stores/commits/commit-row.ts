/**
 * The encoding of a commit row: the deltas of the commit, and a descriptor for each.
 *
 *   data     each distinct head (update-heads.ts) after its length, then each delta without
 *            its head, in reverse order
 *   places   one descriptor per delta: shard, seq (6 bytes), offset of its head (2 bytes),
 *            offset, length, checksum, and a checksum of the descriptor (4 bytes each)
 *
 * A corrupt byte damages one delta, or those that share one head, because each delta has its own
 * offset and checksums. If a descriptor is damaged, the shard of its delta is unknown.
 */
import { UpdateHeads } from '../../../engine/log/update-heads.js'
import type { DeltaRow } from '../stored-blobs.js'

/** The size of a descriptor without its checksum, and with it. */
const CHECKED_BYTES = 24
const DESCRIPTOR_BYTES = 28
/** Offsets of the fields in a descriptor. The shard comes first. */
const SEQ = 4
const HEAD = 10
const FROM = 12
const LENGTH = 16
const CHECKSUM = 20
const WORD = 2 ** 32
/** A larger row gets its own buffer. */
const USUAL_ROW_BYTES = 128 * 1024

export interface CommitRow {
  readonly id: number
  readonly places: Uint8Array
  readonly data: Uint8Array
}

/** A delta with its shard and sequence number. */
export interface StoredDelta extends DeltaRow {
  readonly shard: number
}

export interface DeltaDescriptor extends Omit<StoredDelta, 'data'> {
  /** 0 if the delta has no head. */
  readonly headFrom: number
  /** Offset and length of the delta's body, which is the part after its head. */
  readonly from: number
  readonly length: number
}

/**
 * Encodes rows in one pass into a reused buffer, so a row is valid only until the next one begins.
 *
 * Creating a view of each body would take longer than everything else. So deltas are copied whole,
 * from the end of the data to its start, and each overwrites the head of the previous one.
 */
export class CommitWriter {
  readonly #usual = Buffer.allocUnsafeSlow(USUAL_ROW_BYTES)
  #buffer = this.#usual
  #view = viewOf(this.#buffer)
  #heads = new UpdateHeads()
  /** Descriptors grow up from the start of the buffer, and bodies grow down from its end. */
  #descriptorsEnd = 0
  #bodiesFrom = 0

  /** @param bytes the total size of the deltas */
  begin (deltas: number, bytes: number): void {
    const most = bytes + deltas * (DESCRIPTOR_BYTES + 2)
    this.#buffer = most <= USUAL_ROW_BYTES ? this.#usual : Buffer.allocUnsafeSlow(most)
    this.#view = viewOf(this.#buffer)
    this.#heads = new UpdateHeads()
    this.#descriptorsEnd = 0
    this.#bodiesFrom = this.#buffer.length
  }

  add (shard: number, seq: number, checksum: number, delta: Uint8Array): void {
    const view = this.#view
    const at = this.#descriptorsEnd
    const head = this.#heads.add(delta)
    const length = delta.length - (this.#heads.all[head] as Uint8Array).length
    this.#buffer.set(delta, this.#bodiesFrom - delta.length)
    this.#bodiesFrom -= length
    this.#descriptorsEnd += DESCRIPTOR_BYTES
    view.setUint32(at, shard, true)
    view.setUint32(at + SEQ, seq >>> 0, true)
    view.setUint16(at + SEQ + 4, seq < WORD ? 0 : seq / WORD, true)
    view.setUint16(at + HEAD, head, true) // `end` fixes up this field and the next
    view.setUint32(at + FROM, this.#bodiesFrom, true)
    view.setUint32(at + LENGTH, length, true)
    view.setUint32(at + CHECKSUM, checksum, true)
  }

  end (): Pick<CommitRow, 'places' | 'data'> {
    const view = this.#view
    const { all } = this.#heads
    let bytes = 0
    const headFroms = all.map(({ length }) => length === 0 ? 0 : (bytes += 2 + length) - length)
    const start = this.#bodiesFrom - bytes
    const data = this.#buffer.subarray(start)
    all.forEach((head, i) => {
      if (i > 0) data.set(head, data.writeUInt16LE(head.length, (headFroms[i] as number) - 2))
    })
    for (let at = 0; at < this.#descriptorsEnd; at += DESCRIPTOR_BYTES) {
      view.setUint16(at + HEAD, headFroms[view.getUint16(at + HEAD, true)] as number, true)
      view.setUint32(at + FROM, view.getUint32(at + FROM, true) - start, true)
      view.setInt32(at + CHECKED_BYTES, checksumAt(view, at), true)
    }
    const places = this.#buffer.subarray(0, this.#descriptorsEnd)
    // Release a large row and its deltas.
    this.begin(0, 0)
    return { places, data }
  }
}

/** Encodes deltas that already have their sequence numbers and checksums. */
export function encodeCommit (deltas: readonly StoredDelta[]): Pick<CommitRow, 'places' | 'data'> {
  const writer = new CommitWriter()
  writer.begin(deltas.length, deltas.reduce((sum, { data }) => sum + data.length, 0))
  for (const { shard, seq, checksum, data } of deltas) writer.add(shard, seq, checksum, data)
  return writer.end()
}

/** Copies the described delta out of a row's data. The caller has to verify its checksum. */
export function deltaAt (data: Uint8Array, { headFrom, from, length }: DeltaDescriptor): Uint8Array {
  const headLength = (data[headFrom - 2] ?? 0) | (data[headFrom - 1] ?? 0) << 8
  const head = data.subarray(headFrom, headFrom + headLength)
  const body = data.subarray(from, from + length)
  const delta = new Uint8Array(head.length + body.length)
  delta.set(head)
  delta.set(body, head.length)
  return delta
}

function viewOf ({ buffer, byteOffset, length }: Uint8Array): DataView {
  return new DataView(buffer, byteOffset, length)
}

/**
 * The checksum of a descriptor. Each step is a bijection, so damage within one word is always
 * detected. Calling the hash library would cost more than all other work on a descriptor.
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
 * @param places intact descriptors. Their checksums are not verified again
 * @param only returns only the descriptors of this shard. Default: all
 */
export function descriptorsIn (places: Uint8Array, only?: number): DeltaDescriptor[] {
  const view = viewOf(places)
  const found: DeltaDescriptor[] = []
  for (let at = 0; at + DESCRIPTOR_BYTES <= places.length; at += DESCRIPTOR_BYTES) {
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
 * Iterates over intact descriptors, without creating an object for each.
 * @param visit `bytes` is the size of the delta's body plus its share of its head
 */
export function forEachDescriptor (
  places: Uint8Array,
  visit: (shard: number, seq: number, bytes: number) => void
): void {
  const view = viewOf(places)
  const shares = sharesOfHeads(view)
  for (let at = 0, head = 0, share = 0; at < places.length; at += DESCRIPTOR_BYTES) {
    const its = view.getUint16(at + HEAD, true)
    if (its !== head) share = shares.get(head = its) ?? 0
    visit(view.getUint32(at, true), seqAt(view, at), view.getUint32(at + LENGTH, true) + share)
  }
}

/** Maps the offset of each head to its size divided by the number of deltas that share it. */
function sharesOfHeads (view: DataView): Map<number, number> {
  const users = new Map<number, number>()
  let end = Infinity
  for (let at = 0, streak = 1; at < view.byteLength; at += DESCRIPTOR_BYTES, streak++) {
    end = Math.min(end, view.getUint32(at + FROM, true))
    const head = view.getUint16(at + HEAD, true)
    const next = at + DESCRIPTOR_BYTES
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

/** The number of descriptors, including damaged ones. */
export function countDescriptors (places: Uint8Array): number {
  return Math.ceil(places.length / DESCRIPTOR_BYTES)
}

/** Returns the intact descriptors of a row. If all are intact, it returns the argument itself. */
export function intactDescriptors (places: Uint8Array): Uint8Array {
  const view = viewOf(places)
  const whole: Uint8Array[] = []
  for (let at = 0; at + DESCRIPTOR_BYTES <= places.length; at += DESCRIPTOR_BYTES) {
    const isWhole = checksumAt(view, at) === view.getInt32(at + CHECKED_BYTES, true)
    if (isWhole) whole.push(places.subarray(at, at + DESCRIPTOR_BYTES))
  }
  return whole.length === countDescriptors(places) ? places : Buffer.concat(whole)
}
