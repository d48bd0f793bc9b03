/**
 * How an update from outside becomes part of a shard. The update is read whole and held against
 * what the shard has seen. Then it is either refused, which changes nothing, or appended and
 * admitted whole.
 *
 * A merge has steps (steps.ts), and nothing else may use the shard between them.
 */
import type { Entry } from '../record/entry.js'
import { archiveOf } from '../archive/archive.js'
import { decodeImported, FIRST_IMPORT_CLOCK,
  type ImportedTombstones } from '../log/imported-tombstones.js'
import { hasSeen, joinHorizons, NO_HORIZON } from '../garbage/floor.js'
import { NewerReleaseError, UpdateRefusedError, type NewerForm } from '../errors.js'
import { runFrom, type Run } from '../log/run.js'
import type { ShardState } from '../shard-state.js'
import { flush } from '../write/flushing.js'
import { reapplyPurged, mayNeedUnset } from '../write/ending-writes.js'
import { closeWriterSummary } from './closing-eras.js'
import { partsOfDelta } from '../log/premise.js'
import { trimArriving } from './late-copies.js'
import { OldRemovals } from './old-removals.js'
import { decodeUpdate } from '../log/update.js'
import { eachInSteps, finish, type Steps } from '../steps.js'
import { Admission } from './admission.js'
import type { Limits } from '../limits.js'

export type MergeResult =
  /** `entries` counts the new entries, and `maxStamp` is the greatest write time among them. */
  | {
    readonly outcome: 'merged',
    readonly entries: number,
    readonly maxStamp: number,
    /**
     * The update holds parts that were trimmed as late copies, so a store should not keep it for
     * long.
     */
    readonly isTrimmed?: true
  }
  /** Everything in it was known already. */
  | { readonly outcome: 'known' }
  /** The update starts after entries that this replica has not seen. Fetch those first. */
  | { readonly outcome: 'gap' }
  /** `newer` is the entry that this release cannot read, if that is the reason. */
  | { readonly outcome: 'refused', readonly reason: string, readonly newer?: NewerForm }

/**
 * Runs come from blocks that were decoded one by one. The shard takes ownership of their entries.
 */
export type UpdateOrRuns = Uint8Array | Run[]

/** For updates that this node has stored itself. */
export const ANY_SIZE = {
  maxUpdateBytes: Number.MAX_SAFE_INTEGER,
  maxRunsPerUpdate: Number.MAX_SAFE_INTEGER
} as const

const storedLimits = new WeakMap<Limits, Limits>()

/**
 * The limits with ANY_SIZE applied. The result is cached, because copying all limits takes longer
 * than decoding a small delta.
 */
export function limitsOfStored (limits: Limits): Limits {
  let wide = storedLimits.get(limits)
  if (wide === undefined) storedLimits.set(limits, wide = { ...limits, ...ANY_SIZE })
  return wide
}

/**
 * Decodes an update, and flushes buffered writes so that they are logged before it.
 * @param isFromStore whether this node stored it. If so, it is read whatever its size, because
 *   nothing else has that state of the shard
 * @returns the runs, or the reason for refusing the update
 */
export function readUpdate (
  state: ShardState,
  update: UpdateOrRuns,
  isFromStore = false
): Run[] | MergeResult {
  try {
    const limits = isFromStore ? limitsOfStored(state.limits) : state.limits
    const runs = Array.isArray(update) ? update : decodeUpdate(update, limits)
    flush(state)
    return runs
  } catch (error) {
    return refusedFor(state, error)
  }
}

/**
 * Merges any delta, diff or snapshot, unless the shard lacks its causal dependency
 * (log/premise.ts).
 */
export function mergeAny (
  state: ShardState,
  given: UpdateOrRuns,
  isFromStore: boolean
): MergeResult {
  let update = given
  try {
    if (!Array.isArray(given)) {
      const imported = decodeImported(given)
      if (imported !== undefined) return mergeImported(state, imported)
      const { dependency, update: rest } = partsOfDelta(given, state.limits)
      if (dependency.size > 0 && !hasSeen(state, dependency)) return { outcome: 'gap' }
      if (rest === null) {
        flush(state)
        const outcome = closeWriterSummary(state, dependency)
        return outcome === 'merged' ? { outcome, entries: 0, maxStamp: 0 } : { outcome }
      }
      update = rest
    }
  } catch (error) {
    return refusedFor(state, error)
  }
  const runs = readUpdate(state, update, isFromStore)
  return Array.isArray(runs) ? finish(mergeUpdate(state, runs, isFromStore)) : runs
}

function mergeImported (
  state: ShardState,
  { incarnation, clock, newest, table }: ImportedTombstones
): MergeResult {
  const end = Math.max(FIRST_IMPORT_CLOCK, state.end(incarnation))
  if (clock !== end) return { outcome: clock < end ? 'known' : 'gap' }
  flush(state)
  const added = { below: new Map([[incarnation, clock + 1]]), archive: archiveOf(table), newest }
  state.horizon = joinHorizons(state.horizon, { ...NO_HORIZON, ...added }, state.limits)
  return { outcome: 'merged', entries: 0, maxStamp: 0 }
}

/**
 * Merges an update, and then makes the writes that follow from it. It unsets new entries that
 * tombstones purged here would have hidden, and rewrites old removals.
 * @param isFromStore if true, nothing is written, because that was done when the update first
 *   arrived
 */
export function* mergeUpdate (
  state: ShardState,
  runs: readonly Run[],
  isFromStore: boolean
): Steps<MergeResult> {
  const late = new Map<Entry, ReadonlySet<string>>()
  const removals = isFromStore ? undefined : new OldRemovals(state)
  const result = yield* mergeRuns(state, runs, removals, late)
  removals?.writeAgain()
  if (isFromStore || late.size === 0) return result
  yield* eachInSteps(late, state.limits, ([entry, spared]) => {
    // An earlier unset may have reused the object of this entry, which is then a live tombstone.
    if (mayNeedUnset(entry)) reapplyPurged(state, entry, state.horizon, spared)
  })
  return result
}

/**
 * Merges an update without making any writes.
 * @param removals is shown each new entry with field states. Undefined for an update from our own
 *   store
 * @param late collects the new entries that tombstones purged here may have hidden, each with the
 *   fields that are known to be unaffected
 */
export function* mergeRuns (
  state: ShardState,
  runs: readonly Run[],
  removals: OldRemovals | undefined,
  late = new Map<Entry, ReadonlySet<string>>()
): Steps<MergeResult> {
  const { maxItemsPerStep } = state.limits
  const fresh: Run[] = []
  const ends = new Map<number, number>()
  let runsChecked = 0
  for (const run of runs) {
    if (++runsChecked % maxItemsPerStep === 0) yield
    const end = ends.get(run.incarnation) ?? state.end(run.incarnation)
    if (run.clock > end) return { outcome: 'gap' }
    const part = runFrom(run, end)
    if (part === null) continue
    // If a retired incarnation writes again, its whole range of clocks returns to the log.
    if (!ends.has(run.incarnation)) fresh.push(...state.retiredPart(run.incarnation))
    fresh.push(part)
    ends.set(run.incarnation, part.clock + part.length)
  }
  if (fresh.length === 0) return { outcome: 'known' }
  const { shard, incarnation, log: { stateVector } } = state
  // An update from the store is exempt, because a shard that was cold finds its own entries there.
  if (ends.has(incarnation) && removals !== undefined) {
    state.report({ type: 'own-incarnation', shard, incarnation })
    return refuse(
      state,
      'own-incarnation',
      `it has entries under this process's incarnation id ${incarnation} that this process ` +
        'never wrote'
    )
  }
  const unknown = [...ends.keys()].filter(each => !stateVector.has(each)).length
  // Reserve a place for our own incarnation, since our writes cannot be refused.
  const own = stateVector.has(incarnation) ? 0 : 1
  // A store may still list retired incarnations, if the compaction that removes them did not
  // finish.
  const most = removals === undefined ? Infinity : state.limits.maxIncarnationsPerShard
  if (unknown > 0 && stateVector.size + unknown + own > most) {
    return refuse(state, 'too-many-incarnations', `${unknown} more`)
  }
  const trimmed = trimArriving(state, fresh)
  state.log.append(trimmed)
  const admission = new Admission(state, trimmed, { removals, late })
  while (!admission.step()) yield
  state.moved()
  state.settle()
  const { entries, maxStamp } = admission
  const result = { outcome: 'merged', entries, maxStamp } as const
  return trimmed === fresh ? result : { ...result, isTrimmed: true }
}

/** @throws the error again, unless the update caused it */
function refusedFor (state: ShardState, error: unknown): MergeResult {
  if (error instanceof NewerReleaseError) {
    state.noteNewerRelease(error)
    return { outcome: 'refused', reason: error.reason, newer: error.form }
  }
  if (error instanceof UpdateRefusedError) return refuse(state, error.reason, error.message)
  throw error
}

function refuse (state: ShardState, reason: string, detail: string): MergeResult {
  state.report({ type: 'update-refused', shard: state.shard, reason, detail })
  return { outcome: 'refused', reason }
}
