/**
 * The verdict on a world of regions. Once it is healed, each region must show all that was written
 * in any (SPEC R52). Then each writes some more, and no entry may come to a region twice, or to the
 * region that it is from (SPEC R51).
 */
import { isDeepStrictEqual } from 'node:util'
import type { Fields } from '../../engine/base/values.js'
import { entriesIn } from '../../engine/log/run.js'
import { decodeUpdate } from '../../engine/log/update.js'
import { fieldsOf } from '../../engine/record/reading.js'
import { RegionDiffApplier } from '../../replication/regions/arrivals.js'
import { notConverged } from '../checkers/convergence.js'
import { heldShards } from '../checkers/shard-contents.js'
import type { CustomPrograms } from '../guests.js'
import { patch } from '../patch.js'
import type { Plan } from '../plan/plan.js'
import { REGION_CACHE } from '../plan/region-worlds.js'
import { Violation } from '../violation.js'
import { splitAt } from '../world/faults.js'
import type { World } from '../world/world.js'
import { RegionWorkload } from './region-work.js'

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
    const undo = patch(RegionDiffApplier.prototype, 'take', take =>
      function (this: RegionDiffApplier, arrival) {
        const { regions: { cluster = '' } = {}, limits } = this.context
        const { update = [] } = arrival.diff ?? {}
        const runs = Array.isArray(update) ? update : decodeUpdate(update, limits)
        for (const { key, copied, incarnation, clock } of entriesIn(runs)) {
          if (!key.startsWith('calm') || copied !== null || arrival.diff?.horizon) continue
          const name = `${key} (${incarnation}:${clock})`
          if (arrived.has(`${cluster} ${name}`) || key.startsWith(`calm ${cluster}`)) {
            world.fail('an entry comes to each other region once', `${name} came to ${cluster}`)
          }
          arrived.add(`${cluster} ${name}`)
          world.coverage.hit('crossed once')
        }
        take.call(this, arrival)
      })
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
