/**
 * The rows of the shards that were spilled (SPEC S15). As objects a row takes a kilobyte, so each
 * rests as one string. Graves are left out. The marks of a floor with many incarnations stay an
 * object: to decode them for each put would take too long.
 */
import { ByteReader } from '../../engine/bytes/byte-reader.js'
import { ByteWriter } from '../../engine/bytes/byte-writer.js'
import type { ColdShard, KnownByShard, Residency } from './residency.js'
import { NO_FLOOR, marksOf, type FloorMarks } from '../../engine/garbage/floor.js'
import type { Limits } from '../../engine/limits.js'
import { readShardRow, writeShardRow } from '../../engine/blocks/snapshot.js'
import { digest64 } from '../../engine/base/hash.js'
import { digestOf, type StateVector } from '../../engine/base/state-vector.js'
import { heapOfFloor } from '../../engine/cold/heap-bytes.js'
import { knownInRow, type ColdRow } from '../../engine/cold/shard-row.js'

/** Incarnations of a floor that rests in the string. */
const SMALL_FLOOR_ITEMS = 8
/** A string with its place here, and the length of the shard's tail in the persister. */
const RESTING_BYTES = 160

export class ColdRows {
  /** Over all rows. `inexact` counts those whose counts are upper bounds. */
  readonly sum = { records: 0, liveEntries: 0, inexact: 0, bytes: 0 }
  /** `sum.records`, by placement group. */
  readonly recordsByGroup = new Map<number, number>()
  readonly #limits: Limits
  readonly #texts = new Map<number, string>()
  readonly #floors = new Map<number, FloorMarks>()
  /** Of the rows that have one: a sweep asks for it each second. */
  readonly #expiries = new Map<number, number>()
  #last: { readonly shard: number, readonly row: ColdRow } | undefined

  constructor (limits: Limits, private readonly groupOf: (shard: number) => number) {
    this.#limits = limits
  }

  get size (): number {
    return this.#texts.size
  }

  has (shard: number): boolean {
    return this.#texts.size > 0 && this.#texts.has(shard)
  }

  /** @throws TypeError where the shard has no row */
  get (shard: number): ColdRow {
    if (this.#last?.shard === shard) return this.#last.row
    this.#last = {
      shard,
      row: this.#decode(this.#texts.get(shard) as string, this.#floors.get(shard))
    }
    return this.#last.row
  }

  #decode (text: string, floor: FloorMarks | undefined): ColdRow {
    const row = readShardRow(new ByteReader(Buffer.from(text, 'latin1')), this.#limits)
    return floor === undefined ? row : { ...row, floor }
  }

  /** As Shard.digest. Without a floor the bytes of the state vector are at hand. */
  digest (shard: number): string {
    const reader = new ByteReader(Buffer.from(this.#texts.get(shard) as string, 'latin1'))
    const vector = reader.bytes()
    return reader.count() === 0 && !this.#floors.has(shard)
      ? digest64(vector)
      : digestOf(knownInRow(this.get(shard)))
  }

  /** For each shard, all that it has seen by now. It is decoded when it is asked for. */
  known (): KnownByShard {
    const [texts, floors] = [new Map(this.#texts), new Map(this.#floors)]
    const knownOf = (shard: number): StateVector =>
      knownInRow(this.#decode(texts.get(shard) as string, floors.get(shard)))
    const known: KnownByShard = new Map()
    for (const shard of texts.keys()) known.set(shard, knownOf)
    return known
  }

  /** @param text the bytes of the row, where they are at hand. Those of a floor have its graves */
  set (shard: number, row: ColdRow, text?: string): void {
    if (this.has(shard)) this.#forget(shard)
    const { floor, facts: { nextExpiry } } = row
    this.#texts.set(shard, text !== undefined && floor === NO_FLOOR ? text : textOf(row))
    if (!isSmall(floor)) this.#floors.set(shard, marksOf(floor))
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
    const [{ sum }, floor] = [this, this.#floors.get(shard)]
    const { records, liveEntries, isExact } = this.get(shard).facts
    const group = this.groupOf(shard)
    this.recordsByGroup.set(group, (this.recordsByGroup.get(group) ?? 0) + sign * records)
    sum.records += sign * records
    sum.liveEntries += sign * liveEntries
    if (!isExact) sum.inexact += sign
    sum.bytes += sign * (RESTING_BYTES + (this.#texts.get(shard)?.length ?? 0) +
      (floor === undefined ? 0 : heapOfFloor({ ...NO_FLOOR, ...floor })))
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

function textOf ({ stateVector, floor, facts }: ColdRow): string {
  const writer = ByteWriter.begin()
  const slim = floor !== NO_FLOOR && isSmall(floor) ? { ...NO_FLOOR, ...marksOf(floor) } : NO_FLOOR
  writeShardRow(writer, { stateVector, floor: slim, facts })
  return writer.endAsText()
}

function isSmall ({ below, eras }: FloorMarks): boolean {
  return eras.length === 0 && below.size <= SMALL_FLOOR_ITEMS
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
