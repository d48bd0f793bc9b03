/**
 * The parts of a shard: the records, the log they stand in, the entries that wait for the log,
 * and the floor below which tombstones were dropped. Entries come into the index and leave it here,
 * so that the counts, expiries and indexes hear of each.
 *
 * A pending entry stands in the index like any other, with incarnation 0. Code that works on the
 * log (merging.ts, resetting.ts, collecting.ts) runs when nothing is pending.
 *
 *   invariants   an entry of the index is live, and is either in the log or pending; liveEntries
 *                counts the entries of the index
 */
import type { PageReader } from './archive/pages.js'
import { ownText } from './base/own-text.js'
import { changeClaims, nextExpiryIn } from './fields/claims.js'
import type { Claim } from './fields/kinds.js'
import { ShardLog } from './log/log.js'
import type { Entry } from './record/entry.js'
import { keepOf } from './row/row.js'
import type { NewerForm, NewerReleaseError } from './errors.js'
import type { EngineEvent } from './events.js'
import { endBelow, NO_FLOOR, type Floor } from './garbage/floor.js'
import type { Limits } from './limits.js'
import { NewerForms } from './merge/newer-forms.js'
import { unsetValues } from './record/meeting.js'
import { admit, claimsOf, takeOut, type AdmitSinks } from './record/record.js'
import type { Run } from './log/run.js'
import { digestOf, join, type StateVector } from './base/state-vector.js'
import { RecordTable, type PartSink } from './table/record-table.js'
import { PendingEntries } from './write/pending.js'
import { KeyOrder } from './query/key-order.js'
import { ShardRecords } from './write/shard-records.js'

export interface ShardOptions {
  readonly limits: Limits
  readonly shard: number
  /** The id of this process life; no other life ever uses it. */
  readonly incarnation: number
  /** The version-time by which fields expire. Default: 0, so no field ever expires. */
  readonly now?: () => number
  /** Tells which removals are old (old-removals.ts). Default: none is written again. */
  readonly tombstoneMinAgeMs?: number
  /** Reads compacted tombstones from the store. Default: all of them stay in memory. */
  readonly pageReader?: PageReader | undefined
  /** Takes each delta in the order of the log. */
  readonly onDelta: (shard: number, delta: Uint8Array) => void
  readonly onEvent: (event: EngineEvent) => void
  /** A record may have changed, by a write that is perhaps still pending, a merge or an expiry. */
  readonly onRecord?: ((key: string) => void) | undefined
  /** The shard has its first entry that expires. */
  readonly onExpiring?: (shard: number) => void
  /** The shard has refused an entry of a newer release. */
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
  /** For readers, who may get copies. */
  readonly table: RecordTable
  /** For the merge rules, which change the objects. */
  readonly index: ShardRecords
  readonly pending: PendingEntries
  readonly log: ShardLog
  /** Whether it has ever had an entry that expires. */
  hasExpiring = false

  readonly #onExpiring: ShardOptions['onExpiring']
  readonly #onBlocked: ShardOptions['onBlocked']
  #order: KeyOrder | undefined
  #floor: Floor = NO_FLOOR
  #newer: NewerForms | undefined
  #liveEntries = 0
  /** The number of records above which the shard is reported as large. */
  #largeAt: number
  #digest: string | null = null
  /** Where our own incarnation ended when it left the log: its era may be forgotten. */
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

  /** Places an entry that was not live before, as an object. */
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

  /** Begins one where there is none. Undefined for a shard that is too small to need it. */
  keyOrder (): KeyOrder | undefined {
    if (this.table.size <= this.limits.maxKeysPerPage) return this.#order = undefined
    return this.#order ??= new KeyOrder(this.table, this.limits)
  }

  #keyChanged (key: string): void {
    if (this.#order?.changed(ownText(key), this.table.has(key)) === false) this.#order = undefined
  }

  #keyAdded (key: string): void {
    this.#keyChanged(key)
    if (this.table.size <= this.#largeAt) return
    this.#largeAt *= 2
    this.report({ type: 'shard-large', shard: this.shard, records: this.table.size })
  }

  /** An entry leaves the log: it is dead, or its object is about to become another entry. */
  leaving ({ incarnation, clock }: Entry): void {
    if (incarnation !== 0) this.#compacted += this.log.bury(incarnation, clock)
  }

  became ({ extra }: Entry): void {
    if (this.hasExpiring || extra === null) return
    if (extra.expires === 0 && nextExpiryIn(extra.claims) === Infinity) return
    this.hasExpiring = true
    this.#onExpiring?.(this.shard)
  }

  /** An entry is not live any more. */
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

  /** Takes an entry out of its record for good. */
  drop (entry: Entry): void {
    takeOut(this.index, this.index.objectOf(entry), this)
    this.#keyChanged(entry.key)
    this.onRecord?.(entry.key)
  }

  /**
   * Takes from an object the fields and claims not to be kept.
   * @param values the fields that keep their values. Other kept fields become unsets
   * @returns whether anything is left
   */
  keepOnly (
    entry: Entry,
    keepsField: (name: string) => boolean,
    values: ReadonlySet<string>,
    leftOfClaim: (claim: Claim) => Claim | undefined
  ): boolean {
    const { extra, row } = entry
    const kept = keepOf(row, keepsField)
    const claims = changeClaims(claimsOf(entry), leftOfClaim)
    entry.row = kept
    unsetValues(entry, name => !values.has(name))
    const isWhole = entry.shape === row.shape && claims === claimsOf(entry)
    if (extra !== null) extra.claims = claims
    if (!isWhole) this.onRecord?.(entry.key)
    return entry.clears || kept.shape.names.length > 0 || claims.length > 0
  }

  /** An update was refused, because a newer release wrote an entry of it. */
  tooNew (error: NewerReleaseError): void {
    this.#newer ??= new NewerForms(this.limits)
    this.#onBlocked?.(this.shard)
    const event = this.#newer.note(this.shard, error, this.now())
    if (event !== null) this.report(event)
  }

  /** The entry of a newer release that this shard cannot get past; null when there is none. */
  get blockedBy (): NewerForm | null {
    return this.#newer?.standing(incarnation => this.end(incarnation), this.now()) ?? null
  }

  /** A flush, a merge or a collection is done. */
  settle (): void {
    const [dropped, { shard }] = [this.#compacted, this]
    this.#compacted = 0
    if (dropped > 0) this.report({ type: 'compacted', shard, live: this.#liveEntries, dropped })
  }

  get floor (): Floor {
    return this.#floor
  }

  set floor (floor: Floor) {
    this.#floor = floor
    this.moved()
  }

  /** The state vector has changed. */
  moved (): void {
    this.#digest = null
  }

  /**
   * Digest of all that the shard has seen. Retired incarnations count: a reader or replica that
   * missed one, and has all the others, lacks its deletes.
   */
  get digest (): string {
    return this.#digest ??= digestOf(this.known)
  }

  /** The run to append before a retired incarnation goes on: all its entries were superseded. */
  retiredPart (incarnation: number): Run[] {
    const end = this.end(incarnation)
    return end > this.log.end(incarnation)
      ? [{ incarnation, clock: 0, length: end, entries: null }]
      : []
  }

  /** The next clock of an incarnation, also of a retired one. */
  end (incarnation: number): number {
    const least = incarnation === this.incarnation ? this.#ownEnd : 0
    return this.log.end(incarnation) || Math.max(least, endBelow(this.floor, incarnation))
  }

  /** Takes incarnations that own nothing live out of the log. The floor has to lie above them. */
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
    return this.floor.below.size === 0 ? stateVector : join(stateVector, this.floor.below)
  }
}
