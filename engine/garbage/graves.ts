/**
 * The graves of a shard: for each name that was deleted, the date of its dropped tombstone. They
 * rest as the bytes that are stored and sent, in the order of their hashes. So a grave costs no
 * object, and a lookup is a binary search.
 *
 *   row   hash (8 bytes), version (8), stamp (8), second of the burial (4)
 *
 * Schema 1 hashed names to 32 bits, and a name cannot be recovered from its hash. So the graves of
 * a migrated store keep these short hashes, with zeros above them, and sort before all others.
 *
 *   invariants   hashes ascend; the rows of a table never change
 */
import type { Entry } from '../record/entry.js'
import { amongLeast } from './least.js'

export type Dated = Pick<Entry, 'version' | 'stamp'>

export interface Grave extends Dated {
  readonly hash: bigint
  /** Seconds since 1970, from which timing.deleteMemoryMs counts. */
  readonly sinceS: number
}

export interface Graves {
  readonly size: number
  readonly rows: DataView
}

export const GRAVE_BYTES = 28
const [VERSION_AT, STAMP_AT, SINCE_AT] = [8, 16, 24]
const LAST_SECOND = 0xffffffff

export const NO_GRAVES: Graves = gravesOf([])

export function isAfter (a: Dated, b: Dated): boolean {
  return a.version === b.version ? a.stamp > b.stamp : a.version > b.version
}

/** Of several graves of one name the one of the latest tombstone stays. */
export function gravesOf (given: readonly Grave[]): Graves {
  const kept = given.toSorted(byHashThenLatest).filter(({ hash }, i, all) =>
    i === 0 || hash !== all[i - 1]?.hash
  )
  const rows = new DataView(new ArrayBuffer(kept.length * GRAVE_BYTES))
  kept.forEach(({ hash, version, stamp, sinceS }, i) => {
    const at = i * GRAVE_BYTES
    rows.setBigUint64(at, hash)
    rows.setFloat64(at + VERSION_AT, version)
    rows.setFloat64(at + STAMP_AT, stamp)
    rows.setUint32(at + SINCE_AT, Math.min(sinceS, LAST_SECOND))
  })
  return { size: kept.length, rows }
}

function byHashThenLatest (a: Grave, b: Grave): number {
  if (a.hash !== b.hash) return a.hash < b.hash ? -1 : 1
  return b.version - a.version || b.stamp - a.stamp || b.sinceS - a.sinceS
}

function graveAt ({ rows }: Graves, place: number): Grave {
  const at = place * GRAVE_BYTES
  return {
    hash: rows.getBigUint64(at),
    version: rows.getFloat64(at + VERSION_AT),
    stamp: rows.getFloat64(at + STAMP_AT),
    sinceS: rows.getUint32(at + SINCE_AT)
  }
}

export function isShortHash (hash: bigint): boolean {
  return hash <= 0xffffffffn
}

export function hasShortHashes ({ size, rows }: Graves): boolean {
  return size > 0 && rows.getUint32(0) === 0
}

export function findGrave (graves: Graves, hash: bigint): Grave | undefined {
  const place = placeOf(graves, hash)
  return place < 0 ? undefined : graveAt(graves, place)
}

/** The row of a hash. Where it has none, the complement (~) of the row that it would get. */
function placeOf ({ size, rows }: Graves, hash: bigint): number {
  // Two numbers are compared faster than one bigint is made.
  const [high, low] = [Number(hash >> 32n), Number(BigInt.asUintN(32, hash))]
  let from = 0
  for (let to = size; from < to;) {
    const middle = (from + to) >>> 1
    const at = middle * GRAVE_BYTES
    const order = rows.getUint32(at) - high || rows.getUint32(at + 4) - low
    if (order === 0) return middle
    if (order < 0) from = middle + 1
    else to = middle
  }
  return ~from
}

/** Looks at each grave of `b`. Those of `a` are copied in stretches. */
export function joinGraves (a: Graves, b: Graves): Graves {
  if (a.size === 0 || b.size === 0) return a.size === 0 ? b : a
  const stretches: Uint8Array[] = []
  let from = 0
  for (let i = 0; i < b.size; i++) {
    const grave = graveAt(b, i)
    const place = placeOf(a, grave.hash)
    if (place >= 0 && byHashThenLatest(graveAt(a, place), grave) <= 0) continue
    stretches.push(bytesOfGraves(a, from, place < 0 ? ~place : place), bytesOfGraves(b, i, i + 1))
    from = place < 0 ? ~place : place + 1
  }
  return tableOf([...stretches, bytesOfGraves(a, from)])
}

/**
 * Takes out the graves from before `sinceS` while more than `least` are left, then others until
 * `most` are left. Those of the oldest events go first: then the sketch refuses the fewest.
 */
export function thinned (
  graves: Graves,
  { least, most, sinceS }: Readonly<Record<'least' | 'most' | 'sinceS', number>>
): { readonly kept: Graves, readonly gone: Grave[] } {
  const { size, rows } = graves
  const ranks = new Float64Array(size)
  let aged = 0
  for (let i = 0, at = 0; i < size; i++, at += GRAVE_BYTES) {
    const isAged = rows.getUint32(at + SINCE_AT) < sinceS
    ranks[i] = rows.getFloat64(at + VERSION_AT) - (isAged ? 2 ** 53 : 0)
    if (isAged) aged++
  }
  const count = Math.max(0, Math.min(aged, size - least), size - most)
  if (count === 0) return { kept: graves, gone: [] }
  const goes = amongLeast(ranks, count)
  const [stretches, gone]: [Uint8Array[], Grave[]] = [[], []]
  let from = 0
  for (let i = 0; i < size; i++) {
    if (!goes(ranks[i] as number)) continue
    gone.push(graveAt(graves, i))
    stretches.push(bytesOfGraves(graves, from, i))
    from = i + 1
  }
  return { kept: tableOf([...stretches, bytesOfGraves(graves, from)]), gone }
}

/** With a buffer of its own: the bytes may be a part of a message of megabytes. */
function tableOf (stretches: readonly Uint8Array[]): Graves {
  const bytes = new Uint8Array(stretches.reduce((sum, { length }) => sum + length, 0))
  let at = 0
  for (const stretch of stretches) {
    bytes.set(stretch, at)
    at += stretch.length
  }
  return { size: bytes.length / GRAVE_BYTES, rows: new DataView(bytes.buffer) }
}

export function bytesOfGraves ({ size, rows }: Graves, from = 0, to = size): Uint8Array {
  return new Uint8Array(rows.buffer, from * GRAVE_BYTES, (to - from) * GRAVE_BYTES)
}

/** @throws RangeError when the bytes are not the canonical rows of at most so many graves */
export function readGraves (bytes: Uint8Array, most: number): Graves {
  const size = bytes.length / GRAVE_BYTES
  if (!Number.isInteger(size) || size > most) {
    throw new RangeError(`${size} compacted tombstones, at most ${most} are allowed`)
  }
  const graves = tableOf([bytes])
  let previous = -1n
  for (let i = 0; i < size; i++) {
    const { hash, version, stamp } = graveAt(graves, i)
    if (hash <= previous || !isTime(version) || !isTime(stamp)) {
      throw new RangeError(`the list of compacted tombstones is malformed at ${hash}`)
    }
    previous = hash
  }
  return graves
}

function isTime (time: number): boolean {
  return Number.isSafeInteger(time) && time >= 0 && !Object.is(time, -0)
}
