/**
 * The trace contexts of the changes in a poll page (SPEC O3). They are sent beside the encoded
 * changes, and only to a consumer that asks for them.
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

/**
 * Adds the trace contexts of the changes to the page.
 * @returns their approximate size in bytes
 */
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
 * Removes duplicate trace contexts on the consumer's side. Until a consumer has read a shard to its
 * end, replicas list all writes since it fell behind (record-traces.ts). Without this, each later
 * change of a hot key would seem to be the effect of the same old write.
 */
export class DeliveredTraces {
  readonly #limits: Limits
  /** By shard: each delivered context, concatenated with its key. */
  readonly #delivered = new Map<number, Set<string>>()
  #size = 0

  constructor (limits: Limits) {
    this.#limits = limits
  }

  /** @returns the changes of these pages, each with its new contexts if it has any */
  attach (changes: Change[], pages: readonly TracedPage[]): Change[] {
    const byKey = new Map<string, string[]>()
    for (const { shard, cursor, more, traces = [] } of pages) {
      for (const [key, all] of traces) {
        const fresh = all.slice(-this.#limits.maxTracesPerRecord)
          .filter(each => this.#delivered.get(shard)?.has(each + key) !== true)
        if (fresh.length > 0) byKey.set(key, fresh)
        if (more) { for (const each of fresh) this.#remember(shard, each + key) }
      }
      if (more || cursor === null) continue
      this.#size -= this.#delivered.get(shard)?.size ?? 0
      this.#delivered.delete(shard)
    }
    if (byKey.size === 0) return changes
    return changes.map(change => {
      const traceparents = byKey.get(change.key)
      return traceparents === undefined ? change : { ...change, traceparents }
    })
  }

  #remember (shard: number, text: string): void {
    if (++this.#size > this.#limits.maxGivenTraces) {
      this.#delivered.clear()
      this.#size = 1
    }
    this.#delivered.set(shard, (this.#delivered.get(shard) ?? new Set<string>()).add(text))
  }
}
