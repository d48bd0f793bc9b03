/**
 * Starts, kills and checks the child processes of the load: the load generator, paced consumer
 * groups, and the members of a shared group.
 *
 * The load generator's processes write thousands of records a second with every workload of the
 * simulation, and check the outcome. Each has its own records, and keeps its history on disk.
 *
 *   start --> chapters, until end() --> the cluster settles --> verdict()
 */
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { messageOf } from '../../engine/base/thrown.js'
import type { Fields } from '../../engine/base/values.js'
import type { Cache } from '../../node/cache/cache.js'
import type { DescribedGroup } from '../../pubsub/admin/consumer-groups.js'
import type { Model } from '../sim/oracle-registers.js'
import type { SimRandom } from '../sim/random.js'
import { Deliveries } from '../sim/workload-consumers.js'
import { waitFor } from '../testing/support.js'
import { fileOf } from './cluster-nodes.js'
import type { Cluster } from './cluster.js'
import type { LoadGeneratorConfig, LoadGeneratorTally,
  LoadGeneratorVerdict } from './load-process.js'
import { problemsOf, type Problem } from './findings.js'
import type { GroupConfig, GroupMessage, MemberBatch, MemberConfig } from './group-process.js'
import { chapterOf, History, isOfLoadGenerator, LOAD_GENERATOR, placeOf,
  wholeLines } from './load-workloads.js'
import { DeliveryLog, stateOf } from './oracle-deliveries.js'
import { scanned } from './oracle-final-checks.js'
import type { Scope } from './scope.js'
import { SuiteProcess } from './suite-process.js'

const GENERATOR_PROGRAM = fileOf('./load-process.js')
/** Forces garbage collection before a load generator process reaches a gibibyte. */
const HEAP_MEBIBYTES = 768
/**
 * The calls of a burst live for a second. A small young generation would copy each of them twice,
 * and a small old one would soon fill up.
 */
const V8_FLAGS = [`--max-old-space-size=${HEAP_MEBIBYTES}`, '--min-semi-space-size=32',
  '--max-semi-space-size=32', '--heap-growing-percent=300']

export interface LoadGeneratorOptions extends Omit<LoadGeneratorConfig, 'name'> {
  readonly members: number
  readonly onTally: (tally: LoadGeneratorTally) => void
}

type LoadGeneratorProcess = SuiteProcess<
  'begun' | 'ended' | LoadGeneratorTally | LoadGeneratorVerdict
>

export class LoadGenerator {
  readonly #scope: Scope
  readonly #options: LoadGeneratorOptions
  readonly #members: LoadGeneratorProcess[] = []

  private constructor (scope: Scope, options: LoadGeneratorOptions) {
    this.#scope = scope
    this.#options = options
  }

  /** Resolves when all are writing; they end with the scope. */
  static async start (scope: Scope, options: LoadGeneratorOptions): Promise<LoadGenerator> {
    const loadGenerator = new LoadGenerator(scope, options)
    await Promise.all(Array.from({ length: options.members }, (_, i) => loadGenerator.begin(i)))
    return loadGenerator
  }

  /** Starts a member, which continues any history under its name. Resolves when it is writing. */
  async begin (i: number): Promise<void> {
    const { members: _, onTally, folder, ...rest } = this.#options
    const name = `${LOAD_GENERATOR}${i}`
    const config: LoadGeneratorConfig = { ...rest, name, folder: join(folder, name) }
    const member: LoadGeneratorProcess = this.#members[i] = new SuiteProcess(
      GENERATOR_PROGRAM,
      config,
      V8_FLAGS
    )
    this.#scope.teardown(() => member.kill())
    member.onMessage(message => {
      if (typeof message !== 'string' && 'done' in message) onTally(message)
    })
    await member.next(message => message === 'begun')
  }

  /**
   * Kills a member. This requires `mayBeKilled`.
   * @throws Error if the member had already crashed
   */
  async kill (i: number): Promise<void> {
    const member = this.#members[i] as LoadGeneratorProcess
    await member.kill()
    const { how, wasKilled } = await member.ended
    if (!wasKilled) throw new Error(`${LOAD_GENERATOR}${i} exited unexpectedly with ${how}`)
  }

  /** The calls of all chapters, by their names. Call it after `end`, and only for a short run. */
  async chapters (): Promise<Map<string, Model>> {
    const models = new Map<string, Model>()
    for (const i of this.#members.keys()) {
      const history = new History(join(this.#options.folder, `${LOAD_GENERATOR}${i}`))
      for (let n = 0; n < history.chapters; n++) {
        models.set(`${LOAD_GENERATOR}${i}-${n}`, await history.read(n))
      }
    }
    return models
  }

  /** Pauses all members until `work` has settled. */
  async pauseLoadFor<T> (work: Promise<T>): Promise<T> {
    this.#broadcast('rest')
    try {
      return await work
    } finally {
      this.#broadcast('go on')
    }
  }

  #broadcast (what: string): void {
    for (const member of this.#members) member.tell(what)
  }

  /** Ends the writing; resolves when every call has its answer. */
  async end (): Promise<void> {
    const ends = this.#members.map(member => member.next(message => message === 'ended'))
    this.#broadcast('end')
    await Promise.allSettled(ends) // the verdict reports members that have died
  }

  /**
   * Call it once the cluster has settled.
   * @returns the verdict of each member. For a member that has died, the verdict says so
   */
  async verdict (): Promise<LoadGeneratorVerdict[]> {
    const verdicts = this.#members.map(async (member): Promise<LoadGeneratorVerdict> => {
      try {
        return await member.next(message =>
          typeof message !== 'string' && 'problems' in message
        ) as LoadGeneratorVerdict
      } catch (error) {
        const problems = [`its writes were not checked: ${messageOf(error)}`]
        return {
          problems,
          calls: 0,
          readBack: 0,
          missed: 0,
          chapters: 0,
          peakMebibytes: 0
        }
      }
    })
    this.#broadcast('judge')
    return await Promise.all(verdicts)
  }
}

/*
 * Consumer groups that read at different rates. Their consumers are killed repeatedly, and new ones
 * resume from the last commit. Each group must receive the final state of every record.
 */

const FILE = fileOf('./group-process.js')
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

/*
 * The members of one shared consumer group, each in a process that a scenario may kill (SPEC C24).
 * Each logs its batches, and the logs are checked together like the deliveries of a simulation:
 * every final record of the load generator must have arrived, and no state that was never written.
 * Each member checks by itself that no record goes back while it owns the shard (group-process.ts).
 */

const GROUP = 'shared'
/**
 * With this delay, most kills hit a member that holds a batch and has neither logged nor committed
 * it.
 */
const WORK_MS = 300
/** Each poll of the group walks its whole backlog. */
const DESCRIBE_MS = 250

export class SharedGroup {
  /** Filled by the verdict. */
  readonly figures: GroupStats[] = []
  readonly #scope: Scope
  readonly #cluster: Cluster
  readonly #running: Array<SuiteProcess<GroupMessage>> = []
  /** One log file for each process that was started. */
  readonly #files: string[] = []
  readonly #problems: string[] = []
  /**
   * The coordinator's names for the running members. It keeps listing a killed member for a while.
   */
  readonly #names: string[] = []

  /** Starts `count` members, which end with the scope. */
  constructor (scope: Scope, cluster: Cluster, count: number) {
    this.#scope = scope
    this.#cluster = cluster
    for (let i = 0; i < count; i++) this.begin(i)
  }

  /** Starts a member, which is new to the group. */
  begin (i: number): void {
    const { folder, cluster, cache, servers, access } = this.#cluster.childConfig()
    const name = `member${i}-${this.#files.length}`
    const file = join(folder, `${name}.ndjson`)
    mkdirSync(folder, { recursive: true })
    writeFileSync(file, '')
    this.#files.push(file)
    const config: MemberConfig = {
      name,
      group: GROUP,
      cluster,
      cache,
      servers,
      access,
      file,
      workMs: WORK_MS
    }
    const member = this.#running[i] = new SuiteProcess<GroupMessage>(FILE, config)
    this.#scope.teardown(() => member.kill())
    member.onMessage(({ problems = [], seatedAs }) => {
      this.#problems.push(...problems)
      if (seatedAs !== undefined) this.#names[i] = seatedAs
    })
    void member.ended.then(({ how, wasKilled }) => {
      if (!wasKilled) this.#problems.push(`${name} exited unexpectedly with ${how}`)
    })
  }

  /** Ends a member without warning. */
  async kill (i: number): Promise<void> {
    await this.#running[i]?.kill()
    this.#names[i] = ''
  }

  /** Whether exactly the running members are in the group, with equal shares of `shards` shards. */
  async shareEvenly (shards: number): Promise<boolean> {
    const seated = (await this.#described())?.members ?? []
    return seated.length === this.#running.length &&
      seated.every(each =>
        this.#names.includes(each.name) && each.shards * seated.length === shards
      )
  }

  async #described (): Promise<DescribedGroup | undefined> {
    await sleep(DESCRIBE_MS)
    return await this.#cluster.cache.describeGroup(GROUP).catch(() => undefined)
  }

  /**
   * Call it once all writing has stopped.
   * @returns every violation
   */
  async verdict (loadGenerator: Pick<LoadGenerator, 'chapters'>): Promise<Problem[]> {
    if (this.#running.length === 0) return []
    const isRead = async (): Promise<boolean> => (await this.#described())?.lag.keys === 0
    const late = await waitFor(isRead, 'the members to commit everything', STOPPED_MS)
      .then(() => [], (error: unknown) => [messageOf(error)])
    await Promise.all(this.#running.map(member => member.kill()))
    const batches: MemberBatch[] = []
    for (const file of this.#files) {
      for await (const batch of wholeLines<MemberBatch>(file)) batches.push(batch)
    }
    const records = await scanned(this.#cluster.cache, this.#problems)
    const { wrong, missed } = checkBatches(batches, await loadGenerator.chapters(), records)
    this.figures.push({
      group: GROUP,
      shown: batches.flatMap(({ changes }) => changes).length,
      resets: batches.flatMap(({ resets }) => resets).length
    })
    return [
      ...problemsOf('always', [...this.#problems, ...wrong]),
      ...problemsOf('eventually', [...late, ...missed])
    ]
  }
}

/**
 * @param batches the batches of all members, in any order
 * @param chapters the calls of the load generator
 * @returns messages for states that were never written (`wrong`), and for a record of each chapter
 *   that is wrong in the group's copy (`missed`)
 */
export function checkBatches (
  batches: readonly MemberBatch[],
  chapters: ReadonlyMap<string, Model>,
  records: ReadonlyMap<string, Fields>
): { readonly wrong: string[], readonly missed: string[] } {
  const wrong: Array<string | null> = batches.flatMap(({ changes }) => changes)
    .filter(({ key }) => !chapters.has(chapterOf(key)))
    .map(({ key }) => `group ${GROUP} received ${key}, which was never written`)
  const missed: Array<string | null> = []
  // Tokens order the changes by themselves. A reset has to come before the later changes.
  const inOrder = batches.toSorted((a, b) => a.writtenMs - b.writtenMs)
  for (const [chapter, model] of chapters) {
    const deliveries = new Deliveries(placeOf(chapter), GROUP)
    for (const { changes, resets } of inOrder) {
      wrong.push(
        deliveries.begin(model)(changes.filter(({ key }) => chapterOf(key) === chapter), resets)
      )
    }
    const final = new Map([...records].filter(([key]) => chapterOf(key) === chapter))
    // An unacknowledged write may be delivered and then lost with its replica, and no delete
    // follows.
    const unsure = [...model.ops, ...model.fields.ops].filter(op => !model.isGuaranteed(op))
      .map(({ key }): [string, Fields] => [key, {}])
    missed.push(
      deliveries.missing(final) ?? deliveries.stale(final),
      deliveries.undeleted(new Map([...unsure, ...final]))
    )
  }
  return { wrong: wrong.filter(it => it !== null), missed: missed.filter(it => it !== null) }
}
