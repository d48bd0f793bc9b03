/**
 * Gives the incarnations of a shard other ids, so that it can be merged with its sibling (SPEC
 * R60). Every replica adds the same number, and so comes to the same dots.
 *
 * Ids are drawn from 2^32, so a shifted one meets another as seldom as two are drawn alike. Their
 * order stays, which decides between writes of equal dates. The claims of an entry take their dots
 * from it when it is decoded.
 */
import { FIRST_ERA, type StateVector } from '../base/state-vector.js'
import { isAggregate, isImported } from '../fields/aggregate-claims.js'
import type { Claim } from '../fields/kinds.js'
import { eraOf, joinEras, membersOf } from '../garbage/eras.js'
import type { FloorMarks } from '../garbage/floor.js'
import { twinOf, type Entry } from '../record/entry.js'

export function shiftedId (id: number, shift: number): number {
  return id >= FIRST_ERA ? id + shift : (id - 1 + shift) % (FIRST_ERA - 1) + 1
}

export function shiftedVector (vector: StateVector, shift: number): StateVector {
  return shift === 0 ? vector : new Map([...vector].map(([id, end]) => [shiftedId(id, shift), end]))
}

/** To be encoded in a shifted run. Copies and summaries name incarnations as they are named now. */
export function shiftedEntry (entry: Entry, shift: number): Entry {
  if (shift === 0 || (entry.copied === null && !entry.hasClaims)) return entry
  const twin = twinOf(entry)
  const { copied, extra } = twin
  if (copied !== null) twin.copied = { ...copied, of: shiftedId(copied.of, shift) }
  if (extra !== null) extra.claims = extra.claims.map(claim => shiftedClaim(claim, shift))
  return twin
}

/** An imported summary names no incarnation of this shard. */
function shiftedClaim (claim: Claim, shift: number): Claim {
  if (!isAggregate(claim) || claim.covers === undefined || isImported(claim)) return claim
  return { ...claim, covers: { ...claim.covers, of: shiftedId(claim.covers.of, shift) } }
}

/**
 * The id of an era is a hash of its members, which not every replica remembers. So the id is only
 * shifted, and a further era tells the shifted members where they are remembered.
 */
export function shiftedFloor<F extends FloorMarks> (floor: F, shift: number): F {
  if (shift === 0) return floor
  const told = floor.eras.map(era => eraOf(shiftedVector(membersOf([era]), shift)))
  const below = new Map(shiftedVector(floor.below, shift))
  for (const { id, height } of told) below.set(id, height)
  return { ...floor, below, eras: joinEras(told, told) } // the join sorts them
}
