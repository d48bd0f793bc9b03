/**
 * The data of a shard: its records, its log, the pending entries that wait for the log, and the GC
 * horizon. Entries enter and leave the index only through ShardState, which keeps the counts,
 * expiries and secondary indexes up to date.
 *
 * A pending entry is in the index like any other, with incarnation 0. Code that works on the log
 * (merge.ts, tombstone-gc.ts) runs only when nothing is pending.
 *
 * Every entry in the index is live, and is either in the log or pending. `liveEntries` counts them.
 */
import { detachedText } from './base/bytes.js'
import { VERSION_UNITS_PER_MS } from './base/hlc.js'
import { digestOf, join, type StateVector } from './base/state-vector.js'
import { LazyMap, LazySet } from './collections.js'
import type { NewerForm, NewerReleaseError } from './errors.js'
import type { EngineEvent } from './events.js'
import { changeFieldStates, nextExpiryIn, type FieldState } from './fields/registry.js'
import type { Limits } from './limits.js'
import { AS_OBJECT, ShardLog } from './log/log.js'
import type { Run } from './log/update.js'
import { KeyOrder } from './query/key-order.js'
import type { Entry } from './record/entry.js'
import { RecordTable, type PartSink } from './record/record-table.js'
import { admit, entriesOf, fieldStatesOf, removeEntry, unsetValues, type AdmitSinks,
  type Index } from './record/record.js'
import { filterRow } from './row/row.js'
import { intervals } from './timing.js'
import type { PageReader } from './tombstones/archive.js'
import { endBelow, NO_HORIZON, type Horizon } from './tombstones/horizon.js'

/*
 * Tracks the entry of a newer release that blocks a shard, and throttles the reports about it. A
 * busy shard may refuse such an entry hundreds of times a second. So it is reported at once and
 * then once a minute, with the number of updates refused since.
 *
 * The shard is blocked until its log gets past the entry, because the node was upgraded or the
 * entry arrives as superseded. It also stops counting as blocked if the entry is not seen again for
 * two minutes, since a peer is asked for the shard every minute.
 */

interface ReportState {
  at: number
  updates: number
}

/**
 * How long a shard counts as blocked after it last refused an unreadable entry. Peers are asked for
 * that entry once per newerReleaseReportMs, and one of them may be late.
 */
function blockedMemoryMs (): number {
  return intervals.newerReleaseReportMs * 2
}

class NewerReleaseTracker {
  readonly #maxCodes: number
  readonly #reported = new LazyMap<number, ReportState>()
  #last: NewerForm | null = null
  /** When the entry was last refused, in version units. */
  #refusedAt = -Infinity

  constructor ({ maxUnknownCodes }: Limits) {
    this.#maxCodes = maxUnknownCodes
  }

  /**
   * Records a refusal.
   * @param now the time in version units
   * @returns the event, if a report is due
   */
  note (shard: number, error: NewerReleaseError, now: number): EngineEvent | null {
    const { form } = error
    this.#last = form
    this.#refusedAt = now
    const reported = this.#reportOf(form.code ?? -1)
    reported.updates++
    if (now < reported.at + intervals.newerReleaseReportMs * VERSION_UNITS_PER_MS) return null
    const { updates } = reported
    reported.at = now
    reported.updates = 0
    return { type: 'newer-release', shard, ...form, detail: error.message, updates }
  }

  #reportOf (code: number): ReportState {
    const known = this.#reported.get(code)
    if (known !== undefined) return known
    const reported = this.#reported.size < this.#maxCodes
      ? { at: -Infinity, updates: 0 }
      : [...this.#reported.values()][0] as ReportState
    if (this.#reported.size < this.#maxCodes) this.#reported.set(code, reported)
    return reported
  }

  /**
   * The last unreadable entry, if it still blocks the shard.
   * @param end gives the next clock of an incarnation
   * @param now the time in version units
   */
  blockingForm (end: (incarnation: number) => number, now: number): NewerForm | null {
    if (this.#last === null) return null
    const isPast = end(this.#last.incarnation) > this.#last.clock
    const isOld = now > this.#refusedAt + blockedMemoryMs() * VERSION_UNITS_PER_MS
    if (isPast || isOld) this.#last = null
    return this.#last
  }
}

/*
 * The pending entries of a shard, which wait for the next flush. A pending entry has incarnation 0,
 * and its field states have the clock Infinity. There are two sorts:
 * - Entries are already in the index, and may be superseded there before they are logged.
 * - Losers lost to an existing entry and are not in the index. They are logged anyway, so that
 *   replicas can confirm them. A loser is applied again once it has its dot, and can then win only
 *   if it is a retry of an existing entry.
 */

/**
 * An entry, or the id of a packed record. An id occurs at least once for each pending part of the
 * record.
 */
export type Pending = Entry | number

/** The order in which entries are logged: losers first. */
export interface FlushBatch {
  readonly entries: readonly Pending[]
  /** The losers among the entries. */
  readonly losers: readonly Entry[]
}

/** Shared by all idle shards. A push to an empty array would allocate 17 elements. */
const NO_ENTRIES: Entry[] = []

export class PendingEntries {
  readonly #most: number
  #entries: Pending[] = NO_ENTRIES
  #losers = NO_ENTRIES
  /** By key. */
  readonly #withFieldStates = new LazyMap<string, Entry>()
  /** Tombstones of the log that have a retry among the losers. */
  readonly #loggedAgain = new LazySet<Entry>()
  #dead = 0
  #isUndecided = false

  constructor ({ maxPendingEntries }: Limits) {
    this.#most = maxPendingEntries
  }

  get size (): number {
    return this.#entries.length + this.#losers.length
  }

  get isFull (): boolean {
    return this.size >= this.#most
  }

  add (entry: Entry): void {
    this.#entries = pushed(this.#entries, entry)
    if (entry.hasFieldStates) this.#withFieldStates.set(entry.key, entry)
  }

  addPacked (id: number): void {
    this.#entries = pushed(this.#entries, id)
  }

  /** Replaces the id of a packed record with the object that its pending part was unpacked to. */
  unpacked (id: number, entry: Entry): void {
    this.#entries[this.#entries.lastIndexOf(id)] = entry
  }

  /** The record's pending entry with field states. There is at most one. */
  withFieldStates (key: string): Entry | undefined {
    const entry = this.#withFieldStates.get(key)
    return entry?.live === true ? entry : undefined
  }

  keep (loser: Entry): void {
    loser.live = false
    this.#losers = pushed(this.#losers, loser)
  }

  /** Keeps a loser that may win once it has a dot. It has to be logged before anything is read. */
  keepUndecided (loser: Entry): void {
    this.keep(loser)
    this.#isUndecided = true
  }

  /** Keeps the retry of a tombstone of the log, unless one is kept already. */
  keepOnce (tombstone: Entry, retry: Entry): void {
    if (this.#loggedAgain.has(tombstone)) return
    this.#loggedAgain.add(tombstone)
    this.keep(retry)
  }

  /** Counts a pending entry that was superseded. */
  died (): void {
    this.#dead++
  }

  /**
   * If the buffer is full, this first drops superseded entries, unless that would free too little.
   * @returns whether to flush now, because the buffer is still full or only a dot can decide
   *   whether a loser wins
   */
  needsFlush (): boolean {
    if (this.#isUndecided) return true
    if (!this.isFull) return false
    if (this.#dead * 2 < this.size) return true
    this.#entries = this.#entries.filter(isLive)
    this.#dead = 0
    return false
  }

  /** The entries for a flush to log. They stay here until `clear`. */
  get waiting (): FlushBatch {
    const losers = this.#losers
    const live = this.#dead === 0 ? this.#entries : this.#entries.filter(isLive)
    return { losers, entries: losers.length === 0 ? live : [...losers, ...live] }
  }

  /** Forgets all of them, once they were logged. */
  clear (): void {
    this.#entries = this.#losers = NO_ENTRIES
    this.#withFieldStates.clear()
    this.#loggedAgain.clear()
    this.#dead = 0
    this.#isUndecided = false
  }
}

function isLive (entry: Pending): boolean {
  return typeof entry === 'number' || entry.live
}

function pushed<T> (entries: T[], entry: T): T[] {
  if (entries.length === 0) return [entry]
  entries.push(entry)
  return entries
}

/*
 * The records of a shard as the merge rules see them: always as mutable objects. A packed record is
 * unpacked on access, and packed again once nothing is pending. The log and the pending entries
 * always refer to an entry in its current form, packed or not.
 */

class ShardRecords implements Index {
  readonly #table: RecordTable
  readonly #log: ShardLog
  readonly #pending: PendingEntries
  /** The ids of the records that may have changed as objects. */
  #touched: Set<number> | undefined

  constructor (table: RecordTable, log: ShardLog, pending: PendingEntries) {
    this.#table = table
    this.#log = log
    this.#pending = pending
  }

  get (key: string): Entry | undefined {
    const id = this.#table.find(key)
    if (id === 0) return undefined
    this.#touch(id)
    if (!this.#table.isPacked(id)) return this.#table.headAt(id)
    const head = this.#table.unpack(id)
    for (let entry: Entry | null = head; entry !== null; entry = entry.next) {
      if (entry.incarnation === 0) this.#pending.unpacked(id, entry)
      else this.#log.moved(entry, AS_OBJECT)
    }
    return head
  }

  /** Call `get` for the key first. */
  set (_key: string, head: Entry): void {
    this.#touch(this.#table.setObjects(head))
  }

  /** Call `get` for the key first. */
  delete (key: string): void {
    this.#table.deleteObjects(key)
  }

  /** The shard's own object for a live entry, which may be passed as a copy. */
  objectOf (entry: Entry): Entry {
    if (entry.first === null) return entry
    return entriesOf(this.get(entry.key)).find(({ incarnation, clock }) =>
      incarnation === entry.incarnation && clock === entry.clock
    ) as Entry
  }

  #touch (id: number): void {
    ;(this.#touched ??= new Set()).add(id)
  }

  /**
   * Packs records that were accessed. Nothing may be pending, and no caller may hold their objects.
   * @returns whether all are packed now
   */
  pack (most = Infinity): boolean {
    this.#table.shrink()
    if (this.#touched === undefined) return true
    let left = most
    for (const id of this.#touched) {
      if (left-- === 0) return false
      this.#touched.delete(id)
      for (let entry = this.#table.pack(id) ?? null; entry !== null; entry = entry.next) {
        this.#log.moved(entry, id)
      }
    }
    this.#touched = undefined
    return true
  }
}

export interface ShardOptions {
  readonly limits: Limits
  readonly shard: number
  /** The id of this process's incarnation. No other process ever uses it. */
  readonly incarnation: number
  /**
   * The current time in version units, by which fields expire. Default: 0, so no field ever
   * expires.
   */
  readonly now?: () => number
  /** Decides which removals count as old (merge.ts). Default: none is rewritten. */
  readonly tombstoneMinAgeMs?: number
  /** Reads compacted tombstones from the store. Default: all of them stay in memory. */
  readonly pageReader?: PageReader | undefined
  /** Receives each delta, in log order. */
  readonly onDelta: (shard: number, delta: Uint8Array) => void
  readonly onEvent: (event: EngineEvent) => void
  /**
   * Called when a record may have changed: by a write (which may still be pending), a merge or an
   * expiry.
   */
  readonly onRecord?: ((key: string) => void) | undefined
  /** Called when the shard gets its first entry that expires. */
  readonly onExpiring?: (shard: number) => void
  /** Called when the shard refuses an entry of a newer release. */
  readonly onBlocked?: (shard: number) => void
}

const NEVER = (): number => 0

export class ShardState implements AdmitSinks, PartSink {
  readonly limits: Limits
  readonly shard: number
  readonly incarnation: number
  readonly now: () => number
  readonly tombstoneMinAgeMs: number
  readonly pageReader: PageReader | undefined
  readonly onDelta: (shard: number, delta: Uint8Array) => void
  readonly report: (event: EngineEvent) => void
  onRecord: ((key: string) => void) | undefined
  /** The records for reading. Entries from here may be copies. */
  readonly table: RecordTable
  /** The same records as mutable objects, for the merge rules. */
  readonly index: ShardRecords
  readonly pending: PendingEntries
  readonly log: ShardLog
  /** Whether it has ever had an entry that expires. */
  hasExpiring = false

  readonly #onExpiring: ShardOptions['onExpiring']
  readonly #onBlocked: ShardOptions['onBlocked']
  #order: KeyOrder | undefined
  #horizon: Horizon = NO_HORIZON
  #newer: NewerReleaseTracker | undefined
  #liveEntries = 0
  /** The number of records above which the shard is reported as large. */
  #largeAt: number
  #digest: string | null = null
  /**
   * Where our own incarnation ended when it left the log. It is kept here because its writer
   * summary may be forgotten.
   */
  #ownEnd = 0
  /** Holes that were taken out of the log since the last report. */
  #compacted = 0
  #hasReplacedPending = false

  constructor (options: ShardOptions) {
    const { limits, shard, incarnation, now, onDelta, onEvent, onRecord } = options
    this.limits = limits
    this.shard = shard
    this.incarnation = incarnation
    this.now = now ?? NEVER
    this.tombstoneMinAgeMs = options.tombstoneMinAgeMs ?? Infinity
    this.pageReader = options.pageReader
    this.onDelta = onDelta
    this.report = onEvent
    this.onRecord = onRecord
    this.table = new RecordTable(limits, incarnation)
    this.log = new ShardLog(limits, this.table)
    this.pending = new PendingEntries(limits)
    this.index = new ShardRecords(this.table, this.log, this.pending)
    this.#onExpiring = options.onExpiring
    this.#onBlocked = options.onBlocked
    this.#largeAt = limits.warnRecordsPerShard
  }

  get liveEntries (): number {
    return this.#liveEntries
  }

  /** Adds a new entry to its record, as an object. */
  admit (entry: Entry): void {
    const { size } = this.table
    this.#liveEntries++
    this.became(entry)
    admit(this.index, entry, this)
    if (this.table.size > size) this.#keyAdded(entry.key)
  }

  /**
   * Merges an entry into its packed record, and logs it or makes it pending.
   * @returns false if the general rules have to decide (nothing changed)
   */
  admitPacked (entry: Entry): boolean {
    const { size } = this.table
    this.#hasReplacedPending = false
    const id = this.table.put(entry, this)
    if (id === 0) return false
    if (entry.incarnation !== 0) this.log.push(entry, id)
    else if (!this.#hasReplacedPending) this.pending.addPacked(id)
    this.#liveEntries++
    this.became(entry)
    if (this.table.size > size) this.#keyAdded(entry.key)
    return true
  }

  /** The sorted keys, created on first use. Undefined if the shard is too small to need them. */
  keyOrder (): KeyOrder | undefined {
    if (this.table.size <= this.limits.maxKeysPerPage) return this.#order = undefined
    return this.#order ??= new KeyOrder(this.table, this.limits)
  }

  #keyChanged (key: string): void {
    if (this.#order?.changed(detachedText(key), this.table.has(key)) === false) {
      this.#order = undefined
    }
  }

  #keyAdded (key: string): void {
    this.#keyChanged(key)
    if (this.table.size <= this.#largeAt) return
    this.#largeAt *= 2
    this.report({ type: 'shard-large', shard: this.shard, records: this.table.size })
  }

  /** Removes an entry from the log, because it is dead or its object is about to be reused. */
  leaving ({ incarnation, clock }: Entry): void {
    if (incarnation !== 0) this.#compacted += this.log.supersede(incarnation, clock)
  }

  became ({ extra }: Entry): void {
    if (this.hasExpiring || extra === null) return
    if (extra.expires === 0 && nextExpiryIn(extra.fieldStates) === Infinity) return
    this.hasExpiring = true
    this.#onExpiring?.(this.shard)
  }

  /** Called when an entry stops being live. */
  onDead (entry: Entry): void {
    this.#liveEntries--
    if (entry.incarnation === 0) this.pending.died()
    else this.leaving(entry)
  }

  onSuperseded (incarnation: number, clock: number): void {
    this.#liveEntries--
    if (incarnation === 0) this.#hasReplacedPending = true
    else this.#compacted += this.log.supersede(incarnation, clock)
  }

  /** Takes all holes out of the log. */
  compact (): void {
    this.#compacted += this.log.pack()
    this.settle()
  }

  onKindConflict (key: string, field: string): void {
    this.report({ type: 'field-kind-conflict', shard: this.shard, key, field })
  }

  /** Removes an entry from its record permanently. */
  drop (entry: Entry): void {
    removeEntry(this.index, this.index.objectOf(entry), this)
    this.#keyChanged(entry.key)
    this.onRecord?.(entry.key)
  }

  /**
   * Removes the fields and field states of an entry that are not to be kept.
   * @param entry must be the shard's own object, not a copy
   * @param values the fields that keep their values. Other kept fields become unsets
   * @returns whether anything is left
   */
  keepOnly (
    entry: Entry,
    keepsField: (name: string) => boolean,
    values: ReadonlySet<string>,
    leftOfFieldState: (fieldState: FieldState) => FieldState | undefined
  ): boolean {
    const { extra, row } = entry
    const kept = filterRow(row, keepsField)
    const fieldStates = changeFieldStates(fieldStatesOf(entry), leftOfFieldState)
    entry.row = kept
    unsetValues(entry, name => !values.has(name))
    const isWhole = entry.shape === row.shape && fieldStates === fieldStatesOf(entry)
    if (extra !== null) extra.fieldStates = fieldStates
    if (!isWhole) this.onRecord?.(entry.key)
    return entry.clears || kept.shape.names.length > 0 || fieldStates.length > 0
  }

  /** Records that an update was refused because it has an entry of a newer release. */
  noteNewerRelease (error: NewerReleaseError): void {
    this.#newer ??= new NewerReleaseTracker(this.limits)
    this.#onBlocked?.(this.shard)
    const event = this.#newer.note(this.shard, error, this.now())
    if (event !== null) this.report(event)
  }

  /** The entry of a newer release that blocks this shard, or null. */
  get blockedBy (): NewerForm | null {
    return this.#newer?.blockingForm(incarnation => this.end(incarnation), this.now()) ?? null
  }

  /**
   * Call this after a flush, a merge or a purge. It reports the holes that were removed from the
   * log.
   */
  settle (): void {
    const [dropped, { shard }] = [this.#compacted, this]
    this.#compacted = 0
    if (dropped > 0) this.report({ type: 'compacted', shard, live: this.#liveEntries, dropped })
  }

  get horizon (): Horizon {
    return this.#horizon
  }

  set horizon (horizon: Horizon) {
    this.#horizon = horizon
    this.moved()
  }

  /** Call this when the state vector has changed. */
  moved (): void {
    this.#digest = null
  }

  /**
   * A digest of all that the shard has seen. It includes retired incarnations, because a reader or
   * replica that missed one of those lacks its deletes.
   */
  get digest (): string {
    return this.#digest ??= digestOf(this.known)
  }

  /**
   * The run of superseded entries to append before a retired incarnation writes again. Empty for
   * other incarnations.
   */
  retiredPart (incarnation: number): Run[] {
    const end = this.end(incarnation)
    return end > this.log.end(incarnation)
      ? [{ incarnation, clock: 0, length: end, entries: null }]
      : []
  }

  /** The next clock of an incarnation, also of a retired one. */
  end (incarnation: number): number {
    const least = incarnation === this.incarnation ? this.#ownEnd : 0
    return this.log.end(incarnation) || Math.max(least, endBelow(this.horizon, incarnation))
  }

  /**
   * Removes incarnations without live entries from the log. The GC horizon must already cover them.
   */
  forget (incarnations: readonly number[]): void {
    this.#ownEnd = Math.max(this.#ownEnd, this.log.end(this.incarnation))
    for (const incarnation of incarnations) this.log.forget(incarnation)
    this.moved()
  }

  get hasRetiredItself (): boolean {
    return this.#ownEnd > this.log.end(this.incarnation)
  }

  /** The state vector, with the ends of retired incarnations. */
  get known (): StateVector {
    const { stateVector } = this.log
    return this.horizon.below.size === 0 ? stateVector : join(stateVector, this.horizon.below)
  }
}
