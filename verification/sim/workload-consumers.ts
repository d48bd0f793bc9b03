/**
 * The consumer workload, and the checks of what it receives. A consumer group has one consumer at a
 * time, on changing hosts. A consumer reads slowly or fast, commits occasionally, and is stopped or
 * dies with its process. The next one continues from the committed cursors.
 */
import type { Fields } from '../../engine/base/values.js'
import type { Change } from '../../engine/changes.js'
import { MillpondError } from '../../engine/errors.js'
import type { Timer } from '../../engine/ports.js'
import type { Generations } from '../../engine/topology/topology.js'
import type { WatchedBatch } from '../../pubsub/consumer/watch.js'
import { regressionOf, type DeliveredState } from './oracle-fields.js'
import type { Model } from './oracle-registers.js'
import type { SimRandom } from './random.js'
import type { Environment, Host } from './world-interfaces.js'

/*
 * No consumer receives an older version of a record than its group had committed (SPEC C8).
 *
 * This holds only if no store is lost and no node is cut off from another. A commit does not wait
 * for a store, so it counts only if it was made a while before the group's latest commit.
 */

/** Within this time the replicas have stored a commit and the records that it covers. */
const STORED_MS = 500

class CommitWatch {
  readonly #stored = new Map<string, Change>()
  /** Oldest first. */
  readonly #recent: Array<{ readonly changes: readonly Change[], readonly atMs: number }> = []

  /**
   * A new consumer starts. The last commits of its predecessor may have died with their replicas.
   */
  begin (): void {
    this.#recent.length = 0
  }

  committed (changes: readonly Change[], atMs: number): void {
    this.#recent.push({ changes, atMs })
    const old = this.#recent.splice(0, this.#recent.findIndex(each => atMs - each.atMs < STORED_MS))
    for (const change of old.flatMap(each => each.changes)) this.#stored.set(change.key, change)
  }

  /** @returns a description of the first record that is older than a committed one, or null */
  wentBack (changes: readonly Change[]): string | null {
    for (const change of changes) {
      const before = this.#stored.get(change.key)
      const back = before === undefined ? null : regressionOf(change.key, before, change)
      if (back !== null) return `${change.key} was shown in ${back}, which was committed`
    }
    return null
  }
}

/*
 * Checks the records that one consumer group receives (SPEC C1, C2). Every final value arrives at
 * least once, and one consumer never gets a key in an older version than before. The group also
 * keeps a copy of the data, like a sink that compares tokens. That copy must end up equal to the
 * cache (SPEC C38).
 */

interface CopiedRecord {
  readonly shard: number
  readonly token: string
  readonly state: string
}

export class Deliveries {
  /** For each key, every state of its record that was delivered. */
  readonly #states = new Map<string, Set<string>>()
  /** Per key, the delivery with the greatest token since the last reset of its shard. */
  readonly #copy = new Map<string, CopiedRecord>()
  count = 0
  resets = 0

  /** @param generations all splits and merges that the cache may go through */
  constructor (
    readonly place: string,
    readonly group: string,
    readonly generations?: Generations
  ) {}

  /** @param shownIn the shard or parent shard from which the key was delivered */
  #isIn (shard: number, key: string, shownIn: number): boolean {
    return shard === shownIn ||
      shard === this.generations?.shardAfter(this.generations.ageOf(shard), key)
  }

  /** A watch begins with an empty copy, and with tokens of its own. */
  dropCopy (): void {
    this.#copy.clear()
  }

  /**
   * Starts a new consumer of the group, which knows nothing of what earlier consumers received.
   * @returns a function that records one batch, and describes its first mistake or returns null
   */
  begin (model: Model): (changes: readonly Change[], resets: readonly number[]) => string | null {
    const versions = new Map<string, DeliveredState & { readonly shard: number }>()
    return (changes, resets) => {
      for (const shard of resets) {
        this.resets++
        for (const rows of [versions, this.#copy]) {
          for (const [key, known] of rows) if (this.#isIn(shard, key, known.shard)) rows.delete(key)
        }
      }
      for (const change of changes) {
        const { key, shard, version, fields } = change
        const before = versions.get(key)
        const meetsUnknownDelete = model.fields.unknownDeletes.has(key) &&
          (change.deleted || Number(fields['n'] ?? 0) < Number(before?.fields['n'] ?? 0))
        const back = before === undefined || meetsUnknownDelete
          ? null
          : regressionOf(key, before, change)
        if (back !== null) return `group ${this.group} was shown ${key} in ${back}`
        versions.set(key, { shard, version, fields })
        const problem = model.check(
          this.place,
          key,
          change.deleted ? undefined : change.fields,
          false
        )
        if (problem !== null) return `group ${this.group} was shown that ${problem}`
        this.#record(change)
      }
      return null
    }
  }

  #record ({ key, shard, deleted, fields, token }: Change): void {
    this.count++
    const state = stateOf(deleted ? undefined : fields)
    if (token > (this.#copy.get(key)?.token ?? '')) this.#copy.set(key, { shard, token, state })
    const states = this.#states.get(key)
    if (states === undefined) this.#states.set(key, new Set([state]))
    else states.add(state)
  }

  /** Describes a final record that was never delivered as a whole, or returns null. */
  missing (records: ReadonlyMap<string, Fields>): string | null {
    for (const [key, fields] of records) {
      if (this.#states.get(key)?.has(stateOf(fields)) !== true) {
        return `group ${this.group} was never handed the final ${key} = ${
          stateOf(fields).slice(0, 200)
        }`
      }
    }
    return null
  }

  /** Describes a final record that the copy lacks or has in another state, or returns null. */
  stale (records: ReadonlyMap<string, Fields>, isExcused = (_key: string) => false): string | null {
    for (const [key, fields] of records) {
      const [final, state] = [stateOf(fields), this.#copy.get(key)?.state ?? 'nothing']
      if (state === final || isExcused(key)) continue
      const states = `${state.slice(0, 200)} in place of ${final.slice(0, 200)}`
      return `the copy of group ${this.group} has ${key} as ${states}`
    }
    return null
  }

  /** Describes a deleted record that the copy still has, or returns null. */
  undeleted (
    records: ReadonlyMap<string, Fields>,
    isExcused = (_key: string) => false
  ): string | null {
    for (const [key, { state }] of this.#copy) {
      if (state === DELETED || records.has(key) || isExcused(key)) continue
      return `group ${this.group} was shown ${key} and never told that it was deleted`
    }
    return null
  }
}

const DELETED = 'deleted'

function stateOf (fields: Fields | undefined): string {
  return fields === undefined
    ? DELETED
    : JSON.stringify(Object.entries(fields).sort(([a], [b]) => a < b ? -1 : 1))
}

export interface ConsumerPlan {
  readonly cluster: string
  readonly cache: string
  readonly group: string
  readonly ratePerSecond: number
  readonly batchSize: number
  /** The typical lifetime of one consumer. */
  readonly runsForMs: number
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
  #stopTimer: Timer | undefined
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
    this.#stopTimer = this.#world.winding
      ? undefined
      : process.ports.timers.after(
        this.#random.between(this.#plan.runsForMs * 0.2, this.#plan.runsForMs * 2),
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
    this.#stopTimer?.cancel()
    if (this.#plan.ratePerSecond < FAST_RATE) this.#running?.abort()
  }
}
