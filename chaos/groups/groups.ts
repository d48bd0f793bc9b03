/**
 * Consumer groups at different paces. Their consumers are killed, and others go on elsewhere from
 * what was committed: each group has to be shown every record as it is in the end.
 */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Cache } from '../../node/cache/cache.js'
import type { SimRandom } from '../../sim/random.js'
import { fileOf } from '../machines/millpond.js'
import { SuiteProcess } from '../machines/suite-process.js'
import type { Scope } from '../scope.js'
import { isOfCrew } from '../crew/chapter.js'
import type { GroupNews, GroupOrders } from './group-process.js'
import { problemsOf, type Problem } from '../work/problem.js'
import { ShownRecords, stateOf } from '../work/shown.js'

const FILE = fileOf('../groups/group-process.js')
/** How long a consumer lives, at least and at most ... */
const LIFE_MS = [5000, 30_000] as const
/** ... times the number of its life, up to this one: a start takes seconds of a processor. */
const LONGEST_LIFE = 4
/** A group that was slow catches up at this rate. */
const FAST_PER_SECOND = 20_000
/**
 * A group that comes no nearer to the records for so long has stopped, as has a consumer that does
 * not begin; and how often that is looked at.
 */
const STOPPED_MS = 30_000
const LOOK_MS = 1000

/** A record that is given out ahead of its turn comes once more (engine/changes.ts). */
const TIMES_SHOWN = 2

/** The consumer that reads the rest, and that nobody kills. */
const LAST = '-last'

export interface GroupsOptions
  extends Omit<GroupOrders, 'name' | 'group' | 'file' | 'ratePerSecond'>
{
  /** The records per second of each group. */
  readonly rates: readonly number[]
  readonly folder: string
  readonly random: SimRandom
  /** Whether nodes are cut off from each other, or were a moment ago. */
  readonly isApart: () => boolean
}

export interface GroupFigures {
  readonly group: string
  /** Changes that it was shown while the faults went on ... */
  readonly shown: number
  /** ... and how often a shard began anew. */
  readonly resets: number
}

export class Groups {
  /** Filled by the verdict. */
  readonly figures: GroupFigures[] = []
  readonly #problems: string[] = []
  /** By group, the shards that may have changes for it. */
  readonly #behind = new Map<string, number>()
  readonly #options: GroupsOptions
  readonly #ending = new AbortController()
  readonly #loops: Array<Promise<void>>
  readonly #running = new Set<SuiteProcess<GroupNews>>()

  constructor (scope: Scope, options: GroupsOptions) {
    this.#options = options
    this.#loops = options.rates.map((rate, i) => this.#live(`paced${i}`, rate))
    scope.teardown(() => this.#end())
  }

  async #live (group: string, ratePerSecond: number): Promise<void> {
    const random = this.#options.random.fork(group)
    for (let life = 1; !this.#ending.signal.aborted; life++) {
      const consumer = this.#start(group, `${group}-${life}`, ratePerSecond)
      const lifeMs = random.between(...LIFE_MS) * Math.min(life, LONGEST_LIFE)
      await sleep(lifeMs, undefined, { signal: this.#ending.signal }).catch(() => {})
      // One that starts on the other side of a cut may go back (docs/failures.md).
      while (this.#options.isApart() && !this.#ending.signal.aborted) await sleep(LOOK_MS)
      await consumer.kill() // the next one writes into the same file
    }
  }

  #file (group: string): string {
    return join(this.#options.folder, `${group}.txt`)
  }

  #start (group: string, name: string, ratePerSecond: number): SuiteProcess<GroupNews> {
    const { cluster, cache, servers, access } = this.#options
    const orders: GroupOrders = {
      name,
      group,
      cluster,
      cache,
      servers,
      access,
      file: this.#file(group),
      ratePerSecond
    }
    const consumer = new SuiteProcess<GroupNews>(FILE, orders)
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

  /** Call it once nothing is written any more. @returns every mistake */
  async verdict (cache: Cache): Promise<Problem[]> {
    this.#ending.abort()
    await Promise.all(this.#loops)
    const records = new Map<string, string>()
    for await (const { key, fields } of cache.scan()) {
      if (isOfCrew(key)) records.set(key, stateOf(fields))
    }
    const groups = this.#options.rates.map((_, i) => `paced${i}`)
    const late = await Promise.all(groups.map(group => this.#readRest(group, records)))
    await this.#end()
    return [...problemsOf('always', this.#problems), ...problemsOf('eventually', late.flat())]
  }

  /** @returns why the copy of the group is not what the records are, in words */
  async #readRest (group: string, records: ReadonlyMap<string, string>): Promise<string[]> {
    const last = `${group}${LAST}`
    const shown = new ShownRecords(this.#file(group))
    await shown.read().catch(() => {}) // half an hour of it takes a while
    this.figures.push({ group, shown: shown.shownInAll, resets: shown.resets })
    if (shown.shownInAll === 0) {
      this.#problems.push(`group ${group} received nothing during the faults`)
    }
    this.#start(group, last, FAST_PER_SECOND)
    let least = Infinity
    let nearerMs = performance.now()
    const isStuck = (): boolean => performance.now() - nearerMs > STOPPED_MS
    for (;;) {
      await sleep(LOOK_MS)
      await shown.read().catch(() => {}) // it may not be there yet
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
