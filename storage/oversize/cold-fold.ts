/**
 * Folds an oversize shard, and collects its tombstones, while it stays cold (SPEC S24).
 *
 *   find the touched keys --> read their records into an excerpt --> collect and retire there
 *     --> write all blocks anew (engine/cold/refold.ts) --> the snapshot and the row, in one step
 *
 *   invariants   nothing has changed before that step. A delta that came after the collection, and
 *                that a dropped tombstone may hide, ends the work. So those of busy keys stay
 */
import { hasRowsPurgedBefore } from '../../engine/archive/archive.js'
import type { BlockWork } from './block-work.js'
import { DamageError } from '../../engine/cold/block-reads.js'
import type { EngineEvent } from '../../engine/events.js'
import type { Entry } from '../../engine/record/entry.js'
import { NO_SHARD_ROW, floorWith, freshRuns, knownInRow } from '../../engine/cold/shard-row.js'
import { Refold } from '../../engine/cold/refold.js'
import { ShardFold, coldBlockBytes } from '../../engine/blocks/fold.js'
import type { Shard } from '../../engine/shard.js'
import type { TidyOrder } from '../residency/shard-access.js'
import { blocksOf, eachStored } from '../../engine/cold/passes.js'
import { decodeSnapshot, type ShardRow } from '../../engine/blocks/snapshot.js'
import { decodeUpdate } from '../../engine/log/update.js'
import { entriesIn, runsOf, type Run } from '../../engine/log/run.js'
import { eachInSteps } from '../../engine/steps.js'
import { isMute } from '../../engine/garbage/garbage.js'
import { mergeStored } from '../spilling/hydrating.js'
import { sameVector } from '../../engine/base/state-vector.js'
import { dotOf, type Mending } from '../../engine/scrub/mending.js'

export interface ColdFoldParts {
  /** An empty shard that tells nobody else of anything. */
  readonly begin: (onEvent: (event: EngineEvent) => void) => Shard
  readonly onFolded: () => void
}

/** Is asked of each new run of the deltas that came during the fold. */
type MayFollow = (run: Run) => boolean

export async function foldCold (
  work: BlockWork,
  parts: ColdFoldParts,
  order?: TidyOrder
): Promise<void> {
  const { source, cold: { context } } = work
  await work.eachOfTail(work.touch)
  await eachStored(source, 'late', work.touch)
  if (order !== undefined) {
    await eachStored(source, 'indexed', entry => {
      if (entry.writtenAt < order.before && isMute(entry)) work.touch(entry)
    })
  }
  const events: EngineEvent[] = []
  const excerpt = parts.begin(event => events.push(event))
  const occupied = await readTouched(work, excerpt)
  events.length = 0 // its entries have been here before
  const mayFollow = order === undefined ? () => true : await tidy(work, excerpt, occupied, order)
  if (mayFollow === undefined) return
  await rewrite(work, excerpt, mayFollow)
  parts.onFolded()
  for (const event of events) context.onEvent(event)
}

/** A fold in which some records are mended (SPEC R38). */
export async function foldMended (
  work: BlockWork,
  parts: ColdFoldParts,
  mending: Mending
): Promise<void> {
  const { records } = mending
  const dots = new Set([...records.values()].flat().map(dotOf))
  await work.eachOfTail(work.touch)
  await eachStored(work.source, 'late', work.touch)
  await eachStored(work.source, 'indexed', entry => {
    if (records.has(entry.key) || dots.has(dotOf(entry))) work.touch(entry)
  })
  const excerpt = parts.begin(() => {})
  await readTouched(work, excerpt)
  if (!work.now(() => excerpt.mend(mending))) return
  await rewrite(work, excerpt, () => true)
  parts.onFolded()
}

/** As a hydration that takes all other entries for superseded. @returns the lives that have some */
async function readTouched (work: BlockWork, excerpt: Shard): Promise<Set<number>> {
  const { shard, source, cold: { context: { table } } } = work
  const occupied = new Set<number>()
  const touchedOf = ({ incarnation, clock, length, entries }: Run): Run[] => {
    const touched = entries?.filter(({ key }) => work.has(key)) ?? []
    if (touched.length < (entries?.length ?? 0)) occupied.add(incarnation)
    return runsOf(incarnation, clock, clock + length, touched)
  }
  for await (const { update } of blocksOf(source, 'all')) {
    await source.inTurn(() =>
      mergeStored(excerpt, decodeUpdate(update, source.limits).flatMap(touchedOf))
    )
  }
  work.now(() => excerpt.restoreFloor(floorWith(table.rows.get(shard), source.snapshot)))
  await work.eachDelta(runs => mergeStored(excerpt, runs))
  return occupied
}

/** @returns undefined where there was nothing to drop or to retire */
async function tidy (
  work: BlockWork,
  excerpt: Shard,
  occupied: ReadonlySet<number>,
  order: TidyOrder
): Promise<MayFollow | undefined> {
  const tombstones: Entry[] = []
  await work.inTurns(excerpt.walking(entry => !isMute(entry) || tombstones.push(entry) > 0))
  const spared = await work.busyKeys()
  const { options, retirable, inUse } = work.now(order.terms)
  const { dropped } = await work.inTurns(excerpt.collecting({ ...options, spared }))
  const forgets = hasRowsPurgedBefore(excerpt.floor.archive, order.retention.due)
  if (forgets) await work.inTurns(excerpt.forgetting(order.retention.before))
  const retired = new Set(excerpt.retire(retirable, new Set([...inUse, ...occupied])))
  if (dropped + retired.size === 0 && !forgets) return undefined
  const bared = new Set<string>()
  await work.inTurns(
    eachInSteps(tombstones, work.source.limits, ({ live, key }) => live || bared.add(key))
  )
  const mayBeHidden = ({ key, version, hasClaims, copied }: Entry): boolean =>
    copied !== null || (bared.has(key) && (hasClaims || version <= excerpt.floor.newest))
  return run => !retired.has(run.incarnation) && !entriesIn([run]).some(mayBeHidden)
}

async function rewrite (work: BlockWork, excerpt: Shard, mayFollow: MayFollow): Promise<void> {
  const { shard, source, cold, cold: { context: { table, persister, limits } } } = work
  await work.inTurns(excerpt.loadingArchive())
  const refold = new Refold(excerpt, (source.snapshot ?? NO_SHARD_ROW).facts, limits)
  const fold = new ShardFold(refold, limits, coldBlockBytes(persister.bytesOf(shard), limits))
  const blocks = blocksOf(source, 'indexed')
  /** @returns the snapshot, where that was the last block */
  const step = (): Uint8Array | null => {
    if (persister.isFailing) work.end()
    for (const runs of work.takeLater()) {
      const fresh = freshRuns({ ...refold.vectors, floor: excerpt.floor }, runs) ?? work.end()
      if (!fresh.every(mayFollow)) work.end(true)
      refold.append(fresh)
    }
    const { index, block, snapshot } = fold.step()
    persister.block(shard, index, block)
    return snapshot
  }
  let made: Uint8Array | null = null
  while (made === null) {
    while (refold.isHungry) {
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
    const row = decodeSnapshot(snapshot, limits) as ShardRow
    if (!sameVector(knownInRow(row), knownInRow(table.rows.get(shard)))) {
      throw new DamageError(`some writes to shard ${shard} are missing from the store`)
    }
    persister.snapshot(shard, snapshot)
    persister.tails.hasLateBlocks(shard, fold.lateBlocks)
    table.rows.set(shard, row)
    cold.readers.forget(shard)
    cold.windows.forget(shard)
  }
  // Visits that are under way read the old blocks. This one needs no record, and is served alone.
  const end = () => work.now(() => finish(made))
  await (cold.visits.lineOf(shard) === undefined
    ? end()
    : table.visit(shard, {
      kind: 'above',
      since: table.stateVector(shard),
      most: 1,
      isForPeer: true
    }, end))
}
