/**
 * Runs and checks a multi-region world. Once it is healed, each region must have everything that
 * was written in any region (SPEC R52). Then each region writes some more, and no entry may reach a
 * region twice or return to the region that it came from (SPEC R51).
 */
import { isDeepStrictEqual } from 'node:util'
import type { Fields } from '../../engine/base/values.js'
import { MillpondError } from '../../engine/errors.js'
import { decodeUpdate, entriesIn } from '../../engine/log/update.js'
import { fieldsOf } from '../../engine/record/reading.js'
import type { Cache } from '../../node/cache/cache.js'
import { RegionDiffApplier } from '../../replication/regions/region-forwarder.js'
import { notConverged } from './checks-replicas.js'
import { splitAt } from './faults.js'
import { Violation } from './findings.js'
import { heldShards, isEverywhere } from './inspection.js'
import { patch } from './patch.js'
import { REGION_CACHE } from './plan-swarm.js'
import type { Plan } from './plan.js'
import type { SimRandom } from './random.js'
import type { CustomPrograms } from './workload-programs.js'
import type { Environment, Host } from './world-interfaces.js'
import type { World } from './world.js'

/*
 * The workload of a multi-region world, and the records that it must leave. Each write is retried
 * until it is durable, so the final state is known exactly. A record or an element is removed in
 * any region that has it, and an increment with an id is often made in two regions.
 */

const DURABLY = { ack: 'durable', timeoutMs: 1500 } as const
const LOOPS = 3
const SHARED_KEYS = 3

class RegionWorkload {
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
      isEverywhere(
        this.#world.replicasOf(host.cluster, REGION_CACHE, key),
        it => predicate(it.fields)
      )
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
        return await untilDurable(() =>
          cache.increment('sums', 'once', 1, { ...DURABLY, id: `id${n}` })
        )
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
        await untilDurable(() =>
          cache.addToSet('set', 'elements', n, { ...DURABLY, id: `add${n}` })
        )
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

const CHECK_EVERY_MS = 250
/** Longer than the greatest delay of a message, and than the longest backoff of a node. */
const CALM_MS = 6000
const CALM_WRITES = 20

export class RegionRun {
  readonly #plan: Plan
  #work: RegionWorkload | undefined

  constructor (plan: Plan) {
    this.#plan = plan
  }

  get writes (): number {
    return this.#work?.writes ?? 0
  }

  readonly programsOf = (world: World): CustomPrograms => {
    const work = this.#work = new RegionWorkload(world)
    const writers = this.#plan.clusters.flatMap(({ clients }) => clients)
    return { wentUp: host => writers.includes(host.name) ? work.begin(host) : undefined }
  }

  /** @throws Violation */
  async checkHealed (world: World): Promise<void> {
    await this.#repeatMissedSplits(world)
    await runFor(world, CALM_MS)
    await this.#settle(world)
    const arrived = new Set<string>()
    const undo = patch(
      RegionDiffApplier.prototype,
      'take',
      take =>
        function (this: RegionDiffApplier, arrival) {
          const { regions: { cluster = '' } = {}, limits } = this.context
          const { update = [] } = arrival.diff ?? {}
          const runs = Array.isArray(update) ? update : decodeUpdate(update, limits)
          for (const { key, copied, incarnation, clock } of entriesIn(runs)) {
            if (!key.startsWith('calm') || copied !== null || arrival.diff?.floor) continue
            const name = `${key} (${incarnation}:${clock})`
            if (arrived.has(`${cluster} ${name}`) || key.startsWith(`calm ${cluster}`)) {
              world.fail('an entry comes to each other region once', `${name} came to ${cluster}`)
            }
            arrived.add(`${cluster} ${name}`)
            world.coverage.hit('crossed once')
          }
          take.call(this, arrival)
        }
    )
    try {
      await this.#writeCalmly(world)
      await this.#settle(world)
    } finally {
      undo()
    }
  }

  /** Repeats the splits that a node missed because it was down, as an operator would. */
  async #repeatMissedSplits (world: World): Promise<void> {
    const { faults, clusters, settleMs } = this.#plan
    const histories = new Set(faults.flatMap(it => it.kind === 'split' ? it.history ?? [] : []))
    for (const history of [...histories].sort()) {
      for (const untilMs = world.scheduler.nowMs + settleMs; world.scheduler.nowMs < untilMs;) {
        const behind = clusters.flatMap(({ name }) => world.nodesOf(name)).filter(({ inside }) =>
          inside?.replicas.get(REGION_CACHE)?.replicator.topology.history.startsWith(history) !==
          true
        )
        if (behind.length === 0) break
        for (const { name } of behind) splitAt(world, name, history)
        await runFor(world, CHECK_EVERY_MS)
      }
    }
  }

  async #writeCalmly (world: World): Promise<void> {
    for (let n = 0; n < CALM_WRITES; n++) {
      for (const { name, clients: [writer = ''] } of this.#plan.clusters) {
        const { process, cacheOf } = world.machines.byName.get(writer) ?? {}
        process?.enter(() => {
          cacheOf?.(REGION_CACHE).put(`calm ${name} ${n}`, { n })
            .catch((error: unknown) => world.fail('a calm region takes writes', String(error)))
        })
      }
      await runFor(world, 30)
    }
  }

  async #settle (world: World): Promise<void> {
    for (const untilMs = world.scheduler.nowMs + this.#plan.settleMs;;) {
      await runFor(world, CHECK_EVERY_MS)
      const left = this.#unsettled(world)
      if (left === null) return
      if (world.scheduler.nowMs > untilMs) throw left
    }
  }

  #unsettled (world: World): Violation | null {
    if (this.#work?.running !== 0) return new Violation('each region goes on', 'a write has no end')
    let first: ReturnType<typeof stateOf> | undefined
    for (const { name } of this.#plan.clusters) {
      const difference = notConverged(world.nodesOf(name), REGION_CACHE)
      if (difference !== null) {
        return new Violation('replicas converge once the world is healed', `${name}: ${difference}`)
      }
      const state = stateOf(world, name)
      const mistake = this.#work.mistakeIn(state.records)
      if (mistake !== null) {
        return new Violation('each region has what was written in any', `${name}: ${mistake}`)
      }
      first ??= state
      for (const part of ['digests', 'records'] as const) {
        if (isDeepStrictEqual(state[part], first[part])) continue
        return new Violation('regions converge', `${name} has other ${part} than the first`)
      }
    }
    return null
  }
}

/** Expired fields count as present until they are unset. */
function stateOf (world: World, region: string) {
  const [records, digests] = [new Map<string, Fields>(), new Map<number, string>()]
  for (const { inside } of world.nodesOf(region)) {
    for (const shard of heldShards(inside?.replicas.get(REGION_CACHE)?.replicator.shards)) {
      if (shard.known.size > 0) digests.set(shard.shard, shard.digest)
      for (const head of shard.index.values()) {
        const fields = fieldsOf(head)
        if (fields !== undefined) records.set(head.key, { ...fields })
      }
    }
  }
  return { records, digests }
}

function runFor ({ scheduler }: World, ms: number): Promise<void> {
  const untilMs = scheduler.nowMs + ms
  return scheduler.run(() => scheduler.nowMs >= untilMs)
}
