/**
 * The members of one consumer group, each in a process that a scenario may kill (SPEC C24). Each
 * writes down its batches, and they are judged together as the deliveries of a simulation are:
 * every final record of the crew has come, and no state that nobody wrote. A member finds by itself
 * that a record goes back while it has the shard (group-process.ts).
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
import type { Crew } from '../crew/crew.js'
import { wholeLines } from '../crew/history.js'
import type { Cluster } from '../machines/cluster.js'
import { fileOf } from '../machines/millpond.js'
import { SuiteProcess } from '../machines/suite-process.js'
import type { Scope } from '../scope.js'
import { scanned } from '../work/final-reads.js'
import type { GroupNews, MemberBatch, MemberOrders } from './group-process.js'
import type { GroupFigures } from './groups.js'
import { problemsOf, type Problem } from '../work/problem.js'

const FILE = fileOf('../groups/group-process.js')
const GROUP = 'shared'
/** So most kills meet a member that has a batch, and has neither done nor committed it. */
const WORK_MS = 300
/** A group that has not committed everything so long after the last write has stopped. */
const STOPPED_MS = 30_000
/** Each look at the group walks through all that waits for it. */
const LOOK_MS = 250

export class SharedGroup {
  /** Filled by the verdict. */
  readonly figures: GroupFigures[] = []
  readonly #scope: Scope
  readonly #cluster: Cluster
  readonly #running: Array<SuiteProcess<GroupNews>> = []
  /** One for each process that there was. */
  readonly #files: string[] = []
  readonly #problems: string[] = []
  /** Of those that run, at the coordinator: it still lists one that was killed for a while. */
  readonly #names: string[] = []

  /** Starts so many; they end with the scope. */
  constructor (scope: Scope, cluster: Cluster, count: number) {
    this.#scope = scope
    this.#cluster = cluster
    for (let i = 0; i < count; i++) this.begin(i)
  }

  /** Starts a member, which is new to the group. */
  begin (i: number): void {
    const { folder, cluster, cache, servers, access } = this.#cluster.crewOrders()
    const name = `member${i}-${this.#files.length}`
    const file = join(folder, `${name}.ndjson`)
    mkdirSync(folder, { recursive: true })
    writeFileSync(file, '')
    this.#files.push(file)
    const orders: MemberOrders = {
      name,
      group: GROUP,
      cluster,
      cache,
      servers,
      access,
      file,
      workMs: WORK_MS
    }
    const member = this.#running[i] = new SuiteProcess<GroupNews>(FILE, orders)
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

  /** Whether the members that run, and no others, have equal shares of so many shards. */
  async shareEvenly (shards: number): Promise<boolean> {
    const seated = (await this.#described())?.members ?? []
    return seated.length === this.#running.length &&
      seated.every(each =>
        this.#names.includes(each.name) && each.shards * seated.length === shards
      )
  }

  async #described (): Promise<DescribedGroup | undefined> {
    await sleep(LOOK_MS)
    return await this.#cluster.cache.describeGroup(GROUP).catch(() => undefined)
  }

  /** Call it once nothing is written any more. @returns every mistake */
  async verdict (crew: Pick<Crew, 'chapters'>): Promise<Problem[]> {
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
    const { wrong, missed } = judgeBatches(batches, await crew.chapters(), records)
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
 * @param batches of all members, in any order
 * @param chapters the calls of the crew
 * @returns in words, states that nobody wrote; and of each chapter a row that is wrong in a copy
 */
export function judgeBatches (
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
    // A write that was not acknowledged may be shown, and go with its holder: no delete follows.
    const unsure = [...model.ops, ...model.fields.ops].filter(op => !model.isGuaranteed(op))
      .map(({ key }): [string, Fields] => [key, {}])
    missed.push(
      deliveries.missing(final) ?? deliveries.stale(final),
      deliveries.undeleted(new Map([...unsure, ...final]))
    )
  }
  return { wrong: wrong.filter(it => it !== null), missed: missed.filter(it => it !== null) }
}
