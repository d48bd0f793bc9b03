/**
 * Makes excerpts of a stored shard without loading it (SPEC S10), for pages of its log or its keys.
 *
 *   select   waits for the store: the entries of some records in the indexed blocks
 *   make     at once: merges them with the tail as it is by then
 *
 * Late blocks and deltas have no key pages. Their entries are kept in memory.
 */
import { BlockReads, type BlockSource } from './block-reads.js'
import type { Entry } from '../record/entry.js'
import { NO_FLOOR, type Floor } from '../garbage/floor.js'
import { UNHEARD, admit, entriesOf, type Index } from '../record/record.js'
import { LargeMap } from '../large-map.js'
import type { Shard } from '../shard.js'
import type { StateVector } from '../base/state-vector.js'
import { eachStored, type Gathered } from './passes.js'
import { decodeEntries, decodeUpdate } from '../log/update.js'
import { freshRuns } from './shard-row.js'
import { heapOfEntry, heapOfKey } from './heap-bytes.js'
import { limitsOfStored } from '../merge/merging.js'
import { fillExcerpt, isSmallRecord, type ExcerptSource, type Selection } from './excerpt.js'

/** Entries of one incarnation, ascending. */
interface EntryStretch {
  readonly entries: readonly Entry[]
  /** Those whose records have further entries in the indexed blocks; null for the tail. */
  readonly others: ReadonlySet<Entry | undefined> | null
}

/** Each call that reads throws DamageError for a block that is missing, damaged or replaced. */
export class SnapshotReader implements ExcerptSource {
  /** About what the tail takes in memory. */
  bytes = 0
  readonly #source: BlockSource
  readonly #ends: Map<number, number>
  readonly #tail: Index
  /** The same entries by incarnation, with those that were superseded. */
  readonly #tailLog = new Map<number, Entry[]>()

  private constructor (source: BlockSource) {
    this.#source = source
    this.#ends = new Map(source.snapshot?.stateVector)
    this.#tail = new LargeMap(source.limits.maxKeysPerTable)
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
   * Takes the next update of the tail. One behind a gap changes nothing, as in a shard.
   * @throws UpdateRefusedError
   */
  append (update: Uint8Array): void {
    const { snapshot, limits } = this.#source
    const seen = { stateVector: this.#ends, floor: snapshot?.floor ?? NO_FLOOR }
    const runs = decodeUpdate(update, limitsOfStored(limits))
    for (const { incarnation, clock, length, entries } of freshRuns(seen, runs) ?? []) {
      this.#ends.set(incarnation, clock + length)
      for (const entry of entries ?? []) this.#keep(entry)
    }
  }

  #keep (entry: Entry): void {
    const log = this.#tailLog.get(entry.incarnation)
    if (log === undefined) this.#tailLog.set(entry.incarnation, [entry])
    else log.push(entry)
    this.bytes += heapOfEntry(entry) + heapOfKey(entry.key)
    admit(this.#tail, entry, UNHEARD)
  }

  /** The entries of late blocks and deltas, those that come meanwhile included. */
  *tailAbove (since: StateVector): Generator<Entry, void> {
    for (const [life, log] of this.#tailLog) {
      const from = since.get(life) ?? 0
      let at = from === 0 ? 0 : log.findLastIndex(({ clock }) => clock < from) + 1
      while (at < log.length) yield log[at++] as Entry
    }
  }

  /** Whether they are of its snapshot. */
  mayUse ({ checksums }: Pick<Gathered, 'checksums'>): boolean {
    const own = this.#source.snapshot?.checksums ?? []
    return own.length === checksums.length && own.every((each, i) => each === checksums[i])
  }

  /** As selectKeys, without a read. */
  selectGathered (keys: readonly string[], gathered: Gathered): Selection | null {
    const records = new Map(keys.map(key => [key, gathered.records.get(key) ?? []]))
    return this.mayUse(gathered) && this.#areSmall(records) ? { records } : null
  }

  /** @returns null where the records are too many or too large for an excerpt */
  async selectKeys (keys: readonly string[]): Promise<Selection | null> {
    const reads = new BlockReads(this.#source)
    if (!await reads.wantAll(keys)) return null
    const records = new Map(keys.map(key => [key, []]))
    return await this.#complete(records, reads) ? { records } : null
  }

  /**
   * The first records that have an entry above `since`. Each incarnation has its share of them, and
   * one at least. The selection ends early after limits.maxBlockLooksPerPage.
   * @param isForPeer whether a record may lack entries that take nothing from these
   * @returns null as selectKeys
   */
  async selectAbove (
    since: StateVector,
    most: number,
    isForPeer = false
  ): Promise<Selection | null> {
    const reads = new BlockReads(this.#source)
    const records = new Map<string, Entry[]>()
    const until = new Map(this.#ends)
    const lives = [...until].filter(([life, end]) => (since.get(life) ?? 0) < end)
    for (const [place, [life]] of lives.entries()) {
      const [before, share] = [records.size, isForPeer ? 1 : (place + 1) / lives.length]
      const isFull = (): boolean =>
        records.size > before &&
        (records.size >= most * share ||
          reads.looks >= this.#source.limits.maxBlockLooksPerPage * share)
      walk: for await (const { entries, others } of this.#above(life, since, reads)) {
        for (const entry of entries) {
          if (!records.has(entry.key) && isFull()) {
            until.set(life, entry.clock)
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
      // A slow reader has to come to the records that change all the time (engine/changes.ts).
      const latest = this.#tailLog.get(life)?.at(-1)?.key
      if (isForPeer || latest === undefined || records.has(latest)) continue
      records.set(latest, [])
      if (!await reads.want(latest)) return null
    }
    return await this.#complete(records, reads) ? { records, until } : null
  }

  /** Whether its key has to be looked up. A peer only needs to know what is left of the entry. */
  #needsRecord (entry: Entry, others: EntryStretch['others'], isForPeer: boolean): boolean {
    const { key, version, hasClaims } = entry
    if (others !== null) {
      return others.has(entry) && (!isForPeer || (hasClaims && this.#tail.get(key) !== undefined))
    }
    return !isForPeer || hasClaims || version <= (this.#source.snapshot?.facts.newestVersion ?? 0)
  }

  async *#above (
    life: number,
    since: StateVector,
    reads: BlockReads
  ): AsyncGenerator<EntryStretch> {
    const { snapshot, limits, inTurn } = this.#source
    const from = since.get(life) ?? 0
    const isAbove = (entry: Entry): boolean => entry.incarnation === life && entry.clock >= from
    const directory = from < (snapshot?.stateVector.get(life) ?? 0) ? snapshot?.directory ?? [] : []
    const first = directory.findLastIndex(({ incarnation, clock }) =>
      incarnation > life || (incarnation === life && clock <= from)
    )
    for (let index = first; (directory[index]?.incarnation ?? 0) >= life; index++) {
      const { update, notAlone } = await reads.block(index)
      const entries = await inTurn(() => decodeEntries(update, limits))
      const others = new Set(notAlone.map(place => entries[place]))
      yield { entries: entries.filter(isAbove), others }
    }
    const tail = this.#tailLog.get(life) ?? []
    const above = tail.slice(tail.findLastIndex(entry => !isAbove(entry)) + 1)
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
    const later = this.#tail.get(key)
    return later === undefined ? stored : stored.concat(entriesOf(later))
  }

  makeExcerpt (empty: Shard, { records }: Selection, floor: Floor): void {
    const entries = [...records].flatMap(([key, stored]) => this.#entriesOf(key, stored))
    fillExcerpt(empty, entries, this.#ends, floor)
  }
}
