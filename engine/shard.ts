/**
 * A shard: one CRDT map of records, kept as a log that packs itself.
 *
 *            put, delete                                merge(update)
 *                |                                           |
 *        admitted to the index                     1. flush pending entries
 *        at once, and pending                      2. check that it continues our log
 *                |  flush                          3. append its runs, admit its entries
 *        appended to the log,
 *        dots assigned, delta emitted
 *
 * This file is the front of a shard. Reads of the log flush here; merges and writes flush in their
 * own files. shard-state.ts holds the parts of a shard; write-buffer.ts, flushing.ts, merging.ts,
 * resetting.ts and collecting.ts change them.
 *
 *   invariants   1. every call that reads the log (encode, merge, changes) flushes first: an entry
 *                   of the log is never hidden by one that is not in the log
 *                2. the state vector names exactly the entries admitted, so equal vectors mean
 *                   equal records
 *                3. an update is applied whole or not at all
 *                4. pending entries <= limits.maxPendingEntries (write-buffer.ts);
 *                   dead entries are bounded by the live ones (slots.ts)
 */
import { withoutRowsPurgedBefore, withPagesLoaded, withPagesLoadedOrLost,
  type TombstoneArchive } from './archive/archive.js'
import type { TombstonePages } from './archive/pages.js'
import type { PurgeTimes } from './archive/table.js'
import { collectTombstones, retireIncarnations, type Collected } from './collection/collecting.js'
import { entriesBelow } from './cursor.js'
import type { Entry } from './record/entry.js'
import type { Records, RecordTable } from './table/record-table.js'
import { flush } from './write/flushing.js'
import { type NewerForm } from './errors.js'
import { assertTombstonesReadable, joinFloors, shownVersion, NO_FLOOR,
  type Floor } from './garbage/floor.js'
import type { CollectOptions } from './garbage/garbage.js'
import type { VisitEntry, ShardLog } from './log/log.js'
import { mergeAny, readUpdate, mergeUpdate, type MergeResult,
  type UpdateOrRuns } from './merge/merging.js'
import { fieldsOf, isDeleted, versionOf, type LargeRead } from './record/reading.js'
import { renewRemovalsAbove } from './merge/old-removals.js'
import { resetTo } from './merge/resetting.js'
import { ShardState, type ShardOptions } from './shard-state.js'
import { EMPTY_VECTOR, type StateVector } from './base/state-vector.js'
import type { Fields } from './base/values.js'
import { compactOperations, hasCompactable, type CompactionOptions } from './write/compacting.js'
import { unsetExpired } from './write/ending-writes.js'
import { standingAbove } from './write/standing.js'
import { take } from './write/taking.js'
import { dependsOnReplica, namesIn, type Write } from './write/write.js'
import { repeatBurial } from './collection/burials.js'
import { hasIdle } from './collection/survey.js'
import { eachInSteps, finish, type Steps } from './steps.js'
import type { KeyOrder } from './query/key-order.js'
import { crowdOf } from './record/crowds.js'
import { eachLogged } from './log/walking.js'
import { mendRecords, type Mending } from './scrub/mending.js'

export type { MergeResult, UpdateOrRuns } from './merge/merging.js'

function mayMeetPurged (write: Write, { newest }: Floor): boolean {
  return write.version <= newest || dependsOnReplica(write) ||
    write.operations?.some(it => 'at' in it && it.at <= newest) === true
}

export class Shard {
  readonly shard: number
  readonly incarnation: number
  readonly index: Records
  readonly #state: ShardState
  /** Calls under way that hold objects of records. A listener may flush in the middle of one. */
  #changing = 0

  constructor (options: ShardOptions) {
    this.#state = new ShardState(options)
    this.shard = options.shard
    this.incarnation = options.incarnation
    this.index = this.#state.table
  }

  /**
   * The record's current fields, frozen, buffered writes included; undefined when there is none.
   * @param ofLarge is asked first where the record has many entries
   */
  get (key: string, ofLarge?: LargeRead): Fields | undefined {
    const head = this.index.get(key)
    if (head === undefined) return undefined
    return (crowdOf(head) && ofLarge?.(head, this.now)) ?? Object.freeze(fieldsOf(head, this.now))
  }

  /** The greatest version in a record, as ChangedRecord.version (changes.ts) describes it. */
  versionOf (head: Entry): number {
    const { floor } = this.#state
    const version = versionOf(head)
    return version >= floor.newest ? version : Math.max(version, shownVersion(floor, head.key))
  }

  /** The version-time now. */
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
  /** The memory that it holds outside the heap, and what is left on it. */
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

  /** Whether its own incarnation has left the log: no store knows for sure where it ended. */
  get hasRetiredItself (): boolean {
    return this.#state.hasRetiredItself
  }

  /** Records that exist now. O(records). */
  countRecords (): number {
    return finish(this.counting())
  }

  /** The same in steps. A record that changes meanwhile may count as it was, or as it is. */
  *counting (): Steps<number> {
    const { now } = this
    const { table, hasExpiring, limits } = this.#state
    let count = 0
    // A packed record exists unless it has expired.
    yield* eachInSteps(hasExpiring ? table.values() : table.objects(), limits, head => {
      if (head === null || !isDeleted(head, now)) count++
    }, head => crowdOf(head ?? undefined)?.size ?? 1)
    return count
  }

  /** As eachLogged, without a flush. */
  walking (visit: VisitEntry, which?: 'all' | 'objects'): Steps {
    return eachLogged(this.#state.log, this.#state.limits, visit, which)
  }

  /** As ShardState.keyOrder. Ask again in each turn: an earlier one may be kept up no longer. */
  keyOrder (): KeyOrder | undefined {
    return this.#state.keyOrder()
  }

  /**
   * Buffers one write.
   * @param keepLoser log the write even where an earlier one beats it, so that replicas can confirm
   *   that they hold it
   * @returns false when the write changed nothing here: it was older than the record, or a retry
   * @throws KindError when the write uses a field as another kind than it is, LimitError,
   *   EventTooOldError, StoreError (nothing changed)
   */
  write (write: Write, keepLoser = false): boolean {
    const [{ floor }, { key, operations }] = [this.#state, write]
    if (floor.archive.pages !== undefined && mayMeetPurged(write, floor)) {
      const isSequenced = operations?.some(({ kind }) => kind === 'sequenced') === true
      assertTombstonesReadable(floor, key, namesIn(write), isSequenced)
    }
    this.#changing++
    try {
      if (write.operations !== undefined) renewRemovalsAbove(this.#state, write, keepLoser)
      return take(this.#state, write, keepLoser)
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

  /** The version of what would take something from a write here; 0 for nothing. */
  standingAbove (write: Write): number {
    return standingAbove(this.#state, write)
  }

  /**
   * Unsets fields that have expired, so that consumers hear of it.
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
   * Fields that a tombstone dropped here would have hidden are unset: the sender had never seen
   * that tombstone, and other replicas may have the fields too.
   * @param isFromStore whether the update comes from our own store: then such fields were unset
   *   when the update first came
   */
  merge (update: UpdateOrRuns, isFromStore = false): MergeResult {
    return this.#change(state => mergeAny(state, update, isFromStore))
  }

  /**
   * The canonical encoding of everything above `since`: a diff for a replica that has seen `since`,
   * a snapshot without it. Replicas with equal state vectors and equal floors encode to equal
   * bytes. The update must be applied whole: an entry may be encoded as superseded because of one
   * further on.
   */
  encode (since: StateVector = EMPTY_VECTOR): Uint8Array {
    this.flush()
    return this.#state.log.encode(since)
  }

  /** The entries this replica has seen, buffered writes included: they are flushed. */
  get stateVector (): StateVector {
    this.flush()
    return this.#state.log.stateVector
  }

  /** Every dropped tombstone lies below it, and every entry of a retired incarnation. */
  get floor (): Floor {
    return this.#state.floor
  }

  /** The entries this replica has seen, those of retired incarnations included. */
  get known (): StateVector {
    this.flush()
    return this.#state.known
  }

  /** Joins a floor with its own: that of a stored snapshot, or of a salvage. */
  restoreFloor (floor: Floor): void {
    const { floor: own, limits } = this.#state
    if (floor === NO_FLOOR) return
    const { tables, pages } = floor.archive
    const restored = pages ? { ...floor, archive: { tables, pages: this.#own(pages) } } : floor
    this.#state.floor = joinFloors(own, restored, limits)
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

  /** One step of that. @returns whether all are in memory. @throws StoreError */
  loadArchivePages (): boolean {
    this.#setArchive(withPagesLoaded(this.floor.archive, this.limits.maxTombstonePagesPerStep))
    return this.floor.archive.pages === undefined
  }

  /** The same at once. Pages that cannot be read are reported as lost. */
  loadArchive (): void {
    this.#setArchive(withPagesLoadedOrLost(this.floor.archive))
  }

  /**
   * Frees the memory of an archive that the store now has as pages, unless it has changed since.
   */
  releaseArchive (stored: TombstoneArchive, pages: TombstonePages): void {
    if (this.floor.archive === stored) this.#setArchive({ tables: [], pages: this.#own(pages) })
  }

  /** Forgets compacted tombstones. The store keeps them until the next fold. @throws StoreError */
  *forgetting (before: PurgeTimes): Steps {
    yield* this.loadingArchive()
    this.#setArchive(withoutRowsPurgedBefore(this.floor.archive, before))
  }

  #setArchive (archive: TombstoneArchive): void {
    if (archive !== this.floor.archive) this.#state.floor = { ...this.floor, archive }
  }

  /**
   * Takes over the whole state of a peer that has dropped tombstones this replica had not seen.
   * Entries that the peer has seen and no longer has are dropped here too. Entries that the peer
   * has not seen stay; fields of theirs that the peer had deleted are unset, with writes that all
   * replicas will see.
   */
  reset (snapshot: UpdateOrRuns, floor: Floor): MergeResult {
    return finish(this.merging(snapshot, floor))
  }

  /**
   * As merge for a diff, or with a floor as reset. Nothing else may use the shard between two
   * steps, and none may be left out.
   */
  *merging (diff: UpdateOrRuns, floor: Floor | null): Steps<MergeResult> {
    const state = this.#state
    this.#changing++
    try {
      const runs = readUpdate(state, diff)
      if (!Array.isArray(runs)) return runs
      const steps = floor === null ? mergeUpdate(state, runs, false) : resetTo(state, runs, floor)
      const result = yield* steps
      while (state.pending.size === 0 && !state.index.pack(state.limits.maxItemsPerStep)) yield
      return result
    } finally {
      this.#changing--
    }
  }

  /** For tests that damage a record: its first entry as the shard's own object, until a flush. */
  objectsOf (key: string): Entry | undefined {
    return this.#state.index.get(key)
  }

  /** As mendRecords in scrub/mending.ts. */
  mend (mending: Mending): boolean {
    return this.#change(state => mendRecords(state, mending))
  }

  /** Drops tombstones that no replica and no consumer needs any more. @returns how many */
  collect (options: CollectOptions): number {
    return finish(this.collecting(options)).dropped
  }

  /** As collectTombstones in collection/collecting.ts. */
  collecting (options: CollectOptions, onBurial?: (bytes: Uint8Array) => void): Steps<Collected> {
    return collectTombstones(this.#state, options, onBurial)
  }

  /** As compactOperations in write/compacting.ts. */
  compacting (options: CompactionOptions): Steps<number> {
    return compactOperations(this.#state, options)
  }

  /** Whether operations are waiting to be compacted. */
  hasCompactable (options: CompactionOptions): Steps<boolean> {
    this.flush()
    return hasCompactable(this.#state, options)
  }

  /** As repeatBurial in collection/burials.ts. */
  repeatBurial (bytes: Uint8Array): void {
    repeatBurial(this.#state, bytes)
  }

  /** Whether tombstones that are old enough are waiting to be collected. */
  hasTombstones (before: number): Steps<boolean> {
    this.flush()
    return hasIdle(this.#state, before)
  }

  /**
   * Takes incarnations that own nothing live out of the state vector, where every replica has seen
   * all of them.
   * @param inUse ids of processes that may write again
   */
  retire (stable: StateVector, inUse: ReadonlySet<number>): number[] {
    this.flush()
    return retireIncarnations(this.#state, stable, inUse)
  }

  /**
   * The entry of a newer release that this replica cannot read: until it is upgraded, it takes
   * nothing that depends on that entry. Null when there is none.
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
   * Takes all superseded entries out of the log, in one go: tests show with it that nothing but the
   * memory used changes. The log packs itself (log/slots.ts).
   */
  compact (): void {
    this.flush()
    this.#state.compact()
  }
}
