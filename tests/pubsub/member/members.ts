/** Members of the group `g` in virtual time, each in a process of its own, and what they read. */
import type { ExecutionContext } from 'ava'
import { pause } from '../../../engine/async/timers.js'
import { ShardLostError } from '../../../engine/errors.js'
import type { Cache } from '../../../node/cache/cache.js'
import type { ConsumedBatch, ConsumeOptions } from '../../../pubsub/consumer/options.js'
import { rank } from '../../../replication/membership/placement.js'
import { CACHE, Cluster, type ClusterOptions } from '../../support/cluster.js'

export interface Running {
  readonly keys: string[]
  readonly stop: () => void
  readonly ended: Promise<unknown>
  /** Is awaited before each commit. */
  work: (batch: ConsumedBatch) => unknown
}

export class Members extends Cluster {
  readonly running = new Map<string, Running>()
  #writer!: Cache

  static async start (t: ExecutionContext, options: ClusterOptions = {}): Promise<Members> {
    const cluster = new Members(t, options)
    await cluster.start('a', 'b', 'c')
    await cluster.untilSettled()
    cluster.#writer = await cluster.client('w')
    return cluster
  }

  get coordinator (): string {
    return rank(`${CACHE}/g`, 0, [...this.nodes.keys()].map(id => ({ id })))[0] as string
  }

  /** @param name of a node, or of a new client */
  async join (name: string, options: Partial<ConsumeOptions> = {}): Promise<Running> {
    const cache = this.nodes.get(name)?.cache(CACHE) ?? this.clients.get(name)?.cache(CACHE) ??
      await this.client(name)
    const stopping = new AbortController()
    const batches = cache.consume({ group: 'g', signal: stopping.signal, ...options })
    const read = async (): Promise<void> => {
      for await (const batch of batches) {
        await running.work(batch)
        running.keys.push(...batch.changes.map(({ key }) => key))
        await batch.commit({ timeoutMs: 20_000 }).catch((error: unknown) => {
          if (!(error instanceof ShardLostError)) throw error
        })
      }
    }
    const ended = read().catch((error: unknown) => error)
    const running: Running = { keys: [], stop: () => stopping.abort(), ended, work: () => {} }
    this.running.set(name, running)
    return running
  }

  shardsOf (name: string): number {
    const consumers = this.clients.get(name)?.consumers ?? this.nodes.get(name)?.status().consumers
    return consumers?.[0]?.shards ?? 0
  }

  /** Waits until these members have so many shards, in any order. @returns how long that took */
  async untilShares (names: readonly string[], shares: readonly number[]): Promise<number> {
    const fromMs = this.time.nowMs
    const sorted = (all: readonly number[]): string => [...all].sort((a, b) => a - b).join()
    const holds = (): boolean => sorted(names.map(name => this.shardsOf(name))) === sorted(shares)
    await this.time.until(holds, `shares of ${shares.join()}`)
    return this.time.nowMs - fromMs
  }

  /** @returns the keys, sorted */
  async write (prefix: string, count = 200): Promise<string[]> {
    const keys = Array.from({ length: count }, (_, i) => `${prefix}${i}`)
    await this.time.wait(this.#writer.putMany(keys.map(key => [key, { n: 1 }])))
    await this.time.advance(1) // a real clock would be past their stamps by now
    return keys.sort()
  }

  /** All deliveries so far, sorted. */
  get delivered (): string[] {
    return [...this.running.values()].flatMap(({ keys }) => keys).sort()
  }

  /** How many shards members have lost since so many events. */
  lostSince (events: number): number {
    return this.events.slice(events).reduce(
      (sum, { event }) =>
        sum + (event.type === 'consumer-assigned'
          ? event.lost.shards.length + event.lost.unlistedShards
          : 0),
      0
    )
  }

  sleep (ms: number): Promise<void> {
    return pause(this.time.ports('test').timers, ms)
  }

  rest (ms = 2000): Promise<void> {
    return this.time.wait(this.sleep(ms))
  }
}
