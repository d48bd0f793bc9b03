/**
 * Copies that come after the tombstone of their original was dropped (SPEC E29). A node may make
 * one just before it is cut off, and the grave may be forgotten by its return.
 *
 * A replica that has seen the original knows how much of it still counts: as much as it holds, in
 * the original or in a copy. So a copy shows no more than that. Every other replica that has the
 * copy either gets the tombstone, or is reset.
 */
import { leftWithin } from '../fields/claims.js'
import type { StateVector } from '../base/state-vector.js'
import { kindOf } from '../fields/lookup.js'
import { spelledOut } from '../garbage/eras.js'
import { entriesIn, runsOf, type Run } from '../log/run.js'
import type { Entry } from '../record/entry.js'
import { contentOf, nameOfClaim, type EntryContent } from '../record/entry-content.js'
import { claimsOf, entriesMeeting } from '../record/record.js'
import type { ShardState } from '../shard-state.js'

/** Each with as much of it as counts. */
export type LateCopies = ReadonlyArray<readonly [copy: Entry, counts: EntryContent]>

/**
 * Trims the copies in runs before they are appended, by the word of this shard.
 * @returns the same list where nothing was trimmed
 */
export function trimArriving (state: ShardState, runs: readonly Run[]): readonly Run[] {
  // Nothing was dropped then. Or blocks are read back, where a copy may follow its dead original.
  if (state.floor.below.size === 0 || !runs.some(run => run.entries?.some(isCopy))) return runs
  const seen = spelledOut(state.floor.eras, state.known)
  let isTrimmed = false
  const stays = (entry: Entry): boolean => {
    if (!isCopy(entry) || !hasOriginal(seen, entry)) return true
    const held = entriesMeeting(state.table, entry)
      .filter(other => other.stamp === entry.stamp && originalOf(other) === originalOf(entry))
    const [shape, claims] = [entry.shape, claimsOf(entry)]
    const isLeft = trim(state, entry, contentOf(held))
    isTrimmed ||= entry.shape !== shape || claimsOf(entry) !== claims
    return isLeft
  }
  const left = runs.flatMap(({ incarnation, clock, length, entries }) =>
    runsOf(incarnation, clock, clock + length, entries?.filter(stays) ?? [])
  )
  return isTrimmed ? left : runs
}

/**
 * The copies here that a peer has not seen, by the word of that peer.
 * @param runs its whole state, before it is merged; `seen` is all that it has seen
 */
export function unseenCopies (
  { log, index }: ShardState,
  runs: readonly Run[],
  seen: StateVector
): LateCopies {
  const copies = [...log.stateVector.keys()]
    .flatMap(life => log.live(life, seen.get(life) ?? 0))
    .filter(entry => isCopy(entry) && hasOriginal(seen, entry))
    .map(entry => index.objectOf(entry))
  if (copies.length === 0) return []
  const held = new Map(copies.map(copy => [originalOf(copy), [] as Entry[]]))
  for (const entry of entriesIn(runs)) held.get(originalOf(entry))?.push(entry)
  return copies.map(copy => [copy, contentOf(held.get(originalOf(copy)) ?? [])])
}

/** Call it with each of those that is live after the merge. */
export function trimCopy (state: ShardState, copy: Entry, counts: EntryContent): void {
  if (!trim(state, copy, counts)) state.drop(copy)
}

/** The parts that only hide stay: a reader may have yet to meet them. @returns whether any does */
function trim (state: ShardState, copy: Entry, { fields, values, claims }: EntryContent): boolean {
  const { shape } = copy
  return state.keepOnly(
    copy,
    name => fields.has(name) || !shape.sets(name),
    values,
    claim => kindOf(claim).isMute(claim) ? claim : leftWithin(claim, claims.get(nameOfClaim(claim)))
  )
}

function isCopy ({ copied }: Entry): boolean {
  return copied !== null
}

function hasOriginal (seen: StateVector, { lineage: { of, clock } }: Entry): boolean {
  return clock < (seen.get(of) ?? 0)
}

/** The same for an entry and its copies. */
export function originalOf ({ lineage: { of, clock } }: Entry): string {
  return `${of}:${clock}`
}
