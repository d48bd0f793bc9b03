/**
 * Garbage collection in a shard. It purges the tombstones that no replica or consumer needs any
 * more, retires incarnations without live entries, and summarizes retired ones. The GC horizon is
 * raised above everything that is removed. engine/tombstones/purge-rules.ts has the rules.
 */
import { ByteReader, ByteWriter } from './base/bytes.js'
import type { StateVector } from './base/state-vector.js'
import type { Limits } from './limits.js'
import { eachLogged, weightOfEntry } from './log/log.js'
import { PURGE_FORM, withDependency } from './log/update.js'
import { bytesOfFieldStates, bytesOfOperations, type Entry } from './record/entry.js'
import { PART_HEADER_BYTES } from './record/packed-storage.js'
import { fieldStatesOf } from './record/wide-record.js'
import type { ShardState } from './shard-state.js'
import type { Steps } from './time-slices.js'
import { horizonOf, joinHorizons, NO_HORIZON, type HorizonBounds } from './tombstones/horizon.js'
import { idleCheck, isStable, isTombstone, mayBePurged, writtenAt,
  type CollectOptions } from './tombstones/purge-rules.js'
import { withoutMembers, writerSummaryOf } from './tombstones/writer-summaries.js'
import { flush } from './write/flush.js'

/*
 * A purge record lists the tombstones that one step of GC has purged. It is stored among the deltas
 * of its shard, and is never sent to peers. That avoids rewriting a large shard for a few deletes.
 * A shard that is loaded again purges the same tombstones between the same deltas.
 *
 *   purge   format, then for each tombstone: incarnation, clock, time of the purge
 */

/**
 * Tombstones, each with the time (in version units) from which its compacted tombstone is retained.
 */
type Purge = ReadonlyMap<Entry, number>

function encodePurge (purge: Purge): Uint8Array {
  const writer = ByteWriter.begin()
  writer.byte(PURGE_FORM)
  for (const [{ incarnation, clock }, purgedAt] of purge) {
    writer.count(incarnation)
    writer.count(clock)
    writer.count(Math.floor(purgedAt))
  }
  return writer.end()
}

/** Drops the tombstones, and raises the GC horizon above them. */
function dropPurged (state: ShardState, purge: Purge): void {
  const added = horizonOf([...purge.keys()], entry => purge.get(entry) ?? 0)
  for (const entry of purge.keys()) state.drop(entry)
  state.settle()
  state.horizon = joinHorizons(state.horizon, added, state.limits)
}

/** @throws RangeError if the bytes end too early */
export function* purgedIn (
  bytes: Uint8Array
): Generator<[incarnation: number, clock: number, deletedAt: number], void> {
  for (const reader = new ByteReader(bytes.subarray(1)); reader.left > 0;) {
    yield [reader.count(), reader.count(), reader.count()]
  }
}

/**
 * Replays a stored purge record.
 * @throws RangeError if the bytes end too early (nothing changed)
 */
export function repeatPurge (state: ShardState, bytes: Uint8Array): void {
  const purge = new Map<Entry, number>()
  for (const [incarnation, clock, purgedAt] of purgedIn(bytes)) {
    state.log.eachLive(incarnation, clock, entry => {
      if (entry.clock === clock && isTombstone(entry)) purge.set(entry, purgedAt)
      return false
    })
  }
  dropPurged(state, purge)
}

/** The approximate bytes that the numbers of an entry or a field state take in a block. */
const ITEM_BYTES = 12

interface PurgeCandidates {
  /**
   * The tombstones that may be purged. Each object may since have been reused for another entry.
   */
  readonly found: readonly Entry[]
  /** The approximate size of the other entries in a snapshot. */
  readonly liveBytes: number
}

function* findPurgeable (state: ShardState, options: CollectOptions): Steps<PurgeCandidates> {
  const { log, table, limits } = state
  const now = state.now()
  const isIdle = idleCheck(table, options.before, now)
  const found: Entry[] = []
  const packedEntries = state.liveEntries - state.pending.size - log.objects
  let liveBytes = table.packedBytes - packedEntries * (PART_HEADER_BYTES - ITEM_BYTES)
  yield* eachLogged(log, limits, entry => {
    if (isIdle(entry) && mayBePurged(entry, options, now)) found.push(entry)
    else liveBytes += storedBytesOf(entry)
    return true
  }, 'objects')
  return { found, liveBytes }
}

function storedBytesOf (entry: Entry): number {
  const fieldStates = fieldStatesOf(entry)
  return entry.key.length + entry.bytes.length + bytesOfFieldStates(fieldStates) +
    bytesOfOperations(fieldStates) +
    (1 + fieldStates.length) * ITEM_BYTES
}

/** Whether the log has a tombstone that is old enough to be purged. */
export function* hasPurgeable (state: ShardState, before: number): Steps<boolean> {
  const isIdle = idleCheck(state.table, before, state.now())
  let isFound = false
  yield* eachLogged(state.log, state.limits, entry => {
    isFound = isIdle(entry)
    return !isFound
  }, 'objects')
  return isFound
}

export interface GcResult extends Pick<PurgeCandidates, 'liveBytes'> {
  readonly dropped: number
}

/**
 * Purges tombstones in steps. The shard may change between two steps, and the caller may stop
 * early.
 * @param onPurge receives the purge record of each step, for the store
 */
export function* collectTombstones (
  state: ShardState,
  options: CollectOptions,
  onPurge?: (bytes: Uint8Array) => void
): Steps<GcResult> {
  flush(state)
  const { found, liveBytes } = yield* findPurgeable(state, options)
  let [dropped, forced] = [0, 0]
  try {
    for (let at = 0; at < found.length;) {
      if (at > 0) yield
      flush(state)
      const [some, now]: [Entry[], number] = [[], state.now()]
      const isIdle = idleCheck(state.table, options.before, now)
      for (let left = state.limits.maxItemsPerStep; left > 0 && at < found.length; at++) {
        const entry = found[at] as Entry
        left -= weightOfEntry(entry)
        if (!entry.live || !isIdle(entry) || options.spared?.has(entry.key) === true) continue
        if (mayBePurged(entry, options, now)) some.push(entry)
      }
      if (some.length === 0) continue
      const purge = dropTombstones(state, some, options)
      onPurge?.(encodePurge(purge))
      dropped += purge.size
      forced += some.filter(entry => !isStable(entry, options)).length
    }
  } finally {
    const { shard } = state
    if (dropped > 0) state.report({ type: 'tombstones-collected', shard, dropped, forced })
  }
  return { dropped, liveBytes }
}

/** @param dropped tombstones that passed `idleCheck` */
function dropTombstones (
  state: ShardState,
  dropped: readonly Entry[],
  options: CollectOptions
): Purge {
  const now = state.now()
  // A replica that has not seen a tombstone needs its compacted form, however old the tombstone is.
  // So its retention starts now.
  const purgedAt = (entry: Entry): number =>
    Math.max(writtenAt(entry, now), isStable(entry, options) ? 0 : now)
  const purge = new Map(dropped.map(entry => [entry, purgedAt(entry)]))
  dropPurged(state, purge)
  return purge
}

/**
 * Removes incarnations without live entries from the state vector.
 * @returns their ids
 */
export function retireIncarnations (
  state: ShardState,
  stable: StateVector,
  inUse: ReadonlySet<number>
): number[] {
  const { log } = state
  const retired: number[] = []
  for (const [incarnation, end] of log.stateVector) {
    if (inUse.has(incarnation) || (stable.get(incarnation) ?? 0) < end) continue
    if (log.hasLive(incarnation)) continue
    retired.push(incarnation)
  }
  if (retired.length === 0) return retired
  state.horizon = joinHorizons(state.horizon, {
    ...NO_HORIZON,
    below: new Map(retired.map(incarnation => [incarnation, log.end(incarnation)]))
  }, state.limits)
  state.forget(retired)
  state.report({ type: 'incarnations-retired', shard: state.shard, count: retired.length })
  return retired
}

/*
 * Writer summaries (engine/tombstones/writer-summaries.ts). One replica names the members of a
 * summary in a delta, and every replica merges that. A replica that still has tombstones of the
 * members purges them then. A replica that misses the delta is below the GC horizon of the others,
 * and gets a full resync.
 */

/** The delta for the next writer summary, or null while too few incarnations are retired. */
export function nextWriterSummary (
  { below }: HorizonBounds,
  stateVector: StateVector,
  { membersPerEra }: Limits
): Uint8Array | null {
  if (below.size < membersPerEra) return null
  // Writer summaries have the greatest ids, so the last one is always a member of the next.
  const retired = [...below].filter(([id]) => !stateVector.has(id)).sort(([a], [b]) => b - a)
  if (retired.length < membersPerEra) return null
  return withDependency({ dependency: new Map(retired.slice(0, membersPerEra)), update: null })
}

/**
 * Replaces retired incarnations with their writer summary.
 * @param members the incarnations with their ends, all of which the shard must have seen
 * @returns 'gap' if one of their entries is still needed, because the entry that supersedes it has
 *   not arrived
 */
export function closeWriterSummary (
  state: ShardState,
  members: StateVector
): 'merged' | 'known' | 'gap' {
  const { log, index, limits, shard } = state
  const writerSummary = writerSummaryOf(members)
  const { known } = state
  if (
    state.end(writerSummary.id) > 0 && withoutMembers([writerSummary], known).size === known.size
  ) return 'known'
  const left = [...members].flatMap(([incarnation, end]) =>
    log.live(incarnation, 0).filter(({ clock }) => clock < end)
  )
  if (!left.every(idleCheck(index, Infinity, state.now()))) return 'gap'
  if (left.length > 0) {
    dropTombstones(state, left, { stable: members, before: Infinity, forcedBefore: 0 })
    state.report({ type: 'tombstones-collected', shard, dropped: left.length, forced: 0 })
  }
  const below = new Map([[writerSummary.id, writerSummary.height]])
  state.horizon = joinHorizons(
    state.horizon,
    { ...NO_HORIZON, below, eras: [writerSummary] },
    limits
  )
  state.forget([...members].filter(([id, end]) => log.end(id) <= end).map(([id]) => id))
  state.report({ type: 'era-closed', shard })
  return 'merged'
}
