/** The events that every system is given, and how a consumer knows that it has them all. */
import type { Fields } from '../../engine/base/values.js'
import { BenchWrites, keyOf } from '../engine/records.js'

export interface Load {
  readonly puts: number
  /** Keys times feeds: after so many puts the first one is overwritten. */
  readonly live: number
  /** Each feed writes its share of the fields of every record. One or two. */
  readonly feeds: number
  /** Each record has one of so many sets of names. */
  readonly shapes: number
}

export type Put = readonly [key: string, fields: Fields]

/** For each feed, the field that has the number of its put. */
export const NUMBER_FIELDS = ['first', 'second'] as const

/** About 200 bytes for a whole record. One feed goes through the keys, then the next. */
export function putsOf ({ puts, live, feeds, shapes }: Load): Put[] {
  const [writes = []] = new BenchWrites(1).first(puts, puts)
  const keys = live / feeds
  return writes.map(({ fields }, number) => {
    const record = number % keys
    const feed = Math.floor(number / keys) % feeds
    const suffix = shapes === 1 ? '' : String(record % shapes)
    const cells = Object.entries(fields)
      .map(([name, value], i) => [i === 0 ? name + suffix : name, value])
      .filter((_, i) => i % feeds === feed)
    const all = Object.fromEntries([...cells, [NUMBER_FIELDS[feed], number]]) as Fields
    return [keyOf(record), all]
  })
}

/** Counts what a consumer is given, until it has the last put of each key and feed. */
export class Arrivals {
  changes = 0
  readonly whole: Promise<void>
  readonly #isSeen: Uint8Array
  #lacking: number
  #resolve = (): void => {}

  /** @param onFirst is called for each put when it is first seen */
  constructor (readonly load: Load, readonly onFirst?: (number: number) => void) {
    this.#isSeen = new Uint8Array(load.puts)
    this.#lacking = load.live
    this.whole = new Promise(resolve => this.#resolve = resolve)
  }

  take (fields: Fields): void {
    this.changes++
    this.#see(fields[NUMBER_FIELDS[0]])
    this.#see(fields[NUMBER_FIELDS[1]])
  }

  #see (number: unknown): void {
    if (typeof number !== 'number' || this.#isSeen[number] === 1) return
    this.#isSeen[number] = 1
    this.onFirst?.(number)
    if (number >= this.load.puts - this.load.live && --this.#lacking === 0) this.#resolve()
  }
}
