/**
 * Range reads, which make partial shards for pages of the log or of the keys (SPEC S10). They have
 * two phases:
 *
 *   select   asynchronous: reads the entries of some records from the indexed blocks
 *   make     synchronous: merges them with the delta log as it is by then
 *
 * Late blocks and deltas have no key pages, so their entries are kept in memory.
 */
import { BlockReads, type BlockSource } from './block-reads.js'
import type { Entry } from '../record/entry.js'
import { NO_HORIZON, type Horizon } from '../garbage/floor.js'
import { NO_SINKS, admit, entriesOf, type Index } from '../record/record.js'
import { LargeMap } from '../large-map.js'
import type { Shard } from '../shard.js'
import type { StateVector } from '../base/state-vector.js'
import { eachStored, type ScannedRecords } from './passes.js'
import { decodeEntries, decodeUpdate } from '../log/update.js'
import { freshRuns } from './shard-row.js'
import { heapOfEntry, heapOfKey } from './heap-bytes.js'
import { limitsOfStored } from '../merge/merging.js'
import { fillPartialShard, isSmallRecord, type PartialShardSource, type Selection } from './excerpt.js'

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
   * them, and at least one. The selection ends early after limits.maxBlockLooksPerPage reads.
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
    const incarnations = [...until].filter(([incarnation, end]) => (since.get(incarnation) ?? 0) < end)
    for (const [place, [incarnation]] of incarnations.entries()) {
      const [before, share] = [records.size, isForPeer ? 1 : (place + 1) / incarnations.length]
      const isFull = (): boolean =>
        records.size > before &&
        (records.size >= most * share ||
          reads.looks >= this.#source.limits.maxBlockLooksPerPage * share)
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
      return others.has(entry) && (!isForPeer || (hasFieldStates && this.#deltaLog.get(key) !== undefined))
    }
    return !isForPeer || hasFieldStates || version <= (this.#source.snapshot?.facts.newestVersion ?? 0)
  }

  async *#above (
    writer: number,
    since: StateVector,
    reads: BlockReads
  ): AsyncGenerator<EntryRange> {
    const { snapshot, limits, inTurn } = this.#source
    const from = since.get(writer) ?? 0
    const isAbove = (entry: Entry): boolean => entry.incarnation === writer && entry.clock >= from
    const directory = from < (snapshot?.stateVector.get(writer) ?? 0) ? snapshot?.directory ?? [] : []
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

  makeExcerpt (empty: Shard, { records }: Selection, horizon: Horizon): void {
    const entries = [...records].flatMap(([key, stored]) => this.#entriesOf(key, stored))
    fillPartialShard(empty, entries, this.#ends, horizon)
  }
}
