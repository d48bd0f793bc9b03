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
import { hasSeen, joinFloors, NO_FLOOR } from '../garbage/floor.js'
import { NewerReleaseError, UpdateRefusedError, type NewerForm } from '../errors.js'
import { runFrom, type Run } from '../log/run.js'
import type { ShardState } from '../shard-state.js'
import { flush } from '../write/flushing.js'
import { buryAgain, mayBeBuried } from '../write/ending-writes.js'
import { closeEra } from './closing-eras.js'
import { partsOfDelta } from '../log/premise.js'
import { trimArriving } from './late-copies.js'
import { OldRemovals } from './old-removals.js'
import { decodeUpdate } from '../log/update.js'
import { eachInSteps, finish, type Steps } from '../steps.js'
import { Admission } from './admission.js'
import type { Limits } from '../limits.js'

export type MergeResult =
  /** `entries` were new; `maxStamp` is the greatest stamp among them. */
  | {
    readonly outcome: 'merged',
    readonly entries: number,
    readonly maxStamp: number,
    /** The update has more than counts (late-copies.ts): a store had better not keep it long. */
    readonly isTrimmed?: true
  }
  /** Everything in it was known already. */
  | { readonly outcome: 'known' }
  /** It starts behind entries that this replica has not seen: ask for the entries between. */
  | { readonly outcome: 'gap' }
  /** `newer` is the entry that this release cannot read, where that is the reason. */
  | { readonly outcome: 'refused', readonly reason: string, readonly newer?: NewerForm }

/** Runs are those of blocks, which were decoded one by one. Their entries become the shard's. */
export type UpdateOrRuns = Uint8Array | Run[]

/** For updates that this node has stored itself. */
export const ANY_SIZE = {
  maxUpdateBytes: Number.MAX_SAFE_INTEGER,
  maxRunsPerUpdate: Number.MAX_SAFE_INTEGER
} as const

const ofStored = new WeakMap<Limits, Limits>()

/** With ANY_SIZE. To copy all bounds takes longer than to decode a small delta. */
export function limitsOfStored (limits: Limits): Limits {
  let wide = ofStored.get(limits)
  if (wide === undefined) ofStored.set(limits, wide = { ...limits, ...ANY_SIZE })
  return wide
}

/**
 * The runs of an update, or why it is refused. Buffered writes are logged before it.
 * @param isFromStore whether this node stored it: then it is read whatever its size, because
 *   nothing else has the shard as it was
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

/** Merges any delta, diff or snapshot, unless the shard lacks its premise (log/premise.ts). */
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
      const { premise, update: rest } = partsOfDelta(given, state.limits)
      if (premise.size > 0 && !hasSeen(state, premise)) return { outcome: 'gap' }
      if (rest === null) {
        flush(state)
        const outcome = closeEra(state, premise)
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
  state.floor = joinFloors(state.floor, { ...NO_FLOOR, ...added }, state.limits)
  return { outcome: 'merged', entries: 0, maxStamp: 0 }
}

/**
 * Merges an update, and lets the shard write what follows from it: it unsets new entries that
 * tombstones dropped here would have hidden, and repeats old removals (old-removals.ts).
 * @param isFromStore whether such entries were unset when the update first came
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
    // An earlier unset may have taken the object of this entry: then it is live, and mute.
    if (mayBeBuried(entry)) buryAgain(state, entry, state.floor, spared)
  })
  return result
}

/**
 * Merges an update, and writes nothing.
 * @param removals is shown each new entry with claims; undefined for an update from our own store
 * @param late is given new entries that tombstones dropped here may have hidden, each with the
 *   fields of which it is known that none has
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
  let looked = 0
  for (const run of runs) {
    if (++looked % maxItemsPerStep === 0) yield
    const end = ends.get(run.incarnation) ?? state.end(run.incarnation)
    if (run.clock > end) return { outcome: 'gap' }
    const part = runFrom(run, end)
    if (part === null) continue
    // A retired incarnation that writes again comes back with everything it had.
    if (!ends.has(run.incarnation)) fresh.push(...state.retiredPart(run.incarnation))
    fresh.push(part)
    ends.set(run.incarnation, part.clock + part.length)
  }
  if (fresh.length === 0) return { outcome: 'known' }
  const { shard, incarnation, log: { stateVector } } = state
  // A shard that was cold finds its own entries in the store.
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
  // Our own incarnation keeps its place: our writes cannot be refused.
  const own = stateVector.has(incarnation) ? 0 : 1
  // A store may still list lives that were retired: the fold that says so had not ended.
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

/** @throws the error, unless the update is at fault */
function refusedFor (state: ShardState, error: unknown): MergeResult {
  if (error instanceof NewerReleaseError) {
    state.tooNew(error)
    return { outcome: 'refused', reason: error.reason, newer: error.form }
  }
  if (error instanceof UpdateRefusedError) return refuse(state, error.reason, error.message)
  throw error
}

function refuse (state: ShardState, reason: string, detail: string): MergeResult {
  state.report({ type: 'update-refused', shard: state.shard, reason, detail })
  return { outcome: 'refused', reason }
}
