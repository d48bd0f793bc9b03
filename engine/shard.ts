/**
 * A shard: one CRDT map of records, stored as a self-compacting log.
 *
 *   put, delete                                merge(update)
 *       |                                           |
 *   added to the index at once,            1. flush pending entries
 *   and pending                            2. check that it continues our log
 *       |  flush                           3. append its runs, index its entries
 *   appended to the log,
 *   dots assigned, delta emitted
 *
 * This class is the facade. The data is in shard-state.ts, and the code that changes it is in
 * write-buffer.ts, engine/write/flush.ts, merge.ts and tombstone-gc.ts.
 *
 * Invariants:
 * - Every call that reads the log (encode, merge, changes) flushes first, so an entry of the log is
 *   never hidden by one that is not in the log.
 * - The state vector covers exactly the entries that were applied, so equal vectors mean equal
 *   records.
 * - An update is applied completely or not at all.
 * - At most `limits.maxPendingEntries` entries are pending, and the number of dead entries is
 *   bounded by that of the live ones (engine/log/log.ts).
 */
import { withoutRowsPurgedBefore, withPagesLoaded, withPagesLoadedOrLost, type TombstoneArchive,
  type TombstonePages, type PurgeTimes } from './tombstones/archive.js'
import { collectTombstones, retireIncarnations, type GcResult, repeatPurge,
  hasPurgeable } from './tombstone-gc.js'
import { entriesBelow } from './cursor.js'
import type { Entry } from './record/entry.js'
import type { Records, RecordTable } from './record/record-table.js'
import { flush } from './write/flush.js'
import type { NewerForm } from './errors.js'
import { assertTombstonesReadable, joinHorizons, lastArchivedVersion, NO_HORIZON,
  type Horizon } from './tombstones/horizon.js'
import type { CollectOptions } from './tombstones/purge-rules.js'
import { type VisitEntry, type ShardLog, eachLogged } from './log/log.js'
import { mergeAny, readUpdate, mergeUpdate, type MergeResult, type UpdateOrRuns, renewRemovalsAbove,
  fullResync } from './merge.js'
import { fieldsOf, isDeleted, versionOf, type LargeRead } from './record/reading.js'
import { ShardState, type ShardOptions } from './shard-state.js'
import { EMPTY_VECTOR, type StateVector } from './base/state-vector.js'
import type { Fields } from './base/values.js'
import { compactOperations, hasCompactable,
  type CompactionOptions } from './write/operation-compaction.js'
import { unsetExpired, newerVersionThan, applyWrite } from './write/write-buffer.js'
import { dependsOnReplica, namesIn, type Write } from './write/write.js'
import { eachInSteps, finish, type Steps } from './time-slices.js'
import type { KeyOrder } from './query/key-order.js'
import { wideRecordOf } from './record/wide-record.js'
import { repairRecords, type RecordRepair } from './scrub.js'

export type { MergeResult, UpdateOrRuns } from './merge.js'

function mayMeetPurged (write: Write, { newest }: Horizon): boolean {
  return write.version <= newest || dependsOnReplica(write) ||
    write.operations?.some(it => 'at' in it && it.at <= newest) === true
}

export class Shard {
  readonly shard: number
  readonly incarnation: number
  readonly index: Records
  readonly #state: ShardState
  /**
   * Calls in progress that hold entry objects, which must not be packed meanwhile. A listener may
   * flush in the middle of such a call.
   */
  #changing = 0

  constructor (options: ShardOptions) {
    this.#state = new ShardState(options)
    this.shard = options.shard
    this.incarnation = options.incarnation
    this.index = this.#state.table
  }

  /**
   * The record's current fields, frozen and including buffered writes. Undefined if the record does
   * not exist.
   * @param ofLarge tried first if the record is wide
   */
  get (key: string, ofLarge?: LargeRead): Fields | undefined {
    const head = this.index.get(key)
    if (head === undefined) return undefined
    return (wideRecordOf(head) && ofLarge?.(head, this.now)) ??
      Object.freeze(fieldsOf(head, this.now))
  }

  /** The greatest version in a record, as ChangedRecord.version (changes.ts) describes it. */
  versionOf (head: Entry): number {
    const { horizon } = this.#state
    const version = versionOf(head)
    return version >= horizon.newest
      ? version
      : Math.max(version, lastArchivedVersion(horizon, head.key))
  }

  /** Replaces ShardOptions.onRecord. */
  reportRecordsTo (onRecord: ShardOptions['onRecord']): void {
    this.#state.onRecord = onRecord
  }

  /** The current time in version units. */
  get now (): number {
    return this.#state.now()
  }

  get limits (): ShardOptions['limits'] {
    return this.#state.limits
  }
  get liveEntries (): number {
    return this.#state.liveEntries
  }
  get deadEntries (): number {
    return this.#state.log.holes
  }
  /** The shard's memory outside the heap, and what it still keeps on the heap. */
  get memory (): Pick<RecordTable, 'shapes'> & { tableBytes: number, objectEntries: number } {
    const { table, log } = this.#state
    return {
      tableBytes: table.bytes + log.bytes,
      objectEntries: log.objects,
      shapes: table.shapes
    }
  }

  get pendingEntries (): number {
    return this.#state.pending.size
  }

  /** The state vector, without a flush. */
  get loggedVector (): StateVector {
    return this.#state.log.stateVector
  }

  /** The size of the state vector, without a flush. */
  get loggedIncarnations (): number {
    return this.#state.log.stateVector.size
  }

  /** The entries below the state vector, dead ones included, without a flush. */
  get loggedEntries (): number {
    return entriesBelow(this.#state.log.stateVector)
  }

  /**
   * Whether its own incarnation has left the log. If so, no store knows for sure where it ended.
   */
  get hasRetiredItself (): boolean {
    return this.#state.hasRetiredItself
  }

  /** Records that exist now. O(records). */
  countRecords (): number {
    return finish(this.counting())
  }

  /**
   * Counts the records in steps. A record that changes meanwhile may be counted in either state.
   */
  *counting (): Steps<number> {
    const { now } = this
    const { table, hasExpiring, limits } = this.#state
    let count = 0
    // A packed record exists unless it has expired.
    yield* eachInSteps(hasExpiring ? table.values() : table.objects(), limits, head => {
      if (head === null || !isDeleted(head, now)) count++
    }, head => wideRecordOf(head ?? undefined)?.size ?? 1)
    return count
  }

  /** Visits the live entries of the log in steps, without a flush. */
  walking (visit: VisitEntry, which?: 'all' | 'objects'): Steps {
    return eachLogged(this.#state.log, this.#state.limits, visit, which)
  }

  /**
   * The sorted keys of a large shard. Call this again in each time slice, because an earlier result
   * may no longer be maintained.
   */
  keyOrder (): KeyOrder | undefined {
    return this.#state.keyOrder()
  }

  /**
   * Buffers one write.
   * @param keepLoser log the write even if it loses to an existing one, so that replicas can
   *   confirm it
   * @returns false if the write changed nothing, because it was older than the record or a retry
   * @throws KindError if the write uses a field as the wrong kind; LimitError, EventTooOldError,
   *   StoreError (nothing changed)
   */
  write (write: Write, keepLoser = false): boolean {
    const [{ horizon }, { key, operations }] = [this.#state, write]
    if (horizon.archive.pages !== undefined && mayMeetPurged(write, horizon)) {
      const isSequenced = operations?.some(({ kind }) => kind === 'sequenced') === true
      assertTombstonesReadable(horizon, key, namesIn(write), isSequenced)
    }
    this.#changing++
    try {
      if (write.operations !== undefined) renewRemovalsAbove(this.#state, write, keepLoser)
      return applyWrite(this.#state, write, keepLoser)
    } finally {
      this.#changing--
    }
  }

  /** Runs a change, and then packs the records that it has touched. */
  #change<T> (change: (state: ShardState) => T): T {
    this.#changing++
    try {
      return change(this.#state)
    } finally {
      if (--this.#changing === 0 && this.#state.pending.size === 0) this.#state.index.pack()
    }
  }

  /** The newer version to which this write would lose some of its effect, or 0 if there is none. */
  newerVersionFor (write: Write): number {
    return newerVersionThan(this.#state, write)
  }

  /**
   * Unsets expired fields, so that consumers see the change.
   * @returns how many entries it unset, at most limits.maxExpiredPerSweep
   */
  expire (): number {
    return this.#change(unsetExpired)
  }

  /**
   * Logs pending entries and emits them as deltas of at most limits.maxDeltaBytes.
   */
  flush (): void {
    this.#change(flush)
  }

  /**
   * Merges a peer's delta, diff or snapshot. Merging is commutative, associative and idempotent.
   *
   * Fields that a tombstone purged here would have hidden are unset with new writes, because the
   * sender never saw that tombstone and other replicas may have the fields too.
   * @param isFromStore whether the update comes from our own store. If so, such fields were already
   *   unset when it first arrived
   */
  merge (update: UpdateOrRuns, isFromStore = false): MergeResult {
    return this.#change(state => mergeAny(state, update, isFromStore))
  }

  /**
   * The canonical encoding of everything above `since`: a diff for a replica that has seen `since`,
   * or by default the whole shard. Replicas with equal state vectors and equal GC horizons produce
   * equal bytes. The update must be applied as a whole, because an entry may be encoded as
   * superseded by one further on.
   */
  encode (since: StateVector = EMPTY_VECTOR): Uint8Array {
    this.flush()
    return this.#state.log.encode(since)
  }

  /** The entries that this replica has seen. It flushes, so buffered writes are included. */
  get stateVector (): StateVector {
    this.flush()
    return this.#state.log.stateVector
  }

  /**
   * The GC horizon. Every purged tombstone lies below it, and so does every entry of a retired
   * incarnation.
   */
  get horizon (): Horizon {
    return this.#state.horizon
  }

  /** The entries this replica has seen, those of retired incarnations included. */
  get known (): StateVector {
    this.flush()
    return this.#state.known
  }

  /** Joins the GC horizon of a stored snapshot or of a salvage into the shard's own. */
  restoreHorizon (horizon: Horizon): void {
    const { horizon: own, limits } = this.#state
    if (horizon === NO_HORIZON) return
    const { tables, pages } = horizon.archive
    const restored = pages ? { ...horizon, archive: { tables, pages: this.#own(pages) } } : horizon
    this.#state.horizon = joinHorizons(own, restored, limits)
  }

  #own (pages: TombstonePages): TombstonePages {
    const { shard, pageReader: reader } = this.#state
    return reader === undefined ? pages : { ...pages, source: { shard, reader } }
  }

  /** Whether its compacted tombstones can be read from the store, and need not stay in memory. */
  get readsPages (): boolean {
    return this.#state.pageReader !== undefined
  }

  /** Reads all compacted tombstones into memory. @throws StoreError */
  *loadingArchive (): Steps {
    while (!this.loadArchivePages()) yield
  }

  /**
   * Reads the next few pages of compacted tombstones.
   * @returns whether all are in memory now
   * @throws StoreError
   */
  loadArchivePages (): boolean {
    this.#setArchive(withPagesLoaded(this.horizon.archive, this.limits.maxTombstonePagesPerStep))
    return this.horizon.archive.pages === undefined
  }

  /** Reads all compacted tombstones at once. Pages that cannot be read are reported as lost. */
  loadArchive (): void {
    this.#setArchive(withPagesLoadedOrLost(this.horizon.archive))
  }

  /**
   * Frees the memory of an archive that the store now has as pages, unless it has changed since.
   */
  releaseArchive (stored: TombstoneArchive, pages: TombstonePages): void {
    if (this.horizon.archive === stored) this.#setArchive({ tables: [], pages: this.#own(pages) })
  }

  /**
   * Forgets compacted tombstones. The store keeps them until the next compaction.
   * @throws StoreError
   */
  *forgetting (before: PurgeTimes): Steps {
    yield* this.loadingArchive()
    this.#setArchive(withoutRowsPurgedBefore(this.horizon.archive, before))
  }

  #setArchive (archive: TombstoneArchive): void {
    if (archive !== this.horizon.archive) this.#state.horizon = { ...this.horizon, archive }
  }

  /**
   * Does a full resync from a peer that has purged tombstones which this replica had not seen.
   * Entries that the peer has seen and no longer has are dropped here too. Entries that the peer
   * has not seen stay, but those of their fields that the peer had deleted are unset, with writes
   * that reach all replicas.
   */
  reset (snapshot: UpdateOrRuns, horizon: Horizon): MergeResult {
    return finish(this.merging(snapshot, horizon))
  }

  /**
   * Merges a diff in steps or, given a GC horizon, does a full resync in steps. All steps must run,
   * and nothing else may use the shard between them.
   */
  *merging (diff: UpdateOrRuns, horizon: Horizon | null): Steps<MergeResult> {
    const state = this.#state
    this.#changing++
    try {
      const runs = readUpdate(state, diff)
      if (!Array.isArray(runs)) return runs
      const steps = horizon === null
        ? mergeUpdate(state, runs, false)
        : fullResync(state, runs, horizon)
      const result = yield* steps
      while (state.pending.size === 0 && !state.index.pack(state.limits.maxItemsPerStep)) yield
      return result
    } finally {
      this.#changing--
    }
  }

  /**
   * For tests that damage a record. Returns its first entry as the shard's own object, valid until
   * the next flush.
   */
  objectsOf (key: string): Entry | undefined {
    return this.#state.index.get(key)
  }

  /** Replaces damaged records with those of another replica. See `repairRecords`. */
  repair (repairing: RecordRepair): boolean {
    return this.#change(state => repairRecords(state, repairing))
  }

  /**
   * Purges the tombstones that no replica or consumer needs any more.
   * @returns how many it purged
   */
  collect (options: CollectOptions): number {
    return finish(this.collecting(options)).dropped
  }

  /** Purges tombstones in steps. See `collectTombstones`. */
  collecting (options: CollectOptions, onPurge?: (bytes: Uint8Array) => void): Steps<GcResult> {
    return collectTombstones(this.#state, options, onPurge)
  }

  /** Compacts the operations of counters and similar fields in steps. See `compactOperations`. */
  compacting (options: CompactionOptions): Steps<number> {
    return compactOperations(this.#state, options)
  }

  /** Whether operations are waiting to be compacted. */
  hasCompactable (options: CompactionOptions): Steps<boolean> {
    this.flush()
    return hasCompactable(this.#state, options)
  }

  /** Replays a purge record from the store. */
  repeatPurge (bytes: Uint8Array): void {
    repeatPurge(this.#state, bytes)
  }

  /** Whether there are tombstones old enough to be purged. */
  hasTombstones (before: number): Steps<boolean> {
    this.flush()
    return hasPurgeable(this.#state, before)
  }

  /**
   * Removes incarnations from the state vector if they have no live entries and every replica has
   * seen all their entries.
   * @param inUse the ids of processes that may write again
   */
  retire (stable: StateVector, inUse: ReadonlySet<number>): number[] {
    this.flush()
    return retireIncarnations(this.#state, stable, inUse)
  }

  /**
   * The entry of a newer release that this replica cannot read, or null. Until the node is
   * upgraded, the shard accepts nothing that depends on that entry.
   */
  get blockedBy (): NewerForm | null {
    return this.#state.blockedBy
  }

  /** Digest of all that the shard has seen, after a flush. */
  get digest (): string {
    this.flush()
    return this.#state.digest
  }

  /** The digest as it is, without a flush. */
  get loggedDigest (): string {
    return this.#state.digest
  }

  /** The log, flushed. */
  get log (): ShardLog {
    this.flush()
    return this.#state.log
  }

  /**
   * Removes all holes from the log at once. The log normally does that by itself
   * (engine/log/log.ts). Tests call this to show that it changes nothing but the memory use.
   */
  compact (): void {
    this.flush()
    this.#state.compact()
  }
}
