/**
 * A single node with more records than memory, and the workloads that the demo and the benchmarks
 * run on it.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Cache } from '../../node/cache/cache.js'
import type { Fields } from '../../engine/base/values.js'
import type { Inside } from '../../node/wiring.js'
import { Latencies, type LatencySummary } from './latencies.js'
import type { MillpondNode } from '../../node/lifecycle/local-node.js'
import type { NodeConfig } from '../../node/config.js'
import type { ResidencyStatus } from '../../pubsub/protocol/status.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { ColdShards } from '../../storage/spilling/cold-shards.js'
import { MillpondError } from '../../engine/errors.js'
import { openNode } from '../../node/open-node.js'

type SpillingShardSet = ShardSet & { readonly cold: ColdShards }

const CACHE = 'items'
const BATCH = 500
/** This share of the calls goes to hot shards. One shard in SHARDS_PER_HOT is hot. */
const HOT_CALLS = 0.9
const SHARDS_PER_HOT = 20
const POLL_MS = 10
const WARM_UP_USES = 6
const WARM_UP_CONCURRENCY = 16
/**
 * The most calls in flight. On a machine that is too slow for the rate, further calls would queue
 * at the node until they fail. The latency of a delayed call still counts from when it was due.
 */
const MAX_OPEN_CALLS = 128
/**
 * The most attempts at a call with a retryable error, for example while the disk stalls for
 * seconds.
 */
const MAX_ATTEMPTS = 10

export interface ColdSetup {
  readonly dataDir: string
  readonly shards: number
  readonly records: number
  readonly budgetBytes: number
  readonly config?: Partial<NodeConfig>
}

export interface Traffic {
  /** Measured from when a call was due, so a blocked event loop counts. */
  readonly latencies: Record<`${'get' | 'put'} ${'hit' | 'miss'}`, LatencySummary>
  readonly mostRssBytes: number
}

export const itemKey = (item: number): string => `item-${item}`

async function withRetries<T> (attempt: () => Promise<T>): Promise<T> {
  for (let attempts = 1;; attempts++) {
    try {
      return await attempt()
    } catch (error) {
      if (!(error instanceof MillpondError && error.retryable && attempts < MAX_ATTEMPTS)) {
        throw error
      }
    }
  }
}

export class ColdNode {
  readonly cache: Cache
  #hotItems: Int32Array | undefined

  private constructor (
    readonly node: MillpondNode,
    readonly shards: SpillingShardSet,
    readonly setup: ColdSetup
  ) {
    this.cache = node.cache(CACHE)
  }

  /** Resolves once the node is ready. */
  static async open (setup: ColdSetup): Promise<ColdNode> {
    const { dataDir, shards, budgetBytes: memoryBudgetBytes, config } = setup
    const found: { inside?: Inside } = {}
    const caches = { [CACHE]: { shards, replicas: 1 } }
    const node = await openNode(
      { cluster: 'cold', name: 'a', dataDir, memoryBudgetBytes, caches, ...config },
      { onInside: inside => void (found.inside = inside) }
    )
    await node.whenReady()
    return new ColdNode(
      node,
      found.inside?.replicas.get(CACHE)?.replicator.shards as SpillingShardSet,
      setup
    )
  }

  get residency (): ResidencyStatus {
    return this.shards.cold.status
  }

  async until (holds: (residency: ResidencyStatus) => boolean): Promise<void> {
    while (!holds(this.residency)) await sleep(POLL_MS)
  }

  /** Writes all records, shard by shard as an import does, and waits until they are stored. */
  async load (fieldsOf: (item: number) => Fields): Promise<void> {
    const { records } = this.setup
    const places = Float64Array.from(
      { length: records },
      (_, item) => this.#shardOf(item) * records + item
    ).sort()
    for (let at = 0; at < records; at += BATCH) {
      const items = Array.from(places.subarray(at, at + BATCH), place => place % records)
      await this.cache.putMany(items.map(item => [itemKey(item), fieldsOf(item)] as const))
    }
    await this.stored()
  }

  /** Resolves once all that was written is durable. */
  async stored (): Promise<void> {
    this.shards.flush()
    await this.shards.cold.context.persister.synced()
  }

  async hydrateAll (): Promise<void> {
    const { shards } = this
    await Promise.all(
      [...shards.topology.allShards()].map(shard => shards.during(shard, async () => {}))
    )
  }

  async spillAll (): Promise<void> {
    const { account, spills } = this.shards.cold
    await this.until(({ resident }) => {
      for (const shard of spills.isIdle ? account.idle(0) : []) spills.leave(shard)
      return resident === 0
    })
  }

  #shardOf (item: number): number {
    return this.shards.topology.shardOf(itemKey(item))
  }

  /**
   * Runs gets in a closed loop until each hot shard has been read several times. On a small
   * machine, a node on which every call misses cannot keep up with the rate of `traffic`.
   */
  async warmUp (): Promise<void> {
    let left = this.setup.shards / SHARDS_PER_HOT * WARM_UP_USES
    await Promise.all(Array.from({ length: WARM_UP_CONCURRENCY }, async () => {
      while (left-- > 0) await withRetries(() => this.cache.get(itemKey(this.#draw())))
    }))
    await this.until(({ hydrating }) => hydrating === 0)
  }

  /**
   * Alternates gets and puts at a fixed rate. A put sets `round` and the fields of its item.
   * @param rounds receives the round of the last put of each item
   */
  async traffic (
    forMs: number,
    perSecond: number,
    fieldsOf: (item: number) => Fields,
    rounds?: Map<number, number>
  ): Promise<Traffic> {
    this.findHotItems()
    const times = {
      'get hit': new Latencies(),
      'get miss': new Latencies(),
      'put hit': new Latencies(),
      'put miss': new Latencies()
    }
    const call = async (round: number, dueMs: number): Promise<void> => {
      const item = this.#draw()
      const outcome = this.shards.isSpilled(this.#shardOf(item)) ? 'miss' : 'hit'
      const kind = round % 2 === 0 ? 'get' : 'put'
      if (kind === 'put') {
        rounds?.set(item, round)
        // A retry must not undo a later put.
        const latest = () => Object.assign({ round: rounds?.get(item) ?? round }, fieldsOf(item))
        await withRetries(() => this.cache.put(itemKey(item), latest()))
      } else if (await withRetries(() => this.cache.get(itemKey(item))) === undefined) {
        throw new Error(`${itemKey(item)} is missing`)
      }
      times[`${kind} ${outcome}`].record(performance.now() - dueMs)
    }
    const [fromMs, calls] = [performance.now(), forMs / 1000 * perSecond]
    const failures: unknown[] = []
    const done = { calls: 0 }
    let mostRssBytes = 0
    for (let round = 0; done.calls < calls; await sleep(1)) {
      if (failures.length > 0) throw failures[0]
      const nowMs = performance.now()
      for (
        let dueMs;
        round < Math.min(calls, done.calls + MAX_OPEN_CALLS) &&
        (dueMs = fromMs + round * 1000 / perSecond) <= nowMs;
        round++
      ) {
        call(round, dueMs).then(() => done.calls++, (error: unknown) => failures.push(error))
        if (round % 100 === 0) mostRssBytes = Math.max(mostRssBytes, process.memoryUsage.rss())
      }
    }
    const latencies = Object.fromEntries(
      Object.entries(times).map(([name, of]) => [name, of.summary()])
    )
    return { latencies: latencies as Traffic['latencies'], mostRssBytes }
  }

  /**
   * Computed once before any call is timed, because searching on each call would cost more than a
   * get.
   */
  findHotItems (): Int32Array {
    if (this.#hotItems !== undefined) return this.#hotItems
    const items: number[] = []
    for (let item = 0; item < this.setup.records; item++) {
      if (this.#shardOf(item) % SHARDS_PER_HOT === 0) items.push(item)
    }
    return this.#hotItems = Int32Array.from(items)
  }

  #draw (): number {
    const hot = this.findHotItems()
    return Math.random() < HOT_CALLS
      ? hot[Math.floor(Math.random() * hot.length)] as number
      : Math.floor(Math.random() * this.setup.records)
  }
}
