/**
 * The contexts of the changes in a page of a poll (SPEC O3). They travel beside the bytes of the
 * changes, and only to a consumer that asks.
 */
import type { Change } from '../../engine/changes.js'
import * as v from '../../engine/checks/schema.js'
import type { Limits } from '../../engine/limits.js'
import { Traceparent, TRACEPARENT_CHARS, tracesOf } from '../../replication/tracing/tracing.js'

export const ChangeTraces = tracesOf(v.tuple([v.string(), v.array(Traceparent)]))
type ChangeTraces = Array<[key: string, traceparents: string[]]>

interface TracedPage {
  readonly shard: number
  readonly cursor: Uint8Array | null
  readonly more: boolean
  traces?: ChangeTraces | undefined
}

/** Gives the page the contexts of its changes. @returns about how many bytes they take */
export function addTraces (
  page: TracedPage,
  changes: ReadonlyArray<Pick<Change, 'key'>>,
  unseen: (key: string) => string[]
): number {
  let bytes = 0
  for (const { key } of changes) {
    const traceparents = unseen(key)
    if (traceparents.length === 0) continue
    page.traces ??= []
    page.traces.push([key, traceparents])
    bytes += key.length + traceparents.length * TRACEPARENT_CHARS
  }
  return bytes
}

/**
 * The side of a consumer. Until it has read a shard to its end, holders name all writes since it
 * fell behind there (record-traces.ts). It leaves out those that it has given its program already:
 * each later change of a hot key would else pass for the effect of one old write.
 */
export class GivenTraces {
  readonly #limits: Limits
  /** By shard: context and key, as one text. */
  readonly #given = new Map<number, Set<string>>()
  #size = 0

  constructor (limits: Limits) {
    this.#limits = limits
  }

  /** @returns the changes of these pages, each with its new contexts where it has any */
  attach (changes: Change[], pages: readonly TracedPage[]): Change[] {
    const byKey = new Map<string, string[]>()
    for (const { shard, cursor, more, traces = [] } of pages) {
      for (const [key, all] of traces) {
        const news = all.slice(-this.#limits.maxTracesPerRecord)
          .filter(each => this.#given.get(shard)?.has(each + key) !== true)
        if (news.length > 0) byKey.set(key, news)
        if (more) { for (const each of news) this.#remember(shard, each + key) }
      }
      if (more || cursor === null) continue
      this.#size -= this.#given.get(shard)?.size ?? 0
      this.#given.delete(shard)
    }
    if (byKey.size === 0) return changes
    return changes.map(change => {
      const traceparents = byKey.get(change.key)
      return traceparents === undefined ? change : { ...change, traceparents }
    })
  }

  #remember (shard: number, text: string): void {
    if (++this.#size > this.#limits.maxGivenTraces) {
      this.#given.clear()
      this.#size = 1
    }
    this.#given.set(shard, (this.#given.get(shard) ?? new Set<string>()).add(text))
  }
}
