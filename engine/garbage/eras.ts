/**
 * Eras: retired incarnations that state vectors name together (SPEC E30).
 *
 *   a:5 b:2 c:9 own:7   --an era of a, b and c-->   era:1 own:7
 *
 * An era has the eras before it among its members, so one element stands for all history. Its id is
 * a hash of its members, as in a Merkle DAG: two replicas need not agree on who closes the next.
 * Its clock is its height. The floor keeps the members of the last limits.maxEras, to tell what an
 * older vector or a late update means.
 *
 *   invariants   a vector that has an era has seen all its members; an era is higher than each era
 *                among its members
 */
import { hash64 } from '../base/hash.js'
import { covers, decodeStateVector, encodeStateVector, FIRST_ERA, heightsOf,
  type StateVector } from '../base/state-vector.js'
import type { ByteReader } from '../bytes/byte-reader.js'
import type { ByteWriter } from '../bytes/byte-writer.js'
import type { Limits } from '../limits.js'

export interface Era {
  readonly id: number
  readonly height: number
  /** The ids and the ends of its members, by turns: a third of the memory of a map. */
  readonly pairs: readonly number[]
}

/** The lowest first. */
export type Eras = readonly Era[]

export const NO_ERAS: Eras = []

export function eraOf (members: StateVector): Era {
  return {
    id: FIRST_ERA + Number(BigInt.asUintN(52, hash64(encodeStateVector(members)))),
    height: Math.min((heightsOf(members)[0] ?? 0) + 1, Number.MAX_SAFE_INTEGER),
    pairs: [...members].sort(([a], [b]) => b - a).flat()
  }
}

function addMembers ({ pairs }: Era, to = new Map<number, number>()): Map<number, number> {
  for (let at = 0; at < pairs.length; at += 2) {
    const id = pairs[at] as number
    to.set(id, Math.max(to.get(id) ?? 0, pairs[at + 1] as number))
  }
  return to
}

/** The members of all of them, those of the lowest first. */
export function membersOf (eras: Eras): Map<number, number> {
  return eras.reduce((all, era) => addMembers(era, all), new Map<number, number>())
}

/** Where a member ends; 0 for an id that is none. It looks at every member: some microseconds. */
export function endInEras (eras: Eras, id: number): number {
  let end = 0
  for (const { pairs } of eras) {
    for (let at = 0; at < pairs.length; at += 2) {
      if (pairs[at] === id) end = Math.max(end, pairs[at + 1] as number)
    }
  }
  return end
}

/** The vector without the elements that these eras stand for. */
export function withoutMembers (eras: Eras, vector: StateVector): Map<number, number> {
  const rest = new Map(vector)
  for (const { pairs } of eras) {
    for (let at = 0; at < pairs.length; at += 2) {
      const id = pairs[at] as number
      if ((rest.get(id) ?? Infinity) <= (pairs[at + 1] as number)) rest.delete(id)
    }
  }
  return rest
}

/** The vector with the members of its eras, and with each era of which it has all members. */
export function spelledOut (eras: Eras, vector: StateVector): Map<number, number> {
  const all = new Map(vector)
  for (const era of eras.toReversed()) if (all.has(era.id)) addMembers(era, all)
  for (const era of eras) {
    if (!all.has(era.id) && covers(all, addMembers(era))) all.set(era.id, era.height)
  }
  return all
}

export function joinEras (a: Eras, b: Eras): Eras {
  if (a.length === 0 || b.length === 0) return a.length === 0 ? b : a
  return [...new Map([...a, ...b].map(era => [era.id, era])).values()].sort(lowerFirst)
}

function lowerFirst (a: Era, b: Era): number {
  return a.height - b.height || a.id - b.id
}

/** Writes nothing where there are none. */
export function writeEras (writer: ByteWriter, eras: Eras): void {
  for (const era of eras) writer.bytes(encodeStateVector(addMembers(era)))
}

/** Reads to the end of the bytes. @throws RangeError when writeEras has not made them */
export function readEras (reader: ByteReader, limits: Limits): Eras {
  const eras: Era[] = []
  while (reader.left > 0) {
    const members = decodeStateVector(reader.bytes(), limits)
    const [last, era] = [eras.at(-1), eraOf(members)]
    if (!canBeEra(members, limits) || (last !== undefined && lowerFirst(last, era) >= 0)) {
      throw new RangeError(`summary ${eras.length} of retired writers is malformed`)
    }
    if (eras.push(era) > limits.maxEras) {
      throw new RangeError(
        `a shard has more than limits.maxEras (${limits.maxEras}) summaries of retired writers`
      )
    }
  }
  return eras
}

export function canBeEra ({ size }: StateVector, { membersPerEra }: Limits): boolean {
  return size > 1 && size <= membersPerEra
}
