/**
 * The shards of one cache on this node, and all operations that change them. Lookups are in
 * shard-table.ts.
 *
 *   write, merge -> Shard -> delta -> Persister (write-behind) -> Store
 *                              |
 *                              +-> onDelta (local writes only): to be published
 *
 * A merged update is stored as it arrived, and a local write as the delta that its flush produced.
 * A shard whose delta log has outgrown its snapshot is compacted.
 */
import { VERSION_UNITS_PER_MS } from '../engine/base/hlc.js'
import type { GroupSketch } from '../engine/base/rateless-sketch.js'
import type { StateVector } from '../engine/base/state-vector.js'
import type { ShardSalvage } from '../engine/blocks/salvage.js'
import { asOneUpdate } from '../engine/blocks/transfer.js'
import { compactWriters } from '../engine/blocks/writer-compaction.js'
import { StoreError } from '../engine/errors.js'
import type { Limits } from '../engine/limits.js'
import { indexed, type Condition, type IndexDeclaration } from '../engine/query/query.js'
import { SecondaryIndexes, type QueryPage,
  type QueryPageOptions } from '../engine/query/secondary-index.js'
import { currentRow, isSetIn, rowWith } from '../engine/record/reading.js'
import { NO_ROW, type Row } from '../engine/row/row.js'
import type { MergeResult, Shard, UpdateOrRuns } from '../engine/shard.js'
import { finish, type Steps } from '../engine/time-slices.js'
import { isEmpty, type TombstoneArchive } from '../engine/tombstones/archive.js'
import { NO_HORIZON, type Horizon } from '../engine/tombstones/horizon.js'
import type { CollectOptions, Retention } from '../engine/tombstones/purge-rules.js'
import type { Topology } from '../engine/topology/topology.js'
import type { CompactionOptions } from '../engine/write/operation-compaction.js'
import type { Write } from '../engine/write/write.js'
import { CommittedCursors } from './committed-cursors.js'
import { archiveMaintenance, CompactionScheduler, purgingTombstones, retireIncarnations,
  type CompactionSchedulerOptions } from './compaction.js'
import { GroupDigests } from './group-digests.js'
import { loadShards } from './loading.js'
import { Journals, LongMerges } from './long-merges.js'
import { onlyIfResident, type ColdShard } from './residency.js'
import { makeShard, type ShardSetContext, type ShardSetListener,
  type SharedShardOptions } from './shard-set-context.js'
import { ShardTable } from './shard-table.js'
import { Materializer } from './split-materializer.js'
import type { Store } from './store.js'
import { TombstonePageReader } from './tombstone-pages.js'

/*
 * Passes the write times of merged entries to the node's clock, which records how far ahead they
 * are. A write time too far in the future is reported once per limits.maxFutureMs of drift, not
 * with every merge.
 */

class ClockObserver {
  readonly #context: ShardSetContext
  #reported = 0

  constructor (context: ShardSetContext) {
    this.#context = context
  }

  /** @param stamp the greatest write time among the entries that were merged into the shard */
  merged (shard: number, stamp: number): void {
    const { clock, limits, onEvent } = this.#context
    if (clock.observe(stamp)) return
    if (stamp < this.#reported + limits.maxFutureMs * VERSION_UNITS_PER_MS) return
    this.#reported = stamp
    onEvent({ type: 'clock-ahead', shard, stamp })
  }
}

/*
 * The secondary indexes of a cache's shards. They are created with their shard, so they are
 * complete whenever the shard is.
 */

const NOTHING: QueryPage = { records: [], next: null, looked: 0, bytes: 0 }

class ShardIndexes {
  readonly #declared: IndexDeclaration
  readonly #fields: readonly string[]
  readonly #table: ShardTable
  readonly #limits: Limits
  readonly #indexes = new Map<number, SecondaryIndexes>()

  /** @param declared the fields that can be queried. If there are none, indexes cost nothing */
  constructor (declared: IndexDeclaration, table: ShardTable, limits: Limits) {
    this.#declared = declared
    this.#fields = Object.keys(declared)
    this.#table = table
    this.#limits = limits
  }

  /**
   * Creates the indexes of a new shard.
   * @param found returns the shard, also while it is being hydrated
   * @returns a function to call with the key of each record that may have changed
   */
  begin (shard: number, found: () => Shard): ((key: string) => void) | undefined {
    const fields = this.#fields
    if (fields.length === 0) return undefined
    const read = (key: string, isNow: boolean): Row => {
      const resident = found()
      const head = resident.index.get(key)
      if (head === undefined) return NO_ROW
      // Read only the indexed fields: another field may be a set of 100,000 elements.
      if (!isNow) return rowWith(head, fields)
      return currentRow(head, head.isPlain ? 0 : resident.now)
    }
    const indexes = new SecondaryIndexes({
      declaration: this.#declared,
      limits: this.#limits,
      read: key => read(key, true),
      readExpired: key => read(key, false),
      isSet: (key, field) => isSetIn(found().index.get(key), field),
      keyOrder: () => found().keyOrder()
    })
    this.#indexes.set(shard, indexes)
    return key => indexes.touch(key)
  }

  /**
   * Returns a page of the shard's records that meet all conditions, in key order. A cold shard is
   * hydrated, which builds its indexes.
   * @throws NotIndexedError, QueryError, ColdShardError
   */
  query (shard: number, conditions: readonly Condition[], options: QueryPageOptions): QueryPage {
    const residency = this.#table.at(shard)
    switch (residency.state) {
      case 'resident':
        return this.#ask(shard, conditions, options)
      case 'cold':
        this.#table.hydrate(residency.facts)
        return this.#ask(shard, conditions, options)
      case 'absent':
        // An empty shard refuses the same conditions as any other.
        indexed(conditions, this.#declared)
        return NOTHING
    }
  }

  #ask (shard: number, conditions: readonly Condition[], options: QueryPageOptions): QueryPage {
    const indexes = this.#indexes.get(shard)
    if (indexes !== undefined) return indexes.query(conditions, options)
    indexed(conditions, this.#declared) // throws, because no field is declared
    return NOTHING
  }

  of (shard: number): SecondaryIndexes | undefined {
    return this.#indexes.get(shard)
  }

  drop (shard: number): void {
    this.#indexes.delete(shard)
  }
}

/*
 * The work of the next flush: first the shards whose buffered writes wait for the log, then a part
 * of the pending compactions.
 *
 * A shard becomes cold only with an empty write buffer, so shards that are not in memory are
 * skipped.
 */

export interface FlushQueueOptions extends Pick<CompactionSchedulerOptions, 'table' | 'onPending'> {
  readonly compactions: CompactionScheduler
}

class FlushQueue {
  readonly #options: FlushQueueOptions
  readonly #pending = new Set<number>()

  constructor (options: FlushQueueOptions) {
    this.#options = options
  }

  /** Notes that a shard has buffered writes. */
  flushSoon (shard: number): void {
    if (this.#pending.size === 0) this.#options.onPending()
    this.#pending.add(shard)
  }

  /** Logs the buffered writes of one shard. */
  log (shard: number): void {
    if (!this.#pending.has(shard)) return
    onlyIfResident(this.#options.table.at(shard))?.flush()
    this.#pending.delete(shard)
  }

  /** Whether the shard has buffered something that no flush has logged yet. */
  waits (shard: number): boolean {
    return this.#pending.has(shard)
  }

  /**
   * Logs the buffered writes, oldest first, and then continues the compactions. These get a share
   * even if the time is up, because under load there is always more to log.
   * @param isOver checked after each shard. If it is true, the rest is left to the next call.
   *   Default: never true
   * @returns whether everything was logged, and no block is due
   */
  flush (isOver: () => boolean = () => false): boolean {
    const { compactions, onPending } = this.#options
    const waiting = [...this.#pending]
    let left = waiting.length
    for (const shard of waiting) {
      this.log(shard)
      if (--left > 0 && isOver()) break
    }
    if (!compactions.work(isOver) || left > 0) return false
    if (this.#pending.size > 0 || !compactions.isIdle) onPending()
    return true
  }

  forget (shard: number): void {
    this.#pending.delete(shard)
    this.#options.compactions.forget(shard)
  }
}

interface Dropping {
  drop(shard: number): void
}

export interface DroppingParts {
  readonly topology: Topology
  readonly cursors: Dropping
  readonly context: { readonly persister: Dropping }
  readonly materializer: { forget(parent: number): void }
}

/**
 * Drops the shards of a placement group that was handed over, and their parents (SPEC R7).
 * @param forget removes a shard from memory
 */
function dropShards (
  { topology, cursors, materializer, context: { persister } }: DroppingParts,
  group: number,
  forget: (shard: number) => void
): void {
  for (const shard of [...topology.parentsOf(group), ...topology.shardsOf(group)]) {
    cursors.drop(shard)
    materializer.forget(shard)
    // This is needed even if nothing is in memory: the disk may have cursors of an empty shard, or
    // rows that could not be read.
    persister.drop(shard)
    forget(shard)
  }
}

export class ShardSet extends ShardTable {
  readonly materializer: Materializer
  readonly cursors: CommittedCursors
  readonly indexes: ShardIndexes
  readonly journals: Journals
  readonly longMerges: LongMerges
  readonly context: ShardSetContext
  readonly compactions: CompactionScheduler
  /** Undefined if the store cannot be read synchronously. */
  readonly pageReader: TombstonePageReader | undefined
  protected readonly listener: ShardSetListener
  readonly digests: GroupDigests
  protected readonly queue: FlushQueue
  protected readonly shared: SharedShardOptions
  readonly #clock: ClockObserver
  /**
   * Shards whose buffered writes were already reported with onChange, so their next delta is not.
   */
  readonly #reportedEarly = new Set<number>()

  constructor (context: ShardSetContext, listener: ShardSetListener) {
    super(context.incarnation, context.limits, context.topology)
    const { topology, limits, persister, onEvent } = context
    this.context = context
    this.listener = listener
    this.#clock = new ClockObserver(context)
    this.indexes = new ShardIndexes(context.indexes ?? {}, this, limits)
    this.digests = new GroupDigests({
      limits,
      topology,
      ofShard: shard => this.loggedDigest(shard),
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
        this.digests.cursorMoved(shard)
        persister.cursor(shard, consumerGroup, cursor)
      }
    })
    this.pageReader = context.store?.readBlockSync && new TombstonePageReader(
      context.store,
      limits,
      shard => onEvent({ type: 'tombstones-damaged', shard })
    )
    this.shared = {
      limits,
      pageReader: this.pageReader,
      onEvent,
      now: () => context.clock.now(),
      tombstoneMinAgeMs: context.tombstoneMinAgeMs ?? Infinity,
      onDelta: (shard, delta) => this.ownDelta(shard, delta),
      onExpiring: shard => this.expiring.add(shard),
      onBlocked: shard => this.mayBeBlocked.add(shard)
    }
    const { onPending } = listener
    this.compactions = new CompactionScheduler({
      table: this,
      persister,
      limits,
      onPending,
      pageReader: this.pageReader,
      onFailed: error => persister.isClosed || onEvent({ type: 'cold-work-failed', error })
    })
    this.journals = new Journals(this, persister, this.compactions)
    this.queue = new FlushQueue({ table: this, compactions: this.compactions, onPending })
    const forget = (parent: number): void => this.#forgetAll(parent, this.incarnationOf(parent))
    this.materializer = new Materializer(this, {
      begin: (shard, incarnation) => this.begin(shard, incarnation),
      forget
    })
    this.longMerges = new LongMerges({
      table: this,
      compactions: this.compactions,
      store: (shard, update) => this.store(shard, update),
      onMerged: (shard, maxStamp) => this.merged(shard, maxStamp),
      onDelta: (shard, delta) => this.ownDelta(shard, delta)
    })
  }

  override hydrate (facts: ColdShard): Shard {
    for (const [source] of this.lineage.sourcesOf(facts.shard)) this.materializer.now(source)
    finish(this.longMerges.settle(facts.shard))
    return onlyIfResident(this.at(facts.shard)) ?? super.hydrate(facts)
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
      open: shard => this.openStored(shard),
      merge: (shard, update) => this.#merge(shard, update, true),
      restoreJournal: (shard, delta) => this.journals.restore(shard, delta),
      restoreCursor: (shard, consumerGroup, cursor) => {
        this.cursors.restore(shard, consumerGroup, cursor)
        this.digests.cursorMoved(shard)
      }
    })
    for (const shard of shards) {
      if (shard !== null) {
        loaded.push(shard)
        this.digests.changed(shard)
        this.loggedDigest(shard) // cache it, or the first heartbeat would compute all at once
      }
      yield shard
    }
    yield* this.digests.computingRoots(loaded)
    for (const shard of loaded) {
      this.compactions.grown(shard, 0) // the last process may have ended before compacting it
      if (this.at(shard).state !== 'absent') this.listener.onChange(shard)
    }
  }

  protected override begin (
    shard: number,
    incarnation: number,
    onEvent = this.shared.onEvent
  ): Shard {
    const onRecord = this.indexes.begin(shard, () => begun)
    const begun: Shard = makeShard(this.shared, shard, incarnation, { onEvent, onRecord })
    return begun
  }

  /**
   * Buffers a write.
   * @param keepLoser see Shard.write. Set it for a write that replicas have to confirm
   * @throws KindError, LimitError, like Shard.write. Nothing has changed then
   */
  write (shard: number, write: Write, keepLoser: boolean): void {
    this.context.clock.observe(write.stamp)
    const found = this.open(shard)
    const isChanged = found.write(write, keepLoser)
    this.queue.flushSoon(shard)
    if (!isChanged) return
    this.listener.onChange(shard) // a poll does not wait for the flush
    if (found.pendingEntries > 0) this.#reportedEarly.add(shard)
  }

  /**
   * Logs buffered writes until none is left or `isOver` returns true. Their deltas are passed to
   * onDelta before this returns.
   * @returns whether all were logged
   */
  flush (isOver?: () => boolean): boolean {
    return this.queue.flush(isOver)
  }

  /** Runs the writes of a batch. Those to a cold shard are logged together when it returns. */
  together<T> (writeAll: () => T): T {
    return writeAll()
  }

  /** Whether all buffered writes of a shard are logged. */
  isLogged (shard: number): boolean {
    return !this.queue.waits(shard)
  }

  protected ownDelta (shard: number, delta: Uint8Array): void {
    if (this.longMerges.keeps(shard, delta)) return
    this.store(shard, delta)
    if (this.#reportedEarly.delete(shard)) this.digests.changed(shard)
    else this.#changed(shard)
    this.listener.onDelta(shard, delta)
  }

  override mergeSoon (shard: number, delta: Uint8Array): MergeResult | Promise<MergeResult> {
    return this.isSplit(shard)
      ? this.materializer.mergeLate(shard, delta)
      : this.mergeLive(shard, delta)
  }

  /** If the parents of the shard cannot be read now, a repair brings the delta later. */
  protected mergeLive (shard: number, delta: Uint8Array): MergeResult {
    try {
      return this.merge(shard, delta)
    } catch (error) {
      if (error instanceof StoreError && this.isInSplit(shard)) return { outcome: 'gap' }
      throw error
    }
  }

  /** Merges a peer's update and stores it. During a long merge, the outcome is always `gap`. */
  override merge (shard: number, update: UpdateOrRuns): MergeResult {
    if (this.longMerges.has(shard)) return { outcome: 'gap' }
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
    this.queue.log(shard)
    if (result.outcome !== 'merged') return result
    if (delta === null) this.compactions.now(this.open(shard))
    else this.store(shard, delta)
    // a salvage would read the untrimmed delta
    if (result.isTrimmed === true) this.compactions.soon(shard)
    return result
  }

  #merge (shard: number, update: UpdateOrRuns, isFromStore: boolean): MergeResult {
    const found = isFromStore ? this.openStored(shard) : this.open(shard)
    const { horizon } = found
    const result = found.merge(update, isFromStore)
    if (found.horizon !== horizon) this.compactions.restart(shard) // a writer summary was closed
    if (found.pendingEntries > 0) this.queue.flushSoon(shard)
    if (result.outcome === 'merged') {
      this.#clock.merged(shard, result.maxStamp)
      this.digests.changed(shard)
      if (!isFromStore) this.listener.onChange(shard)
      else if (result.isTrimmed === true) this.context.persister.tails.needsCompaction(shard)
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
    this.merged(shard, result.maxStamp)
    this.compactions.now(found)
    return result
  }

  protected merged (shard: number, maxStamp: number): void {
    this.#clock.merged(shard, maxStamp)
    this.#changed(shard)
    this.queue.flushSoon(shard)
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
    this.#changed(shard)
    this.compactions.now(found)
    return result
  }

  protected store (shard: number, update: Uint8Array): void {
    this.context.persister.delta(shard, update)
    this.compactions.grown(shard, update.length)
  }

  #changed (shard: number): void {
    this.digests.changed(shard)
    this.listener.onChange(shard)
  }

  /**
   * Unsets the expired fields of one shard, so that consumers see the change.
   * @param _isInCharge checked again if the expiry runs later, in the background
   * @returns how many entries expired
   */
  expire (shard: number, _isInCharge?: (shard: number) => boolean): number {
    const expired = this.withExpired(shard, this.context.clock)?.expire() ?? 0
    if (expired > 0) this.queue.flushSoon(shard)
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
      { table: this, compactions: this.compactions, persister },
      shard,
      options
    )
  }

  /** See Shard.compacting. It stops early if the shard leaves memory. @throws ColdShardError */
  *compacting (shard: number, options: CompactionOptions): Steps {
    const found = this.isInSplit(shard) ? undefined : this.withRecords(shard)
    if (found !== undefined) yield* this.whileResident(found, found.compacting(options))
  }

  /** Reads no record. The facts of a cold shard are exact only without deltas and late blocks. */
  isKnownToLackTombstones (shard: number): boolean {
    if (!this.isSpilled(shard)) return this.at(shard).state === 'absent'
    const { isExact, oldestTombstone } = this.rows.get(shard).facts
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
      { table: this, compactions: this.compactions, persister },
      shard,
      retention,
      isIdle
    )
  }

  /** See `retireIncarnations`. */
  retire (shard: number, stable: StateVector, inUse: ReadonlySet<number>): void {
    if (retireIncarnations(this, this.compactions, shard, stable, inUse)) {
      this.digests.changed(shard)
    }
  }

  /**
   * Writer compaction: returns the deltas after which more of these incarnations have no live
   * entries (engine/blocks/writer-compaction.ts).
   */
  takeOver (shard: number, ended: StateVector): ReturnType<typeof compactWriters> {
    return compactWriters(this.open(shard), ended, this.context)
  }

  /** Whether a compaction is queued or running. */
  get isCompacting (): boolean {
    return !this.compactions.isIdle
  }

  /** One digest over all shards of a group. Buffered writes are logged first. */
  root (group: number): string {
    for (const shard of this.lineage.placesIn(group)) this.queue.log(shard)
    return this.digests.root(group)
  }

  /** The sketch of a group. Buffered writes are logged first. */
  sketch (group: number): GroupSketch {
    for (const shard of this.lineage.placesIn(group)) this.queue.log(shard)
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
   * everything.
   */
  drop (group: number): void {
    const incarnation = this.context.drawIncarnation()
    dropShards(this, group, shard => this.#forgetAll(shard, incarnation))
    this.digests.forget(group)
  }

  #forgetAll (shard: number, later: number): void {
    this.longMerges.forget(shard)
    this.queue.forget(shard)
    this.indexes.drop(shard)
    this.pageReader?.onComplete(shard)
    this.forget(shard, later)
  }
}
