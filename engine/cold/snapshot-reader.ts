/**
 * Makes excerpts of a stored shard without loading it (SPEC S10, ADR 57). An excerpt is a Shard
 * with the whole state vector and floor, and only some records, each of them whole. A write, a
 * merge or a read that touches no other record does there what it would do in the whole shard.
 *
 *   select   waits for the store: the entries of some records in the indexed blocks
 *   make     at once: merges them with the tail as it is by then
 *
 * Late blocks and deltas have no key pages. Their entries are kept in memory.
 *
 *   invariants   an excerpt is never folded, and is used in the turn in which it was made
 */
import { BlockReads, checkedBlock, type BlockSource } from './block-reads.js'
import { twinOf, type Entry } from '../record/entry.js'
import { NO_FLOOR, type Floor } from '../garbage/floor.js'
import { UNHEARD, admit, entriesOf, type Index } from '../record/record.js'
import { LargeMap } from '../large-map.js'
import { LogError } from '../errors.js'
import type { Shard } from '../shard.js'
import type { StateVector } from '../base/state-vector.js'
import { decodeBlock } from '../blocks/block.js'
import { decodeEntries, decodeUpdate } from '../log/update.js'
import { freshRuns } from './shard-row.js'
import { groupedBy } from '../base/grouped.js'
import { heapOfEntry, heapOfKey } from './heap-bytes.js'
import { limitsOfStored } from '../merge/merging.js'
import { runsOf } from '../log/run.js'
import { weightOfEntry } from '../log/walking.js'
import { piecesOf } from '../base/pieces.js'

/** Their key pages are read side by side. */
const KEYS_AT_ONCE = 8
/** Keys cannot end early as a page of changes does, so they have the looks of several. */
const PAGES_OF_LOOKS = 4

/** By key, the entries that a record has in the indexed blocks. */
export interface Selection {
  readonly records: ReadonlyMap<string, readonly Entry[]>
  /** Of a stretch of the log: how far the records of all its entries are selected. */
  readonly until?: StateVector
}

/** Entries of one incarnation, ascending. */
interface EntryStretch {
  readonly entries: readonly Entry[]
  /** Whether no other entry of the indexed blocks has to be merged with it. */
  readonly isAlone: (entry: Entry) => boolean
}

/** Each call that reads throws DamageError for a block that is missing, damaged or replaced. */
export class SnapshotReader {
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
    const { directory = [], keyPages = 0, checksums = [] } = source.snapshot ?? {}
    for (let index = directory.length + keyPages; index < checksums.length; index++) {
      const { update } = decodeBlock(await checkedBlock(source, index))
      await source.inTurn(() => reader.#keep(decodeEntries(update, source.limits)))
    }
    return reader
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
      this.#keep(entries ?? [])
    }
  }

  #keep (entries: readonly Entry[]): void {
    for (const entry of entries) {
      const log = this.#tailLog.get(entry.incarnation)
      if (log === undefined) this.#tailLog.set(entry.incarnation, [entry])
      else log.push(entry)
      this.bytes += heapOfEntry(entry) + heapOfKey(entry.key)
      admit(this.#tail, entry, UNHEARD)
    }
  }

  /** @returns null where the records are too many or too large for an excerpt */
  async selectKeys (keys: readonly string[]): Promise<Selection | null> {
    const reads = new BlockReads(this.#source)
    const { maxBlockLooksPerPage, maxExcerptItems } = this.#source.limits
    if (keys.length > maxExcerptItems) return null
    for (const some of piecesOf(keys, KEYS_AT_ONCE)) {
      const fit = await Promise.all(some.map(key => reads.want(key)))
      if (fit.includes(false) || reads.looks > PAGES_OF_LOOKS * maxBlockLooksPerPage) return null
    }
    const records = new Map(keys.map(key => [key, []]))
    return await this.#complete(records, reads) ? { records } : null
  }

  /**
   * The first records that have an entry above `since`. Each incarnation has its share of them, and
   * one at least. The selection ends early after limits.maxBlockLooksPerPage.
   * @returns null as selectKeys
   */
  async selectAbove (since: StateVector, most: number): Promise<Selection | null> {
    const reads = new BlockReads(this.#source)
    const records = new Map<string, Entry[]>()
    const until = new Map(this.#ends)
    const lives = [...until].filter(([life, end]) => (since.get(life) ?? 0) < end)
    for (const [place, [life]] of lives.entries()) {
      const [before, share] = [records.size, (place + 1) / lives.length]
      const isFull = (): boolean =>
        records.size > before &&
        (records.size >= most * share ||
          reads.looks >= this.#source.limits.maxBlockLooksPerPage * share)
      walk: for await (const { entries, isAlone } of this.#above(life, since, reads)) {
        for (const entry of entries) {
          if (records.has(entry.key)) continue
          if (isFull()) {
            until.set(life, entry.clock)
            break walk
          }
          records.set(entry.key, isAlone(entry) ? [entry] : [])
          if (!isAlone(entry) && !await reads.want(entry.key)) return null
        }
      }
      // A slow reader has to come to the records that change all the time (engine/changes.ts).
      const latest = this.#tailLog.get(life)?.at(-1)?.key
      if (latest === undefined || records.has(latest)) continue
      records.set(latest, [])
      if (!await reads.want(latest)) return null
    }
    return await this.#complete(records, reads) ? { records, until } : null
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
      yield { entries: entries.filter(isAbove), isAlone: entry => !others.has(entry) }
    }
    const tail = this.#tailLog.get(life) ?? []
    const above = tail.slice(tail.findLastIndex(entry => !isAbove(entry)) + 1)
    yield { entries: above.filter(({ live }) => live), isAlone: () => false }
  }

  /** @returns whether each record is small enough */
  async #complete (records: Map<string, Entry[]>, reads: BlockReads): Promise<boolean> {
    for (const entry of await reads.wanted()) records.get(entry.key)?.push(entry)
    return [...records].every(([key, stored]) =>
      this.#entriesOf(key, stored).reduce((sum, entry) => sum + weightOfEntry(entry), 0) <=
        this.#source.limits.maxExcerptItems
    )
  }

  #entriesOf (key: string, stored: readonly Entry[]): readonly Entry[] {
    const later = this.#tail.get(key)
    return later === undefined ? stored : stored.concat(entriesOf(later))
  }

  /** Makes an excerpt of an empty shard. @throws LogError */
  makeExcerpt (empty: Shard, { records }: Selection, floor: Floor): void {
    const entries = [...records].flatMap(([key, stored]) => this.#entriesOf(key, stored))
    const byLife = groupedBy(entries.map(twinOf), ({ incarnation }) => incarnation)
    const runs = [...this.#ends].flatMap(([life, end]) =>
      runsOf(life, 0, end, byLife.get(life)?.sort((a, b) => a.clock - b.clock) ?? [])
    )
    const result = empty.merge(runs, true)
    if (result.outcome === 'refused') throw new LogError('no excerpt can be made', result.reason)
    empty.restoreFloor(floor)
  }
}
