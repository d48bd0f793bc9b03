/**
 * Compacts an oversize shard and purges its tombstones while it stays cold (SPEC S24).
 *
 * 1. Find the touched keys, and read their records into a partial shard.
 * 2. Purge tombstones and retire incarnations in the partial shard.
 * 3. Rewrite all blocks (engine/cold/refold.ts).
 * 4. Replace the snapshot and the shard's metadata, in one step.
 *
 * Nothing changes before the last step. The work is aborted if a delta arrives after the purge that
 * a purged tombstone might have hidden. For that reason the tombstones of busy keys are kept.
 */
import { hasRowsPurgedBefore } from '../../engine/archive/archive.js'
import type { BlockWork } from './block-work.js'
import { DamageError } from '../../engine/cold/block-reads.js'
import type { EngineEvent } from '../../engine/events.js'
import type { Entry } from '../../engine/record/entry.js'
import { EMPTY_METADATA, horizonWith, freshRuns, knownInMetadata } from '../../engine/cold/shard-row.js'
import { ColdCompactionSource } from '../../engine/cold/refold.js'
import { ShardCompaction, coldBlockBytes } from '../../engine/blocks/fold.js'
import type { Shard } from '../../engine/shard.js'
import type { ColdGcRequest } from '../residency/shard-access.js'
import { blocksOf, eachStored } from '../../engine/cold/passes.js'
import { decodeSnapshot, type ShardMetadata } from '../../engine/blocks/snapshot.js'
import { decodeUpdate } from '../../engine/log/update.js'
import { entriesIn, runsOf, type Run } from '../../engine/log/run.js'
import { eachInSteps } from '../../engine/steps.js'
import { isTombstone } from '../../engine/garbage/garbage.js'
import { mergeStored } from '../spilling/hydrating.js'
import { sameVector } from '../../engine/base/state-vector.js'
import { dotOf, type RecordRepair } from '../../engine/scrub/mending.js'

export interface ColdCompactionParts {
  /** Creates an empty shard that is not registered anywhere else. */
  readonly begin: (onEvent: (event: EngineEvent) => void) => Shard
  readonly onCompacted: () => void
}

/** Checks each new run in the deltas that arrive during the compaction. */
type MayFollow = (run: Run) => boolean

export async function compactColdShard (
  work: BlockWork,
  parts: ColdCompactionParts,
  request?: ColdGcRequest
): Promise<void> {
  const { source, cold: { context } } = work
  await work.eachOfDeltaLog(work.touch)
  await eachStored(source, 'late', work.touch)
  if (request !== undefined) {
    await eachStored(source, 'indexed', entry => {
      if (entry.writtenAt < request.before && isTombstone(entry)) work.touch(entry)
    })
  }
  const events: EngineEvent[] = []
  const partialShard = parts.begin(event => events.push(event))
  const occupied = await readTouched(work, partialShard)
  events.length = 0 // these entries were already reported once
  const mayFollow = request === undefined ? () => true : await collectGarbage(work, partialShard, occupied, request)
  if (mayFollow === undefined) return
  await rewrite(work, partialShard, mayFollow)
  parts.onCompacted()
  for (const event of events) context.onEvent(event)
}

/** A compaction that also repairs some records (SPEC R38). */
export async function compactRepaired (
  work: BlockWork,
  parts: ColdCompactionParts,
  repairing: RecordRepair
): Promise<void> {
  const { records } = repairing
  const dots = new Set([...records.values()].flat().map(dotOf))
  await work.eachOfDeltaLog(work.touch)
  await eachStored(work.source, 'late', work.touch)
  await eachStored(work.source, 'indexed', entry => {
    if (records.has(entry.key) || dots.has(dotOf(entry))) work.touch(entry)
  })
  const partialShard = parts.begin(() => {})
  await readTouched(work, partialShard)
  if (!work.now(() => partialShard.mend(repairing))) return
  await rewrite(work, partialShard, () => true)
  parts.onCompacted()
}

/**
 * Loads the touched records like a hydration, and treats all other entries as superseded.
 * @returns the incarnations that have such other entries
 */
async function readTouched (work: BlockWork, partialShard: Shard): Promise<Set<number>> {
  const { shard, source, cold: { context: { table } } } = work
  const occupied = new Set<number>()
  const touchedOf = ({ incarnation, clock, length, entries }: Run): Run[] => {
    const touched = entries?.filter(({ key }) => work.has(key)) ?? []
    if (touched.length < (entries?.length ?? 0)) occupied.add(incarnation)
    return runsOf(incarnation, clock, clock + length, touched)
  }
  for await (const { update } of blocksOf(source, 'all')) {
    await source.inTurn(() =>
      mergeStored(partialShard, decodeUpdate(update, source.limits).flatMap(touchedOf))
    )
  }
  work.now(() => partialShard.restoreHorizon(horizonWith(table.rows.get(shard), source.snapshot)))
  await work.eachDelta(runs => mergeStored(partialShard, runs))
  return occupied
}

/** @returns undefined if there was nothing to purge or to retire */
async function collectGarbage (
  work: BlockWork,
  partialShard: Shard,
  occupied: ReadonlySet<number>,
  request: ColdGcRequest
): Promise<MayFollow | undefined> {
  const tombstones: Entry[] = []
  await work.inTurns(partialShard.walking(entry => !isTombstone(entry) || tombstones.push(entry) > 0))
  const spared = await work.busyKeys()
  const { options, retirable, inUse } = work.now(request.terms)
  const { dropped } = await work.inTurns(partialShard.collecting({ ...options, spared }))
  const forgets = hasRowsPurgedBefore(partialShard.horizon.archive, request.retention.due)
  if (forgets) await work.inTurns(partialShard.forgetting(request.retention.before))
  const retired = new Set(partialShard.retire(retirable, new Set([...inUse, ...occupied])))
  if (dropped + retired.size === 0 && !forgets) return undefined
  const purgedKeys = new Set<string>()
  await work.inTurns(
    eachInSteps(tombstones, work.source.limits, ({ live, key }) => live || purgedKeys.add(key))
  )
  const mayBeHidden = ({ key, version, hasFieldStates, copied }: Entry): boolean =>
    copied !== null || (purgedKeys.has(key) && (hasFieldStates || version <= partialShard.horizon.newest))
  return run => !retired.has(run.incarnation) && !entriesIn([run]).some(mayBeHidden)
}

async function rewrite (work: BlockWork, partialShard: Shard, mayFollow: MayFollow): Promise<void> {
  const { shard, source, cold, cold: { context: { table, persister, limits } } } = work
  await work.inTurns(partialShard.loadingArchive())
  const refold = new ColdCompactionSource(partialShard, (source.snapshot ?? EMPTY_METADATA).facts, limits)
  const compaction = new ShardCompaction(refold, limits, coldBlockBytes(persister.bytesOf(shard), limits))
  const blocks = blocksOf(source, 'indexed')
  /** @returns the snapshot, if that was the last block */
  const step = (): Uint8Array | null => {
    if (persister.isFailing) work.end()
    for (const runs of work.takeLater()) {
      const fresh = freshRuns({ ...refold.vectors, horizon: partialShard.horizon }, runs) ?? work.end()
      if (!fresh.every(mayFollow)) work.end(true)
      refold.append(fresh)
    }
    const { index, block, snapshot } = compaction.step()
    persister.block(shard, index, block)
    return snapshot
  }
  let made: Uint8Array | null = null
  while (made === null) {
    while (refold.needsBlock) {
      const { value: block } = await blocks.next()
      await (block === undefined
        ? work.inTurns(refold.ending())
        : source.inTurn(() => refold.take(block, work.has)))
    }
    if (!persister.takesBlocks) await persister.synced()
    made = await source.inTurn(step)
  }
  const finish = (first: Uint8Array): void => {
    let snapshot: Uint8Array | null = work.hasLater ? null : first
    while (snapshot === null) snapshot = step()
    const row = decodeSnapshot(snapshot, limits) as ShardMetadata
    if (!sameVector(knownInMetadata(row), knownInMetadata(table.rows.get(shard)))) {
      throw new DamageError(`some writes to shard ${shard} are missing from the store`)
    }
    persister.snapshot(shard, snapshot)
    persister.tails.hasLateBlocks(shard, compaction.lateBlocks)
    table.rows.set(shard, row)
    cold.readers.forget(shard)
    cold.windows.forget(shard)
  }
  // Running cold reads use the old blocks, so queue behind them. This one needs no record, and is
  // served alone.
  const end = () => work.now(() => finish(made))
  await (cold.coldReads.queueOf(shard) === undefined
    ? end()
    : table.withShard(shard, {
      kind: 'above',
      since: table.stateVector(shard),
      most: 1,
      isForPeer: true
    }, end))
}
