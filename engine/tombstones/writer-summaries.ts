/**
 * Writer summaries, which replace many retired incarnations in a state vector with one element
 * (SPEC E30).
 *
 *   a:5 b:2 c:9 own:7   --summary of a, b and c-->   summary:1 own:7
 *
 * A summary has the earlier summaries among its members, so one element stands for all history. Its
 * id is a hash of its members, as in a Merkle DAG, so replicas need not agree on who creates the
 * next one. Its clock is its height. The GC horizon keeps the members of the last limits.maxEras
 * summaries, to interpret older vectors and late updates.
 *
 * Invariants:
 * - A vector that has a summary has seen all its members.
 * - A summary is higher than each summary among its members.
 */
import { hash64 } from '../base/hash.js'
import { covers, decodeStateVector, encodeStateVector, FIRST_WRITER_SUMMARY, heightsOf,
  type StateVector } from '../base/state-vector.js'
import type { ByteReader, ByteWriter } from '../base/bytes.js'
import type { Limits } from '../limits.js'

export interface WriterSummary {
  readonly id: number
  readonly height: number
  /** The id and the end clock of each member, alternating. This takes a third of a map's memory. */
  readonly pairs: readonly number[]
}

/** Sorted by ascending height. */
export type WriterSummaries = readonly WriterSummary[]

export const NO_WRITER_SUMMARIES: WriterSummaries = []

export function writerSummaryOf (members: StateVector): WriterSummary {
  return {
    id: FIRST_WRITER_SUMMARY + Number(BigInt.asUintN(52, hash64(encodeStateVector(members)))),
    height: Math.min((heightsOf(members)[0] ?? 0) + 1, Number.MAX_SAFE_INTEGER),
    pairs: [...members].sort(([a], [b]) => b - a).flat()
  }
}

function addMembers (
  { pairs }: WriterSummary,
  to = new Map<number, number>()
): Map<number, number> {
  for (let at = 0; at < pairs.length; at += 2) {
    const id = pairs[at] as number
    to.set(id, Math.max(to.get(id) ?? 0, pairs[at + 1] as number))
  }
  return to
}

/** The members of all these summaries, beginning with those of the lowest. */
export function membersOf (writerSummaries: WriterSummaries): Map<number, number> {
  return writerSummaries.reduce(
    (all, writerSummary) => addMembers(writerSummary, all),
    new Map<number, number>()
  )
}

/** The end clock of a member, or 0 for any other id. It scans all members, in microseconds. */
export function endInWriterSummaries (writerSummaries: WriterSummaries, id: number): number {
  let end = 0
  for (const { pairs } of writerSummaries) {
    for (let at = 0; at < pairs.length; at += 2) {
      if (pairs[at] === id) end = Math.max(end, pairs[at + 1] as number)
    }
  }
  return end
}

/** The vector without the elements that these writer summaries stand for. */
export function withoutMembers (
  writerSummaries: WriterSummaries,
  vector: StateVector
): Map<number, number> {
  const rest = new Map(vector)
  for (const { pairs } of writerSummaries) {
    for (let at = 0; at < pairs.length; at += 2) {
      const id = pairs[at] as number
      if ((rest.get(id) ?? Infinity) <= (pairs[at + 1] as number)) rest.delete(id)
    }
  }
  return rest
}

/**
 * Adds to a vector the members of its summaries, and each summary whose members it has all seen.
 */
export function expandWriterSummaries (
  writerSummaries: WriterSummaries,
  vector: StateVector
): Map<number, number> {
  const all = new Map(vector)
  for (const writerSummary of writerSummaries.toReversed()) {
    if (all.has(writerSummary.id)) addMembers(writerSummary, all)
  }
  for (const writerSummary of writerSummaries) {
    if (!all.has(writerSummary.id) && covers(all, addMembers(writerSummary))) {
      all.set(writerSummary.id, writerSummary.height)
    }
  }
  return all
}

export function joinWriterSummaries (a: WriterSummaries, b: WriterSummaries): WriterSummaries {
  if (a.length === 0 || b.length === 0) return a.length === 0 ? b : a
  return [...new Map([...a, ...b].map(writerSummary => [writerSummary.id, writerSummary])).values()]
    .sort(lowerFirst)
}

function lowerFirst (a: WriterSummary, b: WriterSummary): number {
  return a.height - b.height || a.id - b.id
}

/** Writes nothing if there are none. */
export function writeWriterSummaries (writer: ByteWriter, writerSummaries: WriterSummaries): void {
  for (const writerSummary of writerSummaries) {
    writer.bytes(encodeStateVector(addMembers(writerSummary)))
  }
}

/** Reads to the end of the bytes. @throws RangeError if they are invalid */
export function readWriterSummaries (reader: ByteReader, limits: Limits): WriterSummaries {
  const writerSummaries: WriterSummary[] = []
  while (reader.left > 0) {
    const members = decodeStateVector(reader.bytes(), limits)
    const [last, writerSummary] = [writerSummaries.at(-1), writerSummaryOf(members)]
    if (
      !canBeWriterSummary(members, limits) ||
      (last !== undefined && lowerFirst(last, writerSummary) >= 0)
    ) {
      throw new RangeError(`summary ${writerSummaries.length} of retired writers is malformed`)
    }
    if (writerSummaries.push(writerSummary) > limits.maxEras) {
      throw new RangeError(
        `a shard has more than limits.maxEras (${limits.maxEras}) summaries of retired writers`
      )
    }
  }
  return writerSummaries
}

export function canBeWriterSummary ({ size }: StateVector, { membersPerEra }: Limits): boolean {
  return size > 1 && size <= membersPerEra
}
