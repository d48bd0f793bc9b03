/**
 * The ShardSet of a cache whose store can be read while the node runs, so that some shards can be
 * cold. A write or a delta reaches a cold shard in the first of these ways that is sufficient:
 *
 *   blind write     the metadata shows that no record is needed (engine/cold/shard-metadata.ts)
 *   partial shard   a cold read loads the needed records, and ShardSet treats them as a shard
 *   hydration       the whole shard is loaded temporarily
 *
 * Invariants:
 * - A cold shard buffers nothing beyond one call.
 * - Each of its deltas goes through `store`, which keeps its metadata and its readers up to date.
 */
import { pause } from '../engine/async/timers.js'
import { asError } from '../engine/base/thrown.js'
import type { Fields } from '../engine/base/values.js'
import { heapOfStored } from '../engine/cold/heap-size.js'
import { BlindWrites, freshRuns, isBlindMerge, metadataAfter, plainParts, plainRuns,
  type ColdMetadata } from '../engine/cold/shard-metadata.js'
import { UnavailableError } from '../engine/errors.js'
import { decodeUpdate, entriesIn, type Run } from '../engine/log/update.js'
import type { MergeResult, UpdateOrRuns } from '../engine/merge.js'
import type { Entry } from '../engine/record/entry.js'
import type { LargeRead } from '../engine/record/reading.js'
import type { RecordRepair } from '../engine/scrub.js'
import type { Shard } from '../engine/shard.js'
import { finish, timeSlicerOf, type Steps } from '../engine/time-slices.js'
import { intervals } from '../engine/timing.js'
import type { CompactionOptions } from '../engine/write/operation-compaction.js'
import type { Write } from '../engine/write/write.js'
import { onlyIfResident, UnreadShardError, WHOLE_SHARD, type ColdGcRequest, type ColdReadOptions,
  type ColdReadSeries, type ColdShard, type MaterializationStage, type RecordsNeeded,
  type ShardCallback } from './residency.js'
import { makeShard, type ShardSetContext, type ShardSetListener } from './shard-set-context.js'
import { ShardSet } from './shard-set.js'
import { ColdShards } from './spilling/cold-shards.js'
import { emptyShard, type SpillingOptions } from './spilling/context.js'
import { BlockWork, compactColdOperations, compactColdShard, compactRepaired, scheduleExpiry,
  type ColdCompactionParts } from './spilling/oversize.js'
import type { Materializer } from './split-materializer.js'

/*
 * Runs the cold reads of one reply, such as a poll of hundreds of shards, in order. Each wait for
 * the store costs an iteration of a busy event loop. So small shards are read ahead, and the
 * read-ahead grows as the series proceeds.
 *
 * A series that needs no order runs in concurrent waves. On a busy node a single read outlasts
 * intervals.coldReplyMs, so a repair would otherwise need a round trip for each shard.
 */

/** See ShardAccess.withEachShard. */
function withEachShard<T> (cold: ColdShards, series: ColdReadSeries<T>): T | Promise<T> {
  for (let place = 0; place < series.shards.length; place++) {
    if (needAt(cold, series, place) !== null) {
      return (series.shareOf === undefined ? inOrder : inWaves)(cold, series, place)
    }
    if (!atOnce(cold, series, place)) return series.end(place + 1)
  }
  return series.end(series.shards.length)
}

/** Returns null if the work does not have to wait. */
function needAt (
  cold: ColdShards,
  { shards, needOf }: ColdReadSeries<unknown>,
  place: number
): RecordsNeeded | null {
  if (!cold.context.table.mustWait(shards[place] as number)) return null
  return needOf === undefined ? WHOLE_SHARD : needOf(place)
}

function atOnce (
  cold: ColdShards,
  { shards, needOf, work }: ColdReadSeries<unknown>,
  place: number
): boolean {
  if (needOf === undefined) cold.spills.keep(shards[place] as number)
  return work(place)
}

async function inWaves<T> (cold: ColdShards, series: ColdReadSeries<T>, from: number): Promise<T> {
  const { limits, ports: { clock } } = cold.context
  const { shards, shareOf, unread, end } = series
  const endMs = clock.monotonicMs() + intervals.coldReplyMs
  const state = { goesOn: true, isSlow: false }
  let [place, share] = [from, 0]
  const isOpen = (): boolean => state.goesOn && share < 1 && place < shards.length
  do {
    const wave: Array<Promise<void>> = []
    try {
      for (; isOpen() && wave.length < limits.maxColdReads; place++) {
        const need = needAt(cold, series, place)
        if (need === null) state.goesOn = atOnce(cold, series, place)
        else if (state.isSlow) unread?.(place)
        else {
          share += shareOf?.(place) ?? 1
          wave.push(readAt(cold, series, place, need, state))
        }
      }
    } finally {
      await Promise.all(wave)
    }
    share = 0
  } while (isOpen() && (state.isSlow || clock.monotonicMs() < endMs))
  return end(place)
}

async function readAt (
  { context: { table } }: ColdShards,
  { shards, work, unread }: ColdReadSeries<unknown>,
  place: number,
  need: RecordsNeeded,
  state: { goesOn: boolean, isSlow: boolean }
): Promise<void> {
  try {
    if (!await table.withShard(shards[place] as number, need, until => work(place, until))) {
      state.goesOn = false
    }
  } catch (error) {
    if (unread === undefined || !(error instanceof UnreadShardError)) throw error
    unread(place)
    // After a timeout, skip the other shards. Each would delay the caller as long before it tries
    // another replica.
    state.isSlow ||= error.cause === undefined
  }
}

async function inOrder<T> (cold: ColdShards, series: ColdReadSeries<T>, from: number): Promise<T> {
  const { limits, ports: { clock } } = cold.context
  const { shards, unread, end } = series
  const endMs = clock.monotonicMs() + intervals.coldReplyMs
  const releases = new Map<number, () => void>()
  const state = { goesOn: true, isSlow: false }
  let [place, ahead, reads] = [from, from, 0]
  try {
    for (; state.goesOn && place < shards.length; place++) {
      const [at, need] = [place, needAt(cold, series, place)]
      if (need === null) state.goesOn = atOnce(cold, series, at)
      else if (state.isSlow) unread?.(at)
      else if (at > from && clock.monotonicMs() >= endMs) break
      else {
        const most = Math.min(2 * ++reads, limits.maxColdReads)
        for (
          ahead = Math.max(ahead, at + 1);
          releases.size < most && ahead < shards.length;
          ahead++
        ) {
          const later = needAt(cold, series, ahead)
          if (later !== null) releases.set(ahead, readAhead(cold, shards[ahead] as number, later))
        }
        await readAt(cold, series, at, need, state)
      }
      releases.get(at)?.()
      releases.delete(at)
    }
  } finally {
    for (const release of releases.values()) release()
  }
  return end(place)
}

/** @returns a function that releases what was read */
function readAhead (
  { context, coldReads: reads, readers, hydrations }: ColdShards,
  shard: number,
  need: RecordsNeeded
): () => void {
  const { table, persister, limits } = context
  let release = (): void => {}
  const isWorthIt = table.isSpilled(shard) && persister.bytesOf(shard) <= limits.maxBlockBytes &&
    reads.waiting < limits.maxColdReads
  if (!isWorthIt) return release
  const released = new Promise<void>(resolve => release = resolve)
  reads.pinned(shard, async () => {
    await (need.kind === 'whole' ? hydrations.add(shard, true) : readers.of(shard))
    await released
  }).catch(() => {}) // the shard's own cold read will hit the same error
  return release
}

/*
 * Live deltas that wait for the records of a cold shard (SPEC S16), or for a child shard (SPEC
 * R61). A delta that cannot wait is treated as a gap, so a repair fetches it later.
 *
 * Invariant: no delta is queued while limits.maxColdWaitBytes of others are waiting.
 */

const GAP: MergeResult = { outcome: 'gap' }
const WHOLE_CHANGE: RecordsNeeded = { kind: 'whole', isChange: true }

class WaitingDeltas {
  #bytes = 0

  constructor (private readonly shards: ShardSet) {}

  /**
   * @param update the delta without its causal dependency
   * @returns `gap` at once if too many deltas wait, and otherwise a promise that never rejects
   */
  add (shard: number, delta: Uint8Array, update: Uint8Array): MergeResult | Promise<MergeResult> {
    const { shards, shards: { context: { limits } } } = this
    if (this.#bytes >= limits.maxColdWaitBytes) return GAP
    const runs = shards.isSpilled(shard) ? plainRuns(shards.horizon(shard), update, limits) : null
    const keys = runs && entriesIn(runs).map(({ key }) => key)
    const need: RecordsNeeded = keys === null
      ? WHOLE_CHANGE
      : { kind: 'keys', keys, isChange: true }
    const own = new Uint8Array(delta) // a view would keep the whole message alive
    this.#bytes += own.length
    // The placement group may be dropped while the delta waits for a child shard.
    const merge = () => shards.at(shard).state === 'absent' ? GAP : shards.merge(shard, own)
    return Promise.resolve(shards.withShard(shard, need, merge))
      .catch(() => GAP).finally(() => this.#bytes -= own.length)
  }
}

/*
 * Checks whether parents and their child shards fit into the memory budget together (SPEC R61). The
 * size of a cold parent is only an estimate, so each stage of a change counts differently.
 */

/** The parents, their child shards, and the children's blocks. */
const COPIES = 3
/** A parent counts as at least this share of its measured size, or it could exhaust the heap. */
const MIN_MEASURED_SHARE = 1 / 2

/**
 * The memory that these parents and their child shards need together. An unmaterialized shard
 * counts as its sources.
 *
 * Once the change is made, a resident parent counts as the estimate with which it may have passed
 * the check while it was cold. Once materializing has begun, the parent's growth does not stop it.
 * In both cases it still counts as at least MIN_MEASURED_SHARE of its size.
 */
function bytesWithChildren (
  cold: ColdShards,
  parents: readonly number[],
  stage: MaterializationStage
): number {
  const { table, account, persister } = cold.context
  // The check before a change calls this for every shard without yielding, so it must be fast.
  const places = table.lineage.parents.size === 0 ? parents : new Set(
    parents.flatMap(it => [it, ...table.lineage.sourcesOf(it).map(([source]) => source)])
  )
  const bytes = [...places].map(it => {
    if (table.isSpilled(it)) return cold.guessedBytes(it)
    const found = onlyIfResident(table.at(it))
    const exact = account.bytesOf(it)
    if (stage === 'asked' || found === undefined) return exact
    const guess = stage === 'due' ? heapOfStored(found.liveEntries, persister.bytesOf(it)) : 0
    return Math.max(exact * MIN_MEASURED_SHARE, Math.min(exact, guess))
  })
  return Math.ceil(bytes.reduce((sum, some) => sum + some, 0) * COPIES)
}

/** Returns the needed bytes if they exceed the budget, and otherwise undefined. */
function bytesOverBudget (
  cold: ColdShards,
  parents: readonly number[],
  stage: MaterializationStage = 'due'
) {
  const [needed, { budget, limits }] = [bytesWithChildren(cold, parents, stage), cold.context]
  return needed > Math.max(budget.bytes, limits.minSplitRoomBytes) ? needed : undefined
}

/**
 * @throws UnavailableError if these parents and their child shards do not fit into the budget.
 *   Unless the stage is `asked`, cold parents are then compacted, and the sweep tries again
 */
function assertCapacityForChildren (
  cold: ColdShards,
  parents: readonly number[],
  stage: MaterializationStage
): void {
  const [needed, { budget, table }] = [bytesOverBudget(cold, parents, stage), cold.context]
  if (needed === undefined) return
  // The estimate of a cold parent includes overwritten and deleted values. It may fit without them.
  const spilled = stage === 'asked' ? [] : parents.filter(it => table.isSpilled(it))
  for (const parent of spilled) cold.tasks.compactOnce(parent)
  throw new UnavailableError(
    `shard ${parents.join(' and ')} and the new shards need ${needed} bytes of memory, but ` +
      `the budget is ${budget.bytes}. Raise memoryBudgetBytes and the heap size`
  )
}

/*
 * Waiting for an unmaterialized shard whose parents are cold, large, or busy with cold reads (SPEC
 * R61).
 */

/**
 * The parent that a caller has to wait for. Undefined if the shard is materialized, or can be now.
 */
function awaitedParent (cold: ColdShards, shard: number) {
  const { table, account, limits } = cold.context
  const [source] = table.lineage.sourcesOf(shard)
  if (source === undefined) return undefined
  const isLarge = (parent: number): boolean =>
    (onlyIfResident(table.at(parent))?.liveEntries ?? 0) > limits.maxItemsPerStep
  const related = table.lineage.relatedParentsOf(source[0]).map(([parent]) => parent)
  const awaited = related.find(it => table.isSpilled(it) || table.isAwaited(it) || isLarge(it))
  // Materializing would measure them too, but fail at a point where no other replica is tried.
  for (const it of awaited === undefined ? related : []) finish(account.measuringOnce(it))
  // If memory is short, the wait fails and the caller tries another replica.
  return bytesOverBudget(cold, related) === undefined ? awaited : related[0]
}

/**
 * Waits until the shard is materialized. All callers share one wait, so they continue in order of
 * arrival.
 * @returns undefined if there is no need to wait, or a promise that may reject with
 *   UnreadShardError
 */
function whenMaterialized (cold: ColdShards, materializer: Materializer, shard: number) {
  const { waits } = materializer
  const parent = waits.has(shard) ? undefined : awaitedParent(cold, shard)
  if (parent !== undefined) {
    const isDue = (): boolean =>
      cold.context.ports.clock.monotonicMs() >= (waits.get(shard)?.dueMs ?? Infinity)
    const materialized = materializedOf(cold, materializer, parent, isDue).finally(() =>
      waits.delete(shard)
    )
    waits.set(shard, { materialized, dueMs: Infinity })
  }
  return waits.get(shard)?.materialized
}

/**
 * Sets a deadline, because a live delta waits for the shard. Until then its parent answers gets
 * without that delta (SPEC R27).
 */
function hurryMaterialization (cold: ColdShards, materializer: Materializer, shard: number): void {
  const wait = materializer.waits.get(shard)
  if (wait?.dueMs !== Infinity) return
  wait.dueMs = cold.context.ports.clock.monotonicMs() + intervals.maxDeltaWaitForHeirMs
}

/** @param isDue whether to run all remaining steps without yielding */
async function materializedOf (
  cold: ColdShards,
  materializer: Materializer,
  parent: number,
  isDue: () => boolean
) {
  const { ports, isRunning } = cold.context
  const turns = timeSlicerOf(ports)
  const measuring = materializer.measuring(parent)
  const isMaterialized = (): boolean => {
    if (materializer.isAwaited(parent)) return false
    if (!isDue()) {
      return !turns.isOver() && measuring.next().done === true && materializer.step(parent)
    }
    materializer.now(parent)
    return true
  }
  const steps = async (): Promise<void> => {
    while (!isMaterialized()) {
      // A caller is waiting, so pause only for cold reads that have to go first.
      if (materializer.isAwaited(parent)) await pause(ports.timers, intervals.splitRestMs)
      else await turns.next()
      if (!isRunning()) throw new UnavailableError('this node is closing')
    }
  }
  await materializer.withRelatedParents(parent, steps).catch((error: unknown) => {
    const cause = asError(error)
    const why = `could not be split or merged: ${cause.message}`
    throw new UnreadShardError(parent, why, cause)
  })
}

export class SpillingShardSet extends ShardSet {
  readonly cold: ColdShards
  readonly #waiting = new WaitingDeltas(this)
  /** Within `together`, the blind writes to each cold shard that are not logged yet. */
  #blind: Map<number, BlindWrites> | undefined

  constructor (context: ShardSetContext, listener: ShardSetListener, options: SpillingOptions) {
    const onChange = (shard: number): void => {
      this.cold.account.changed(shard)
      listener.onChange(shard)
    }
    super(context, { ...listener, onChange })
    this.cold = new ColdShards(
      { ...context, ...options, table: this, compactions: this.compactions },
      {
        begin: (shard, incarnation) =>
          emptyShard(context, onEvent => this.begin(shard, incarnation, onEvent)),
        beginPartialShard: shard =>
          emptyShard(
            context,
            onEvent => makeShard(this.shared, shard, this.incarnationOf(shard), { onEvent })
          ),
        discard: shard => this.indexes.drop(shard),
        log: shard => this.queue.log(shard),
        unread: this.cursors.unread,
        restore: (shard, consumerGroup, cursor) => {
          this.cursors.restore(shard, consumerGroup, cursor)
          this.digests.cursorMoved(shard)
        },
        compactColdShard: shard => this.#compactColdShard(shard),
        onLoss: shard => {
          this.merged(shard, 0)
          listener.onLoss?.(shard)
        }
      }
    )
  }

  override warm (found: Shard): void {
    this.cold.account.add(found, this.cold.guessedBytes(found.shard))
    this.cold.readers.forget(found.shard)
    this.cold.windows.forget(found.shard)
    super.warm(found)
  }

  protected override forget (shard: number, later: number): void {
    const { account, readers, windows, hydrating } = this.cold
    super.forget(shard, later)
    account.remove(shard)
    readers.forget(shard)
    windows.forget(shard)
    hydrating.damaged.delete(shard)
    hydrating.withPurges.delete(shard)
  }

  override drop (group: number): void {
    super.drop(group)
    this.cold.cursors.groups.delete(group)
  }

  #partialShardOf (shard: number): Shard | undefined {
    const { current } = this.cold.coldReads
    return current?.shard === shard ? current.partialShard : undefined
  }

  override hydrate (facts: ColdShard): Shard {
    return this.#partialShardOf(facts.shard) ?? super.hydrate(facts)
  }

  override record (shard: number, key: string, ofLarge?: LargeRead): Fields | undefined {
    this.cold.use(shard)
    return super.record(shard, key, ofLarge)
  }

  override headOf (shard: number, key: string): Entry | undefined {
    this.cold.use(shard)
    return super.headOf(shard, key)
  }

  override mustWait (shard: number): boolean {
    if (awaitedParent(this.cold, shard) !== undefined) return true
    return this.isSpilled(shard)
      ? this.cold.coldReads.current?.shard !== shard
      : this.#hasChanges(shard)
  }

  override assertCapacityForChildren (
    parents: readonly number[],
    stage: MaterializationStage = 'due'
  ): void {
    assertCapacityForChildren(this.cold, parents, stage)
  }

  override *measuring (shard: number): Steps {
    yield* this.cold.account.measuringOnce(shard)
  }

  override bytesWithChildren (parents: readonly number[]): number {
    return bytesWithChildren(this.cold, parents, 'asked')
  }

  override isAwaited (shard: number): boolean {
    return this.cold.coldReads.queueOf(shard) !== undefined
  }

  override isOversize (shard: number, isForPeer?: boolean): boolean {
    return this.cold.isOversize(shard, isForPeer)
  }

  override storedBytes (shard: number): number {
    return this.context.persister.bytesOf(shard)
  }

  override isDeferred (shard: number): boolean {
    return super.isDeferred(shard) || (this.isSpilled(shard) && this.context.persister.isFailing)
  }

  #hasChanges (shard: number): boolean {
    return (this.cold.coldReads.queueOf(shard)?.changes ?? 0) > 0
  }

  override withShard<T> (
    shard: number,
    need: RecordsNeeded,
    work: ShardCallback<T>,
    terms: ColdReadOptions<T> = {}
  ): T | Promise<T> {
    const { coldReads, spills } = this.cold
    const materialized = whenMaterialized(this.cold, this.materializer, shard)
    if (materialized !== undefined) {
      return materialized.then(() => this.withShard(shard, need, work, terms), terms.instead)
    }
    const kept: ShardCallback<T> = need.kind !== 'whole' ? work : () => {
      spills.keep(shard)
      return work()
    }
    const waits = this.mustWait(shard) || this.isAwaited(shard)
    return waits ? coldReads.add(shard, need, kept, terms) : kept()
  }

  override withEachShard<T> (series: ColdReadSeries<T>): T | Promise<T> {
    return withEachShard(this.cold, series)
  }

  override during<T> (shard: number, work: () => Promise<T>): Promise<T> {
    const during = () => this.cold.during(shard, work, true)
    return whenMaterialized(this.cold, this.materializer, shard)?.then(during) ?? during()
  }

  /** Returns the metadata of a cold shard that can accept writes without reading its records. */
  #writableMetadata (shard: number): ColdMetadata | undefined {
    const isOpen = this.isSpilled(shard) && this.#partialShardOf(shard) === undefined &&
      !this.cold.needsWhole(shard, true)
    return isOpen ? this.rows.get(shard) : undefined
  }

  #isBlind (shard: number, write: Write): boolean {
    const row = this.#writableMetadata(shard)
    return row !== undefined &&
      (this.#blind?.get(shard) ?? new BlindWrites(row)).takes(write, this.shared.limits)
  }

  override takesAtOnce (shard: number, write: Write): boolean {
    if (this.cold.coldReads.queueOf(shard)?.names(write.key) === true) return false
    if (awaitedParent(this.cold, shard) !== undefined) return false
    return !this.isSpilled(shard) || !this.mustWait(shard) || this.#isBlind(shard, write)
  }

  override standingAbove (shard: number, write: Write): number {
    return this.#isBlind(shard, write) ? 0 : super.standingAbove(shard, write)
  }

  override write (shard: number, write: Write, keepLoser: boolean): void {
    this.assertCapacity()
    if (this.#isBlind(shard, write)) {
      this.context.clock.observe(write.stamp)
      const writes = this.#blind?.get(shard) ?? new BlindWrites(this.rows.get(shard))
      writes.add(write)
      // Trace context is attached to the delta that is made during the write, so log it now.
      if (this.#blind === undefined || write.traceparent !== undefined) this.#log(shard, writes)
      else this.#blind.set(shard, writes)
    } else {
      super.write(shard, write, keepLoser)
      this.#partialShardOf(shard)?.flush()
    }
    this.cold.use(shard)
  }

  override together<T> (writeAll: () => T): T {
    const blind = this.#blind = new Map<number, BlindWrites>()
    try {
      return writeAll()
    } finally {
      this.#blind = undefined
      for (const [shard, writes] of blind) this.#log(shard, writes)
    }
  }

  #log (shard: number, writes: BlindWrites): void {
    const [row, incarnation] = [this.rows.get(shard), this.incarnationOf(shard)]
    this.#blind?.delete(shard)
    for (const delta of writes.deltas(row, incarnation, this.context.limits)) {
      this.ownDelta(shard, delta)
    }
  }

  /**
   * @returns the new runs; null if there is a gap; undefined if the metadata alone is not enough
   */
  #blindRuns (shard: number, update: UpdateOrRuns): Run[] | null | undefined {
    const { limits } = this.shared
    const row = this.#writableMetadata(shard)
    if (row === undefined || Array.isArray(update)) return undefined
    const runs = plainRuns(row.horizon, update, limits)
    if (runs === null) return undefined
    const fresh = freshRuns(row, runs)
    const incarnation = this.incarnationOf(shard)
    return fresh === null || isBlindMerge(row, fresh, { limits, incarnation })
      ? fresh
      : undefined
  }

  override mergesAtOnce (shard: number, update: Uint8Array): boolean {
    return !this.isSpilled(shard) || this.#blindRuns(shard, update) !== undefined
  }

  override merge (shard: number, given: UpdateOrRuns): MergeResult {
    const parts = Array.isArray(given) ? undefined : plainParts(given, this.context.limits)
    if (parts?.dependency.size && !this.hasSeen(shard, parts.dependency)) return GAP
    const update = parts?.update ?? given
    const result = this.#mergeBlind(shard, update) ?? super.merge(shard, update)
    this.#partialShardOf(shard)?.flush()
    return result
  }

  #mergeBlind (shard: number, update: UpdateOrRuns): MergeResult | undefined {
    const fresh = this.#blindRuns(shard, update)
    if (fresh === undefined || Array.isArray(update)) return undefined
    if (fresh === null || fresh.length === 0) return fresh === null ? GAP : { outcome: 'known' }
    const entries = entriesIn(fresh)
    const maxStamp = entries.reduce((most, { writtenAt }) => Math.max(most, writtenAt), 0)
    this.store(shard, update)
    this.merged(shard, maxStamp)
    return { outcome: 'merged', entries: entries.length, maxStamp }
  }

  override mergeSoon (shard: number, delta: Uint8Array): MergeResult | Promise<MergeResult> {
    const { limits } = this.context
    if (this.cold.spills.isStuck) return GAP
    if (this.isSplit(shard)) return super.mergeSoon(shard, delta)
    this.cold.use(shard)
    if (!this.mustWait(shard) && !this.materializer.waits.has(shard)) {
      return this.mergeLive(shard, delta)
    }
    const { dependency, update } = plainParts(delta, limits)
    const mayBeBlind = !this.#hasChanges(shard) && this.hasSeen(shard, dependency)
    const blind = mayBeBlind ? this.#mergeBlind(shard, update) : undefined
    const merged = blind ?? this.#waiting.add(shard, delta, update)
    hurryMaterialization(this.cold, this.materializer, shard)
    return merged
  }

  protected override store (shard: number, update: Uint8Array): void {
    const { account, stored, readers, tasks } = this.cold
    const { persister, limits } = this.context
    if (!this.isSpilled(shard)) {
      account.changed(shard, update.length)
      return super.store(shard, update)
    }
    persister.delta(shard, update)
    this.rows.set(shard, metadataAfter(this.rows.get(shard), decodeUpdate(update, limits), limits))
    this.digests.changed(shard)
    stored.appended(shard, update)
    readers.appended(shard, update)
    tasks.compactIfLonger(shard, 1)
  }

  /** A cold shard that is due gets a background task, and the result is 0. */
  override expire (shard: number, isInCharge?: (shard: number) => boolean): number {
    if (!this.isSpilled(shard)) return super.expire(shard)
    if (this.rows.nextExpiry(shard) === Infinity) return 0
    const { isRunning } = this.cold.context
    const isWanted = (): boolean => isRunning() && isInCharge?.(shard) !== false
    const step = (): boolean => {
      const expired = isWanted() ? super.expire(shard) : 0
      this.#partialShardOf(shard)?.flush()
      return expired > 0
    }
    scheduleExpiry(this.cold, shard, isWanted, step)
    return 0
  }

  override collectCold (shard: number, order: ColdGcRequest): Promise<boolean> {
    return this.#compactColdShard(shard, order)
  }

  override compactColdOperations (
    shard: number,
    options: CompactionOptions,
    isWanted: () => boolean
  ): Promise<boolean> {
    const compact = (): void => {
      const found = this.isInSplit(shard) ? undefined : this.withRecords(shard)
      if (found !== undefined) finish(found.compacting(options))
    }
    return BlockWork.run(this.cold, shard, isWanted, work => compactColdOperations(work, compact))
  }

  #compactColdShard (shard: number, order?: ColdGcRequest): Promise<boolean> {
    const compaction = (work: BlockWork) =>
      compactColdShard(work, this.#compactionParts(shard), order)
    return BlockWork.run(this.cold, shard, order?.isWanted ?? (() => true), compaction)
  }

  /** @returns whether an oversize shard was repaired; undefined if that needs the whole shard */
  async repairCold (shard: number, repairing: RecordRepair): Promise<boolean | undefined> {
    let isRepaired = false
    const parts = this.#compactionParts(shard, () => isRepaired = true)
    const compaction = (work: BlockWork) => compactRepaired(work, parts, repairing)
    return await BlockWork.run(this.cold, shard, () => true, compaction) ? isRepaired : undefined
  }

  #compactionParts (shard: number, onCompacted?: () => void): ColdCompactionParts {
    return {
      begin: onEvent => makeShard(this.shared, shard, this.incarnationOf(shard), { onEvent }),
      onCompacted: () => {
        this.digests.changed(shard)
        onCompacted?.()
      }
    }
  }

  override withCursors<T> (groups: readonly number[], work: () => T | Promise<T>): T | Promise<T> {
    return groups.every(group => this.cursors.isRead(group))
      ? work()
      : this.cold.cursors.read(groups).then(work)
  }

  override get spills (): boolean {
    return this.rows.size > 0 || this.cold.context.budget.excessBytes > 0
  }

  override get pressure (): Promise<void> | undefined {
    return this.cold.spills.pressure
  }

  override assertCapacity (): void {
    this.cold.assertCapacity()
  }

  override get isCompacting (): boolean {
    return super.isCompacting || !this.cold.tasks.isIdle
  }
}
