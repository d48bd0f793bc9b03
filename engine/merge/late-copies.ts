/**
 * Late copies: entries copied by a writer compaction that arrive after the tombstone of their
 * original was purged (SPEC E29). A node may make a copy just before it is partitioned, and the
 * compacted tombstone may be forgotten by the time it returns.
 *
 * A replica that has seen the original knows how much of it is still live: exactly what it holds,
 * in the original or in a copy. So a late copy is trimmed to that. Every other replica that has the
 * copy either receives the tombstone or gets a full resync.
 */
import { intersectFieldStates } from '../fields/claims.js'
import type { StateVector } from '../base/state-vector.js'
import { kindOf } from '../fields/lookup.js'
import { expandWriterSummaries } from '../garbage/eras.js'
import { entriesIn, runsOf, type Run } from '../log/run.js'
import type { Entry } from '../record/entry.js'
import { contentOf, nameOfFieldState, type EntryContent } from '../record/entry-content.js'
import { fieldStatesOf, entriesConflictingWith } from '../record/record.js'
import type { ShardState } from '../shard-state.js'

/** Copies, each with the part of it that is still live. */
export type LateCopies = ReadonlyArray<readonly [copy: Entry, counts: EntryContent]>

/**
 * Trims the copies in arriving runs to what this shard still has of their originals. Call it before
 * the runs are appended.
 * @returns the same list if nothing was trimmed
 */
export function trimArriving (state: ShardState, runs: readonly Run[]): readonly Run[] {
  // With an empty GC horizon, either nothing was purged or blocks are being loaded, where a copy
  // may follow its dead original.
  if (state.horizon.below.size === 0 || !runs.some(run => run.entries?.some(isCopy))) return runs
  const seen = expandWriterSummaries(state.horizon.eras, state.known)
  let isTrimmed = false
  const stays = (entry: Entry): boolean => {
    if (!isCopy(entry) || !hasOriginal(seen, entry)) return true
    const held = entriesConflictingWith(state.table, entry)
      .filter(other => other.stamp === entry.stamp && originalOf(other) === originalOf(entry))
    const [shape, fieldStates] = [entry.shape, fieldStatesOf(entry)]
    const isLeft = trim(state, entry, contentOf(held))
    isTrimmed ||= entry.shape !== shape || fieldStatesOf(entry) !== fieldStates
    return isLeft
  }
  const left = runs.flatMap(({ incarnation, clock, length, entries }) =>
    runsOf(incarnation, clock, clock + length, entries?.filter(stays) ?? [])
  )
  return isTrimmed ? left : runs
}

/**
 * The local copies that a peer has not seen, each with what the peer still has of the original.
 * @param runs the peer's whole state, before it is merged
 * @param seen all that the peer has seen
 */
export function unseenCopies (
  { log, index }: ShardState,
  runs: readonly Run[],
  seen: StateVector
): LateCopies {
  const copies = [...log.stateVector.keys()]
    .flatMap(incarnation => log.live(incarnation, seen.get(incarnation) ?? 0))
    .filter(entry => isCopy(entry) && hasOriginal(seen, entry))
    .map(entry => index.objectOf(entry))
  if (copies.length === 0) return []
  const held = new Map(copies.map(copy => [originalOf(copy), [] as Entry[]]))
  for (const entry of entriesIn(runs)) held.get(originalOf(entry))?.push(entry)
  return copies.map(copy => [copy, contentOf(held.get(originalOf(copy)) ?? [])])
}

/** Call this for each result of `unseenCopies` that is still live after the merge. */
export function trimCopy (state: ShardState, copy: Entry, counts: EntryContent): void {
  if (!trim(state, copy, counts)) state.drop(copy)
}

/**
 * Keeps the parts that are tombstones, because a reader may not have seen them yet.
 * @returns whether anything is left
 */
function trim (state: ShardState, copy: Entry, { fields, values, fieldStates }: EntryContent): boolean {
  const { shape } = copy
  return state.keepOnly(
    copy,
    name => fields.has(name) || !shape.sets(name),
    values,
    fieldState => kindOf(fieldState).isMute(fieldState) ? fieldState : intersectFieldStates(fieldState, fieldStates.get(nameOfFieldState(fieldState)))
  )
}

function isCopy ({ copied }: Entry): boolean {
  return copied !== null
}

function hasOriginal (seen: StateVector, { lineage: { of, clock } }: Entry): boolean {
  return clock < (seen.get(of) ?? 0)
}

/** An id that an entry shares with all its copies. */
export function originalOf ({ lineage: { of, clock } }: Entry): string {
  return `${of}:${clock}`
}
