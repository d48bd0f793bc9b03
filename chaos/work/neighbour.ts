/**
 * Other caches of the same cluster, on one node. All have records of the same keys and a consumer
 * group of the same name as the first cache: none may show anything of another. They are read
 * before and after their node is killed, so once from its memory and once from its stores.
 */
import type { Fields } from '../../engine/base/values.js'
import type { Cache } from '../../node/cache/cache.js'
import { stateOf } from './shown.js'

const RECORDS = 200
const IDLE_MS = 2000

export const OTHER_CACHES = ['left', 'right'] as const

export interface OtherCaches {
  /** By name. */
  readonly caches: ReadonlyMap<string, Cache>
  /** Kills their node, and starts it again. */
  readonly restart: () => Promise<void>
}

export class Neighbour {
  readonly #others: OtherCaches
  readonly #group: string

  private constructor (others: OtherCaches, group: string) {
    this.#others = others
    this.#group = group
  }

  /** @param group a consumer group of the first cache */
  static async start (others: OtherCaches, group: string): Promise<Neighbour> {
    for (const [name, cache] of others.caches) {
      await Promise.all([...recordsOf(name)].map(async ([key, fields]) => {
        await cache.put(key, fields)
      }))
    }
    return new Neighbour(others, group)
  }

  /** @returns every record that should not be as it is, in words */
  async verdict (): Promise<string[]> {
    const before = await this.#judged('has', scanned)
    await this.#others.restart()
    return [
      ...before,
      ...await this.#judged('is back with', scanned),
      ...await this.#judged('shows', cache => consumed(cache, this.#group))
    ]
  }

  /** One cache after the other: what the group has committed in one must not count in the next. */
  async #judged (verb: string, read: (cache: Cache) => Promise<Records>): Promise<string[]> {
    const wrong: string[] = []
    for (const [name, cache] of this.#others.caches) {
      wrong.push(...differences(recordsOf(name), await read(cache), `the cache ${name} ${verb}`))
    }
    return wrong
  }
}

type Records = ReadonlyMap<string, Fields>

/** The keys are also those of the load. Each cache has a field of its own: a merge would show. */
function recordsOf (cache: string): Records {
  return new Map(Array.from({ length: RECORDS }, (_, i) => [`kept${i}`, { [cache]: i }]))
}

async function scanned (cache: Cache): Promise<Records> {
  const found = new Map<string, Fields>()
  for await (const { key, fields } of cache.scan()) found.set(key, fields)
  return found
}

async function consumed (cache: Cache, group: string): Promise<Records> {
  const shown = new Map<string, Fields>()
  for await (const batch of cache.consume({ group, stopWhenIdleMs: IDLE_MS })) {
    for (const { key, fields } of batch.changes) shown.set(key, fields)
    await batch.commit()
  }
  return shown
}

function differences (wanted: Records, found: Records, subject: string): string[] {
  return [...new Set([...wanted.keys(), ...found.keys()])].flatMap(key => {
    const [should, is] = [wanted.get(key), found.get(key)]
    return should !== undefined && is !== undefined && stateOf(should) === stateOf(is)
      ? []
      : [`${subject} ${key} as ${JSON.stringify(is)}, not ${JSON.stringify(should)}`]
  })
}
