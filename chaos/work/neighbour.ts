/**
 * Checks the isolation of caches, with other caches of the same cluster on one node. They use the
 * same keys and the same consumer group name as the main cache, and none may show another's data.
 * They are read before and after their node is killed, so once from memory and once from its
 * stores.
 */
import type { Fields } from '../../engine/base/values.js'
import type { Cache } from '../../node/cache/cache.js'
import { stateOf } from './shown.js'

const ISOLATION_RECORDS = 200
const IDLE_MS = 2000

export const OTHER_CACHES = ['left', 'right'] as const

export interface OtherCaches {
  /** By name. */
  readonly caches: ReadonlyMap<string, Cache>
  /** Kills their node, and starts it again. */
  readonly restart: () => Promise<void>
}

export class IsolationCheck {
  readonly #others: OtherCaches
  readonly #group: string

  private constructor (others: OtherCaches, group: string) {
    this.#others = others
    this.#group = group
  }

  /** @param group a consumer group of the first cache */
  static async start (others: OtherCaches, group: string): Promise<IsolationCheck> {
    for (const [name, cache] of others.caches) {
      await Promise.all([...recordsOf(name)].map(async ([key, fields]) => {
        await cache.put(key, fields)
      }))
    }
    return new IsolationCheck(others, group)
  }

  /** @returns a message for each wrong record */
  async verdict (): Promise<string[]> {
    const before = await this.#compare('has', scanAll)
    await this.#others.restart()
    return [
      ...before,
      ...await this.#compare('is back with', scanAll),
      ...await this.#compare('shows', cache => consumed(cache, this.#group))
    ]
  }

  /** Reads one cache after the other, because a commit in one must not affect the next. */
  async #compare (verb: string, read: (cache: Cache) => Promise<Records>): Promise<string[]> {
    const wrong: string[] = []
    for (const [name, cache] of this.#others.caches) {
      wrong.push(...differences(recordsOf(name), await read(cache), `the cache ${name} ${verb}`))
    }
    return wrong
  }
}

type Records = ReadonlyMap<string, Fields>

/**
 * The load uses the same keys. Each cache has its own field, so a merge across caches would show.
 */
function recordsOf (cache: string): Records {
  return new Map(Array.from({ length: ISOLATION_RECORDS }, (_, i) => [`kept${i}`, { [cache]: i }]))
}

async function scanAll (cache: Cache): Promise<Records> {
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
