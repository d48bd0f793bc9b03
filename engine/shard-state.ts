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
import type { Claim } from './fields/kinds.js'
import type { Entry } from './record/entry.js'
import { keepOf } from './row/row.js'
import type { NewerForm, NewerReleaseError } from './errors.js'
import type { EngineEvent } from './events.js'
import { Expiries } from './garbage/expiries.js'
import { endBelow, NO_FLOOR, type Floor } from './garbage/floor.js'
import { LastingLog, type LogOwner } from './log/lasting-log.js'
import type { Limits } from './limits.js'
import { NewerForms } from './merge/newer-forms.js'
import { lastOf } from './record/crowds.js'
import { DecodedRecords } from './record/decoded-records.js'
import { admit, claimsOf, moveLast, replacedBy, takeOut, type AdmitSinks,
  type Index } from './record/record.js'
import type { Run } from './log/run.js'
import { LargeMap } from './large-map.js'
import { digestOf, join, type StateVector } from './base/state-vector.js'
import { PendingEntries } from './write/pending.js'
import { RecentOperations } from './write/recent-operations.js'
import { KeyOrder } from './query/key-order.js'

export interface ShardOptions {
  readonly limits: Limits
  readonly shard: number
  /** The id of this process life; no other life ever uses it. */
  readonly incarnation: number
  /** The version-time by which fields expire. Default: 0, so no field ever expires. */
  readonly now?: () => number
  /** Tells which removals are old (old-removals.ts). Default: none is written again. */
  readonly tombstoneMinAgeMs?: number
  /** Takes each delta in the order of the log. */
  readonly onDelta: (shard: number, delta: Uint8Array) => void
  readonly onEvent: (event: EngineEvent) => void
  /**
   * The operations that are remembered. The shards of a cache share one object, so that
   * limits.maxRecentOperations bounds the whole cache. Default: an object of the shard's own.
   */
  readonly recent?: RecentOperations
  /** Whether a key belongs into a shard. Give it with `recent`. Default: each key does. */
  readonly belongs?: (key: string, shard: number) => boolean
  /** The records that were read last, of all shards of a cache. Default: of this shard alone. */
  readonly decoded?: DecodedRecords
  /** A record may have changed, by a write that is perhaps still pending, a merge or an expiry. */
  readonly onRecord?: ((key: string) => void) | undefined
  /** The shard has its first entry that expires. */
  readonly onExpiring?: (shard: number) => void
}

const NEVER = (): number => 0
const ALWAYS = (): boolean => true

export class ShardState implements AdmitSinks, LogOwner {
  readonly limits: Limits
  readonly shard: number
  readonly incarnation: number
  readonly now: () => number
  readonly tombstoneMinAgeMs: number
  readonly onDelta: (shard: number, delta: Uint8Array) => void
  readonly report: (event: EngineEvent) => void
  readonly onRecord: ((key: string) => void) | undefined
  readonly index: Index
  readonly pending: PendingEntries
  readonly recent: RecentOperations
  readonly belongs: (key: string, shard: number) => boolean
  readonly decoded: DecodedRecords
  readonly log: LastingLog
  readonly #onExpiring: ShardOptions['onExpiring']
  #expiries: Expiries | undefined
  #order: KeyOrder | undefined
  #floor: Floor = NO_FLOOR
  #newer: NewerForms | undefined
  #liveEntries = 0
  /** The number of records above which the shard is reported as large. */
  #largeAt: number
  #digest: string | null = null
  /** Where our own incarnation ended when it left the log: its era may be forgotten. */
  #ownEnd = 0

  constructor (options: ShardOptions) {
    const { limits, shard, incarnation, now, onDelta, onEvent, onRecord, recent, decoded } = options
    this.limits = limits
    this.shard = shard
    this.incarnation = incarnation
    this.now = now ?? NEVER
    this.tombstoneMinAgeMs = options.tombstoneMinAgeMs ?? Infinity
    this.onDelta = onDelta
    this.report = onEvent
    this.onRecord = onRecord
    this.index = new LargeMap(limits.maxKeysPerTable)
    this.pending = new PendingEntries(limits)
    this.recent = recent ?? new RecentOperations(limits)
    this.belongs = options.belongs ?? ALWAYS
    this.decoded = decoded ?? new DecodedRecords(limits)
    this.#onExpiring = options.onExpiring
    this.#largeAt = limits.warnRecordsPerShard
    this.log = new LastingLog(this)
  }

  onCompacted (dropped: number): void {
    this.report({ type: 'compacted', shard: this.shard, live: this.#liveEntries, dropped })
  }

  onRebuilt (error: unknown): void {
    this.report({ type: 'log-rebuilt', shard: this.shard, error })
  }

  /** The entries of the index that are in the log. */
  *logged (): Generator<Entry, void, undefined> {
    for (const head of this.index.values()) {
      for (let entry: Entry | null = head; entry !== null; entry = entry.next) {
        if (entry.incarnation !== 0) yield entry
      }
    }
  }

  get liveEntries (): number {
    return this.#liveEntries
  }

  /**
   * Places an entry that was not live before.
   * @param isFirst whether its record is known to be new, and its key to need no copy
   */
  admit (entry: Entry, isFirst = false): void {
    this.#liveEntries++
    this.became(entry)
    const { size } = this.index
    if (isFirst) this.index.set(entry.key, entry)
    else admit(this.index, entry, this)
    if (this.index.size > size) this.#keyChanged(entry.key)
    if (this.index.size > this.#largeAt) this.#tellLarge()
  }

  /**
   * As admit, for an entry that is in the log already, and whose object the caller needs no more.
   * Where it only replaces another entry, it takes that one's object: its own dies young.
   */
  admitLogged (entry: Entry): void {
    const { shape, clears } = entry
    const head = entry.hasClaims ? undefined : this.index.get(entry.key)
    const old = head && replacedBy(head, entry, shape, clears)
    if (head === undefined) return this.admit(entry, !entry.hasClaims)
    if (old === undefined) return this.admit(entry)
    // A reset looks at copies again, by their objects (merge/late-copies.ts).
    if (entry.copied !== null || old.copied !== null) return this.admit(entry)
    this.leaving(old)
    old.becomeTwinOf(entry)
    this.became(old)
    moveLast(this.index, head, old)
    this.log.current.replace(old)
  }

  /** Begins one where there is none. Undefined for a shard that is too small to need it. */
  keyOrder (): KeyOrder | undefined {
    if (this.index.size <= this.limits.maxKeysPerPage) return this.#order = undefined
    return this.#order ??= new KeyOrder(this.index, this.limits)
  }

  #keyChanged (key: string): void {
    if (this.#order?.changed(key, this.index.has(key)) === false) this.#order = undefined
  }

  #tellLarge (): void {
    this.#largeAt *= 2
    this.report({ type: 'shard-large', shard: this.shard, records: this.index.size })
  }

  /** An entry's object is about to become another entry of the same record. */
  leaving (entry: Entry): void {
    if (entry.extra !== null) this.#expiries?.delete(entry)
    if (entry.incarnation !== 0) this.log.bury(entry)
  }

  became (entry: Entry): void {
    if (entry.extra === null || entry.extra.expires === 0) return
    if (this.#expiries === undefined) this.#onExpiring?.(this.shard)
    this.#expiries ??= new Expiries(this.limits)
    this.#expiries.add(entry)
  }

  /** As Expiries.due. */
  dueEntries (): Entry[] {
    return this.#expiries?.due(this.now()) ?? []
  }

  /** An entry is not live any more. */
  onDead (entry: Entry): void {
    this.#liveEntries--
    if (entry.extra !== null) this.#expiries?.delete(entry)
    if (entry.incarnation === 0) this.pending.died()
    else this.log.bury(entry)
  }

  onKindConflict (key: string, field: string): void {
    this.report({ type: 'field-kind-conflict', shard: this.shard, key, field })
  }

  /** Takes an entry out of its record for good. */
  drop (entry: Entry): void {
    takeOut(this.index, entry, this)
    this.#keyChanged(entry.key)
    this.onRecord?.(entry.key)
  }

  /** Takes from an entry the fields and claims not to be kept. @returns whether anything is left */
  keepOnly (
    entry: Entry,
    keepsField: (name: string) => boolean,
    keepsClaim: (claim: Claim) => boolean
  ): boolean {
    const { extra, row } = entry
    const kept = keepOf(row, keepsField)
    const claims = claimsOf(entry).filter(keepsClaim)
    const isWhole = kept === row && claims.length === claimsOf(entry).length
    entry.row = kept
    if (extra !== null && claims.length < extra.claims.length) extra.claims = claims
    if (!isWhole) {
      lastOf(this.index.get(entry.key) ?? entry).decoded = null
      this.onRecord?.(entry.key)
    }
    return entry.clears || kept.shape.names.length > 0 || claims.length > 0
  }

  /** An update was refused, because a newer release wrote an entry of it. */
  tooNew (error: NewerReleaseError): void {
    this.#newer ??= new NewerForms(this.limits)
    const event = this.#newer.note(this.shard, error, this.now())
    if (event !== null) this.report(event)
  }

  /** The entry of a newer release that this shard cannot get past; null when there is none. */
  get blockedBy (): NewerForm | null {
    return this.#newer?.standing(incarnation => this.end(incarnation), this.now()) ?? null
  }

  /** A flush, a merge or a collection is done. */
  settle (): void {
    this.log.report()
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
    this.log.forget(incarnations)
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
