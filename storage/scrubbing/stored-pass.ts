/**
 * Feeds the stored entries of a shard into a tally, reading every blob (SPEC R39). As in a cold
 * compaction, only the records that the delta log touches are in memory. The shard is not hydrated,
 * and the pass does not count as a use of it.
 */
import { EMPTY_ARCHIVE } from '../../engine/archive/archive.js'
import type { StateVector } from '../../engine/base/state-vector.js'
import { DamageError } from '../../engine/cold/block-reads.js'
import { heapOfEntry, heapOfKey } from '../../engine/cold/heap-bytes.js'
import { blocksOf, eachStored } from '../../engine/cold/passes.js'
import { NO_HORIZON } from '../../engine/garbage/floor.js'
import { LargeMap } from '../../engine/large-map.js'
import { entriesIn, runsOf, type Run } from '../../engine/log/run.js'
import { decodeUpdate, UPDATE_FORM } from '../../engine/log/update.js'
import { limitsOfStored } from '../../engine/merge/merging.js'
import type { Entry } from '../../engine/record/entry.js'
import { scrubResident } from '../../engine/scrub/resident-pass.js'
import { Shard } from '../../engine/shard.js'
import { runInSlices } from '../../engine/steps.js'
import type { ColdShards } from '../spilling/cold-shards.js'
import { mergeStored } from '../spilling/hydrating.js'
import { eachOfDeltaLog, type OpenedShard } from '../spilling/stored-shards.js'
import type { ScrubThrottle } from './pace.js'

/** The share of a cold shard that a pass may keep in memory, as in block-work.ts. */
const TOUCHED_SHARE = 1 / 4

export interface ShardPass {
  readonly shard: number
  readonly cut: StateVector
  readonly take: (entry: Entry) => void
  readonly pace: ScrubThrottle
}

/**
 * - `unread`: all blobs are intact, but the delta log is too large or has more than updates, or the
 *   shard cannot be compared at this cut.
 * - `replaced`: a compaction replaced the snapshot during the pass.
 */
export type StoredOutcome = 'read' | 'unread' | 'replaced' | 'damaged'

/** @throws StoreError, ClosedError; UpdateRefusedError for intact bytes that cannot be read */
export async function passStored (cold: ColdShards, pass: ShardPass): Promise<StoredOutcome> {
  let began: string | undefined
  const snapshotOf = async ({ source }: OpenedShard) => source.snapshot?.checksums.join() ?? ''
  try {
    return await cold.stored.open(pass.shard, async opened => {
      began = await snapshotOf(opened)
      const source = { ...opened.source, inTurn: pass.pace.inTurn }
      return await readEntries(cold, { ...opened, source, later: [...opened.later] }, pass)
    })
  } catch (error) {
    if (!(error instanceof DamageError)) throw error
  }
  if (began === undefined) return 'damaged'
  // A block of a later snapshot also fails its checksum.
  return began === await cold.stored.open(pass.shard, snapshotOf) ? 'damaged' : 'replaced'
}

async function readEntries (
  cold: ColdShards,
  opened: OpenedShard,
  { shard, cut, take, pace }: ShardPass
): Promise<StoredOutcome> {
  const { source, source: { limits, snapshot, inTurn } } = opened
  const touched = await touchedKeys(cold, shard, opened)
  const silent = { onDelta: () => {}, onEvent: () => {} }
  const incarnation = cold.context.table.incarnationOf(shard)
  const partialShard = new Shard({ limits, shard, incarnation, ...silent })
  const touchedOf = ({ incarnation: writer, clock, length, entries }: Run): Run[] => {
    const kept: Entry[] = []
    for (const entry of entries ?? []) {
      if (touched?.get(entry.key) === true) kept.push(entry)
      else take(entry)
    }
    return runsOf(writer, clock, clock + length, kept)
  }
  for await (const { update } of blocksOf(source, 'all')) {
    await inTurn(() => {
      if (touched === null) pace.countBytes(update.length)
      else mergeStored(partialShard, decodeUpdate(update, limits).flatMap(touchedOf))
    })
  }
  if (touched === null) return 'unread'
  // Stored deltas have been checked against the compacted tombstones already.
  partialShard.restoreHorizon({ ...snapshot?.horizon ?? NO_HORIZON, archive: EMPTY_ARCHIVE })
  await runInSlices(eachOfDeltaLog(opened, delta => mergeStored(partialShard, delta), () => {}), pace, pace)
  return await runInSlices(scrubResident(partialShard, cut, take), pace, pace) === true ? 'read' : 'unread'
}

/** @returns null if the keys would take too much memory, or the delta log has more than updates */
async function touchedKeys (
  cold: ColdShards,
  shard: number,
  opened: OpenedShard
): Promise<LargeMap<string, true> | null> {
  const { source, source: { limits } } = opened
  const keys = new LargeMap<string, true>(limits.maxKeysPerTable)
  const ofCold = cold.context.table.isSpilled(shard) ? cold.guessedBytes(shard) * TOUCHED_SHARE : 0
  let capacity = Math.max(cold.temporaryShardBytes, ofCold)
  const touch = (entry: Entry): void => {
    if (capacity < 0 || keys.get(entry.key) === true) return
    capacity -= heapOfEntry(entry) + heapOfKey(entry.key)
    keys.set(entry.key, true)
  }
  const touchAll = (delta: Uint8Array): void => {
    if (delta[0] !== UPDATE_FORM) capacity = -1
    if (capacity >= 0) entriesIn(decodeUpdate(delta, limitsOfStored(limits))).forEach(touch)
  }
  await runInSlices(eachOfDeltaLog(opened, touchAll, () => {}), cold.context, source)
  await eachStored(source, 'late', touch)
  return capacity < 0 ? null : keys
}
