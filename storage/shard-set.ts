/**
 * The shards of one cache that this node holds, and their way to disk and back.
 *
 *   write, merge -> Shard -> delta -> Persister (write-behind) -> Store
 *                              |
 *                              +-> onDelta (own writes only): to be published
 *
 * A merged update is stored as it arrived, an own write as the delta its flush made. A shard whose
 * deltas outgrow it is stored anew as a snapshot.
 *
 * Shards are changed here. They are asked in residency/shard-table.ts.
 */
import type { CompactionOptions } from '../engine/write/compacting.js'
import { isEmpty, type TombstoneArchive } from '../engine/archive/archive.js'
import type { StateVector } from '../engine/base/state-vector.js'
import type { ShardRemains } from '../engine/blocks/salvage.js'
import { takeOver } from '../engine/blocks/takeover.js'
import { asOneUpdate } from '../engine/blocks/transfer.js'
import { StoreError } from '../engine/errors.js'
import { NO_FLOOR, type Floor } from '../engine/garbage/floor.js'
import type { CollectOptions, Retention } from '../engine/garbage/garbage.js'
import type { Shard, MergeResult, UpdateOrRuns } from '../engine/shard.js'
import type { GroupSketch } from '../engine/sketch/group-sketch.js'
import type { Write } from '../engine/write/write.js'
import { ClockFollowing } from './clock-following.js'
import { CommittedCursors } from './committed-cursors.js'
import { GroupDigests } from './group-digests.js'
import { Journals } from './journals.js'
import { loadShards } from './loading.js'
import { onlyIfResident, type ColdShard } from './residency/residency.js'
import { ShardTable } from './residency/shard-table.js'
import { ShardIndexes } from './shard-indexes.js'
import { makeShard, type SharedShardOptions, type ShardSetContext,
  type ShardSetListener } from './shard-set-context.js'
import type { Store } from './store.js'
import { TombstonePageReader } from './tombstone-pages.js'
import { FlushQueue } from './flush-queue.js'
import { Folds } from './folds.js'
import { finish, type Steps } from '../engine/steps.js'
import { archiveUpkeep, collection, retirement } from './collections.js'
import { LongMerges } from './residency/long-merges.js'
import { Births } from './splitting/births.js'
import { dropShards } from './residency/dropping.js'

export class ShardSet extends ShardTable {
  readonly births: Births
  readonly cursors: CommittedCursors
  readonly indexes: ShardIndexes
  readonly journals: Journals
  readonly longMerges: LongMerges
  readonly context: ShardSetContext
  readonly folds: Folds
  /** Undefined if the store cannot be read synchronously. */
  readonly pageReader: TombstonePageReader | undefined
  protected readonly listener: ShardSetListener
  readonly digests: GroupDigests
  protected readonly queue: FlushQueue
  protected readonly shared: SharedShardOptions
  readonly #clock: ClockFollowing
  /** Shards whose buffered writes the listener knows of: their next delta is no news. */
  readonly #toldEarly = new Set<number>()

  constructor (context: ShardSetContext, listener: ShardSetListener) {
    super(context.incarnation, context.limits, context.topology)
    const { topology, limits, persister, onEvent } = context
    this.context = context
    this.listener = listener
    this.#clock = new ClockFollowing(context)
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
      onBequeathed: parent => this.births.leftOver.add(parent),
      isClosed: () => persister.isClosed,
      floorOf: shard => this.floor(shard),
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
    this.folds = new Folds({
      table: this,
      persister,
      limits,
      onPending,
      pageReader: this.pageReader,
      onFailed: error => persister.isClosed || onEvent({ type: 'cold-work-failed', error })
    })
    this.journals = new Journals(this, persister, this.folds)
    this.queue = new FlushQueue({ table: this, folds: this.folds, onPending })
    const forget = (parent: number): void => this.#forgetAll(parent, this.incarnationOf(parent))
    this.births = new Births(this, { begin: (shard, life) => this.begin(shard, life), forget })
    this.longMerges = new LongMerges({
      table: this,
      folds: this.folds,
      store: (shard, update) => this.store(shard, update),
      onMerged: (shard, maxStamp) => this.merged(shard, maxStamp),
      onDelta: (shard, delta) => this.ownDelta(shard, delta)
    })
  }

  override hydrate (facts: ColdShard): Shard {
    for (const [source] of this.lineage.sourcesOf(facts.shard)) this.births.now(source)
    finish(this.longMerges.settle(facts.shard))
    return onlyIfResident(this.at(facts.shard)) ?? super.hydrate(facts)
  }

  /**
   * Reads all shards back, a shard at a time. Between two of them other work may have its turn, but
   * nobody is told of a change, and nothing is stored, before all are read: the start may yet fail.
   * @returns each shard the store has something of, and null between (loading.ts)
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
        this.loggedDigest(shard) // it is kept; the first heartbeat would compute all in one turn
      }
      yield shard
    }
    yield* this.digests.rooting(loaded)
    for (const shard of loaded) {
      this.folds.grown(shard, 0) // the last life may have ended before its fold
      if (this.at(shard).state !== 'absent') this.listener.onChange(shard)
    }
  }

  protected override begin (shard: number, life: number, onEvent = this.shared.onEvent): Shard {
    const onRecord = this.indexes.begin(shard, () => begun)
    const begun: Shard = makeShard(this.shared, shard, life, { onEvent, onRecord })
    return begun
  }

  /**
   * Buffers a write.
   * @param keepLoser as in Shard.write: for a write that replicas are to confirm
   * @throws KindError, LimitError, as Shard.write (nothing changed)
   */
  write (shard: number, write: Write, keepLoser: boolean): void {
    this.context.clock.observe(write.stamp)
    const found = this.open(shard)
    const isChanged = found.write(write, keepLoser)
    this.queue.flushSoon(shard)
    if (!isChanged) return
    this.listener.onChange(shard) // a poll does not wait for the flush
    if (found.pendingEntries > 0) this.#toldEarly.add(shard)
  }

  /**
   * Logs buffered writes, all of them or until `isOver`; their deltas are handed to onDelta before
   * this returns.
   * @returns whether that was all
   */
  flush (isOver?: () => boolean): boolean {
    return this.queue.flush(isOver)
  }

  /** Takes the writes of a batch. Those to a cold shard are logged together when it returns. */
  together<T> (writeAll: () => T): T {
    return writeAll()
  }

  /** Whether all that was buffered in a shard is logged. */
  isLogged (shard: number): boolean {
    return !this.queue.waits(shard)
  }

  protected ownDelta (shard: number, delta: Uint8Array): void {
    if (this.longMerges.keeps(shard, delta)) return
    this.store(shard, delta)
    if (this.#toldEarly.delete(shard)) this.digests.changed(shard)
    else this.#changed(shard)
    this.listener.onDelta(shard, delta)
  }

  override mergeSoon (shard: number, delta: Uint8Array): MergeResult | Promise<MergeResult> {
    return this.isSplit(shard) ? this.births.mergeLate(shard, delta) : this.mergeLive(shard, delta)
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

  /** Merges a peer's update and stores it. During a long merge each is behind a gap. */
  override merge (shard: number, update: UpdateOrRuns): MergeResult {
    if (this.longMerges.has(shard)) return { outcome: 'gap' }
    // Blocks are stored as one delta, or as a snapshot: of several deltas a crash could leave some.
    // Only a snapshot frees a journal, and the disk may have no room for the shard a third time.
    const delta = !Array.isArray(update)
      ? update
      : this.journals.isOpen(shard)
      ? null
      : asOneUpdate(update, this.context.limits)
    const result = this.#merge(shard, update, false)
    // Writes that follow from it are stored with it: after a restart nobody would make them.
    this.queue.log(shard)
    if (result.outcome !== 'merged') return result
    if (delta === null) this.folds.now(this.open(shard))
    else this.store(shard, delta)
    if (result.isTrimmed === true) this.folds.soon(shard) // a salvage would take all of it
    return result
  }

  #merge (shard: number, update: UpdateOrRuns, isFromStore: boolean): MergeResult {
    const found = isFromStore ? this.openStored(shard) : this.open(shard)
    const { floor } = found
    const result = found.merge(update, isFromStore)
    if (found.floor !== floor) this.folds.restart(shard) // an era was closed
    if (found.pendingEntries > 0) this.queue.flushSoon(shard)
    if (result.outcome === 'merged') {
      this.#clock.merged(shard, result.maxStamp)
      this.digests.changed(shard)
      if (!isFromStore) this.listener.onChange(shard)
      else if (result.isTrimmed === true) this.context.persister.tails.needsFold(shard)
    }
    return result
  }

  /**
   * Takes over a peer's whole state, because the peer dropped tombstones that were not seen here
   * (see Shard.reset).
   */
  reset (shard: number, snapshot: UpdateOrRuns, floor: Floor): MergeResult {
    const found = this.open(shard)
    const result = found.reset(snapshot, floor)
    if (result.outcome !== 'merged') return result
    this.merged(shard, result.maxStamp)
    this.folds.now(found)
    return result
  }

  protected merged (shard: number, maxStamp: number): void {
    this.#clock.merged(shard, maxStamp)
    this.#changed(shard)
    this.queue.flushSoon(shard)
  }

  /**
   * Merges a diff in which lost entries stand as superseded (engine/blocks/salvage.ts). A consumer
   * or a replica may have seen them. So the floor gets a dot that none has seen, and all are reset.
   */
  salvage (shard: number, remains: ShardRemains): MergeResult {
    const found = this.open(shard)
    const result = this.#merge(shard, remains.diff(), false)
    if (result.outcome !== 'merged') return result
    const below = new Map([[this.context.drawIncarnation(), 1]])
    // The date of the latest tombstone was lost with the snapshot.
    const newest = isEmpty(remains.archive) ? 0 : this.context.clock.now()
    found.restoreFloor({ ...NO_FLOOR, below, archive: remains.archive, newest })
    this.#changed(shard)
    this.folds.now(found)
    return result
  }

  protected store (shard: number, update: Uint8Array): void {
    this.context.persister.delta(shard, update)
    this.folds.grown(shard, update.length)
  }

  #changed (shard: number): void {
    this.digests.changed(shard)
    this.listener.onChange(shard)
  }

  /**
   * Unsets what has expired in one shard, so that consumers hear of it.
   * @param _isInCharge is asked again where that is done later
   * @returns how many entries expired
   */
  expire (shard: number, _isInCharge?: (shard: number) => boolean): number {
    const expired = this.withExpired(shard, this.context.clock)?.expire() ?? 0
    if (expired > 0) this.queue.flushSoon(shard)
    return expired
  }

  /** Drops tombstones that no replica and no consumer needs any more. @returns how many */
  collect (shard: number, options: CollectOptions): number {
    return finish(this.collecting(shard, options))
  }

  /** The same in steps (collections.ts). */
  collecting (shard: number, options: CollectOptions): Steps<number> {
    const { persister } = this.context
    return collection({ table: this, folds: this.folds, persister }, shard, options)
  }

  /** As Shard.compacting. It ends early where the shard leaves memory. @throws ColdShardError */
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
    found?.restoreFloor({ ...NO_FLOOR, archive })
    if (found !== undefined) this.folds.now(found)
  }

  /** As `archiveUpkeep` in collections.ts. */
  tidyingArchive (shard: number, retention: Retention, isIdle: boolean): Steps {
    const { persister } = this.context
    return archiveUpkeep({ table: this, folds: this.folds, persister }, shard, retention, isIdle)
  }

  /** As `retirement` in collections.ts. */
  retire (shard: number, stable: StateVector, inUse: ReadonlySet<number>): void {
    if (retirement(this, this.folds, shard, stable, inUse)) this.digests.changed(shard)
  }

  /** The deltas after which more of these incarnations own nothing (engine/blocks/takeover.ts). */
  takeOver (shard: number, ended: StateVector): ReturnType<typeof takeOver> {
    return takeOver(this.open(shard), ended, this.context)
  }

  /** Whether a fold waits or is under way. */
  get isFolding (): boolean {
    return !this.folds.isIdle
  }

  /** One digest over all shards of a group, buffered writes included (they are logged). */
  root (group: number): string {
    for (const shard of this.lineage.placesIn(group)) this.queue.log(shard)
    return this.digests.root(group)
  }

  /** The sketch of a group, buffered writes included (they are logged). */
  sketch (group: number): GroupSketch {
    for (const shard of this.lineage.placesIn(group)) this.queue.log(shard)
    return this.digests.sketch(group)
  }

  /** The root without what waits for the next flush: heartbeats do not flush all there is. */
  loggedRoot (group: number): string {
    return this.digests.root(group)
  }

  /** One digest over all committed cursors of a group. */
  cursorRoot (group: number): string {
    return this.digests.cursorRoot(group)
  }

  /** Forgets a group's shards, also on disk. Only once its owners have proved to have all. */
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
