/**
 * Point reads, which find single records without holding the delta log in memory (SPEC S10). That
 * log can be half as large as the shard, so the logs of all cold shards would not fit.
 *
 *   KeyReader    lasts as long as the snapshot. It knows in which blocks a key may be
 *   KeyRecords   lasts for one read. It adds the entries of the deltas to those of the blocks
 */
import { hashOfKey, keyHashesIn } from './key-hashes.js'
import type { StateVector } from '../base/state-vector.js'
import { firstLateBlock } from '../blocks/snapshot.js'
import type { Horizon } from '../garbage/floor.js'
import { decodeEntries } from '../log/update.js'
import { limitsOfStored } from '../merge/merging.js'
import type { Entry } from '../record/entry.js'
import type { Shard } from '../shard.js'
import { BlockReads, type BlockSource } from './block-reads.js'
import { blocksOf } from './passes.js'
import { endInMetadata, EMPTY_METADATA } from './shard-row.js'
import { fillPartialShard, isSmallRecord, type PartialShardSource, type Selection } from './excerpt.js'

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

  makeExcerpt (empty: Shard, { records }: Selection, horizon: Horizon): void {
    const entries = [...records].flatMap(([key, stored]) => this.#entriesOf(key, stored))
    fillPartialShard(empty, entries, this.stateVector, horizon)
  }
}
