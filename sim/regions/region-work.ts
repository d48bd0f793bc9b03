/**
 * The workload of a multi-region world, and the records that it must leave. Each write is retried
 * until it is durable, so the final state is known exactly. A record or an element is removed in
 * any region that has it, and an increment with an id is often made in two regions.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Fields } from '../../engine/base/values.js'
import { MillpondError } from '../../engine/errors.js'
import type { Cache } from '../../node/cache/cache.js'
import { isEverywhere } from '../checkers/replicas.js'
import { REGION_CACHE } from '../plan/region-worlds.js'
import type { SimRandom } from '../random.js'
import type { Host, Environment } from '../world/surroundings.js'

const DURABLY = { ack: 'durable', timeoutMs: 1500 } as const
const LOOPS = 3
const SHARED_KEYS = 3

export class RegionWorkload {
  writes = 0
  /** Loops that have yet to end. */
  running = 0
  readonly #world: Environment
  readonly #records = new Map<string, Fields>()
  readonly #elements = new Set<number>()
  readonly #ids: string[] = []
  /**
   * Counts the increments without an id: those that were acknowledged, and those that may have been
   * applied.
   */
  readonly #plain = { least: 0, most: 0 }
  #next = 0

  constructor (world: Environment) {
    this.#world = world
  }

  begin (host: Host): void {
    for (let loop = 0; loop < LOOPS; loop++) {
      this.running++
      void this.#loop(host, this.#world.random.fork(`region work ${host.name} ${loop}`))
        .catch((error: unknown) => this.#world.fail('workloads run', String(error)))
        .finally(() => this.running--)
    }
  }

  async #loop (host: Host, random: SimRandom): Promise<void> {
    const cache = host.cacheOf?.(REGION_CACHE) as Cache
    while (!this.#world.winding) {
      await this.#step(host, cache, random)
      await host.process?.sleep(random.between(10, 150))
    }
  }

  async #step (host: Host, cache: Cache, random: SimRandom): Promise<void> {
    const n = this.#next++
    const untilDurable = (write: () => Promise<void>) => this.#untilDurable(host, write)
    const isHere = (key: string, predicate: (fields: Fields | undefined) => boolean): boolean =>
      isEverywhere(this.#world.replicasOf(host.cluster, REGION_CACHE, key), it => predicate(it.fields))
    switch (
      random.pick(['put', 'put', 'delete', 'id', 'id again', 'plain', 'add', 'remove', 'other'])
    ) {
      case 'put': {
        let fields = { attempt: 0, text: 'x'.repeat(random.int(0, 200)) }
        await untilDurable(() =>
          cache.put(`r${n}`, fields = { ...fields, attempt: fields.attempt + 1 }, DURABLY)
        )
        this.#records.set(`r${n}`, fields)
        return
      }
      case 'delete': {
        const [key = '', fields] = this.#records.size === 0 ? [] : random.pick([...this.#records])
        if (fields === undefined || !isHere(key, its => isDeepStrictEqual(its, fields))) return
        this.#records.delete(key)
        return await untilDurable(() => cache.delete(key, DURABLY))
      }
      case 'id':
        this.#ids.push(`id${n}`)
        return await untilDurable(() => cache.increment('sums', 'once', 1, { ...DURABLY, id: `id${n}` }))
      case 'id again': {
        const id = this.#ids.at(-random.int(1, 3))
        if (id !== undefined) {
          await untilDurable(() => cache.increment('sums', 'once', 1, { ...DURABLY, id }))
        }
        return
      }
      case 'plain':
        await untilDurable(() => {
          this.#plain.most++
          return cache.increment('sums', 'plain', 1, DURABLY).catch((error: unknown) => {
            if (error instanceof MillpondError && error.changed === 'no') this.#plain.most--
            throw error
          })
        })
        this.#plain.least++
        return
      case 'add':
        await untilDurable(() => cache.addToSet('set', 'elements', n, { ...DURABLY, id: `add${n}` }))
        this.#elements.add(n)
        return
      case 'remove': {
        const element = this.#elements.size === 0 ? -1 : random.pick([...this.#elements])
        if (!isHere('set', its => [its?.['elements']].flat().includes(element))) return
        this.#elements.delete(element)
        return await untilDurable(() => cache.removeFromSet('set', 'elements', element, DURABLY))
      }
      default: {
        const key = `shared${random.int(1, SHARED_KEYS)}`
        await untilDurable(() => cache.put(`brief${n}`, { n }, { ...DURABLY, ttlMs: 1500 }))
        await untilDurable(() =>
          random.chance(0.2)
            ? cache.delete(key, DURABLY)
            : cache.put(key, { [random.pick(['a', 'b'])]: n }, DURABLY)
        )
      }
    }
  }

  async #untilDurable (host: Host, write: () => Promise<void>): Promise<void> {
    for (this.writes++;; await host.process?.sleep(50)) {
      try {
        return await write()
      } catch (error) {
        if (!(error instanceof MillpondError)) throw error
      }
    }
  }

  /** @returns how the records of a region differ from what was written, or null */
  mistakeIn (records: ReadonlyMap<string, Fields>): string | null {
    for (const key of new Set([...records.keys(), ...this.#records.keys()])) {
      const [found, meant] = [records.get(key), this.#records.get(key)]
      if (!/^(?:r|brief)\d/.test(key) || isDeepStrictEqual(found, meant)) continue
      return `${key} is ${JSON.stringify(found)}, and has to be ${JSON.stringify(meant)}`
    }
    const { once = 0, plain = 0 } = records.get('sums') ?? {}
    if (once !== this.#ids.length) {
      return `${this.#ids.length} increments with ids come to ${JSON.stringify(once)}`
    }
    const { least, most } = this.#plain
    if (typeof plain !== 'number' || plain < least || plain > most) {
      return `${least} to ${most} increments come to ${JSON.stringify(plain)}`
    }
    const found = new Set([records.get('set')?.['elements'] ?? []].flat() as number[])
    const wrong = [...found, ...this.#elements].filter(it =>
      found.has(it) !== this.#elements.has(it)
    )
    return wrong.length === 0 ? null : `the set is wrong about the elements ${wrong.join(', ')}`
  }
}
