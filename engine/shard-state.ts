/**
 * The parts of a shard: the records, the log they stand in, the entries that wait for the log, and
 * the GC horizon below which tombstones were dropped. Entries come into the index and leave it
 * here, so that the counts, expiries and indexes hear of each.
 *
 * A pending entry stands in the index like any other, with incarnation 0. Code that works on the
 * log (merging.ts, resetting.ts, collecting.ts) runs when nothing is pending.
 *
 *   invariants   an entry of the index is live, and is either in the log or pending; liveEntries
 *                counts the entries of the index
 */
import type { PageReader } from './archive/pages.js'
import { detachedText } from './base/own-text.js'
import { changeFieldStates, nextExpiryIn } from './fields/claims.js'
import type { FieldState } from './fields/kinds.js'
import { ShardLog } from './log/log.js'
import type { Entry } from './record/entry.js'
import { filterRow } from './row/row.js'
import type { NewerForm, NewerReleaseError } from './errors.js'
import type { EngineEvent } from './events.js'
import { endBelow, NO_HORIZON, type Horizon } from './garbage/floor.js'
import type { Limits } from './limits.js'
import { NewerReleaseTracker } from './merge/newer-forms.js'
import { unsetValues } from './record/meeting.js'
import { admit, fieldStatesOf, removeEntry, type AdmitSinks } from './record/record.js'
import type { Run } from './log/run.js'
import { digestOf, join, type StateVector } from './base/state-vector.js'
import { RecordTable, type PartSink } from './table/record-table.js'
import { PendingEntries } from './write/pending.js'
import { KeyOrder } from './query/key-order.js'
import { ShardRecords } from './write/shard-records.js'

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
  /** Decides which removals count as old (old-removals.ts). Default: none is rewritten. */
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
  readonly onRecord: ((key: string) => void) | undefined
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
    if (this.#order?.changed(detachedText(key), this.table.has(key)) === false) this.#order = undefined
  }

  #keyAdded (key: string): void {
    this.#keyChanged(key)
    if (this.table.size <= this.#largeAt) return
    this.#largeAt *= 2
    this.report({ type: 'shard-large', shard: this.shard, records: this.table.size })
  }

  /** Removes an entry from the log, because it is dead or its object is about to be reused. */
  leaving ({ incarnation, clock }: Entry): void {
    if (incarnation !== 0) this.#compacted += this.log.bury(incarnation, clock)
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
    else this.#compacted += this.log.bury(incarnation, clock)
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
    return this.#newer?.standing(incarnation => this.end(incarnation), this.now()) ?? null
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
