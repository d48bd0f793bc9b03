/**
 * Consumer groups that read at different rates. Their consumers are killed repeatedly, and new ones
 * resume from the last commit. Each group must receive the final state of every record.
 */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Cache } from '../../node/cache/cache.js'
import type { SimRandom } from '../../sim/random.js'
import { fileOf } from '../machines/millpond.js'
import { SuiteProcess } from '../machines/suite-process.js'
import type { Scope } from '../scope.js'
import { isOfLoadGenerator } from '../crew/chapter.js'
import type { GroupMessage, GroupConfig } from './group-process.js'
import { problemsOf, type Problem } from '../work/problem.js'
import { DeliveryLog, stateOf } from '../work/shown.js'

const FILE = fileOf('../groups/group-process.js')
/** The range from which the lifetime of a consumer is drawn. */
const LIFETIME_MS = [5000, 30_000] as const
/**
 * The lifetime is multiplied by the consumer's number, up to this factor, because a start costs
 * seconds of CPU time.
 */
const MAX_LIFETIME_FACTOR = 4
/** A group that was slow catches up at this rate. */
const FAST_PER_SECOND = 20_000
/**
 * A group that makes no progress for this long is stuck, and so is a consumer that has not started
 * by then.
 */
const STOPPED_MS = 30_000
const POLL_MS = 1000

/**
 * A record that is delivered ahead of its position in the log is delivered once more
 * (engine/changes.ts).
 */
const TIMES_SHOWN = 2

/** The name suffix of the consumer that reads the remainder, and is not killed. */
const LAST = '-last'

export interface PacedGroupsOptions
  extends Omit<GroupConfig, 'name' | 'group' | 'file' | 'ratePerSecond'>
{
  /** The records per second of each group. */
  readonly rates: readonly number[]
  readonly folder: string
  readonly random: SimRandom
  /** Whether nodes are partitioned, or were a moment ago. */
  readonly isPartitioned: () => boolean
}

export interface GroupStats {
  readonly group: string
  /** The changes that it received during the faults. */
  readonly shown: number
  /** How often a shard was reset. */
  readonly resets: number
}

export class PacedGroups {
  /** Filled by the verdict. */
  readonly figures: GroupStats[] = []
  readonly #problems: string[] = []
  /** By group, the shards that may have changes for it. */
  readonly #behind = new Map<string, number>()
  readonly #options: PacedGroupsOptions
  readonly #ending = new AbortController()
  readonly #loops: Array<Promise<void>>
  readonly #running = new Set<SuiteProcess<GroupMessage>>()

  constructor (scope: Scope, options: PacedGroupsOptions) {
    this.#options = options
    this.#loops = options.rates.map((rate, i) => this.#runConsumers(`paced${i}`, rate))
    scope.teardown(() => this.#end())
  }

  async #runConsumers (group: string, ratePerSecond: number): Promise<void> {
    const random = this.#options.random.fork(group)
    for (let incarnation = 1; !this.#ending.signal.aborted; incarnation++) {
      const consumer = this.#start(group, `${group}-${incarnation}`, ratePerSecond)
      const lifetimeMs = random.between(...LIFETIME_MS) * Math.min(incarnation, MAX_LIFETIME_FACTOR)
      await sleep(lifetimeMs, undefined, { signal: this.#ending.signal }).catch(() => {})
      // A consumer that starts on the other side of a partition may see older states
      // (docs/failures.md).
      while (this.#options.isPartitioned() && !this.#ending.signal.aborted) await sleep(POLL_MS)
      await consumer.kill() // the next one writes into the same file
    }
  }

  #file (group: string): string {
    return join(this.#options.folder, `${group}.txt`)
  }

  #start (group: string, name: string, ratePerSecond: number): SuiteProcess<GroupMessage> {
    const { cluster, cache, servers, access } = this.#options
    const config: GroupConfig = {
      name,
      group,
      cluster,
      cache,
      servers,
      access,
      file: this.#file(group),
      ratePerSecond
    }
    const consumer = new SuiteProcess<GroupMessage>(FILE, config)
    this.#running.add(consumer)
    void consumer.ended.then(({ how, wasKilled }) => {
      const isWanted = this.#running.delete(consumer)
      if (wasKilled) return
      if (how !== 0) this.#problems.push(`consumer ${name} exited unexpectedly with ${how}`)
      if (isWanted && name.endsWith(LAST)) this.#start(group, name, ratePerSecond)
    })
    consumer.onMessage(({ problems = [], behind }) => {
      this.#problems.push(...problems)
      if (behind !== undefined) this.#behind.set(group, behind)
    })
    return consumer
  }

  /** Shards that may have changes for a group, over all groups. */
  get behind (): number {
    return [...this.#behind.values()].reduce((sum, shards) => sum + shards, 0)
  }

  /**
   * Call it once all writing has stopped.
   * @returns every violation
   */
  async verdict (cache: Cache): Promise<Problem[]> {
    this.#ending.abort()
    await Promise.all(this.#loops)
    const records = new Map<string, string>()
    for await (const { key, fields } of cache.scan()) {
      if (isOfLoadGenerator(key)) records.set(key, stateOf(fields))
    }
    const groups = this.#options.rates.map((_, i) => `paced${i}`)
    const late = await Promise.all(groups.map(group => this.#readRest(group, records)))
    await this.#end()
    return [...problemsOf('always', this.#problems), ...problemsOf('eventually', late.flat())]
  }

  /** @returns a message for each way in which the group's copy differs from the final records */
  async #readRest (group: string, records: ReadonlyMap<string, string>): Promise<string[]> {
    const last = `${group}${LAST}`
    const shown = new DeliveryLog(this.#file(group))
    await shown.read().catch(() => {}) // the log of half an hour takes a while to read
    this.figures.push({ group, shown: shown.shownInAll, resets: shown.resets })
    if (shown.shownInAll === 0) {
      this.#problems.push(`group ${group} received nothing during the faults`)
    }
    this.#start(group, last, FAST_PER_SECOND)
    let least = Infinity
    let nearerMs = performance.now()
    const isStuck = (): boolean => performance.now() - nearerMs > STOPPED_MS
    for (;;) {
      await sleep(POLL_MS)
      await shown.read().catch(() => {}) // the file may not exist yet
      if (shown.consumer !== last) {
        if (isStuck()) return [`${last} does not start`]
        continue
      }
      const wrong = shown.wrong(records)
      if (wrong.length < least) {
        least = wrong.length
        nearerMs = performance.now()
      }
      if (wrong.length > 0 && !isStuck()) continue
      for (const problem of shown.problems) {
        this.#problems.push(`group ${group} received ${problem}`)
      }
      const examples = wrong.slice(0, 5).map(mistake => shown.withLastDelivery(mistake))
      const most = shown.size * TIMES_SHOWN
      return [
        ...wrong.length === 0
          ? []
          : [
            `group ${group} never received the final state of ${wrong.length} records: ` +
            examples.join('\n  ')
          ],
        ...shown.shownLast <= most
          ? []
          : [`group ${group} waited behind ${shown.shownLast} changes of ${shown.size} records`]
      ]
    }
  }

  async #end (): Promise<void> {
    this.#ending.abort()
    const ends = [...this.#running].map(consumer => consumer.kill())
    this.#running.clear()
    await Promise.all(ends)
  }
}
