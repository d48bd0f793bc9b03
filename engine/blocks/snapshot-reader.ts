/**
 * Reads records and changes of a stored shard without loading it (SPEC S10). No node does so yet:
 * every shard is in memory.
 *
 *   a record   a key page, then the blocks that it names; of each only the entries of the key
 *   changes    the blocks above the cursor; for an entry that is not alone, its record as above
 *
 * Late blocks and deltas have no key pages. Their live entries are kept in memory, and are merged
 * with the entries from the blocks by the rules of every shard (record.ts).
 */
import { covers, type StateVector } from '../base/state-vector.js'
import type { Fields } from '../base/values.js'
import { changeOf, type ChangedRecord } from '../changes.js'
import { shownVersion } from '../garbage/floor.js'
import { endBelow } from '../garbage/floor.js'
import { partsOfDelta, isDelta } from '../log/premise.js'
import { entriesIn, runFrom } from '../log/run.js'
import { decodeEntries, decodeUpdate } from '../log/update.js'
import { twinOf, type Entry } from '../record/entry.js'
import { fieldsOf, versionOf } from '../record/reading.js'
import { admit, entriesOf, UNHEARD, type Index } from '../record/record.js'
import { BlockReads, type BlockSource } from './block-reads.js'

export interface StoredChanges {
  readonly changes: readonly ChangedRecord[]
  /** Where the next page begins. */
  readonly seen: StateVector
  readonly more: boolean
}

/** Entries of one incarnation, ascending. */
interface EntryStretch {
  readonly entries: readonly Entry[]
  /** Whether no other entry of the indexed blocks has to be merged with it. */
  readonly isAlone: (entry: Entry) => boolean
}

/** Each call that reads throws StoreError for a block that is missing, damaged or replaced. */
export class SnapshotReader {
  readonly #source: BlockSource
  readonly #ends: Map<number, number>
  readonly #tail: Index = new Map()
  /** The same entries by incarnation, with those that were superseded. */
  readonly #tailLog = new Map<number, Entry[]>()

  private constructor (source: BlockSource) {
    this.#source = source
    this.#ends = new Map(source.snapshot.stateVector)
  }

  /** Reads the late blocks. */
  static async open (source: BlockSource): Promise<SnapshotReader> {
    const reader = new SnapshotReader(source)
    const { directory, keyPages, checksums } = source.snapshot
    for (let index = directory.length + keyPages; index < checksums.length; index++) {
      const { update } = await new BlockReads(source).block(index)
      reader.#keep(decodeEntries(update, source.limits))
    }
    return reader
  }

  /**
   * Takes the next delta that is stored behind the snapshot. One behind a gap changes nothing, as
   * in a shard. @throws UpdateRefusedError
   */
  append (delta: Uint8Array): void {
    if (!isDelta(delta)) return
    const { snapshot: { floor }, limits } = this.#source
    const endOf = (life: number): number => this.#ends.get(life) ?? endBelow(floor, life)
    const { premise, update } = partsOfDelta(delta, limits)
    if (update === null || [...premise].some(([life, end]) => end > endOf(life))) return
    const runs = decodeUpdate(update, limits)
    const firsts = runs.filter(({ incarnation }, i) => runs[i - 1]?.incarnation !== incarnation)
    if (firsts.some(({ incarnation, clock }) => clock > endOf(incarnation))) return
    for (const run of runs) {
      const { incarnation, clock, length } = run
      const part = runFrom(run, endOf(incarnation))
      if (part === null) continue
      this.#ends.set(incarnation, clock + length)
      this.#keep(entriesIn([part]))
    }
  }

  #keep (entries: readonly Entry[]): void {
    for (const entry of entries) {
      const log = this.#tailLog.get(entry.incarnation)
      if (log === undefined) this.#tailLog.set(entry.incarnation, [entry])
      else log.push(entry)
      admit(this.#tail, entry, UNHEARD)
    }
  }

  /** As Shard.get, but not frozen. @param now the version-time by which fields expire */
  async get (key: string, now: number): Promise<Fields | undefined> {
    const head = this.#record(key, await new BlockReads(this.#source).entriesOf(key))
    return head === undefined ? undefined : fieldsOf(head, now)
  }

  /**
   * The records that have a live entry above `since`, each whole. A record of several entries may
   * come again on a later page. The page ends early after limits.maxBlockLooksPerPage.
   * @param since of a cursor that pageWithoutLog does not answer: one below the floor would miss
   *   deletes here
   * @param limit most records to return, at least 1
   */
  async changes (since: StateVector, limit: number, now: number): Promise<StoredChanges> {
    const { snapshot: { floor }, limits } = this.#source
    const reads = new BlockReads(this.#source)
    const shard = {
      now,
      versionOf: (head: Entry) => Math.max(versionOf(head), shownVersion(floor, head.key))
    }
    const seen = new Map(since)
    const found = new Map<string, ChangedRecord>()
    const isFull = (): boolean => found.size >= limit || reads.looks >= limits.maxBlockLooksPerPage
    const left = (): number => limit - found.size
    const page = () => ({ changes: [...found.values()], seen, more: !covers(seen, this.#ends) })
    for (const [incarnation, end] of this.#ends) {
      const from = since.get(incarnation) ?? 0
      if (from >= end) continue
      for await (const { entries, isAlone } of this.#above(incarnation, from, reads, left)) {
        for (const entry of entries) {
          const { key, clock } = entry
          seen.set(incarnation, clock + 1)
          if (found.has(key)) continue
          const head = this.#record(key, isAlone(entry) ? [entry] : await reads.entriesOf(key))
          if (entriesOf(head).some(its => its.clock === clock && its.incarnation === incarnation)) {
            found.set(key, changeOf(shard, head as Entry, since))
          }
          if (isFull()) return page()
        }
      }
      seen.set(incarnation, end)
      if (isFull()) break
    }
    return page()
  }

  /** @param left how many more records the page takes */
  async *#above (
    of: number,
    from: number,
    reads: BlockReads,
    left: () => number
  ): AsyncGenerator<EntryStretch> {
    const { snapshot: { directory }, limits } = this.#source
    const isAbove = (entry: Entry): boolean => entry.incarnation === of && entry.clock >= from
    const first = directory.findLastIndex(({ incarnation, clock }) =>
      incarnation > of || (incarnation === of && clock <= from)
    )
    const mayHave = (index: number): boolean => (directory[index]?.incarnation ?? 0) >= of
    const before = (index: number): number => directory[index]?.entriesBefore ?? 0
    for (let index = first; mayHave(index); index++) {
      const reading = reads.block(index)
      if (mayHave(index + 1) && left() > before(index + 1) - before(index)) reads.ahead(index + 1)
      const { update, notAlone } = await reading
      const entries = decodeEntries(update, limits)
      const others = new Set(notAlone.map(place => entries[place]))
      yield { entries: entries.filter(isAbove), isAlone: entry => !others.has(entry) }
    }
    const tail = this.#tailLog.get(of) ?? []
    yield { entries: tail.filter(entry => entry.live && isAbove(entry)), isAlone: () => false }
  }

  /** @param stored the entries of the key in the indexed blocks; they are changed */
  #record (key: string, stored: readonly Entry[]): Entry | undefined {
    const later = this.#tail.get(key)
    if (later === undefined && stored.length <= 1) return stored[0]
    const index: Index = new Map()
    for (const entry of [...stored, ...entriesOf(later).map(twinOf)]) admit(index, entry, UNHEARD)
    return index.get(key)
  }
}
