/**
 * Wide records and their indexes. Nearly every record has one entry or a few. But a set of
 * thousands of elements has as many field states, and each write to it would have to scan them all.
 * So would each put to a record with thousands of fields. A record with many field states or
 * entries therefore keeps indexes that find the entries that a write conflicts with.
 *
 * Stale slots are tolerated, and an index is rebuilt once most of its slots are stale.
 */
import { chunksOf } from '../base/collections.js'
import { isAggregate, rowsOf, type AggregateState } from '../fields/aggregates.js'
import { hashOfIdentity } from '../fields/operation-rows.js'
import { kindOf, NO_FIELD_STATES, type FieldState, type Kind } from '../fields/registry.js'
import { bytesOfEntry, bytesOfFieldStates, type Entry } from './entry.js'

/*
 * The index keys of field states: under which key a state is filed, and under which key it finds
 * the states that it must be merged with. For a set, both are the element. A new counter batch must
 * not be compared with thousands of others, so here it finds only expiries. IdentityIndex and
 * CoverageIndex find the rest.
 */

const EXPIRIES = 'expiries'
const OPERATIONS = 'operations'

function indexKeyOf (fieldState: FieldState): unknown {
  if (isAggregate(fieldState)) return OPERATIONS
  return fieldState.kind === 'expiry' ? EXPIRIES : kindOf(fieldState).partOf(fieldState)
}

/** Returns undefined to mean all keys. */
function searchKeyOf (fieldState: FieldState): unknown {
  if (isAggregate(fieldState)) return EXPIRIES
  return fieldState.kind === 'expiry' ? undefined : kindOf(fieldState).partOf(fieldState)
}

function identityHashesOf (fieldState: FieldState): number[] {
  if (!isAggregate(fieldState) || fieldState.identities === 0) return []
  if (fieldState.identities === 1) return [fieldState.lastHash]
  return rowsOf(fieldState).filter(({ identity }) => identity !== 'none').map(hashOfIdentity)
}

/** How much a field state counts towards the size of a record. */
export function weightOfFieldState (fieldState: FieldState): number {
  return isAggregate(fieldState) ? Math.max(1, fieldState.identities) : 1
}

/*
 * An index of the entries whose batches or summaries cover given clocks of an incarnation. A hot
 * counter has many thousands, and nearly every new batch lies above them all.
 */

interface CoveredEntry {
  readonly entry: Entry
  /** Infinity for a pending batch, until `find` notices that it was logged. */
  from: number
  to: number
}

interface IncarnationCoverage {
  ranges: CoveredEntry[]
  /** No range ends later, except those of this process's own batches. */
  end: number
}

class CoverageIndex {
  readonly #byIncarnation = new Map<number, IncarnationCoverage>()

  add (fieldState: AggregateState, entry: Entry): void {
    const [of, from, to] = rangeOf(fieldState)
    const known = this.#byIncarnation.getOrInsertComputed(of, () => ({ ranges: [], end: 0 }))
    const last = known.ranges.at(-1)
    if (last?.entry === entry && last.from === from && last.to === to) return
    known.ranges.push({ entry, from, to })
    if (to !== Infinity) known.end = Math.max(known.end, to)
  }

  /** @param isCopy whether writer compaction created the state's entry */
  find (found: Entry[], fieldState: AggregateState, isCopy: boolean): void {
    const [of, from, to] = rangeOf(fieldState)
    const known = this.#byIncarnation.get(of)
    if (known === undefined || (from >= known.end && fieldState.covers === undefined && !isCopy)) {
      return
    }
    for (const range of known.ranges) {
      if (range.from === Infinity && range.entry.incarnation !== 0) {
        range.to = (range.from = range.entry.clock) + 1
      }
      if (range.from < to && from < range.to && range.entry.live) found.push(range.entry)
    }
  }

  /** Forgets dead entries. */
  prune (): void {
    for (const known of this.#byIncarnation.values()) {
      known.ranges = known.ranges.filter(({ entry }) => entry.live)
    }
  }
}

/** A total from schema 10 may cover no clock, but must still be merged with the next total. */
function rangeOf ({ covers, of, clock }: AggregateState): [of: number, from: number, to: number] {
  return covers === undefined
    ? [of, clock, clock + 1]
    : [covers.of, covers.from, Math.max(covers.to, covers.from + 1)]
}

/*
 * The index that finds the entries of a wide record that a write can affect:
 *
 *   field --> the entries that hold its register: one that expires, and one that does not
 *   field --> field kind --> index key, such as a set element --> entries
 *
 * An entry loses names and field states without updating the index. Its slot is reclaimed when the
 * next entry is added there, so a record that is only overwritten never needs a new index.
 *
 * Invariants:
 * - The index has every live entry with a given name or field state, and may have others.
 * - An entry is indexed after it was merged with the others, so it can take over their slots.
 */

/** Nearly every set element is in a single entry, and an array for each would double the index. */
type OneOrMany = Entry | Entry[]
type Parts = Map<unknown, OneOrMany>

interface PlainEntries {
  readonly registers: Map<string, Entry>
  clear?: Entry
}

const NO_KINDS: ReadonlyMap<Kind, Parts> = new Map()

class WideRecordIndex {
  /** The live entries whose version was raised (engine/write/registers.ts). */
  readonly raised = new Set<Entry>()
  readonly #permanent: PlainEntries = { registers: new Map() }
  readonly #expiring: PlainEntries = { registers: new Map() }
  readonly #fieldStates = new Map<string, Map<Kind, Parts>>()
  #fieldStateSlots = 0

  /** The number of references to entries, including stale ones. */
  get slots (): number {
    return this.#permanent.registers.size + this.#expiring.registers.size + this.#fieldStateSlots
  }

  /** Indexes an entry. @param fieldStates those of its states that are not indexed yet */
  note (entry: Entry, fieldStates: readonly FieldState[]): void {
    const plain = entry.isExpiring ? this.#expiring : this.#permanent
    if (entry.clears) plain.clear = entry
    if ((entry.extra?.late ?? 0) > 0) this.raised.add(entry)
    for (const name of entry.shape.names) plain.registers.set(name, entry)
    for (const fieldState of fieldStates) {
      const kind = kindOf(fieldState)
      const parts = childOf(childOf(this.#fieldStates, fieldState.field), kind)
      const part = indexKeyOf(fieldState)
      const known = toEntryArray(parts.get(part))
      if (known.at(-1) === entry) continue
      // A list of batches may have thousands, so it is pruned only when its length is a power of
      // two.
      const isDue = (known.length & (known.length - 1)) === 0
      this.#fieldStateSlots -= known.length
      const kept = isDue ? known.filter(other => hasPart(other, part)) : known
      this.#fieldStateSlots += kept.push(entry)
      parts.set(part, kept.length === 1 ? entry : kept)
    }
  }

  /** Adds the entries that clear, and those that set or unset the field. */
  findPlain (found: Entry[], field: string): void {
    addPlain(found, this.#permanent, field)
    addPlain(found, this.#expiring, field)
  }

  /**
   * Adds the entries that may have states of the given kinds for a field, or for one part of it.
   */
  findWithFieldStates (
    found: Entry[],
    field: string,
    matchesKind: (kind: Kind) => boolean,
    part?: unknown
  ): void {
    for (const [kind, parts] of this.#fieldStates.get(field) ?? NO_KINDS) {
      if (!matchesKind(kind)) continue
      if (part !== undefined) addLive(found, parts.get(part))
      else for (const oneOrMany of parts.values()) addLive(found, oneOrMany)
    }
  }

  /** Whether the field is known to have only states of this kind, and no register. */
  isOnly (field: string, kind: Kind): boolean {
    const kinds = this.#fieldStates.get(field)
    return kinds?.size === 1 && kinds.has(kind) &&
      this.#permanent.registers.get(field)?.shape.sets(field) !== true &&
      this.#expiring.registers.get(field)?.shape.sets(field) !== true
  }
}

function addPlain (found: Entry[], { clear, registers }: PlainEntries, field: string): void {
  if (clear?.live === true) found.push(clear)
  const entry = registers.get(field)
  if (entry?.live === true) found.push(entry)
}

function toEntryArray (oneOrMany: OneOrMany | undefined): Entry[] {
  return oneOrMany === undefined ? [] : Array.isArray(oneOrMany) ? oneOrMany : [oneOrMany]
}

function addLive (found: Entry[], oneOrMany: OneOrMany | undefined): void {
  for (const entry of toEntryArray(oneOrMany)) if (entry.live) found.push(entry)
}

/** It ignores the field name, so it may give a false positive. */
function hasPart ({ live, extra }: Entry, part: unknown): boolean {
  return live && extra?.fieldStates.some(fieldState => indexKeyOf(fieldState) === part) === true
}

function childOf<K, L, V> (parent: Map<K, Map<L, V>>, key: K): Map<L, V> {
  let child = parent.get(key)
  if (child === undefined) parent.set(key, child = new Map<L, V>())
  return child
}

/*
 * The live entries of one record in ascending order, each linked to the next. They are kept in
 * chunks, none of which is empty. With a single array, each write to a record of 100,000 entries
 * would move half of them.
 */

/** The number of entries per chunk. A chunk is split when it reaches twice this size. */
const CHUNK = 128

export class EntryList {
  #chunks: Entry[][]
  #length: number

  /** @param entries must be sorted and linked. The list takes ownership of the array */
  constructor (entries: Entry[]) {
    this.#length = entries.length
    this.#chunks = entries.length > 0 && entries.length <= CHUNK
      ? [entries]
      : chunksOf(entries, CHUNK)
  }

  /** Links the entries, and builds a list of them. @param entries must be sorted */
  static linking (entries: Entry[]): EntryList {
    entries.forEach((entry, i) => {
      entry.next = entries[i + 1] ?? null
    })
    return new EntryList(entries)
  }

  get length (): number {
    return this.#length
  }
  get first (): Entry | undefined {
    return this.#chunks[0]?.[0]
  }
  get last (): Entry | undefined {
    return this.#chunks.at(-1)?.at(-1)
  }

  /** Returns a copy, unless all entries are in one chunk. */
  all (): readonly Entry[] {
    const chunks = this.#chunks
    return chunks.length === 1 ? chunks[0] as Entry[] : ([] as Entry[]).concat(...chunks)
  }

  add (entry: Entry): void {
    const i = this.#chunkOf(entry)
    const chunk = this.#chunks[i] ??= []
    const at = countUpTo(entry, chunk.length, place => chunk[place])
    if (at === chunk.length) chunk.push(entry)
    else chunk.splice(at, 0, entry)
    this.#length++
    this.#link(i, at)
    this.#link(i, at + 1)
    if (chunk.length >= CHUNK * 2) this.#chunks.splice(i + 1, 0, chunk.splice(CHUNK))
  }

  delete (entry: Entry): void {
    // Entries that tie in the order may be spread over several chunks.
    for (let i = this.#chunkOf(entry); i >= 0; i--) {
      const chunk = this.#chunks[i] ?? []
      const at = chunk.indexOf(entry)
      if (at === -1) continue
      chunk.splice(at, 1)
      this.#length--
      this.#link(i, at)
      if (chunk.length === 0) this.#chunks.splice(i, 1)
      const areSparse = this.#chunks.length > 1 + this.#length * 8 / CHUNK
      if (areSparse) this.#chunks = chunksOf(this.all(), CHUNK)
      return
    }
    throw new Error('an entry is not where its record should have it')
  }

  /** Links the entry before position `at` of chunk `i` to the entry at that position. */
  #link (i: number, at: number): void {
    const chunks = this.#chunks
    if (i + at === 0) return
    const before = (at > 0 ? chunks[i]?.[at - 1] : chunks[i - 1]?.at(-1)) as Entry
    before.next = chunks[i]?.[at] ?? chunks[i + 1]?.[0] ?? null
  }

  #chunkOf (entry: Entry): number {
    const chunks = this.#chunks
    return chunks.length < 2 ? 0 : countUpTo(entry, chunks.length - 1, i => chunks[i + 1]?.[0])
  }
}

/** Counts, by binary search, the entries of a sorted sequence that are not later than this one. */
function countUpTo (entry: Entry, length: number, at: (i: number) => Entry | undefined): number {
  let [low, high] = [0, length]
  if (length === 0 || at(length - 1)?.isLaterThan(entry) === false) return length
  while (low < high) {
    const middle = (low + high) >>> 1
    if (at(middle)?.isLaterThan(entry) === true) high = middle
    else low = middle + 1
  }
  return low
}

/*
 * An index of the entries that may hold an increment with a given identity. It is a hash table in a
 * typed array, because a hot counter has millions of identities. It stores only a 32-bit hash of
 * each, so the caller must check the entries that it finds.
 */

const MIN_SLOTS = 8

class IdentityIndex {
  /** Pairs of a hash and a one-based index into `#entries`. Collisions use linear probing. */
  #slots = new Int32Array(MIN_SLOTS * 2)
  #entries: Entry[] = []
  #size = 0

  /** The number of identities, including those of dead entries. */
  get size (): number {
    return this.#size
  }

  get bytes (): number {
    return this.#slots.byteLength
  }

  add (hash: number, entry: Entry): void {
    if (this.#size * 8 >= this.#slots.length * 3) this.prune()
    if (this.#entries.at(-1) !== entry) this.#entries.push(entry)
    this.#insert(hash, this.#entries.length)
  }

  find (found: Entry[], hash: number): void {
    const slots = this.#slots
    for (let at = this.#startOf(hash); slots[at + 1] !== 0; at = at + 2 & slots.length - 1) {
      if (slots[at] !== hash) continue
      const entry = this.#entries[slots[at + 1] as number - 1] as Entry
      if (entry.live && found.at(-1) !== entry) found.push(entry)
    }
  }

  /** Forgets dead entries, and leaves at least half of the table free. */
  prune (): void {
    const [slots, entries] = [this.#slots, this.#entries]
    this.#entries = []
    const places = Int32Array.from(entries, entry => entry.live ? this.#entries.push(entry) : 0)
    let live = 0
    for (let at = 1; at < slots.length; at += 2) {
      if (slots[at] !== 0 && (slots[at] = places[slots[at] as number - 1] as number) !== 0) live++
    }
    this.#slots = new Int32Array(2 ** Math.ceil(Math.log2(Math.max(MIN_SLOTS, live * 2))) * 2)
    this.#size = 0
    for (let at = 0; at < slots.length; at += 2) {
      if (slots[at + 1] !== 0) this.#insert(slots[at] as number, slots[at + 1] as number)
    }
  }

  #insert (hash: number, place: number): void {
    const slots = this.#slots
    let at = this.#startOf(hash)
    while (slots[at + 1] !== 0) at = at + 2 & slots.length - 1
    slots[at] = hash
    slots[at + 1] = place
    this.#size++
  }

  /** Uses the high bits of the hash, so that rebuilding the table writes it sequentially. */
  #startOf (hash: number): number {
    return (hash >>> Math.clz32(this.#slots.length) + 2) * 2
  }
}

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
  withFieldStates (
    field: string,
    matchesKind: (kind: Kind) => boolean,
    part?: unknown
  ): Iterable<Entry> {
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
      index.findWithFieldStates(
        met,
        fieldState.field,
        kind => kind === own,
        searchKeyOf(fieldState)
      )
      for (const hash of identityHashesOf(fieldState)) this.#operations?.identities.find(met, hash)
      if (isAggregate(fieldState)) {
        this.#operations?.coverage.find(met, fieldState, entry.copied !== null)
      }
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
  add (entry: Entry, fieldStates: readonly FieldState[] = fieldStatesOf(entry)): void {
    this.#list.add(entry)
    this.#addedEntries++
    this.#countIn(fieldStates)
    this.#isCounted = false
    if (this.#mostBytes !== undefined) {
      this.#mostBytes += entry.hasFieldStates
        ? bytesOfFieldStates(fieldStates)
        : bytesOfEntry(entry)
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
    if (
      gone.length > BULK_DELETE_THRESHOLD && gone.length * BULK_DELETE_THRESHOLD > this.#list.length
    ) this.#deleteMany(new Set(gone))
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
