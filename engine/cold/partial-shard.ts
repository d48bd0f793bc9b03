/**
 * Cold reads: loads some records of a stored shard as a partial shard.
 *
 * A partial shard is a Shard with the complete state vector and GC horizon, but only some records,
 * each of them whole. A write, merge or read that touches no other record has the same effect there
 * as in the whole shard.
 *
 * A partial shard is never compacted as if it were whole, and is used in the time slice in which it
 * was made.
 */
import { chunksOf, groupedBy } from '../base/collections.js'
import { checksum32 } from '../base/hash.js'
import { OrderedMap } from '../base/ordered-map.js'
import type { StateVector } from '../base/state-vector.js'
import { decodeBlock, entriesInPage, firstLateBlock, isPage, pageOfKey, type Block,
  type Snapshot } from '../blocks/snapshot.js'
import { LargeMap } from '../collections.js'
import { LogError, StoreError } from '../errors.js'
import type { Limits } from '../limits.js'
import { weightOfEntry } from '../log/log.js'
import { decodeEntries, decodeUpdate, runsOf } from '../log/update.js'
import { limitsOfStored } from '../merge.js'
import { cloneEntry, type Entry } from '../record/entry.js'
import { admit, entriesOf, NO_SINKS, type Index } from '../record/record.js'
import type { Shard } from '../shard.js'
import { NO_HORIZON, type Horizon } from '../tombstones/horizon.js'
import { heapOfEntry, heapOfKey } from './heap-size.js'
import { hashOfKey, keyHashesIn } from './key-hashes.js'
import { EMPTY_METADATA, endInMetadata, freshRuns } from './shard-metadata.js'

/** By key, the entries of each record that were read from blocks. */
export interface Selection {
  readonly records: ReadonlyMap<string, readonly Entry[]>
  /** For a range of the log: up to here, the record of every entry is selected. */
  readonly until?: StateVector
  /** For a range of keys: the last key, if more follow. */
  readonly next?: string | null
}

/** Adds the entries of the delta log to those that a selection has from blocks. */
export interface PartialShardSource {
  readonly source: BlockSource
  readonly stateVector: StateVector
  /**
   * Fills an empty shard with the selected records.
   * @throws LogError
   */
  fillPartialShard(empty: Shard, selection: Selection, horizon: Horizon): void
}

function isSmallRecord (entries: readonly Entry[], { maxExcerptItems }: Limits): boolean {
  return entries.reduce((sum, entry) => sum + weightOfEntry(entry), 0) <= maxExcerptItems
}

/** @throws LogError */
function fillPartialShard (
  empty: Shard,
  entries: readonly Entry[],
  stateVector: StateVector,
  horizon: Horizon
): void {
  const byIncarnation = groupedBy(entries.map(cloneEntry), ({ incarnation }) => incarnation)
  const runs = [...stateVector].flatMap(([incarnation, end]) =>
    runsOf(
      incarnation,
      0,
      end,
      byIncarnation.get(incarnation)?.sort((a, b) => a.clock - b.clock) ?? []
    )
  )
  const result = empty.merge(runs, true)
  if (result.outcome === 'refused') {
    throw new LogError('cannot load part of a cold shard', result.reason)
  }
  empty.restoreHorizon(horizon)
}

/*
 * Reading the blocks for one partial shard. Each block is read once, and checked against its
 * checksum.
 */

/** The key pages of this many keys are read in parallel. */
const KEYS_AT_ONCE = 8
/**
 * A lookup of keys cannot end early as a page of changes can, so it may read as many blocks as this
 * many pages.
 */
const KEY_READ_FACTOR = 4

export interface BlockSource {
  /** Null for a shard that was never compacted. */
  readonly snapshot: Snapshot | null
  /** `Store.readBlock` for this shard. */
  readonly read: (index: number) => Promise<Uint8Array | undefined>
  readonly limits: Limits
  /** Runs a chunk of work in a time slice that has budget left. */
  readonly inTurn: <T>(chunk: () => T) => Promise<T>
}

/** The store returned something other than what was written. Nothing changed. */
export class DamageError extends StoreError {
  constructor (message: string) {
    super(message, undefined, { changed: 'no' })
  }
}

/**
 * Up to this stored size, one partial shard may read all blocks of a shard, even half-empty ones.
 */
export function mostBytesForAnyKeys (limits: Limits): number {
  return KEY_READ_FACTOR * limits.maxBlockReadsPerPage * limits.maxColdBlockBytes / 2
}

/** @throws DamageError, StoreError */
async function checkedBlock (
  { snapshot, read }: BlockSource,
  index: number
): Promise<Uint8Array> {
  const bytes = await read(index)
  if (bytes !== undefined && checksum32(bytes) === snapshot?.checksums[index]) return bytes
  throw new DamageError(
    `block ${index} does not match its snapshot: it is damaged, or the shard was compacted ` +
      'meanwhile'
  )
}

/** A binary search, because a shard may have tens of thousands of blocks. */
function blockOfEntry (directory: Snapshot['directory'], entry: number): number {
  let [low, high] = [0, directory.length]
  while (low < high) {
    const middle = low + high >>> 1
    if ((directory[middle]?.entriesBefore ?? 0) <= entry) low = middle + 1
    else high = middle
  }
  return low - 1
}

class BlockReads {
  readonly #source: BlockSource
  readonly #read = new Map<number, Promise<Uint8Array>>()
  readonly #keys = new Set<string>()
  /**
   * By block, the positions of the entries that may have one of the keys. Null means that all are
   * searched.
   */
  readonly #places = new Map<number, Set<number> | null>()

  constructor (source: BlockSource) {
    this.#source = source
  }

  /** How many blocks and key pages it has requested. */
  get looks (): number {
    return this.#read.size
  }

  async block (index: number): Promise<Block> {
    return decodeBlock(await this.#once(index))
  }

  wants (key: string): boolean {
    return this.#keys.has(key)
  }

  /**
   * Locates a record, and starts reading its blocks.
   * @returns false if it has too many entries or blocks
   */
  async want (key: string): Promise<boolean> {
    const { snapshot, limits } = this.#source
    this.#keys.add(key)
    if (snapshot === null) return true
    const { directory, keyPages } = snapshot
    if (keyPages === 0) {
      this.search(0)
      return true
    }
    const page = await this.#once(directory.length + pageOfKey(key, keyPages))
    const entries = await this.#source.inTurn(() => entriesInPage(page, key))
    if (entries.length > limits.maxExcerptItems) return false
    const mostReads = this.looks + limits.maxBlockReadsPerPage
    for (const entry of entries) {
      const index = blockOfEntry(directory, entry)
      const places = this.#places.get(index) ?? new Set()
      this.#places.set(index, places.add(entry - (directory[index]?.entriesBefore ?? 0)))
      this.#once(index).catch(() => {}) // The error surfaces again when the block is needed.
      if (this.looks > mostReads) return false
    }
    return true
  }

  /** @returns false if the records are too many or too large for a partial shard */
  async wantAll (keys: readonly string[]): Promise<boolean> {
    const { maxBlockReadsPerPage, maxExcerptItems } = this.#source.limits
    if (keys.length > maxExcerptItems) return false
    for (const some of chunksOf(keys, KEYS_AT_ONCE)) {
      const fit = await Promise.all(some.map(key => this.want(key)))
      if (fit.includes(false) || this.looks > KEY_READ_FACTOR * maxBlockReadsPerPage) return false
    }
    return true
  }

  /** Adds a block that no key page covers to those that are searched for the wanted records. */
  search (index: number): void {
    this.#places.set(index, null)
  }

  /** The entries that the wanted records have in the indexed blocks, and in searched ones. */
  async wanted (): Promise<Entry[]> {
    const { limits, inTurn } = this.#source
    const found: Entry[] = []
    for (const [index, places] of this.#places) {
      const { update } = await this.block(index)
      const wants = (place: number, key: () => string): boolean =>
        places?.has(place) ?? this.#keys.has(key())
      for (const entry of await inTurn(() => decodeEntries(update, limits, wants))) {
        if (this.#keys.has(entry.key)) found.push(entry)
      }
    }
    return found
  }

  #once (index: number): Promise<Uint8Array> {
    const bytes = this.#read.get(index) ?? checkedBlock(this.#source, index)
    this.#read.set(index, bytes)
    return bytes
  }
}

/*
 * Scans over all blocks of a stored shard, with only a few in memory at a time. They find records
 * whose keys are not known in advance: those that are due, or that are next in key order.
 *
 * Each scan throws DamageError for a block that is missing, damaged or replaced.
 */

/** Blocks that are read ahead, because on a busy node each wait costs a turn of the event loop. */
const BLOCKS_AHEAD = 4

/** Whole records, as read from the indexed blocks of one snapshot. */
export interface ScannedRecords {
  /** Identifies that snapshot. */
  readonly checksums: readonly number[]
  readonly records: { get(key: string): readonly Entry[] | undefined }
}

/** @param part 'all' also verifies the key and tombstone pages */
export async function* blocksOf (
  source: BlockSource,
  part: 'indexed' | 'late' | 'all'
): AsyncGenerator<Block, void> {
  const { snapshot } = source
  if (snapshot === null) return
  const { directory, checksums } = snapshot
  const from = part === 'late' ? firstLateBlock(snapshot) : 0
  const to = part === 'indexed' ? directory.length : checksums.length
  const reads: Array<Promise<Uint8Array>> = []
  for (let index = from; index < to; index++) {
    while (reads.length <= BLOCKS_AHEAD && index + reads.length < to) {
      const read = checkedBlock(source, index + reads.length)
      read.catch(() => {}) // It is awaited below.
      reads.push(read)
    }
    const block = await reads.shift() as Uint8Array
    if (!isPage(snapshot, index)) yield decodeBlock(block)
  }
}

/** Goes through the entries of these blocks, superseded ones included. */
export async function eachStored (
  source: BlockSource,
  part: 'indexed' | 'late',
  visit: (entry: Entry) => void
): Promise<void> {
  for await (const { update } of blocksOf(source, part)) {
    await source.inTurn(() => decodeEntries(update, source.limits).forEach(visit))
  }
}

export async function scanForKeys (
  source: BlockSource,
  keys: Pick<ReadonlySet<string>, 'has'>
): Promise<ScannedRecords> {
  const found = new OrderedMap<Entry[]>()
  await eachStored(source, 'indexed', entry => {
    if (keys.has(entry.key)) addTo(found, entry.key).push(entry)
  })
  return { checksums: source.snapshot?.checksums ?? [], records: found }
}

function addTo (records: OrderedMap<Entry[]>, key: string): Entry[] {
  let entries = records.get(key)
  if (entries === undefined) records.set(key, entries = [])
  return entries
}

/** The records with the first keys above `after`: as many as fit, and at least one. */
export class KeyRange {
  readonly records = new OrderedMap<Entry[]>()
  /** The last key, if more follow. */
  last: string | null = null
  #capacity: number

  constructor (readonly after: string | null, mostBytes: number) {
    this.#capacity = mostBytes
  }

  includes (key: string): boolean {
    return (this.last === null || key <= this.last) && (this.after === null || key > this.after)
  }

  /** @param entry an entry of the indexed blocks. Omit it for a key from the delta log */
  offer (key: string, entry?: Entry): void {
    if (!this.includes(key)) return
    const entries = addTo(this.records, key)
    if (entry === undefined) return
    this.#capacity -= heapOfEntry(entry) + (entries.push(entry) === 1 ? heapOfKey(key) : 0)
    while (this.#capacity < 0 && this.records.size > 1) this.#dropLast()
  }

  #dropLast (): void {
    const key = this.records.lastKey as string
    const entries = this.records.get(key) ?? []
    for (const entry of entries) this.#capacity += heapOfEntry(entry)
    if (entries.length > 0) this.#capacity += heapOfKey(key)
    this.records.delete(key)
    this.last = this.records.lastKey as string
  }
}

/*
 * Point reads, which find single records without holding the delta log in memory (SPEC S10). That
 * log can be half as large as the shard, so the logs of all cold shards would not fit.
 *
 *   KeyReader    lasts as long as the snapshot. It knows in which blocks a key may be
 *   KeyRecords   lasts for one read. It adds the entries of the deltas to those of the blocks
 */

/** Each call that reads throws DamageError for a block that is missing, damaged or replaced. */
export class KeyReader {
  /** @param lateKeys for each late block, which no key page covers, the hashes of its keys */
  private constructor (readonly source: BlockSource, private readonly lateKeys: Int32Array[]) {}

  static async open (source: BlockSource): Promise<KeyReader> {
    const lateKeys: Int32Array[] = []
    for await (const { update } of blocksOf(source, 'late')) {
      lateKeys.push(Int32Array.from(await source.inTurn(() => keyHashesIn(update, source.limits))))
    }
    return new KeyReader(source, lateKeys)
  }

  /** Its memory use, excluding the snapshot. */
  get bytes (): number {
    return this.lateKeys.reduce((sum, { byteLength }) => sum + byteLength, 0)
  }

  /**
   * The entries of these records in all blocks.
   * @returns null if they would take too many reads
   */
  async entriesOf (keys: readonly string[]): Promise<Entry[] | null> {
    const reads = new BlockReads(this.source)
    if (!await reads.wantAll(keys)) return null
    const { snapshot } = this.source
    const firstLate = snapshot === null ? 0 : firstLateBlock(snapshot)
    const hashes = this.lateKeys.length === 0 ? [] : keys.map(hashOfKey)
    for (const [i, late] of this.lateKeys.entries()) {
      if (hashes.some(hash => late.includes(hash))) reads.search(firstLate + i)
    }
    return await reads.wanted()
  }
}

export class KeyRecords implements PartialShardSource {
  /** By key, and then by dot, because a delta may be given twice. */
  readonly #logged: ReadonlyMap<string, Map<string, Entry>>

  /** @param vectorNow gives the state vector of the whole shard */
  constructor (
    readonly source: BlockSource,
    keys: readonly string[],
    private readonly vectorNow: () => StateVector
  ) {
    this.#logged = new Map(keys.map(key => [key, new Map()]))
  }

  get stateVector (): StateVector {
    return this.vectorNow()
  }

  /** Adds a delta of the log. Deltas without any of the keys may be skipped. */
  append (update: Uint8Array): void {
    const { snapshot, limits } = this.source
    const isWanted = (_: number, key: () => string): boolean => this.#logged.has(key())
    for (const entry of decodeEntries(update, limitsOfStored(limits), isWanted)) {
      const { key, incarnation, clock } = entry
      if (clock < endInMetadata(snapshot ?? EMPTY_METADATA, incarnation)) continue
      this.#logged.get(key)?.getOrInsert(`${incarnation} ${clock}`, entry)
    }
  }

  /**
   * @param stored the result of `KeyReader.entriesOf`
   * @returns null if a record is too large
   */
  select (stored: readonly Entry[]): Selection | null {
    const records = new Map(Array.from(this.#logged.keys(), key => [key, [] as Entry[]]))
    for (const entry of stored) records.get(entry.key)?.push(entry)
    const isSmall = ([key, entries]: [string, Entry[]]): boolean =>
      isSmallRecord(this.#entriesOf(key, entries), this.source.limits)
    return records.entries().every(isSmall) ? { records } : null
  }

  #entriesOf (key: string, stored: readonly Entry[]): Entry[] {
    return [...stored, ...this.#logged.get(key)?.values() ?? []]
  }

  fillPartialShard (empty: Shard, { records }: Selection, horizon: Horizon): void {
    const entries = [...records].flatMap(([key, stored]) => this.#entriesOf(key, stored))
    fillPartialShard(empty, entries, this.stateVector, horizon)
  }
}

/*
 * Range reads, which make partial shards for pages of the log or of the keys (SPEC S10). They have
 * two phases:
 *
 *   select   asynchronous: reads the entries of some records from the indexed blocks
 *   make     synchronous: merges them with the delta log as it is by then
 *
 * Late blocks and deltas have no key pages, so their entries are kept in memory.
 */

/** Entries of one incarnation, ascending. */
interface EntryRange {
  readonly entries: readonly Entry[]
  /**
   * The entries whose records have further entries in the indexed blocks. Null for the delta log.
   */
  readonly others: ReadonlySet<Entry | undefined> | null
}

/** Each call that reads throws DamageError for a block that is missing, damaged or replaced. */
export class SnapshotReader implements PartialShardSource {
  /** The approximate memory use of the delta log. */
  bytes = 0
  readonly #source: BlockSource
  readonly #ends: Map<number, number>
  readonly #deltaLog: Index
  /** The same entries by incarnation, with those that were superseded. */
  readonly #deltasByIncarnation = new Map<number, Entry[]>()

  private constructor (source: BlockSource) {
    this.#source = source
    this.#ends = new Map(source.snapshot?.stateVector)
    this.#deltaLog = new LargeMap(source.limits.maxKeysPerTable)
  }

  /** Reads the late blocks. */
  static async open (source: BlockSource): Promise<SnapshotReader> {
    const reader = new SnapshotReader(source)
    await eachStored(source, 'late', entry => reader.#keep(entry))
    return reader
  }

  get source (): BlockSource {
    return this.#source
  }

  get stateVector (): StateVector {
    return this.#ends
  }

  /**
   * Adds the next update of the delta log. As in a shard, an update after a gap changes nothing.
   * @throws UpdateRefusedError
   */
  append (update: Uint8Array): void {
    const { snapshot, limits } = this.#source
    const seen = { stateVector: this.#ends, horizon: snapshot?.horizon ?? NO_HORIZON }
    const runs = decodeUpdate(update, limitsOfStored(limits))
    for (const { incarnation, clock, length, entries } of freshRuns(seen, runs) ?? []) {
      this.#ends.set(incarnation, clock + length)
      for (const entry of entries ?? []) this.#keep(entry)
    }
  }

  #keep (entry: Entry): void {
    const log = this.#deltasByIncarnation.get(entry.incarnation)
    if (log === undefined) this.#deltasByIncarnation.set(entry.incarnation, [entry])
    else log.push(entry)
    this.bytes += heapOfEntry(entry) + heapOfKey(entry.key)
    admit(this.#deltaLog, entry, NO_SINKS)
  }

  /** The entries of late blocks and deltas, those that come meanwhile included. */
  *deltaLogAbove (since: StateVector): Generator<Entry, void> {
    for (const [incarnation, log] of this.#deltasByIncarnation) {
      const from = since.get(incarnation) ?? 0
      let at = from === 0 ? 0 : log.findLastIndex(({ clock }) => clock < from) + 1
      while (at < log.length) yield log[at++] as Entry
    }
  }

  /** Whether these records were read from this reader's snapshot. */
  mayUse ({ checksums }: Pick<ScannedRecords, 'checksums'>): boolean {
    const own = this.#source.snapshot?.checksums ?? []
    return own.length === checksums.length && own.every((each, i) => each === checksums[i])
  }

  /** Like `selectKeys`, from records that were already read. */
  selectScanned (keys: readonly string[], gathered: ScannedRecords): Selection | null {
    const records = new Map(keys.map(key => [key, gathered.records.get(key) ?? []]))
    return this.mayUse(gathered) && this.#areSmall(records) ? { records } : null
  }

  /** @returns null if the records are too many or too large for a partial shard */
  async selectKeys (keys: readonly string[]): Promise<Selection | null> {
    const reads = new BlockReads(this.#source)
    if (!await reads.wantAll(keys)) return null
    const records = new Map(keys.map(key => [key, []]))
    return await this.#complete(records, reads) ? { records } : null
  }

  /**
   * Selects the first records that have an entry above `since`. Each incarnation gets its share of
   * them, and at least one. The selection ends early after limits.maxBlockReadsPerPage reads.
   * @param isForPeer if true, a record may lack entries that supersede nothing of the selected ones
   * @returns null if the records are too many or too large for a partial shard
   */
  async selectAbove (
    since: StateVector,
    most: number,
    isForPeer = false
  ): Promise<Selection | null> {
    const reads = new BlockReads(this.#source)
    const records = new Map<string, Entry[]>()
    const until = new Map(this.#ends)
    const incarnations = [...until].filter(([incarnation, end]) =>
      (since.get(incarnation) ?? 0) < end
    )
    for (const [place, [incarnation]] of incarnations.entries()) {
      const [before, share] = [records.size, isForPeer ? 1 : (place + 1) / incarnations.length]
      const isFull = (): boolean =>
        records.size > before &&
        (records.size >= most * share ||
          reads.looks >= this.#source.limits.maxBlockReadsPerPage * share)
      walk: for await (const { entries, others } of this.#above(incarnation, since, reads)) {
        for (const entry of entries) {
          if (!records.has(entry.key) && isFull()) {
            until.set(incarnation, entry.clock)
            break walk
          }
          const stored = records.get(entry.key) ?? []
          records.set(entry.key, stored)
          if (reads.wants(entry.key)) continue
          if (this.#needsRecord(entry, others, isForPeer)) {
            stored.length = 0
            if (!await reads.want(entry.key)) return null
          } else if (others !== null) stored.push(entry)
        }
      }
      // Include the latest record, so that a slow reader reaches records that change constantly
      // (engine/changes.ts).
      const latest = this.#deltasByIncarnation.get(incarnation)?.at(-1)?.key
      if (isForPeer || latest === undefined || records.has(latest)) continue
      records.set(latest, [])
      if (!await reads.want(latest)) return null
    }
    return await this.#complete(records, reads) ? { records, until } : null
  }

  /**
   * Whether the entry's whole record has to be read. A peer only needs to know what is left of the
   * entry itself.
   */
  #needsRecord (entry: Entry, others: EntryRange['others'], isForPeer: boolean): boolean {
    const { key, version, hasFieldStates } = entry
    if (others !== null) {
      return others.has(entry) &&
        (!isForPeer || (hasFieldStates && this.#deltaLog.get(key) !== undefined))
    }
    return !isForPeer || hasFieldStates ||
      version <= (this.#source.snapshot?.facts.newestVersion ?? 0)
  }

  async *#above (
    writer: number,
    since: StateVector,
    reads: BlockReads
  ): AsyncGenerator<EntryRange> {
    const { snapshot, limits, inTurn } = this.#source
    const from = since.get(writer) ?? 0
    const isAbove = (entry: Entry): boolean => entry.incarnation === writer && entry.clock >= from
    const directory = from < (snapshot?.stateVector.get(writer) ?? 0)
      ? snapshot?.directory ?? []
      : []
    const first = directory.findLastIndex(({ incarnation, clock }) =>
      incarnation > writer || (incarnation === writer && clock <= from)
    )
    for (let index = first; (directory[index]?.incarnation ?? 0) >= writer; index++) {
      const { update, notAlone } = await reads.block(index)
      const entries = await inTurn(() => decodeEntries(update, limits))
      const others = new Set(notAlone.map(place => entries[place]))
      yield { entries: entries.filter(isAbove), others }
    }
    const deltaLog = this.#deltasByIncarnation.get(writer) ?? []
    const above = deltaLog.slice(deltaLog.findLastIndex(entry => !isAbove(entry)) + 1)
    yield { entries: above.filter(({ live }) => live), others: null }
  }

  /** @returns whether each record is small enough */
  async #complete (records: Map<string, Entry[]>, reads: BlockReads): Promise<boolean> {
    for (const entry of await reads.wanted()) records.get(entry.key)?.push(entry)
    return this.#areSmall(records)
  }

  #areSmall (records: Selection['records']): boolean {
    return [...records].every(([key, stored]) =>
      isSmallRecord(this.#entriesOf(key, stored), this.#source.limits)
    )
  }

  #entriesOf (key: string, stored: readonly Entry[]): readonly Entry[] {
    const later = this.#deltaLog.get(key)
    return later === undefined ? stored : stored.concat(entriesOf(later))
  }

  fillPartialShard (empty: Shard, { records }: Selection, horizon: Horizon): void {
    const entries = [...records].flatMap(([key, stored]) => this.#entriesOf(key, stored))
    fillPartialShard(empty, entries, this.#ends, horizon)
  }
}
