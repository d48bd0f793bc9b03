/**
 * The shards of one cache on this node. The layers above read and change records only through it.
 * It creates and connects these parts:
 *
 *   ShardTable        knows where each shard is, and returns its records
 *   ChangeRecorder    stores and reports each change
 *   ColdShards        moves shards between memory and disk
 *   ColdAccess        makes a caller wait until its records are in memory
 *   ColdChanges       applies writes and deltas to cold shards
 *   ColdMaintenance   expires, purges and repairs cold shards
 *
 * The last four exist only with a store that can be read while the node runs. A caller cannot tell
 * the difference, because there is one path to a record:
 *
 *   withShard --waits if it must--> record, write, merge --> ShardTable --> Shard
 *
 * That Shard is the resident shard, or a partial shard with the records that a cold read loaded.
 */
import type { GroupSketch } from '../engine/base/rateless-sketch.js'
import type { StateVector } from '../engine/base/state-vector.js'
import type { Fields } from '../engine/base/values.js'
import type { ShardSalvage } from '../engine/blocks/salvage.js'
import { asOneUpdate } from '../engine/blocks/transfer.js'
import { compactWriters } from '../engine/blocks/writer-compaction.js'
import { plainParts } from '../engine/cold/shard-metadata.js'
import { StoreError, type NewerForm } from '../engine/errors.js'
import type { Limits } from '../engine/limits.js'
import type { Entry } from '../engine/record/entry.js'
import { currentRow, partOfRecord, type LargeRead,
  type RecordPart } from '../engine/record/reading.js'
import { wideRecordOf } from '../engine/record/wide-record.js'
import { NO_ROW, rowOf, type Row } from '../engine/row/row.js'
import type { MergeResult, Shard, UpdateOrRuns } from '../engine/shard.js'
import { finish, type Steps } from '../engine/time-slices.js'
import { isEmpty, type TombstoneArchive } from '../engine/tombstones/archive.js'
import { NO_HORIZON, type Horizon, type HorizonBounds } from '../engine/tombstones/horizon.js'
import type { CollectOptions, Retention } from '../engine/tombstones/purge-rules.js'
import type { Topology } from '../engine/topology/topology.js'
import type { CompactionOptions } from '../engine/write/operation-compaction.js'
import type { Write } from '../engine/write/write.js'
import { ChangeRecorder, FlushQueue } from './change-recorder.js'
import { CommittedCursors } from './committed-cursors.js'
import { archiveMaintenance, CompactionScheduler, purgingTombstones,
  retireIncarnations } from './compaction.js'
import { GroupDigests } from './group-digests.js'
import { loadShards } from './loading.js'
import { Journals, LongMerges } from './long-merges.js'
import { GAP, onlyIfResident, type ColdGcRequest, type ColdReadOptions, type ColdReadSeries,
  type ColdShard, type MaterializationStage, type RecordsNeeded, type Residency, type ShardCallback,
  type ShardCounts } from './residency.js'
import { ShardIndexes } from './shard-indexes.js'
import { makeShard, type ShardSetContext, type ShardSetListener,
  type SharedShardOptions } from './shard-set-context.js'
import { ShardTable, type ColdShardMetadata, type ShardLineage,
  type UnreadableShard } from './shard-table.js'
import { ColdAccess } from './spilling/cold-access.js'
import { ColdChanges } from './spilling/cold-changes.js'
import { ColdMaintenance } from './spilling/cold-maintenance.js'
import { withEachShard } from './spilling/cold-series.js'
import { ColdShards } from './spilling/cold-shards.js'
import { emptyShard, type SpillingOptions } from './spilling/context.js'
import { Materializer } from './split-materializer.js'
import type { Store } from './store.js'
import { TombstonePageReader } from './tombstone-pages.js'

export class ShardSet {
  readonly context: ShardSetContext
  readonly topology: Topology
  readonly table: ShardTable
  readonly coldMetadata: ColdShardMetadata
  readonly lineage: ShardLineage
  readonly materializer: Materializer
  readonly cursors: CommittedCursors
  readonly indexes: ShardIndexes
  readonly digests: GroupDigests
  readonly journals: Journals
  readonly longMerges: LongMerges
  readonly compactions: CompactionScheduler
  /** Undefined if the store cannot be read synchronously. */
  readonly pageReader: TombstonePageReader | undefined
  /** This and the other cold parts are undefined if all shards stay in memory. */
  readonly cold: ColdShards | undefined
  readonly coldAccess: ColdAccess | undefined
  readonly coldMaintenance: ColdMaintenance | undefined
  readonly #coldChanges: ColdChanges | undefined
  readonly #queue: FlushQueue
  readonly #recorder: ChangeRecorder
  readonly #shared: SharedShardOptions

  /** @param spilling given if the store can be read while the node runs, so shards can be cold */
  constructor (context: ShardSetContext, listener: ShardSetListener, spilling?: SpillingOptions) {
    const { topology, limits, persister, onEvent } = context
    this.context = context
    this.topology = topology
    const begin = (shard: number, incarnation: number): Shard => this.#begin(shard, incarnation)
    const table = this.table = new ShardTable(context.incarnation, limits, topology, {
      begin,
      recordsOfCold: shard => this.#recordsOfCold(shard),
      onResident: found => this.cold?.onResident(found)
    })
    this.coldMetadata = table.coldMetadata
    this.lineage = table.lineage
    this.indexes = new ShardIndexes(
      context.indexes ?? {},
      table,
      limits,
      shard => this.cold?.account.changed(shard)
    )
    const digests = this.digests = new GroupDigests({
      limits,
      topology,
      ofShard: shard => table.loggedDigest(shard),
      ofCursors: shards => this.cursors.digest(shards)
    })
    this.cursors = new CommittedCursors({
      limits,
      onEvent,
      topology,
      onInherited: parent => this.materializer.leftOver.add(parent),
      isClosed: () => persister.isClosed,
      horizonOf: shard => this.horizon(shard),
      onMoved: (shard, consumerGroup, cursor) => {
        digests.cursorMoved(shard)
        persister.cursor(shard, consumerGroup, cursor)
      }
    })
    this.pageReader = context.store?.readBlockSync && new TombstonePageReader(
      context.store,
      limits,
      shard => onEvent({ type: 'tombstones-damaged', shard })
    )
    this.#shared = {
      limits,
      pageReader: this.pageReader,
      onEvent,
      now: () => context.clock.now(),
      tombstoneMinAgeMs: context.tombstoneMinAgeMs ?? Infinity,
      onDelta: (shard, delta) => this.#recorder.ownDelta(shard, delta),
      onExpiring: shard => table.expiring.add(shard),
      onBlocked: shard => table.mayBeBlocked.add(shard)
    }
    const { onPending } = listener
    const compactions = this.compactions = new CompactionScheduler({
      table,
      spills: () => this.cold?.isSpilling ?? false,
      persister,
      limits,
      onPending,
      pageReader: this.pageReader,
      onFailed: error => persister.isClosed || onEvent({ type: 'cold-work-failed', error })
    })
    this.journals = new Journals(table, persister, compactions)
    const queue = this.#queue = new FlushQueue({ table, compactions, onPending })
    this.materializer = new Materializer(this, {
      begin,
      forget: parent => this.#forget(parent, table.incarnationOf(parent))
    })
    const longMerges = this.longMerges = new LongMerges({
      table,
      compactions,
      store: (shard, update) => this.#recorder.store(shard, update),
      onMerged: (shard, maxStamp) => this.#recorder.merged(shard, maxStamp),
      onDelta: (shard, delta) => this.#recorder.ownDelta(shard, delta)
    })
    const cold = this.cold = spilling && this.#makeColdShards(spilling, listener)
    const recorder = this.#recorder = new ChangeRecorder({
      context,
      listener,
      digests,
      compactions,
      queue,
      longMerges,
      cold
    })
    if (cold === undefined) return
    const access = this.coldAccess = new ColdAccess(cold, this.materializer)
    this.#coldChanges = new ColdChanges({
      access,
      recorder,
      merge: (shard, delta) => this.merge(shard, delta)
    })
    this.coldMaintenance = new ColdMaintenance(cold, {
      begin: (shard, report) => this.#beginUnindexed(shard, report),
      expire: shard => this.#expire(shard),
      onCompacted: shard => digests.changed(shard)
    })
  }

  #makeColdShards (spilling: SpillingOptions, listener: ShardSetListener): ColdShards {
    const { context, table, compactions } = this
    const withShard = this.withShard.bind(this)
    return new ColdShards(
      { ...context, ...spilling, table, compactions, withShard },
      {
        begin: (shard, incarnation) =>
          emptyShard(context, onEvent => this.#begin(shard, incarnation, onEvent)),
        beginPartialShard: shard =>
          emptyShard(context, onEvent => this.#beginUnindexed(shard, onEvent)),
        discard: shard => this.indexes.drop(shard),
        indexBytes: shard => this.indexes.bytesOf(shard),
        log: shard => this.#queue.log(shard),
        unread: this.cursors.unread,
        restore: (shard, consumerGroup, cursor) =>
          this.#restoreCursor(shard, consumerGroup, cursor),
        compactColdShard: shard => this.collectCold(shard),
        onLoss: shard => {
          this.#recorder.merged(shard, 0)
          listener.onLoss?.(shard)
        }
      }
    )
  }

  #begin (shard: number, incarnation: number, onEvent = this.#shared.onEvent): Shard {
    const begun = makeShard(this.#shared, shard, incarnation, { onEvent })
    this.indexes.begin(begun)
    return begun
  }

  #beginUnindexed (shard: number, onEvent: SharedShardOptions['onEvent']): Shard {
    return makeShard(this.#shared, shard, this.table.incarnationOf(shard), { onEvent })
  }

  /**
   * The records of a cold shard are at hand during its cold read, and also if the shard is only
   * cold because a split or a long merge has steps left. Those steps run at once.
   */
  #recordsOfCold (shard: number): Shard | undefined {
    const partial = this.cold?.partialShardOf(shard)
    if (partial !== undefined) return partial
    for (const [source] of this.lineage.sourcesOf(shard)) this.materializer.now(source)
    finish(this.longMerges.settle(shard))
    return onlyIfResident(this.table.at(shard))
  }

  #restoreCursor (shard: number, consumerGroup: string, cursor: Uint8Array): void {
    this.cursors.restore(shard, consumerGroup, cursor)
    this.digests.cursorMoved(shard)
  }

  /**
   * Loads all shards, one at a time. Other work may run in between. No change is reported and
   * nothing is stored until all are loaded, because the start may still fail.
   * @returns the number of each stored shard, and null between steps (loading.ts)
   * @throws StoreError
   */
  *loading (store: Pick<Store, 'shards'>): Generator<number | null, void, undefined> {
    const loaded: number[] = []
    const shards = loadShards(store, this.context, {
      open: shard => this.table.openStored(shard),
      merge: (shard, update) => this.#merge(shard, update, true),
      restoreJournal: (shard, delta) => this.journals.restore(shard, delta),
      restoreCursor: (shard, consumerGroup, cursor) =>
        this.#restoreCursor(shard, consumerGroup, cursor)
    })
    for (const shard of shards) {
      if (shard !== null) {
        loaded.push(shard)
        this.digests.changed(shard)
        this.table.loggedDigest(shard) // cache it, or the first heartbeat would compute all at once
      }
      yield shard
    }
    yield* this.digests.computingRoots(loaded)
    for (const shard of loaded) {
      this.compactions.grown(shard, 0) // the last process may have ended before compacting it
      if (this.at(shard).state !== 'absent') this.#recorder.notify(shard)
    }
  }

  /* Where a shard is, and what it has seen. ShardTable describes these. None of them waits. */

  at (shard: number): Residency {
    return this.table.at(shard)
  }

  isSpilled (shard: number): boolean {
    return this.table.isSpilled(shard)
  }

  isSplit (shard: number): boolean {
    return this.table.isSplit(shard)
  }

  isInSplit (shard: number): boolean {
    return this.table.isInSplit(shard)
  }

  homeOf (key: string): number {
    return this.table.homeOf(key)
  }

  incarnationOf (shard: number): number {
    return this.table.incarnationOf(shard)
  }

  residents (): Generator<Shard, void, undefined> {
    return this.table.residents()
  }

  hasSeen (shard: number, vector: StateVector): boolean {
    return this.table.hasSeen(shard, vector)
  }

  digest (shard: number): string {
    return this.table.digest(shard)
  }

  blockedBy (shard: number): NewerForm | null {
    return this.table.blockedBy(shard)
  }

  unreadable (limits: Limits): Steps<UnreadableShard[]> {
    return this.table.unreadable(limits)
  }

  counts (
    limits: Limits,
    onRecords?: (group: number, records: number) => void
  ): Steps<ShardCounts> {
    return this.table.counts(limits, onRecords)
  }

  /** The entries of a shard that this node has seen, retired incarnations included. */
  known (shard: number): StateVector {
    return this.table.summary(shard).known
  }

  /** Like `known`, without the retired incarnations. */
  stateVector (shard: number): StateVector {
    return this.table.summary(shard).stateVector
  }

  /** The shard's GC horizon. Every tombstone that this node has purged from it lies below. */
  horizon (shard: number): HorizonBounds {
    return this.table.summary(shard).horizon
  }

  /** The stored size of a shard, in bytes. */
  storedBytes (shard: number): number {
    return this.cold === undefined ? 0 : this.context.persister.bytesOf(shard)
  }

  /**
   * Whether a shard is cold, and too large to be loaded whole for one operation (SPEC S24).
   * @param isForPeer whether the operation is a diff. A peer does not wait for a long hydration
   */
  isOversize (shard: number, isForPeer?: boolean): boolean {
    return this.cold?.isOversize(shard, isForPeer) ?? false
  }

  /* Waiting for records (SPEC S5). Without `spilling`, no caller ever waits. */

  /** Whether reading the shard's records needs a cold read. */
  mustWait (shard: number): boolean {
    return this.coldAccess?.mustWait(shard) ?? false
  }

  /** Whether the write can be applied without a cold read. */
  takesAtOnce (shard: number, write: Write): boolean {
    return this.#coldChanges?.takesAtOnce(shard, write) ?? true
  }

  /** Whether the update can be merged without a cold read. */
  mergesAtOnce (shard: number, update: Uint8Array): boolean {
    return this.#coldChanges?.mergesAtOnce(shard, update) ?? true
  }

  /**
   * Calls `work` once the needed records are in memory, after the changes already queued for the
   * shard. Until it returns, `work` may use these records as if the shard were resident, but no
   * others.
   * @throws what `work` throws; BusyError or UnreadShardError if it was not called
   */
  withShard<T> (
    shard: number,
    need: RecordsNeeded,
    work: ShardCallback<T>,
    terms?: ColdReadOptions<T>
  ): T | Promise<T> {
    return this.coldAccess === undefined
      ? work()
      : this.coldAccess.withShard(shard, need, work, terms)
  }

  /**
   * Runs the series on each shard in order, or concurrently if it has `shareOf`. It ends early
   * after waiting for COLD_REPLY_MS.
   */
  withEachShard<T> (series: ColdReadSeries<T>): T | Promise<T> {
    if (this.coldAccess !== undefined) return withEachShard(this.coldAccess, series)
    let visited = 0
    while (visited < series.shards.length && series.work(visited++));
    return series.end(visited)
  }

  /**
   * Keeps the whole shard in memory during long-running work, without making it hot.
   * @throws what `work` throws; StoreError if it was not called
   */
  during<T> (shard: number, work: () => Promise<T>): Promise<T> {
    return this.coldAccess?.during(shard, work) ?? work()
  }

  /**
   * Calls `work` once the committed cursors of these placement groups were read from the store.
   * @throws what `work` throws; StoreError
   */
  withCursors<T> (groups: readonly number[], work: () => T | Promise<T>): T | Promise<T> {
    return this.cold === undefined || groups.every(group => this.cursors.isRead(group))
      ? work()
      : this.cold.cursors.read(groups).then(work)
  }

  /** Set while memory is short, and resolves once enough shards were spilled. It never rejects. */
  get pressure (): Promise<void> | undefined {
    return this.cold?.spills.pressure
  }

  /** @throws BusyError while memory is exhausted and the store accepts no commits */
  assertCapacity (): void {
    this.cold?.assertCapacity()
  }

  /** See ParentMemory.assertCapacityForChildren. */
  assertCapacityForChildren (parents: readonly number[], stage?: MaterializationStage): void {
    this.coldAccess?.assertCapacityForChildren(parents, stage)
  }

  /** The memory that these shards and their children need together; 0 if memory is not measured. */
  bytesWithChildren (parents: readonly number[]): number {
    return this.coldAccess?.bytesWithChildren(parents) ?? 0
  }

  /* Reading records. For a cold shard, these throw ColdShardError unless `withShard` runs them. */

  open (shard: number): Shard {
    return this.table.open(shard)
  }

  withRecords (shard: number): Shard | undefined {
    return this.table.withRecords(shard)
  }

  hydrate (facts: ColdShard): Shard {
    return this.table.hydrate(facts)
  }

  whileResident<T> (found: Shard, steps: Steps<T | undefined>): Steps<T | undefined> {
    return this.table.whileResident(found, steps)
  }

  /** A record's current fields, frozen; undefined when there is none. @throws ColdShardError */
  record (shard: number, key: string, ofLarge?: LargeRead): Fields | undefined {
    this.cold?.use(shard)
    return this.table.withRecords(shard)?.get(key, ofLarge)
  }

  /** The first entry of a record. @throws ColdShardError */
  headOf (shard: number, key: string): Entry | undefined {
    this.cold?.use(shard)
    return this.table.withRecords(shard)?.index.get(key)
  }

  /**
   * The encoded values of the record that begins with this entry; NO_ROW if there is none.
   * @param part the only part of a wide record that the result has to include
   */
  rowAt (shard: number, head: Entry | undefined, part?: RecordPart): Row {
    if (head === undefined) return NO_ROW
    if (head.isPlain) return head.row // the usual case needs no clock
    const now = this.table.withRecords(shard)?.now ?? 0
    const fields = part && wideRecordOf(head) && partOfRecord(head, now, part)
    return fields === undefined ? currentRow(head, now) : rowOf(fields)
  }

  /**
   * The greatest version in a record, dropped tombstones included; undefined when there is no such
   * record. @throws ColdShardError
   */
  versionOf (shard: number, key: string): number | undefined {
    const found = this.table.withRecords(shard)
    const head = found?.index.get(key)
    return head === undefined ? undefined : found?.versionOf(head)
  }

  /** The version of a newer entry that would override a part of the write; 0 if there is none. */
  newerVersionFor (shard: number, write: Write): number {
    if (this.#coldChanges?.isBlind(shard, write) === true) return 0
    return this.table.withRecords(shard)?.newerVersionFor(write) ?? 0
  }

  /* Changing records. */

  /**
   * Buffers a write.
   * @param keepLoser see Shard.write. Set it for a write that replicas have to confirm
   * @throws KindError, LimitError, like Shard.write. Nothing has changed then
   */
  write (shard: number, write: Write, keepLoser: boolean): void {
    const { cold } = this
    cold?.assertCapacity()
    this.context.clock.observe(write.stamp)
    if (this.#coldChanges?.writeBlind(shard, write) !== true) {
      const found = this.table.open(shard)
      const isChanged = found.write(write, keepLoser)
      this.#queue.flushSoon(shard)
      if (isChanged) this.#recorder.written(shard, found.pendingEntries > 0)
      cold?.partialShardOf(shard)?.flush()
    }
    cold?.use(shard)
  }

  /**
   * Logs buffered writes until none is left or `isOver` returns true. Their deltas are passed to
   * onDelta before this returns.
   * @returns whether all were logged
   */
  flush (isOver?: () => boolean): boolean {
    return this.#queue.flush(isOver)
  }

  /** Runs the writes of a batch. Those to a cold shard are logged together when it returns. */
  together<T> (writeAll: () => T): T {
    return this.#coldChanges === undefined ? writeAll() : this.#coldChanges.together(writeAll)
  }

  /** Whether all buffered writes of a shard are logged. */
  isLogged (shard: number): boolean {
    return !this.#queue.waits(shard)
  }

  /**
   * Merges a live delta, within a cold read if it needs one. If that fails, the outcome is `gap`.
   */
  mergeSoon (shard: number, delta: Uint8Array): MergeResult | Promise<MergeResult> {
    const { cold, coldAccess: access } = this
    if (cold?.spills.isStuck === true) return GAP
    if (this.table.isSplit(shard)) return this.materializer.mergeLate(shard, delta)
    cold?.use(shard)
    const waits = access !== undefined && (access.mustWait(shard) || access.isMaterializing(shard))
    return waits && this.#coldChanges !== undefined
      ? this.#coldChanges.mergeSoon(shard, delta)
      : this.#mergeLive(shard, delta)
  }

  /** If the parents of the shard cannot be read now, a repair brings the delta later. */
  #mergeLive (shard: number, delta: Uint8Array): MergeResult {
    try {
      return this.merge(shard, delta)
    } catch (error) {
      if (error instanceof StoreError && this.isInSplit(shard)) return GAP
      throw error
    }
  }

  /** Merges a peer's update and stores it. During a long merge, the outcome is always `gap`. */
  merge (shard: number, given: UpdateOrRuns): MergeResult {
    if (this.#coldChanges === undefined) return this.#mergeAndStore(shard, given)
    const parts = Array.isArray(given) ? undefined : plainParts(given, this.context.limits)
    if (parts?.dependency.size && !this.table.hasSeen(shard, parts.dependency)) return GAP
    const update = parts?.update ?? given
    const result = this.#coldChanges.mergeBlind(shard, update) ?? this.#mergeAndStore(shard, update)
    this.cold?.partialShardOf(shard)?.flush()
    return result
  }

  #mergeAndStore (shard: number, update: UpdateOrRuns): MergeResult {
    if (this.longMerges.has(shard)) return GAP
    // Blocks are stored as one delta or as a snapshot, because a crash could keep only some of
    // several deltas. Only a snapshot frees a journal, and the disk may have no space for a third
    // copy of the shard.
    const delta = !Array.isArray(update)
      ? update
      : this.journals.isOpen(shard)
      ? null
      : asOneUpdate(update, this.context.limits)
    const result = this.#merge(shard, update, false)
    // Writes that the merge causes are stored with it, because a restart would not repeat them.
    this.#queue.log(shard)
    if (result.outcome !== 'merged') return result
    if (delta === null) this.compactions.now(this.open(shard))
    else this.#recorder.store(shard, delta)
    // a salvage would read the untrimmed delta
    if (result.isTrimmed === true) this.compactions.soon(shard)
    return result
  }

  #merge (shard: number, update: UpdateOrRuns, isFromStore: boolean): MergeResult {
    const found = isFromStore ? this.table.openStored(shard) : this.open(shard)
    const { horizon } = found
    const result = found.merge(update, isFromStore)
    if (found.horizon !== horizon) this.compactions.restart(shard) // a writer summary was closed
    if (found.pendingEntries > 0) this.#queue.flushSoon(shard)
    if (result.outcome === 'merged') {
      this.#recorder.observeWriteTime(shard, result.maxStamp)
      this.digests.changed(shard)
      if (!isFromStore) this.#recorder.notify(shard)
      else if (result.isTrimmed === true) this.context.persister.deltaLogs.needsCompaction(shard)
    }
    return result
  }

  /**
   * Does a full resync: takes over a peer's whole state, because the peer has purged tombstones
   * that this node has not seen (see Shard.reset).
   */
  reset (shard: number, snapshot: UpdateOrRuns, horizon: Horizon): MergeResult {
    const found = this.open(shard)
    const result = found.reset(snapshot, horizon)
    if (result.outcome !== 'merged') return result
    this.#recorder.merged(shard, result.maxStamp)
    this.compactions.now(found)
    return result
  }

  /**
   * Merges a diff in which lost entries appear as superseded (engine/blocks/salvage.ts). A consumer
   * or a replica may have seen those entries. So the GC horizon gets a dot that none of them has
   * seen, which forces all of them to resync.
   */
  salvage (shard: number, remains: ShardSalvage): MergeResult {
    const found = this.open(shard)
    const result = this.#merge(shard, remains.diff(), false)
    if (result.outcome !== 'merged') return result
    const below = new Map([[this.context.drawIncarnation(), 1]])
    // The time of the latest tombstone was lost with the snapshot.
    const newest = isEmpty(remains.archive) ? 0 : this.context.clock.now()
    found.restoreHorizon({ ...NO_HORIZON, below, archive: remains.archive, newest })
    this.#recorder.changed(shard)
    this.compactions.now(found)
    return result
  }

  /* Maintenance. */

  /**
   * Whether maintenance has to skip a shard: during its split, and also while it is spilled and the
   * store fails, because it could not be spilled again.
   */
  isDeferred (shard: number): boolean {
    return this.cold?.isDeferred(shard) ?? this.table.isInSplit(shard)
  }

  /**
   * Unsets the expired fields of one shard, so that consumers see the change.
   * @param isInCharge checked again if the expiry runs later, in the background
   * @returns how many entries expired. It is 0 for a spilled shard, which gets a background task
   */
  expire (shard: number, isInCharge?: (shard: number) => boolean): number {
    if (!this.table.isSpilled(shard)) return this.#expire(shard)
    this.coldMaintenance?.expireSoon(shard, isInCharge)
    return 0
  }

  #expire (shard: number): number {
    const expired = this.table.withExpired(shard, this.context.clock)?.expire() ?? 0
    if (expired > 0) this.#queue.flushSoon(shard)
    return expired
  }

  /** Purges tombstones that no replica and no consumer needs any more. @returns how many */
  collect (shard: number, options: CollectOptions): number {
    return finish(this.collecting(shard, options))
  }

  /** Like `collect`, in steps. */
  collecting (shard: number, options: CollectOptions): Steps<number> {
    const { persister } = this.context
    return purgingTombstones(
      { table: this.table, compactions: this.compactions, persister },
      shard,
      options
    )
  }

  /**
   * Compacts an oversize shard from its blocks. With `order`, this also purges tombstones and
   * retires incarnations.
   * @returns false if that needs the whole shard in memory
   * @throws StoreError
   */
  collectCold (shard: number, order?: ColdGcRequest): Promise<boolean> {
    return this.coldMaintenance?.compact(shard, order) ?? Promise.resolve(false)
  }

  /** Compacts the operations of an oversize shard from its blocks, like `collectCold`. */
  compactColdOperations (
    shard: number,
    options: CompactionOptions,
    isWanted: () => boolean
  ): Promise<boolean> {
    return this.coldMaintenance?.compactOperations(shard, options, isWanted) ??
      Promise.resolve(false)
  }

  /** See Shard.compacting. It stops early if the shard leaves memory. @throws ColdShardError */
  *compacting (shard: number, options: CompactionOptions): Steps {
    const found = this.isInSplit(shard) ? undefined : this.withRecords(shard)
    if (found !== undefined) yield* this.whileResident(found, found.compacting(options))
  }

  /** Reads no record. The facts of a cold shard are exact only without deltas and late blocks. */
  isKnownToLackTombstones (shard: number): boolean {
    if (!this.isSpilled(shard)) return this.at(shard).state === 'absent'
    const { isExact, oldestTombstone } = this.coldMetadata.get(shard).facts
    return isExact && oldestTombstone === Infinity
  }

  /** Adds compacted tombstones from another replica, in place of damaged ones. */
  restoreTombstones (shard: number, archive: TombstoneArchive): void {
    const found = this.withRecords(shard)
    found?.restoreHorizon({ ...NO_HORIZON, archive })
    if (found !== undefined) this.compactions.now(found)
  }

  /** See `archiveMaintenance`. */
  maintainingArchive (shard: number, retention: Retention, isIdle: boolean): Steps {
    const { persister } = this.context
    return archiveMaintenance(
      { table: this.table, compactions: this.compactions, persister },
      shard,
      retention,
      isIdle
    )
  }

  /** See `retireIncarnations`. */
  retire (shard: number, stable: StateVector, inUse: ReadonlySet<number>): void {
    if (retireIncarnations(this.table, this.compactions, shard, stable, inUse)) {
      this.digests.changed(shard)
    }
  }

  /**
   * Writer compaction: returns the deltas after which more of these incarnations have no live
   * entries (engine/blocks/writer-compaction.ts).
   */
  compactWriters (shard: number, ended: StateVector): ReturnType<typeof compactWriters> {
    return compactWriters(this.open(shard), ended, this.context)
  }

  /** Whether a compaction is queued or running. */
  get isCompacting (): boolean {
    return !this.compactions.isIdle || this.cold?.tasks.isIdle === false
  }

  /* Placement groups. */

  /** One digest over all shards of a group. Buffered writes are logged first. */
  root (group: number): string {
    for (const shard of this.lineage.placesIn(group)) this.#queue.log(shard)
    return this.digests.root(group)
  }

  /** The sketch of a group. Buffered writes are logged first. */
  sketch (group: number): GroupSketch {
    for (const shard of this.lineage.placesIn(group)) this.#queue.log(shard)
    return this.digests.sketch(group)
  }

  /** The root without buffered writes, so that a heartbeat does not flush everything. */
  loggedRoot (group: number): string {
    return this.digests.root(group)
  }

  /** One digest over all committed cursors of a group. */
  cursorRoot (group: number): string {
    return this.digests.cursorRoot(group)
  }

  /**
   * Drops a group's shards, also on disk. Call it only once the owners are known to have
   * everything (SPEC R7).
   */
  drop (group: number): void {
    const incarnation = this.context.drawIncarnation()
    for (const shard of [...this.topology.parentsOf(group), ...this.topology.shardsOf(group)]) {
      this.cursors.drop(shard)
      this.materializer.forget(shard)
      // This is needed even if nothing is in memory: the disk may have cursors of an empty shard,
      // or rows that could not be read.
      this.context.persister.drop(shard)
      this.#forget(shard, incarnation)
    }
    this.digests.forget(group)
    this.cold?.cursors.groups.delete(group)
  }

  #forget (shard: number, later: number): void {
    this.longMerges.forget(shard)
    this.#queue.forget(shard)
    this.indexes.drop(shard)
    this.pageReader?.onComplete(shard)
    this.table.forget(shard, later)
    this.cold?.forget(shard)
  }
}
