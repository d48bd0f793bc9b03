/**
 * State vectors, which map each incarnation id to its next clock. A state vector says exactly which
 * entries a replica has seen. Which entries are superseded is a pure function of the entries seen,
 * so equal vectors mean equal logical state. A vector therefore serves both as the digest that
 * replicas compare and as the position of a consumer.
 */
import { ByteReader, ByteWriter } from './bytes.js'
import { digest64 } from './hash.js'
import type { Limits } from '../limits.js'

export type StateVector = ReadonlyMap<number, number>

export const EMPTY_VECTOR: StateVector = new Map()

/**
 * Ids from this one up denote writer summaries, each of which stands for many retired incarnations
 * (engine/tombstones/writer-summaries.ts).
 */
export const FIRST_WRITER_SUMMARY = 2 ** 32

export function writerSummariesIn (sv: StateVector): Map<number, number> {
  return new Map([...sv].filter(([id]) => id >= FIRST_WRITER_SUMMARY))
}

/** The heights of the writer summaries in a vector, in descending order. */
export function heightsOf (sv: StateVector): number[] {
  const heights: number[] = []
  for (const [id, height] of sv) if (id >= FIRST_WRITER_SUMMARY) heights.push(height)
  return heights.sort((a, b) => b - a)
}

/**
 * Compares two results of heightsOf lexicographically. A vector rises in this order with each
 * writer summary that it gains, because a summary replaces only lower ones.
 */
export function compareHeights (mine: readonly number[], theirs: readonly number[]): number {
  const at = mine.findIndex((height, i) => height !== theirs[i])
  return at === -1 ? mine.length - theirs.length : (mine[at] as number) - (theirs[at] ?? 0)
}

/** True when everything `other` has seen was also seen by `sv`. */
export function covers (sv: StateVector, other: StateVector): boolean {
  for (const [incarnation, clock] of other) if ((sv.get(incarnation) ?? 0) < clock) return false
  return true
}

export function sameVector (a: StateVector, b: StateVector): boolean {
  return a === b || (a.size === b.size && covers(a, b) && covers(b, a))
}

/** The least vector that covers both. */
export function join (a: StateVector, b: StateVector): Map<number, number> {
  const joined = new Map(a)
  for (const [incarnation, clock] of b) {
    if ((joined.get(incarnation) ?? 0) < clock) joined.set(incarnation, clock)
  }
  return joined
}

/** The greatest vector that both cover. */
export function meet (a: StateVector, b: StateVector): Map<number, number> {
  const met = new Map<number, number>()
  for (const [incarnation, clock] of a) {
    const both = Math.min(clock, b.get(incarnation) ?? 0)
    if (both > 0) met.set(incarnation, both)
  }
  return met
}

/**
 * The canonical encoding, in the format of Yjs: the count, and then pairs of id and clock by
 * descending id. Equal vectors have equal bytes.
 */
export function encodeStateVector (sv: StateVector): Uint8Array {
  const ids: number[] = []
  sv.forEach((clock, incarnation) => {
    if (clock > 0) ids.push(incarnation)
  })
  if (ids.length > 1) ids.sort((a, b) => b - a)
  const writer = ByteWriter.begin()
  writer.count(ids.length)
  for (const incarnation of ids) {
    writer.count(incarnation)
    writer.count(sv.get(incarnation) as number)
  }
  return writer.end()
}

/** @throws RangeError when the bytes are not one canonical state vector within bounds */
export function decodeStateVector (
  bytes: Uint8Array,
  { maxKnownIncarnations }: Limits
): Map<number, number> {
  const sv = new Map<number, number>()
  const reader = new ByteReader(bytes)
  const count = reader.count()
  if (count > maxKnownIncarnations) {
    throw new RangeError(
      `${count} incarnations in a state vector, at most ${maxKnownIncarnations} are allowed`
    )
  }
  let previous = Infinity
  for (let i = 0; i < count; i++) {
    const incarnation = reader.count()
    const clock = reader.count()
    if (incarnation >= previous || incarnation === 0 || clock === 0) {
      throw new RangeError(`the state vector is malformed at incarnation ${incarnation}`)
    }
    previous = incarnation
    sv.set(incarnation, clock)
  }
  if (reader.left > 0) throw new RangeError('unexpected bytes after the state vector')
  return sv
}

/** 16 hexadecimal digits; equal digests mean equal vectors. */
export function digestOf (sv: StateVector): string {
  return digest64(encodeStateVector(sv))
}
