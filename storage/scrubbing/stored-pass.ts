/**
 * Shows a tally the entries of a shard as its store has it, and reads every blob for that (SPEC
 * R39). As in a cold fold, only the records that the tail touches are in memory. The shard is not
 * hydrated, and counts as no more used than before.
 */
import { EMPTY_ARCHIVE } from '../../engine/archive/archive.js'
import type { StateVector } from '../../engine/base/state-vector.js'
import { DamageError } from '../../engine/cold/block-reads.js'
import { heapOfEntry, heapOfKey } from '../../engine/cold/heap-bytes.js'
import { blocksOf, eachStored } from '../../engine/cold/passes.js'
import { NO_FLOOR } from '../../engine/garbage/floor.js'
import { LargeMap } from '../../engine/large-map.js'
import { entriesIn, runsOf, type Run } from '../../engine/log/run.js'
import { decodeUpdate, UPDATE_FORM } from '../../engine/log/update.js'
import { limitsOfStored } from '../../engine/merge/merging.js'
import type { Entry } from '../../engine/record/entry.js'
import { passResident } from '../../engine/scrub/resident-pass.js'
import { Shard } from '../../engine/shard.js'
import { inTurns } from '../../engine/steps.js'
import type { ColdShards } from '../spilling/cold-shards.js'
import { mergeStored } from '../spilling/hydrating.js'
import { eachOfTail, type OpenedShard } from '../spilling/stored-shards.js'
import type { ScrubPace } from './pace.js'

/** Of a cold shard, as in block-work.ts. */
const TOUCHED_SHARE = 1 / 4

export interface ShardPass {
  readonly shard: number
  readonly cut: StateVector
  readonly take: (entry: Entry) => void
  readonly pace: ScrubPace
}

/**
 * `unread`: all blobs are intact, but the tail has more than updates or is too large, or the
 * shard cannot be compared at this cut.
 * `replaced`: a fold came between.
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
      return await read(cold, { ...opened, source, later: [...opened.later] }, pass)
    })
  } catch (error) {
    if (!(error instanceof DamageError)) throw error
  }
  if (began === undefined) return 'damaged'
  // A block of a later snapshot fails its checksum too.
  return began === await cold.stored.open(pass.shard, snapshotOf) ? 'damaged' : 'replaced'
}

async function read (
  cold: ColdShards,
  opened: OpenedShard,
  { shard, cut, take, pace }: ShardPass
): Promise<StoredOutcome> {
  const { source, source: { limits, snapshot, inTurn } } = opened
  const touched = await touchedKeys(cold, shard, opened)
  const unheard = { onDelta: () => {}, onEvent: () => {} }
  const incarnation = cold.context.table.incarnationOf(shard)
  const excerpt = new Shard({ limits, shard, incarnation, ...unheard })
  const touchedOf = ({ incarnation: life, clock, length, entries }: Run): Run[] => {
    const kept: Entry[] = []
    for (const entry of entries ?? []) {
      if (touched?.get(entry.key) === true) kept.push(entry)
      else take(entry)
    }
    return runsOf(life, clock, clock + length, kept)
  }
  for await (const { update } of blocksOf(source, 'all')) {
    await inTurn(() => {
      if (touched === null) pace.countBytes(update.length)
      else mergeStored(excerpt, decodeUpdate(update, limits).flatMap(touchedOf))
    })
  }
  if (touched === null) return 'unread'
  // Stored deltas have been checked against the compacted tombstones already.
  excerpt.restoreFloor({ ...snapshot?.floor ?? NO_FLOOR, archive: EMPTY_ARCHIVE })
  await inTurns(eachOfTail(opened, delta => mergeStored(excerpt, delta), () => {}), pace, pace)
  return await inTurns(passResident(excerpt, cut, take), pace, pace) === true ? 'read' : 'unread'
}

/** @returns null where they would take too much memory, or the tail has more than updates */
async function touchedKeys (
  cold: ColdShards,
  shard: number,
  opened: OpenedShard
): Promise<LargeMap<string, true> | null> {
  const { source, source: { limits } } = opened
  const keys = new LargeMap<string, true>(limits.maxKeysPerTable)
  const ofCold = cold.context.table.isSpilled(shard) ? cold.guessedBytes(shard) * TOUCHED_SHARE : 0
  let room = Math.max(cold.guestBytes, ofCold)
  const touch = (entry: Entry): void => {
    if (room < 0 || keys.get(entry.key) === true) return
    room -= heapOfEntry(entry) + heapOfKey(entry.key)
    keys.set(entry.key, true)
  }
  const touchAll = (delta: Uint8Array): void => {
    if (delta[0] !== UPDATE_FORM) room = -1
    if (room >= 0) entriesIn(decodeUpdate(delta, limitsOfStored(limits))).forEach(touch)
  }
  await inTurns(eachOfTail(opened, touchAll, () => {}), cold.context, source)
  await eachStored(source, 'late', touch)
  return room < 0 ? null : keys
}
