/**
 * Maintenance of oversize shards, which are cold and too large to be loaded temporarily (SPEC S24).
 * It makes passes over the blocks, and keeps only the records that it touches in memory. Calls and
 * deltas continue meanwhile.
 *
 * The work ends early in two cases:
 * - If the shard is hydrated or dropped, or the node closes, nothing is left to do.
 * - If there is damage, or too many records are touched or busy, the caller loads the whole shard
 *   instead.
 */
import { hash32 } from '../../engine/base/hash.js'
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { sameVector } from '../../engine/base/state-vector.js'
import { coldBlockBytes, ColdCompactionSource,
  ShardCompaction } from '../../engine/blocks/compaction.js'
import { decodeSnapshot, dueTimeOf, type ShardMetadata } from '../../engine/blocks/snapshot.js'
import { blocksOf, DamageError, eachStored, scanForKeys,
  type BlockSource } from '../../engine/cold/partial-shard.js'
import { EMPTY_METADATA, freshRuns, horizonWith,
  knownInMetadata } from '../../engine/cold/shard-metadata.js'
import { LargeMap } from '../../engine/collections.js'
import type { EngineEvent } from '../../engine/events.js'
import { isAggregate, isWorthCompacting, rowsOf } from '../../engine/fields/aggregates.js'
import { decodeUpdate, entriesIn, runsOf, type Run } from '../../engine/log/update.js'
import { limitsOfStored } from '../../engine/merge.js'
import type { Entry } from '../../engine/record/entry.js'
import { fieldStatesOf } from '../../engine/record/record.js'
import { dotOf, type RecordRepair } from '../../engine/scrub.js'
import type { Shard } from '../../engine/shard.js'
import { eachInSteps, runInSlices, timeSlicerOf, type Steps } from '../../engine/time-slices.js'
import { hasRowsPurgedBefore } from '../../engine/tombstones/archive.js'
import { isTombstone } from '../../engine/tombstones/purge-rules.js'
import type { ColdGcRequest } from '../residency.js'
import type { ColdShards } from './cold-shards.js'
import { mergeStored } from './hydration.js'
import { eachOfDeltaLog, type OpenedShard } from './readers.js'

/**
 * Work may touch this share of a shard's records, or as many as fit into a temporary shard. Beyond
 * that, a hydration takes little more memory.
 */
const TOUCHED_SHARE = 1 / 4

class WorkEnded extends Error {
  constructor (readonly isDone: boolean) {
    super()
  }
}

export class BlockWork {
  /** Each of its time slices ends the work if that is no longer wanted. */
  readonly source: BlockSource
  readonly #opened: OpenedShard
  readonly #isWanted: () => boolean
  readonly #touched: LargeMap<string, true>
  /**
   * How many of `opened.later` existed when the work began. They count as part of the delta log.
   */
  readonly #early: number
  #taken: number
  #capacity: number

  private constructor (
    readonly cold: ColdShards,
    readonly shard: number,
    opened: OpenedShard,
    isWanted: () => boolean
  ) {
    const { table, limits } = cold.context
    const { source } = this.#opened = opened
    this.#isWanted = isWanted
    this.#early = this.#taken = opened.later.length
    this.#touched = new LargeMap(limits.maxKeysPerTable)
    this.#capacity = table.coldMetadata.get(shard).facts.keys *
      Math.max(TOUCHED_SHARE, cold.temporaryShardBytes / cold.guessedBytes(shard))
    this.source = { ...source, inTurn: step => source.inTurn(() => this.now(step)) }
  }

  /**
   * @returns false if the caller has to load the whole shard instead
   * @throws StoreError
   */
  static async run (
    cold: ColdShards,
    shard: number,
    isWanted: () => boolean,
    work: (work: BlockWork) => Promise<void>
  ): Promise<boolean> {
    const { table, isRunning } = cold.context
    const incarnation = table.incarnationOf(shard)
    const isThere = (): boolean =>
      isRunning() && table.isSpilled(shard) && table.incarnationOf(shard) === incarnation &&
      !cold.hydrations.has(shard) && !cold.needsWhole(shard, false) && isWanted()
    while (cold.inBlockWork.has(shard)) await cold.inBlockWork.get(shard)
    if (!cold.isOversize(shard) || !isThere()) return !isWanted()
    const working = cold.coldReads.pinned(shard, () =>
      cold.stored.open(shard, async opened => {
        if (isThere()) await work(new BlockWork(cold, shard, opened, isThere))
      }))
    cold.inBlockWork.set(shard, working.catch(() => {}).then(() => cold.inBlockWork.delete(shard)))
    try {
      await working
      return true
    } catch (error) {
      if (error instanceof WorkEnded) return error.isDone
      if (error instanceof DamageError || !isThere()) return !isThere()
      throw error
    }
  }

  /** Runs one step in the current time slice, or ends the work if it is no longer wanted. */
  now<T> (step: () => T): T {
    return this.#isWanted() ? step() : this.end()
  }

  /** Aborts the work. It is left to the next round, unless it needs the whole shard. */
  end (takesWhole = false): never {
    throw new WorkEnded(!takesWhole)
  }

  async inSlices<T> (steps: Steps<T>): Promise<T> {
    const done = await runInSlices(steps, this.cold.context, {
      hasPriority: true,
      isWanted: this.#isWanted
    })
    return this.now(() => done as T)
  }

  readonly touch = ({ key }: Entry): void => {
    if (this.has(key)) return
    if (--this.#capacity < 0) this.end(true)
    this.#touched.set(key, true)
  }

  readonly has = (key: string): boolean => this.#touched.get(key) === true

  get keys (): Iterable<string> {
    return this.#touched.keys()
  }

  /** Iterates over the delta log as it was when the work began. */
  eachDelta (take: (runs: Run[]) => void): Promise<void> {
    const deltaLog = { ...this.#opened, later: this.#opened.later.slice(0, this.#early) }
    return this.inSlices(eachOfDeltaLog(deltaLog, delta => take(this.#decoded(delta)), () => {}))
  }

  eachOfDeltaLog (handle: (entry: Entry) => void): Promise<void> {
    return this.eachDelta(runs => entriesIn(runs).forEach(handle))
  }

  /** Iterates over all entries of the blocks and the delta log, including superseded ones. */
  async eachEntry (handle: (entry: Entry) => void): Promise<void> {
    await eachStored(this.source, 'indexed', handle)
    await eachStored(this.source, 'late', handle)
    await this.eachOfDeltaLog(handle)
  }

  /** Reads the touched records, and calls `change` in a cold read of each batch of them. */
  async changeTouched (change: () => void): Promise<void> {
    const { limits } = this.cold.context
    const gathered = await scanForKeys(this.source, this)
    const handle = async (keys: string[]): Promise<void> => {
      const need = { kind: 'gathered', keys, gathered, isChange: true } as const
      await this.cold.context.withShard(this.shard, need, () => this.now(change))
    }
    const keys: string[] = []
    for (const key of this.keys) {
      if (keys.push(key) >= limits.maxExpiredPerSweep) await handle(keys.splice(0))
    }
    if (keys.length > 0) await handle(keys)
  }

  get hasLater (): boolean {
    return this.#taken < this.#opened.later.length
  }

  /** The deltas that have arrived since the work began, or since the last call. */
  takeLater (): Run[][] {
    const later = this.#opened.later.slice(this.#taken)
    this.#taken += later.length
    return later.map(delta => this.#decoded(delta))
  }

  /** The keys in the deltas that have arrived since the work began. */
  async busyKeys (): Promise<Set<string>> {
    const keys = new Set<string>()
    const note = (delta: Uint8Array): void => {
      for (const { key } of entriesIn(this.#decoded(delta))) keys.add(key)
    }
    await this.inSlices(
      eachInSteps(this.#opened.later.slice(this.#early), this.source.limits, note)
    )
    return keys
  }

  #decoded (delta: Uint8Array): Run[] {
    return decodeUpdate(delta, limitsOfStored(this.source.limits))
  }
}

/*
 * Compacts an oversize shard and purges its tombstones while it stays cold (SPEC S24).
 *
 * 1. Find the touched keys, and read their records into a partial shard.
 * 2. Purge tombstones and retire incarnations in the partial shard.
 * 3. Rewrite all blocks (engine/blocks/compaction.ts).
 * 4. Replace the snapshot and the shard's metadata, in one step.
 *
 * Nothing changes before the last step. The work is aborted if a delta arrives after the purge that
 * a purged tombstone might have hidden. For that reason the tombstones of busy keys are kept.
 */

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
  const mayFollow = request === undefined
    ? () => true
    : await collectGarbage(work, partialShard, occupied, request)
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
  if (!work.now(() => partialShard.repair(repairing))) return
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
  work.now(() =>
    partialShard.restoreHorizon(horizonWith(table.coldMetadata.get(shard), source.snapshot))
  )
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
  await work.inSlices(
    partialShard.walking(entry => !isTombstone(entry) || tombstones.push(entry) > 0)
  )
  const spared = await work.busyKeys()
  const { options, retirable, inUse } = work.now(request.terms)
  const { dropped } = await work.inSlices(partialShard.collecting({ ...options, spared }))
  const forgets = hasRowsPurgedBefore(partialShard.horizon.archive, request.retention.due)
  if (forgets) await work.inSlices(partialShard.forgetting(request.retention.before))
  const retired = new Set(partialShard.retire(retirable, new Set([...inUse, ...occupied])))
  if (dropped + retired.size === 0 && !forgets) return undefined
  const purgedKeys = new Set<string>()
  await work.inSlices(
    eachInSteps(tombstones, work.source.limits, ({ live, key }) => live || purgedKeys.add(key))
  )
  const mayBeHidden = ({ key, version, hasFieldStates, copied }: Entry): boolean =>
    copied !== null ||
    (purgedKeys.has(key) && (hasFieldStates || version <= partialShard.horizon.newest))
  return run => !retired.has(run.incarnation) && !entriesIn([run]).some(mayBeHidden)
}

async function rewrite (work: BlockWork, partialShard: Shard, mayFollow: MayFollow): Promise<void> {
  const { shard, source, cold, cold: { context: { table, persister, limits } } } = work
  await work.inSlices(partialShard.loadingArchive())
  const merged = new ColdCompactionSource(
    partialShard,
    (source.snapshot ?? EMPTY_METADATA).facts,
    limits
  )
  const compaction = new ShardCompaction(
    merged,
    limits,
    coldBlockBytes(persister.bytesOf(shard), limits)
  )
  const blocks = blocksOf(source, 'indexed')
  /** @returns the snapshot, if that was the last block */
  const step = (): Uint8Array | null => {
    if (persister.isFailing) work.end()
    for (const runs of work.takeLater()) {
      const fresh = freshRuns({ ...merged.vectors, horizon: partialShard.horizon }, runs) ??
        work.end()
      if (!fresh.every(mayFollow)) work.end(true)
      merged.append(fresh)
    }
    const { index, block, snapshot } = compaction.step()
    persister.block(shard, index, block)
    return snapshot
  }
  let made: Uint8Array | null = null
  while (made === null) {
    while (merged.needsBlock) {
      const { value: block } = await blocks.next()
      await (block === undefined
        ? work.inSlices(merged.ending())
        : source.inTurn(() => merged.take(block, work.has)))
    }
    if (!persister.takesBlocks) await persister.synced()
    made = await source.inTurn(step)
  }
  const finish = (first: Uint8Array): void => {
    let snapshot: Uint8Array | null = work.hasLater ? null : first
    while (snapshot === null) snapshot = step()
    const row = decodeSnapshot(snapshot, limits) as ShardMetadata
    if (!sameVector(knownInMetadata(row), knownInMetadata(table.coldMetadata.get(shard)))) {
      throw new DamageError(`some writes to shard ${shard} are missing from the store`)
    }
    persister.snapshot(shard, snapshot)
    persister.deltaLogs.hasLateBlocks(shard, compaction.lateBlocks)
    table.coldMetadata.set(shard, row)
    cold.readers.forget(shard)
    cold.windows.forget(shard)
  }
  // Running cold reads use the old blocks, so queue behind them. This one needs no record, and is
  // served alone.
  const end = () => work.now(() => finish(made))
  await (cold.coldReads.queueOf(shard) === undefined
    ? end()
    : cold.context.withShard(shard, {
      kind: 'above',
      since: table.summary(shard).stateVector,
      most: 1,
      isForPeer: true
    }, end))
}

/*
 * Compacts the operations on counters, maxima and minima of an oversize shard (SPEC E32, S24). One
 * pass finds the records that have enough operations, and cold reads then compact these.
 */

export async function compactColdOperations (work: BlockWork, compact: () => void): Promise<void> {
  const { shard, cold: { context: { table, limits } } } = work
  // Keys that share a slot are counted together, which only costs a needless cold read.
  const counts = new Uint8Array(Math.max(1, table.coldMetadata.get(shard).facts.keys * 4))
  await work.eachEntry(entry => {
    for (const fieldState of fieldStatesOf(entry)) {
      if (!isAggregate(fieldState) || fieldState.form === 'ids') continue
      const slot = hash32(entry.key, 1) % counts.length
      const count = counts[slot] = Math.min(255, counts[slot] as number + 1)
      if (isWorthCompacting(count, fieldState.count, limits)) work.touch(entry)
    }
  })
  await work.changeTouched(compact)
}

/*
 * Unsets the expired fields of an oversize shard (SPEC C10, S24). One pass finds the records that
 * are due, and a second one reads them. Cold reads then unset their fields as in a resident shard.
 *
 * Invariant: everything that expired before `nextExpiry` in the shard's metadata has been unset.
 */

/** @param unset is called within a cold read, and returns whether it has unset anything */
async function expireCold (work: BlockWork, unset: () => boolean): Promise<void> {
  const { shard, cold: { context: { table, clock } } } = work
  const [from, now] = [table.coldMetadata.nextExpiry(shard), clock.now()]
  let next = Infinity
  await work.eachEntry(entry => {
    for (const time of dueTimesOf(entry)) {
      if (time > now) next = Math.min(next, time)
      else if (time >= from) work.touch(entry)
    }
  })
  await work.changeTouched(() => {
    while (unset());
  })
  work.now(() => {
    if (clock.now() < now) return // the clock went back, so some fields may have been missed
    for (const entry of work.takeLater().flatMap(entriesIn)) next = Math.min(next, dueTimeOf(entry))
    const row = table.coldMetadata.get(shard)
    table.coldMetadata.set(shard, {
      ...row,
      facts: { ...row.facts, nextExpiry: next, isExact: false }
    })
  })
}

/** Each increment in an entry has an expiry of its own. */
function dueTimesOf (entry: Entry): number[] {
  const first = dueTimeOf(entry)
  if (!entry.hasFieldStates || first === Infinity) return [first]
  return fieldStatesOf(entry).filter(fieldState => isAggregate(fieldState)).flatMap(fieldState =>
    rowsOf(fieldState)
  )
    .filter(({ isEnded, expires }) => !isEnded && expires > 0).map(({ expires }) => expires)
}

/* Expiry in a cold shard needs its records, so it runs as a background task once it is due. */

/** Expiry hydrates the shard, so it is delayed by one millisecond for this many stored bytes. */
const BYTES_PER_LATE_MS = 2048

/** @param step unsets some expired fields, and returns whether there were any */
export function scheduleExpiry (
  cold: ColdShards,
  shard: number,
  isWanted: () => boolean,
  step: () => boolean
): void {
  const { clock, ports, persister, table } = cold.context
  const late = persister.bytesOf(shard) / BYTES_PER_LATE_MS * VERSION_UNITS_PER_MS
  cold.tasks.add(
    shard,
    () => !cold.isDeferred(shard) && table.coldMetadata.nextExpiry(shard) + late <= clock.now(),
    () => BlockWork.run(cold, shard, isWanted, work => expireCold(work, step)),
    async () => {
      while (await timeSlicerOf(ports).run(step));
    }
  )
}
