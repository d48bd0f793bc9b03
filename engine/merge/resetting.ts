/**
 * Full resync: taking over the whole state of a peer that has purged tombstones which this shard
 * had not seen. No replica can send those tombstones any more, so the shard infers their effect by
 * comparison. From every entry that the peer has seen, it drops the fields and field states that
 * the peer no longer has, and the entry itself if nothing is left.
 */
import { intersectFieldStates } from '../fields/claims.js'
import type { Entry } from '../record/entry.js'
import { expandWriterSummaries, withoutMembers } from '../garbage/eras.js'
import { joinHorizons, type Horizon } from '../garbage/floor.js'
import { mergeRuns, type MergeResult } from './merging.js'
import { contentOf, nameOfFieldState } from '../record/entry-content.js'
import { trimCopy, unseenCopies } from './late-copies.js'
import { OldRemovals } from './old-removals.js'
import { reapplyPurged, mayNeedUnset } from '../write/ending-writes.js'
import { fieldStatesOf } from '../record/record.js'
import { entryAt, type Run } from '../log/run.js'
import type { ShardState } from '../shard-state.js'
import { covers } from '../base/state-vector.js'
import { eachLogged, weightOfEntry } from '../log/walking.js'
import { eachInSteps, type Steps } from '../steps.js'

/**
 * Nothing else may use the shard between two steps.
 * @param runs the peer's whole state
 * @param horizon the peer's GC horizon
 */
export function* fullResync (
  state: ShardState,
  runs: readonly Run[],
  horizon: Horizon
): Steps<MergeResult> {
  const { limits, log } = state
  const before = expandWriterSummaries(state.horizon.eras, state.known)
  // An entry that is new here already matches the peer's. On a new replica, all entries are new.
  const isNew = ({ incarnation, clock }: Entry): boolean => clock >= (before.get(incarnation) ?? 0)
  const byIncarnation = new Map<number, Run[]>()
  const seen = expandWriterSummaries(horizon.eras, horizon.below)
  yield* eachInSteps(runs, limits, run => {
    seen.set(run.incarnation, run.clock + run.length)
    if (byIncarnation.get(run.incarnation)?.push(run) === undefined) byIncarnation.set(run.incarnation, [run])
  })
  const removals = new OldRemovals(state)
  const copies = unseenCopies(state, runs, seen)
  const result = yield* mergeRuns(state, runs, removals)
  if (result.outcome === 'gap' || result.outcome === 'refused') return result
  for (const [copy, counts] of copies.filter(([{ live }]) => live)) {
    const had = fieldStatesOf(copy)
    trimCopy(state, copy, counts)
    removals.lost(copy, had, horizon)
  }
  const entries: Entry[] = []
  // A new replica has no entry to compare, and no GC horizon that could hide one.
  if (before.size > 0) yield* eachLogged(log, limits, entry => entries.push(entry) > 0)
  let dropped = 0
  yield* eachInSteps(entries, limits, entry => {
    if (!entry.live || isNew(entry) || entry.clock >= (seen.get(entry.incarnation) ?? 0)) return
    const theirs = entryAt(byIncarnation.get(entry.incarnation) ?? [], entry.clock)
    const had = fieldStatesOf(entry)
    if (theirs === undefined || !trimToPeer(state, entry, theirs)) {
      state.drop(entry)
      dropped++
    }
    removals.lost(entry, had, horizon)
  }, weightOfEntry)
  // If only one side has seen a field and the other side has purged its tombstone, unset the field
  // with a write, because a third replica may have seen it. If each side is below the other's GC
  // horizon, that also applies to the entries that came from the peer.
  const theirsToo = !covers(seen, state.horizon.below)
  yield* eachInSteps(entries, limits, entry => {
    if (!mayNeedUnset(entry)) return
    const isMine = entry.clock >= (seen.get(entry.incarnation) ?? 0)
    if (isMine) {
      removals.meets(entry, horizon)
      reapplyPurged(state, entry, horizon)
    }
    if (theirsToo && isNew(entry)) reapplyPurged(state, entry, state.horizon)
  }, weightOfEntry)
  state.horizon = joinHorizons(state.horizon, horizon, state.limits)
  forgetRetired(state, horizon)
  removals.writeAgain()
  state.report({ type: 'shard-reset', shard: state.shard, dropped })
  return {
    outcome: 'merged',
    entries: result.outcome === 'merged' ? result.entries : 0,
    maxStamp: result.outcome === 'merged' ? result.maxStamp : 0
  }
}

/**
 * Forgets incarnations that the peer has retired and that this shard had not seen completely. Left
 * in the log, one would block its own later entries and every reader (SPEC E22). The members of the
 * peer's writer summaries are forgotten too.
 */
function forgetRetired (state: ShardState, { eras }: Horizon): void {
  const { log, horizon: { below } } = state
  const others = withoutMembers(eras, log.stateVector)
  const retired = [...log.stateVector].filter(([incarnation, end]) =>
    (end < (below.get(incarnation) ?? 0) || !others.has(incarnation)) &&
    !log.hasLive(incarnation)
  )
  state.forget(retired.map(([incarnation]) => incarnation))
}

/**
 * Trims an entry to what the peer has of it.
 * @returns whether anything is left
 */
function trimToPeer (state: ShardState, entry: Entry, theirs: Entry): boolean {
  if (entry.shape === theirs.shape && !entry.hasFieldStates) return true
  const { fields, values, fieldStates } = contentOf([theirs])
  return state.keepOnly(
    state.index.objectOf(entry),
    name => fields.has(name),
    values,
    fieldState => intersectFieldStates(fieldState, fieldStates.get(nameOfFieldState(fieldState)))
  )
}
