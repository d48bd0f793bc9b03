/**
 * The entries of one record, and which of them have to do with each other. Nearly every record is
 * one entry or a few. But a set of thousands of elements is as many field states, and each write to
 * it would look at all of them. So would each put to a record of thousands of fields. A record of
 * many field states or entries, a wide record, is therefore remembered with an index
 * (crowd-index.ts).
 *
 *   invariants   the index is made again where most of its slots are found to be of no use
 */
import { NO_FIELD_STATES } from '../fields/claims.js'
import type { FieldState } from '../fields/kinds.js'
import { isAggregate } from '../fields/aggregate-claims.js'
import { kindOf, type Kind } from '../fields/lookup.js'
import { EXPIRIES, identityHashesOf, searchKeyOf, weightOfFieldState } from './claim-places.js'
import { CoverageIndex } from './coverage-index.js'
import { WideRecordIndex } from './crowd-index.js'
import { bytesOfFieldStates, bytesOfEntry } from './entry-size.js'
import type { Entry } from './entry.js'
import { EntryList } from './entry-list.js'
import { IdentityIndex } from './identity-index.js'

/** From this many field states or entries on, a record is wide. Below that, a scan is as fast. */
export const WIDE_RECORD_SIZE = 64
/** If more than this many entries and more than one in this many go, the list is rebuilt. */
const BULK_DELETE_THRESHOLD = 8

/** The wide records, by their first entry. */
const wideRecords = new WeakMap<Entry, WideRecord>()

/** Returns undefined unless the record is wide. @param head the first entry of the record */
export function wideRecordOf (head: Entry | undefined): WideRecord | undefined {
  return head === undefined || head.next === null ? undefined : wideRecords.get(head)
}

export function fieldStatesOf (entry: Entry): readonly FieldState[] {
  return entry.extra?.fieldStates ?? NO_FIELD_STATES
}

/** The last entry of a record. */
export function lastOf (head: Entry): Entry {
  let last = head.next === null ? head : wideRecordOf(head)?.last ?? head
  while (last.next !== null) last = last.next
  return last
}

export class WideRecord {
  #list: EntryList
  #head: Entry
  #isRegistered = false
  #index: WideRecordIndex | undefined
  /** These indexes outlive `#index`, because rebuilding them would unpack millions of rows. */
  #operations: { readonly identities: IdentityIndex, readonly coverage: CoverageIndex } | undefined
  /** An upper bound on the absolute value of any counter in the record. */
  magnitude = 0
  /** The entries and field states at the last count, plus all added since, even if now dead. */
  #addedEntries = 0
  #fieldStates = 0
  /** If the index grows beyond this many slots, the useful ones are counted. */
  #mostSlots = 0
  #mostBytes: number | undefined
  #isCounted = false

  constructor (entries: Entry[]) {
    this.#list = new EntryList(entries)
    this.#head = entries[0] as Entry
    this.#count()
  }

  /** About how many entries and field states it has. */
  get size (): number {
    return this.#list.length + this.#fieldStates
  }

  /** About how many entries and field states its index refers to. */
  get indexed (): number {
    return this.#list.length + (this.#index?.slots ?? 0)
  }

  get identityBytes (): number {
    return this.#operations?.identities.bytes ?? 0
  }

  get last (): Entry | undefined {
    return this.#list.last
  }

  #count (): void {
    this.#addedEntries = this.#list.length
    this.#fieldStates = this.magnitude = 0
    for (const entry of this.#list.all()) this.#countIn(fieldStatesOf(entry))
  }

  #countIn (fieldStates: readonly FieldState[]): void {
    for (const fieldState of fieldStates) {
      this.#fieldStates += weightOfFieldState(fieldState)
      if (isAggregate(fieldState)) this.magnitude += Math.abs(fieldState.value ?? 0)
    }
  }

  /** An upper bound on the size of its entries: the last count, plus all that were added since. */
  get mostBytes (): number {
    return this.#mostBytes ?? this.countBytes()
  }

  /** Scans all entries, unless none was added or removed since the last scan. */
  countBytes (): number {
    if (this.#isCounted) return this.mostBytes
    this.#isCounted = true
    return this.#mostBytes = this.#list.all().reduce((sum, entry) => sum + bytesOfEntry(entry), 0)
  }

  /** A superset of the entries that clear the record, or set or unset one of these fields. */
  plain (names: readonly string[]): readonly Entry[] {
    const index = this.#indexed()
    if (index === undefined) return this.#list.all()
    const found: Entry[] = []
    for (const name of names) index.findPlain(found, name)
    return distinct(found)
  }

  /** A superset of the entries whose version was raised. */
  get raised (): Iterable<Entry> {
    return this.#indexed()?.raised ?? this.#list.all()
  }

  /** The entries that may have states of the given kinds for a field, or for one part of it. */
  withFieldStates (field: string, matchesKind: (kind: Kind) => boolean, part?: unknown): Iterable<Entry> {
    const index = this.#indexed()
    if (index === undefined) return this.#list.all()
    const found: Entry[] = []
    index.findWithFieldStates(found, field, matchesKind, part)
    return distinct(found)
  }

  /** The entries that a register or tombstone of these fields may conflict with. */
  touchedBy (names: readonly string[], clears: boolean): readonly Entry[] {
    const index = clears ? undefined : this.#indexed()
    if (index === undefined) return this.#list.all()
    const found: Entry[] = []
    for (const name of names) index.findPlain(found, name)
    for (const name of names) index.findWithFieldStates(found, name, () => true)
    return distinct(found)
  }

  /** The entries that may conflict with this one, in either direction. */
  meeting (entry: Entry): readonly Entry[] {
    if (!entry.hasFieldStates) return this.touchedBy(entry.shape.names, entry.clears)
    const index = this.#indexed()
    if (index === undefined) return this.#list.all()
    const met: Entry[] = []
    for (const { field } of fieldStatesOf(entry)) index.findPlain(met, field)
    for (const fieldState of fieldStatesOf(entry)) {
      const own = kindOf(fieldState)
      index.findWithFieldStates(met, fieldState.field, kind => kind === own, searchKeyOf(fieldState))
      for (const hash of identityHashesOf(fieldState)) this.#operations?.identities.find(met, hash)
      if (isAggregate(fieldState)) this.#operations?.coverage.find(met, fieldState, entry.copied !== null)
      index.findWithFieldStates(met, fieldState.field, kind => kind !== own)
    }
    return distinct(met)
  }

  /** The entries that may have an increment whose identity has this hash. */
  withIdentity (hash: number): readonly Entry[] {
    if (this.#indexed() === undefined) return this.#list.all()
    const found: Entry[] = []
    this.#operations?.identities.find(found, hash)
    return found
  }

  /** See WideRecordIndex.isOnly. */
  isOnly (field: string, kind: Kind): boolean {
    return this.#indexed()?.isOnly(field, kind) === true
  }

  /** @param fieldStates those states of the entry that are new to the record */
  add (entry: Entry, fieldStates = fieldStatesOf(entry)): void {
    this.#list.add(entry)
    this.#addedEntries++
    this.#countIn(fieldStates)
    this.#isCounted = false
    if (this.#mostBytes !== undefined) {
      this.#mostBytes += entry.hasFieldStates ? bytesOfFieldStates(fieldStates) : bytesOfEntry(entry)
    }
    this.#index?.note(entry, fieldStates)
    if (this.#index !== undefined || this.#operations !== undefined) {
      this.#indexOperations(entry, fieldStates)
    }
  }

  /** Records that an operation was appended to a batch of the last entry. */
  grew (entry: Entry, fieldState: FieldState): void {
    this.#countIn([fieldState])
    this.#indexOperations(entry, [fieldState])
  }

  /** The latest expiry that was written for a counter, or 0. */
  expiredUntil (field: string): number {
    return [...this.withFieldStates(field, () => true, EXPIRIES)].flatMap(fieldStatesOf).reduce(
      (latest, { kind, epoch }) => kind === 'expiry' ? Math.max(latest, epoch) : latest,
      0
    )
  }

  #indexOperations (entry: Entry, fieldStates: readonly FieldState[]): void {
    for (const fieldState of fieldStates) {
      if (!isAggregate(fieldState)) continue
      this.#operations ??= { identities: new IdentityIndex(), coverage: new CoverageIndex() }
      for (const hash of identityHashesOf(fieldState)) this.#operations.identities.add(hash, entry)
      this.#operations.coverage.add(fieldState, entry)
    }
  }

  delete (gone: readonly Entry[]): void {
    this.#isCounted = false
    if (gone.length > BULK_DELETE_THRESHOLD && gone.length * BULK_DELETE_THRESHOLD > this.#list.length) this.#deleteMany(new Set(gone))
    else for (const entry of gone) this.#list.delete(entry)
    for (const entry of gone) this.#index?.raised.delete(entry)
  }

  #deleteMany (gone: ReadonlySet<Entry>): void {
    this.#list = EntryList.linking(this.#list.all().filter(entry => !gone.has(entry)))
  }

  /** Puts the entries in order again. */
  sort (): void {
    this.#list = EntryList.linking(this.#list.all().toSorted((a, b) => a.isLaterThan(b) ? 1 : -1))
  }

  /**
   * Call this after changing the entries. @returns the first entry, or undefined if none is left
   */
  settle (): Entry | undefined {
    const { first } = this.#list
    const isDue = this.#addedEntries > this.#list.length * 2 + WIDE_RECORD_SIZE
    if (isDue || (this.#index?.slots ?? 0) > this.#mostSlots) this.#pruneIndexes()
    const isRegistered = this.#isLarge && this.#list.length > 1
    if (isRegistered === this.#isRegistered && first === this.#head) return first
    if (this.#isRegistered) wideRecords.delete(this.#head)
    this.#isRegistered = isRegistered
    if (first === undefined) return undefined
    this.#head = first
    if (isRegistered) wideRecords.set(first, this)
    return first
  }

  get #isLarge (): boolean {
    // Without hysteresis, a record at the threshold would get a new index on every second write.
    const least = this.#index === undefined ? WIDE_RECORD_SIZE : WIDE_RECORD_SIZE / 2
    return this.#fieldStates >= least || this.#list.length >= least
  }

  /** Drops an index that would keep many dead entries in memory. */
  #pruneIndexes (): void {
    this.#count()
    const { identities, coverage } = this.#operations ?? {}
    if ((identities?.size ?? 0) > this.#fieldStates * 2 + WIDE_RECORD_SIZE) identities?.prune()
    coverage?.prune()
    const used = this.#list.all()
      .reduce((sum, entry) => sum + entry.shape.names.length + fieldStatesOf(entry).length, 0)
    if ((this.#index?.slots ?? 0) > used * 2 + WIDE_RECORD_SIZE) this.#index = undefined
    this.#mostSlots = used * 3 + WIDE_RECORD_SIZE
  }

  #indexed (): WideRecordIndex | undefined {
    if (this.#index !== undefined || !this.#isLarge) return this.#index
    this.#index = new WideRecordIndex()
    for (const entry of this.#list.all()) this.#index.note(entry, fieldStatesOf(entry))
    if (this.#operations === undefined) {
      for (const entry of this.#list.all()) this.#indexOperations(entry, fieldStatesOf(entry))
    }
    return this.#index
  }
}

/**
 * Removes duplicates. There is nearly always at most one entry, and a Set would be most of the
 * work.
 */
function distinct (found: Entry[]): Entry[] {
  return found.length < 2 ? found : [...new Set(found)]
}
