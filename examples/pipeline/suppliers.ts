// Stands for the systems that deliver prices, stock and offers as files of NDJSON. It remembers
// the latest event of each record in each feed, which is what the table is checked against.
import { randomInt } from 'node:crypto'
import { mkdirSync, readdirSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

type Event = { id: string, at: number } & Record<string, string | number>

/** So many articles are there from the start, and never change. */
export const LASTING = 3000
const OFFERS = 100
const range = (length: number) => Array.from({ length }, (_, i) => i)
const byId = () => new Map<string, Event>()

export class Suppliers {
  readonly latest = { prices: byId(), stock: byId(), offers: byId() }
  events = 0
  #articles = 0
  readonly #sinceMs = Date.now() - 3_600_000

  constructor (readonly folder: string) {
    for (const feed of Object.keys(this.latest)) mkdirSync(join(folder, feed))
    this.#write('offers', range(OFFERS).map(i => `o${i}`), () => ({ discount: randomInt(50) }))
    this.#deliver(range(LASTING).map(i => `lasting-${i}`))
  }

  /** Files that the feeds have yet to finish. */
  get waiting (): number {
    return Object.keys(this.latest).flatMap(feed => readdirSync(join(this.folder, feed))).length
  }

  /** New articles, and as many changes of earlier ones. */
  deliver (): void {
    const added = range(50).map(() => this.#articles++)
    this.#deliver([...added, ...added.map(() => randomInt(this.#articles))].map(i => `new-${i}`))
  }

  #deliver (ids: string[]): void {
    this.#write('prices', ids, () => ({ cents: randomInt(9999), offer: `o${randomInt(OFFERS)}` }))
    this.#write('stock', ids, () => ({ stock: randomInt(1000) }))
  }

  #write (feed: keyof Suppliers['latest'], ids: string[], fields: () => object): void {
    const lines = ids.map(id => {
      // One event in ten is late by a day. No two have the same time.
      const at = this.#sinceMs + this.events++ - (randomInt(10) === 0 ? 86_400_000 : 0)
      const event = { id, at, ...fields() }
      if (at > (this.latest[feed].get(id)?.at ?? 0)) this.latest[feed].set(id, event)
      return `${JSON.stringify(event)}\n`
    })
    const file = join(this.folder, feed, String(this.events))
    writeFileSync(file, lines.join(''))
    renameSync(file, `${file}.ndjson`) // a feed never sees half a file
  }
}
