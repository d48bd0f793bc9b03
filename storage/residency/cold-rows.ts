/**
 * The rows of the shards that were spilled (SPEC S15). As objects a row takes a kilobyte, so each
 * rests as one string. A floor with more than a few graves stays an object: to decode it for each
 * put would take too long.
 */
import { ByteReader } from '../../engine/bytes/byte-reader.js'
import { ByteWriter } from '../../engine/bytes/byte-writer.js'
import type { ColdShard, Residency } from './residency.js'
import { NO_FLOOR, type Floor } from '../../engine/garbage/floor.js'
import type { Limits } from '../../engine/limits.js'
import { readShardRow, writeShardRow, type ShardRow } from '../../engine/blocks/snapshot.js'
import { digestOf } from '../../engine/base/state-vector.js'
import { heapOfFloor } from '../../engine/cold/heap-bytes.js'
import { knownInRow } from '../../engine/cold/shard-row.js'

/** Graves and incarnations of a floor that rests in the string. */
const SMALL_FLOOR_ITEMS = 8
/** A string with its place here, and the length of the shard's tail in the persister. */
const RESTING_BYTES = 160

export class ColdRows {
  /** Over all rows. `inexact` counts those whose counts are upper bounds. */
  readonly sum = { records: 0, liveEntries: 0, inexact: 0, bytes: 0 }
  readonly #limits: Limits
  readonly #texts = new Map<number, string>()
  readonly #floors = new Map<number, Floor>()
  /** Of the rows that have one: a sweep asks for it each second. */
  readonly #expiries = new Map<number, number>()
  #last: { readonly shard: number, readonly row: ShardRow } | undefined

  constructor (limits: Limits) {
    this.#limits = limits
  }

  get size (): number {
    return this.#texts.size
  }

  has (shard: number): boolean {
    return this.#texts.size > 0 && this.#texts.has(shard)
  }

  /** @throws TypeError where the shard has no row */
  get (shard: number): ShardRow {
    if (this.#last?.shard === shard) return this.#last.row
    const bytes = Buffer.from(this.#texts.get(shard) as string, 'latin1')
    const row = readShardRow(new ByteReader(bytes), this.#limits)
    const floor = this.#floors.get(shard)
    this.#last = { shard, row: floor === undefined ? row : { ...row, floor } }
    return this.#last.row
  }

  set (shard: number, row: ShardRow): void {
    if (this.has(shard)) this.#forget(shard)
    const { floor, facts: { nextExpiry } } = row
    const writer = ByteWriter.begin()
    writeShardRow(writer, isSmall(floor) ? row : { ...row, floor: NO_FLOOR })
    this.#texts.set(shard, writer.endAsText())
    if (!isSmall(floor)) this.#floors.set(shard, floor)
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
    this.#floors.delete(shard)
    this.#expiries.delete(shard)
    this.#last = undefined
  }

  #count (shard: number, sign: 1 | -1): void {
    const { sum } = this
    const { records, liveEntries, isExact } = this.get(shard).facts
    sum.records += sign * records
    sum.liveEntries += sign * liveEntries
    if (!isExact) sum.inexact += sign
    sum.bytes += sign * (RESTING_BYTES + (this.#texts.get(shard)?.length ?? 0) +
      heapOfFloor(this.#floors.get(shard) ?? NO_FLOOR))
  }

  /** As FoldFacts.nextExpiry. */
  nextExpiry (shard: number): number {
    return this.#expiries.get(shard) ?? Infinity
  }

  /** Whether the sums are exact at a version-time. */
  areExact (now: number): boolean {
    return this.sum.inexact === 0 && [...this.#expiries.values()].every(time => time > now)
  }

  /** Its facts are decoded when they are asked for, which has to be in this turn. */
  at (shard: number): Residency | undefined {
    return this.has(shard) ? new Spilled(this, shard) : undefined
  }
}

function isSmall ({ below, graves, sketch, removals, eras }: Floor): boolean {
  return eras.length === 0 &&
    below.size + graves.size + sketch.cells.length + removals.size <= SMALL_FLOOR_ITEMS
}

class Spilled {
  readonly state = 'cold'

  constructor (private readonly rows: ColdRows, private readonly shard: number) {}

  get facts (): ColdShard {
    const row = this.rows.get(this.shard)
    const { records, liveEntries, newestVersion, oldestTombstone, nextExpiry } = row.facts
    const known = knownInRow(row)
    return {
      shard: this.shard,
      stateVector: row.stateVector,
      known,
      digest: digestOf(known),
      floor: row.floor,
      counts: { records, liveEntries, deadEntries: 0 },
      newestVersion,
      oldestTombstone,
      nextExpiry
    }
  }
}
