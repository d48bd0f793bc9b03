/**
 * The members of one shared consumer group, each in a process that a scenario may kill (SPEC C24).
 * Each logs its batches, and the logs are checked together like the deliveries of a simulation:
 * every final record of the load generator must have arrived, and no state that was never written.
 * Each member checks by itself that no record goes back while it owns the shard (group-process.ts).
 */
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { messageOf } from '../../engine/base/thrown.js'
import type { Fields } from '../../engine/base/values.js'
import type { DescribedGroup } from '../../pubsub/admin/describe-group.js'
import { Deliveries } from '../../sim/checkers/deliveries.js'
import type { Model } from '../../sim/model.js'
import { waitFor } from '../../testing/wait-for.js'
import { chapterOf, placeOf } from '../crew/chapter.js'
import type { LoadGenerator } from '../crew/crew.js'
import { wholeLines } from '../crew/history.js'
import type { Cluster } from '../machines/cluster.js'
import { fileOf } from '../machines/millpond.js'
import { SuiteProcess } from '../machines/suite-process.js'
import type { Scope } from '../scope.js'
import { scanned } from '../work/final-reads.js'
import type { GroupMessage, MemberBatch, MemberConfig } from './group-process.js'
import type { GroupStats } from './groups.js'
import { problemsOf, type Problem } from '../work/problem.js'

const FILE = fileOf('../groups/group-process.js')
const GROUP = 'shared'
/**
 * With this delay, most kills hit a member that holds a batch and has neither logged nor committed
 * it.
 */
const WORK_MS = 300
/** A group that has not committed everything this long after the last write is stuck. */
const STOPPED_MS = 30_000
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
