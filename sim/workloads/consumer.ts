/**
 * A consumer group: one consumer at a time, on one host or another. A consumer reads slowly or
 * fast, commits now and then, and is stopped or dies with its process. The next one goes on from
 * the committed cursors.
 */
import { MillpondError } from '../../engine/errors.js'
import { CommitWatch } from '../checkers/commits.js'
import { Deliveries } from '../checkers/deliveries.js'
import type { Timer } from '../../engine/ports.js'
import type { WatchedBatch } from '../../pubsub/views/watch.js'
import type { SimRandom } from '../random.js'
import type { Host, Environment } from '../world/surroundings.js'
import type { Generations } from '../../engine/topology/generations.js'

export interface ConsumerPlan {
  readonly cluster: string
  readonly cache: string
  readonly group: string
  readonly ratePerSecond: number
  readonly batchSize: number
  /** The typical lifetime of one consumer. */
  readonly lifeMs: number
  readonly commitChance: number
  /** Whether its consumers call `watch`, and so have no group in the cache. Default: false. */
  readonly isWatch?: boolean
  /** The machine its consumers run on; default: any of the cluster. */
  readonly host?: string
  /** Whether no fault of the world can undo commits, which enables CommitWatch. Default: false. */
  readonly keepsCommits?: boolean
}

const RESTART_MS = 50
/** At this many records per second, a consumer reads everything before the run is over. */
const FAST_RATE = 1000

export class ConsumerGroup {
  readonly deliveries: Deliveries
  readonly #world: Environment
  readonly #plan: ConsumerPlan
  readonly #random: SimRandom
  readonly #hosts: () => readonly Host[]
  readonly #commits = new CommitWatch()
  #running: AbortController | undefined
  #lifeTimer: Timer | undefined
  #incarnations = 0

  constructor (
    options: {
      world: Environment,
      plan: ConsumerPlan,
      generations: Generations,
      hosts: () => readonly Host[]
    }
  ) {
    this.#world = options.world
    this.#plan = options.plan
    this.#hosts = options.hosts
    this.#random = options.world.random.fork(`consumer ${options.plan.group}`)
    this.deliveries = new Deliveries(
      `${options.plan.cluster}/${options.plan.cache}`,
      options.plan.group,
      options.generations
    )
    this.#startSoon()
  }

  #startSoon (): void {
    this.#world.scheduler.after(RESTART_MS, `consumer ${this.#plan.group}`, () => this.#start())
  }

  #start (): void {
    const hosts = this.#hosts().filter(({ name, cacheOf, process }) =>
      (this.#plan.host ?? name) === name && cacheOf !== undefined && process?.paused === false
    )
    if (hosts.length === 0) {
      this.#startSoon()
      return
    }
    const host = this.#random.pick(hosts)
    const { process } = host
    if (process === undefined) return
    const incarnation = ++this.#incarnations
    if (incarnation > 1) this.#world.coverage.hit('consumer-restarted')
    const stop = new AbortController()
    this.#running = stop
    const next = (): void => {
      if (this.#running !== stop) return
      this.#running = undefined
      this.#startSoon()
    }
    process.onEnd(next)
    this.#lifeTimer = this.#world.winding
      ? undefined
      : process.ports.timers.after(
        this.#random.between(this.#plan.lifeMs * 0.2, this.#plan.lifeMs * 2),
        () => stop.abort()
      )
    process.enter(() => {
      void this.#consume(host, stop.signal).catch((error: unknown) => {
        if (!(error instanceof MillpondError)) {
          this.#world.fail(
            'errors are typed',
            `consumer ${this.#plan.group} on ${host.name}: ${
              error instanceof Error ? error.stack ?? error.message : String(error)
            }`
          )
        } else this.#world.coverage.hit(`consumer ${error.code}`)
      }).finally(next)
    })
  }

  async #consume (host: Host, signal: AbortSignal): Promise<void> {
    const { cache, group, batchSize, ratePerSecond, commitChance, keepsCommits = false } =
      this.#plan
    this.#commits.begin()
    if (this.#plan.isWatch === true) this.deliveries.dropCopy()
    const take = this.deliveries.begin(this.#world.model)
    const ratePerSecondNow = this.#world.winding ? 5000 : ratePerSecond
    const [source, options] = [host.cacheOf?.(cache), { ratePerSecond: ratePerSecondNow, signal }]
    const batches: AsyncIterable<WatchedBatch & { commit?(): Promise<void> }> | undefined =
      this.#plan.isWatch === true
        ? source?.watch({ from: 'earliest', ...options })
        : source?.consume({ group, batchSize, ...options })
    for await (const batch of batches ?? []) {
      const problem = take(batch.changes, batch.resets) ?? this.#commits.wentBack(batch.changes)
      if (problem !== null) {
        this.#world.fail(
          'consumers see every final value, and never go back',
          `on ${host.name}: ${problem}`
        )
      }
      if (batch.resets.length > 0) this.#world.coverage.hit('consumer-reset', batch.resets.length)
      if (this.#random.chance(commitChance)) {
        try {
          await batch.commit?.()
          if (keepsCommits) this.#commits.committed(batch.changes, this.#world.scheduler.nowMs)
        } catch (error) {
          if (!(error instanceof MillpondError)) throw error
          this.#world.coverage.hit(`commit ${error.code}`)
        }
      }
    }
  }

  /**
   * Stops the current consumer if it is slow, so that the next one reads at full speed. A fast
   * consumer keeps running: it must find the changes whose hints were lost by itself, and a
   * successor would disturb a cluster at rest.
   */
  speedUp (): void {
    this.#lifeTimer?.cancel()
    if (this.#plan.ratePerSecond < FAST_RATE) this.#running?.abort()
  }
}
