/**
 * The records that were read last, decoded: a record that is read over and over is decoded once
 * (row.ts).
 *
 *   read --> kept on its entry --the record changes--> outdated --read--> kept
 *                 +--as many other records were read for the first time since--> given up
 *
 * The fields hang on the last entry of the record, so a read that finds them looks nothing else
 * up. Who came first is given up first, however often it is read: to decode a record again costs
 * little, and to note each read would cost as much as the read.
 *
 *   invariants   at most limits.maxDecodedRecords entries have a place, and each has one: a record
 *                that is overwritten here all the time takes no more than it has entries
 *                a change of any entry of a record outdates the fields on its last one
 */
import type { Fields } from '../base/values.js'
import type { Limits } from '../limits.js'
import { fieldsIn } from '../row/row.js'
import { NO_NAMES } from '../row/shape.js'
import type { Entry } from './entry.js'
import { joinedRow, MOST_JOINED } from './reading.js'

/** About what a decoded record takes in memory beside its values, and each field of it. */
const RECORD_BYTES = 32
const FIELD_BYTES = 24

export class DecodedRecords {
  #most: number
  readonly #mostBytes: number
  /** A ring, once it is full: the oldest is at #next. */
  readonly #entries: Entry[] = []
  #next = 0
  /** About what one of the last records takes. */
  #meanBytes = 0

  constructor (
    { maxDecodedRecords, maxDecodedBytes }: Pick<Limits, 'maxDecodedRecords' | 'maxDecodedBytes'>
  ) {
    this.#most = maxDecodedRecords
    this.#mostBytes = maxDecodedBytes
  }

  /** The fields of a record, frozen; undefined unless it is a few entries of values alone. */
  read (head: Entry): Fields | undefined {
    let last = head
    for (let count = 1; count < MOST_JOINED && last.next !== null; count++) last = last.next
    const { decoded } = last
    if (decoded !== null) return decoded
    const row = head.isPlain ? head : joinedRow(head)
    if (row === undefined || row.shape === NO_NAMES) return undefined
    const fields = Object.freeze(fieldsIn(row) as Fields)
    if (row.bytes.length > this.#mostBytes || !isFlat(fields)) return fields
    if (!last.hasPlace) this.#makePlace(last)
    last.decoded = fields
    const bytes = RECORD_BYTES + row.shape.set * FIELD_BYTES + row.bytes.length
    this.#meanBytes += (bytes - this.#meanBytes) / Math.max(1, this.#entries.length)
    return fields
  }

  /** Lowers the bound, before the first read. */
  keepAtMost (records: number): void {
    this.#most = Math.min(this.#most, records)
  }

  /** About what they take in memory. */
  get bytes (): number {
    return Math.round(this.#entries.length * this.#meanBytes)
  }

  /** Gives all of them up: entries of shards that were dropped would stay in memory. */
  clear (): void {
    for (const entry of this.#entries) giveUp(entry)
    this.#entries.length = 0
    this.#next = 0
  }

  #makePlace (entry: Entry): void {
    const oldest = this.#entries[this.#next]
    if (oldest !== undefined) giveUp(oldest)
    entry.hasPlace = true
    this.#entries[this.#next] = entry
    this.#next = (this.#next + 1) % this.#most
  }
}

function giveUp (entry: Entry): void {
  entry.decoded = null
  entry.hasPlace = false
}

/** A nested value may take a hundred times as much memory as bytes. */
function isFlat (fields: Fields): boolean {
  for (const name in fields) {
    const value = fields[name]
    if (typeof value === 'object' && value !== null) return false
  }
  return true
}
