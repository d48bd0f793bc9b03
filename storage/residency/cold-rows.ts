/**
 * The metadata (ColdMetadata) of the spilled shards (SPEC S15). As objects it takes a kilobyte per
 * shard, so it is kept encoded in one string, without the compacted tombstones. A GC horizon with
 * many incarnations stays an object, because decoding it for each put would be too slow.
 */
import { ByteReader } from '../../engine/bytes/byte-reader.js'
import { ByteWriter } from '../../engine/bytes/byte-writer.js'
import type { ColdShard, KnownByShard, Residency } from './residency.js'
import { NO_HORIZON, horizonBoundsOf, type HorizonBounds } from '../../engine/garbage/floor.js'
import type { Limits } from '../../engine/limits.js'
import { readShardMetadata, writeShardMetadata } from '../../engine/blocks/snapshot.js'
import { digest64 } from '../../engine/base/hash.js'
import { digestOf, type StateVector } from '../../engine/base/state-vector.js'
import { heapOfHorizon } from '../../engine/cold/heap-bytes.js'
import { knownInMetadata, type ColdMetadata } from '../../engine/cold/shard-row.js'

/** A GC horizon with at most this many incarnations is encoded in the string. */
const SMALL_HORIZON_ITEMS = 8
/** Memory per shard for the string, its map entry, and the persister's size of its delta log. */
const OVERHEAD_BYTES = 160

export class ColdShardMetadata {
  /** Totals over all spilled shards. `inexact` counts the shards whose counts are upper bounds. */
  readonly sum = { records: 0, liveEntries: 0, inexact: 0, bytes: 0 }
  /** `sum.records`, by placement group. */
  readonly recordsByGroup = new Map<number, number>()
  readonly #limits: Limits
  readonly #texts = new Map<number, string>()
  readonly #horizons = new Map<number, HorizonBounds>()
  /** The next expiry of each shard that has one. The expiry sweep reads it every second. */
  readonly #expiries = new Map<number, number>()
  #last: { readonly shard: number, readonly row: ColdMetadata } | undefined

  constructor (limits: Limits, private readonly groupOf: (shard: number) => number) {
    this.#limits = limits
  }

  get size (): number {
    return this.#texts.size
  }

  has (shard: number): boolean {
    return this.#texts.size > 0 && this.#texts.has(shard)
  }

  /** @throws TypeError if the shard is not spilled */
  get (shard: number): ColdMetadata {
    if (this.#last?.shard === shard) return this.#last.row
    this.#last = {
      shard,
      row: this.#decode(this.#texts.get(shard) as string, this.#horizons.get(shard))
    }
    return this.#last.row
  }

  #decode (text: string, horizon: HorizonBounds | undefined): ColdMetadata {
    const row = readShardMetadata(new ByteReader(Buffer.from(text, 'latin1')), this.#limits)
    return horizon === undefined ? row : { ...row, horizon }
  }

  /** Same as Shard.digest. Without a GC horizon, it hashes the state vector without decoding it. */
  digest (shard: number): string {
    const reader = new ByteReader(Buffer.from(this.#texts.get(shard) as string, 'latin1'))
    const vector = reader.bytes()
    return reader.count() === 0 && !this.#horizons.has(shard)
      ? digest64(vector)
      : digestOf(knownInMetadata(this.get(shard)))
  }

  /** A copy of what each shard has seen so far. The vectors are decoded on demand. */
  known (): KnownByShard {
    const [texts, horizons] = [new Map(this.#texts), new Map(this.#horizons)]
    const vectorOf = (shard: number): StateVector =>
      knownInMetadata(this.#decode(texts.get(shard) as string, horizons.get(shard)))
    const known: KnownByShard = new Map()
    for (const shard of texts.keys()) known.set(shard, vectorOf)
    return known
  }

  /**
   * @param text the encoded metadata, if the caller has it. It is not used if there is a GC
   *   horizon, because it then includes the compacted tombstones
   */
  set (shard: number, row: ColdMetadata, text?: string): void {
    if (this.has(shard)) this.#forget(shard)
    const { horizon, facts: { nextExpiry } } = row
    this.#texts.set(shard, text !== undefined && horizon === NO_HORIZON ? text : textOf(row))
    if (!isSmall(horizon)) this.#horizons.set(shard, horizonBoundsOf(horizon))
    if (nextExpiry < Infinity) this.#expiries.set(shard, nextExpiry)
    this.#last = { shard, row }
    this.#count(shard, 1)
  }

  delete (shard: number): boolean {
    if (this.has(shard)) this.#forget(shard)
    return this.#texts.delete(shard)
  }

  #forget (shard: number): void {
    this.#count(shard, -1)
    this.#horizons.delete(shard)
    this.#expiries.delete(shard)
    this.#last = undefined
  }

  #count (shard: number, sign: 1 | -1): void {
    const [{ sum }, horizon] = [this, this.#horizons.get(shard)]
    const { records, liveEntries, isExact } = this.get(shard).facts
    const group = this.groupOf(shard)
    this.recordsByGroup.set(group, (this.recordsByGroup.get(group) ?? 0) + sign * records)
    sum.records += sign * records
    sum.liveEntries += sign * liveEntries
    if (!isExact) sum.inexact += sign
    sum.bytes += sign * (OVERHEAD_BYTES + (this.#texts.get(shard)?.length ?? 0) +
      (horizon === undefined ? 0 : heapOfHorizon({ ...NO_HORIZON, ...horizon })))
  }

  /** Same as ShardFacts.nextExpiry. */
  nextExpiry (shard: number): number {
    return this.#expiries.get(shard) ?? Infinity
  }

  /** Whether the totals are exact at the version-time `now`. */
  areExact (now: number): boolean {
    return this.sum.inexact === 0 && [...this.#expiries.values()].every(time => time > now)
  }

  /** The facts are decoded on access, so read them before yielding to the event loop. */
  at (shard: number): Residency | undefined {
    return this.has(shard) ? new Spilled(this, shard) : undefined
  }
}

function textOf ({ stateVector, horizon, facts }: ColdMetadata): string {
  const writer = ByteWriter.begin()
  const slim = horizon !== NO_HORIZON && isSmall(horizon) ? { ...NO_HORIZON, ...horizonBoundsOf(horizon) } : NO_HORIZON
  writeShardMetadata(writer, { stateVector, horizon: slim, facts })
  return writer.endAsText()
}

function isSmall ({ below, eras }: HorizonBounds): boolean {
  return eras.length === 0 && below.size <= SMALL_HORIZON_ITEMS
}

class Spilled {
  readonly state = 'cold'

  constructor (private readonly rows: ColdShardMetadata, private readonly shard: number) {}

  get facts (): ColdShard {
    const row = this.rows.get(this.shard)
    const { records, liveEntries, newestVersion, oldestTombstone, nextExpiry } = row.facts
    const known = knownInMetadata(row)
    return {
      shard: this.shard,
      stateVector: row.stateVector,
      known,
      digest: digestOf(known),
      horizon: row.horizon,
      counts: { records, liveEntries, deadEntries: 0 },
      newestVersion,
      oldestTombstone,
      nextExpiry
    }
  }
}
