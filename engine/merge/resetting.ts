/**
 * How a shard takes over the whole state of a peer. The peer has dropped tombstones that this shard
 * had not seen, so no replica can tell this shard any more what those tombstones hid. The shard
 * finds out by comparing: of every entry that the peer has seen, it drops the fields and claims
 * that the peer no longer has, and the entry when nothing is left.
 */
import { leftWithin } from '../fields/claims.js'
import type { Entry } from '../record/entry.js'
import { spelledOut, withoutMembers } from '../garbage/eras.js'
import { joinFloors, type Floor } from '../garbage/floor.js'
import { mergeRuns, type MergeResult } from './merging.js'
import { contentOf, nameOfClaim } from '../record/entry-content.js'
import { trimCopy, unseenCopies } from './late-copies.js'
import { OldRemovals } from './old-removals.js'
import { buryAgain, mayBeBuried } from '../write/ending-writes.js'
import { claimsOf } from '../record/record.js'
import { entryAt, type Run } from '../log/run.js'
import type { ShardState } from '../shard-state.js'
import { covers } from '../base/state-vector.js'
import { eachLogged, weightOfEntry } from '../log/walking.js'
import { eachInSteps, type Steps } from '../steps.js'

/**
 * Nothing else may use the shard between two steps.
 * @param runs the peer's whole state; `floor` is the peer's too
 */
export function* resetTo (
  state: ShardState,
  runs: readonly Run[],
  floor: Floor
): Steps<MergeResult> {
  const { limits, log } = state
  const before = spelledOut(state.floor.eras, state.known)
  // An entry that is new here is as the peer has it. For a new replica that is each of them.
  const isNew = ({ incarnation, clock }: Entry): boolean => clock >= (before.get(incarnation) ?? 0)
  const byLife = new Map<number, Run[]>()
  const seen = spelledOut(floor.eras, floor.below)
  yield* eachInSteps(runs, limits, run => {
    seen.set(run.incarnation, run.clock + run.length)
    if (byLife.get(run.incarnation)?.push(run) === undefined) byLife.set(run.incarnation, [run])
  })
  const removals = new OldRemovals(state)
  const copies = unseenCopies(state, runs, seen)
  const result = yield* mergeRuns(state, runs, removals)
  if (result.outcome === 'gap' || result.outcome === 'refused') return result
  for (const [copy, counts] of copies.filter(([{ live }]) => live)) {
    const had = claimsOf(copy)
    trimCopy(state, copy, counts)
    removals.lost(copy, had, floor)
  }
  const entries: Entry[] = []
  // A new replica has no entry to compare, and no floor that could hide one.
  if (before.size > 0) yield* eachLogged(log, limits, entry => entries.push(entry) > 0)
  let dropped = 0
  yield* eachInSteps(entries, limits, entry => {
    if (!entry.live || isNew(entry) || entry.clock >= (seen.get(entry.incarnation) ?? 0)) return
    const theirs = entryAt(byLife.get(entry.incarnation) ?? [], entry.clock)
    const had = claimsOf(entry)
    if (theirs === undefined || !keepAs(state, entry, theirs)) {
      state.drop(entry)
      dropped++
    }
    removals.lost(entry, had, floor)
  }, weightOfEntry)
  // Fields that only one side has seen, and whose tombstones the other side has dropped, are unset
  // with writes: a third replica may have seen those fields. Where each side lies below the floor
  // of the other, this goes for the entries that came with the snapshot too.
  const theirsToo = !covers(seen, state.floor.below)
  yield* eachInSteps(entries, limits, entry => {
    if (!mayBeBuried(entry)) return
    const isMine = entry.clock >= (seen.get(entry.incarnation) ?? 0)
    if (isMine) {
      removals.meets(entry, floor)
      buryAgain(state, entry, floor)
    }
    if (theirsToo && isNew(entry)) buryAgain(state, entry, state.floor)
  }, weightOfEntry)
  state.floor = joinFloors(state.floor, floor, state.limits)
  forgetRetired(state, floor)
  removals.writeAgain()
  state.report({ type: 'shard-reset', shard: state.shard, dropped })
  return {
    outcome: 'merged',
    entries: result.outcome === 'merged' ? result.entries : 0,
    maxStamp: result.outcome === 'merged' ? result.maxStamp : 0
  }
}

/**
 * Forgets lives that the peer has retired, and of which this shard had not seen everything. Left in
 * the log, one would hold up its own later entries, and every reader (SPEC E22). The members of the
 * peer's eras go too.
 */
function forgetRetired (state: ShardState, { eras }: Floor): void {
  const { log, floor: { below } } = state
  const others = withoutMembers(eras, log.stateVector)
  const retired = [...log.stateVector].filter(([incarnation, end]) =>
    (end < (below.get(incarnation) ?? 0) || !others.has(incarnation)) &&
    !log.hasLive(incarnation)
  )
  state.forget(retired.map(([incarnation]) => incarnation))
}

/** Leaves an entry no more than the peer has of it. @returns whether anything is left */
function keepAs (state: ShardState, entry: Entry, theirs: Entry): boolean {
  if (entry.shape === theirs.shape && !entry.hasClaims) return true
  const { fields, values, claims } = contentOf([theirs])
  return state.keepOnly(
    state.index.objectOf(entry),
    name => fields.has(name),
    values,
    claim => leftWithin(claim, claims.get(nameOfClaim(claim)))
  )
}
