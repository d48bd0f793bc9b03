/**
 * Where a consumer begins in each shard, once its group's committed cursors are known.
 *
 *   from          the group has a cursor                        it has none
 *   earliest      that one                                      the start
 *   a time        that one                                      the cursor of the time
 *   own cursors   the program's, or the start; the group's only gives it a generation
 *
 *   invariants   a beginning is committed before it is read from. Else the next consumer with
 *                `latest` would pass over what was written between the two
 */
import { pause } from '../../engine/base/pause.js'
import { unlessAborted } from '../../engine/calls/call.js'
import { decodeCursor, encodeCursor, inGeneration, startOf,
  type Cursor } from '../../engine/cursor.js'
import { eachInSteps, inTurns } from '../../engine/steps.js'
import type { ConsumerScope } from '../consumer-state/scope.js'
import { joinTexts, type ShardCursor } from '../cursors/cursor-text.js'
import type { CheckedFrom } from '../cursors/from.js'
import { inPlaceOf } from '../cursors/in-place.js'
import { cursorsSince } from '../cursors/time-search.js'
import { sharedBeginning } from '../member/shared-beginning.js'
import { mayBeAnswered } from '../requests/ask/request-client.js'
import type { Commits } from './commits.js'

/** To decode and encode cursors takes as long as to visit so many entries. */
const ITEMS_PER_SHARD = 8

type ByShard = ReadonlyMap<number, Uint8Array>

export class StartCursors {
  readonly #scope: ConsumerScope
  readonly #commits: Pick<Commits, 'read' | 'write'>
  readonly #from: CheckedFrom
  /** Of a member: the earliest version-time among the members of its group. */
  #shared = Infinity

  constructor (scope: ConsumerScope, commits: Pick<Commits, 'read' | 'write'>, from: CheckedFrom) {
    this.#scope = scope
    this.#commits = commits
    this.#from = from
  }

  /**
   * Call it once, before the member joins.
   * @throws CursorError, and what the program's function throws; nothing was committed then
   */
  async prepare (): Promise<void> {
    try {
      if (this.#from.kind === 'time') await this.#beginAll(this.#from.since())
      if (this.#scope.hasFixedCursors) await this.#takeOwn()
    } catch (error) {
      if (!this.#scope.ending.aborted) throw error
    }
  }

  /**
   * Else a shard would begin at the `latest` of whichever member reads it first. A placement group
   * without a proven holder does so: the others are not kept waiting for it.
   */
  async #beginAll (version: number): Promise<void> {
    const { context, context: { router, slots, pace, ports }, consumerGroup, ending } = this.#scope
    this.#shared = await sharedBeginning(context, consumerGroup, version, { signal: ending })
    const untilMs = ports.clock.monotonicMs() + pace().failureTimeoutMs
    for (let groups = [...router.topology.allGroups()];;) {
      const { cursors, left } = await this.#commits.read(groups, undefined, { isStart: true })
      const begun = await this.settle(groups.filter(it => !left.includes(it)), cursors, () => true)
      groups = [...left, ...begun.left]
      if (groups.length === 0 || ports.clock.monotonicMs() >= untilMs) return
      await unlessAborted(pause(ports.timers, slots.retryMs), ending, 'maybe')
    }
  }

  /**
   * Own cursors become positions at once: the cursor of a batch has to have them all, also those of
   * placement groups that cannot be read yet.
   */
  async #takeOwn (): Promise<void> {
    const { positions } = this.#scope
    const own = await this.#load([...positions.topology.allShards()])
    await this.#each(own, ([shard, cursor]) => positions.moveTo(shard, cursor))
  }

  async #load (shards: readonly number[]): Promise<ByShard> {
    const [{ context, home, ending }, from] = [this.#scope, this.#from]
    if (from.kind !== 'own' || shards.length === 0) return new Map()
    // The program may have its cursors under the numbers of parents.
    const parents = new Set(shards.flatMap(shard => home.topology.ancestorsOf(shard)))
    const texts = await unlessAborted(from.textsOf([...parents, ...shards]), ending, 'no')
    return await inTurns(joinTexts(texts, home, context.limits), context) ?? new Map()
  }

  /**
   * @param committed the group's cursors in these placement groups
   * @param isAwaited which of their shards are about to be read
   * @returns the cursors to go on at, and the placement groups to try again
   * @throws as `prepare`
   */
  async settle (
    groups: readonly number[],
    committed: readonly ShardCursor[],
    isAwaited: (shard: number) => boolean
  ): Promise<{ readonly cursors: readonly ShardCursor[], readonly left: readonly number[] }> {
    const { context: { requests, router: { topology }, limits }, holders, report, ending } =
      this.#scope
    const from = this.#from
    if (from.kind === 'earliest') return { cursors: committed, left: [] }
    const cursors = new Map(committed)
    const shardsOf = (some: readonly number[]): number[] =>
      some.flatMap(group => topology.shardsOf(group)).filter(isAwaited)
    const loaded = this.#scope.hasFixedCursors ? undefined : await this.#load(shardsOf(groups))
    const left = groups.filter(group => holders.of(group) === undefined)
    for (const [holder, some] of holders.byHolder(groups, group => group)) {
      const shards = shardsOf(some)
      try {
        const news = from.kind === 'time'
          ? await this.#atTime(holder, shards, cursors, from.since())
          : await this.#ofProgram(shards, cursors, loaded)
        const pieces = news.length / limits.maxCursorsInFlight
        await this.#commits.write(news, requests.begin({ signal: ending }, pieces))
        for (const [shard, cursor] of news) cursors.set(shard, cursor)
      } catch (error) {
        if (ending.aborted || !mayBeAnswered(error)) throw error
        report.goesOnAfter(error, shards)
        left.push(...some)
        for (const group of some) holders.moveOn(group, holder)
      }
    }
    const isLeft = new Set(left)
    return { cursors: [...cursors].filter(([shard]) => !isLeft.has(topology.groupOf(shard))), left }
  }

  async #atTime (
    holder: string,
    shards: readonly number[],
    committed: ByShard,
    version: number
  ): Promise<ShardCursor[]> {
    const generations = new Map<number, number>()
    await this.#each(shards, shard => {
      const standing = this.#decoded(shard, committed.get(shard))
      // An expired group has missed changes, and its program is told so by a reset.
      if (
        standing === undefined || (standing.isForgotten === true && standing.isExpired !== true)
      ) {
        generations.set(shard, standing?.generation ?? 0)
      }
    })
    const { context, context: { requests }, ending } = this.#scope
    const found = await cursorsSince(
      context,
      [...generations.keys()],
      Math.min(version, this.#shared),
      request => requests.ask(holder, 'seek', request, requests.begin({ signal: ending }))
    )
    const news: ShardCursor[] = []
    await this.#each(found, ([shard, bytes]) => {
      const cursor = this.#decoded(shard, bytes) as Cursor
      news.push([shard, encodeCursor(inGeneration(cursor, generations.get(shard) ?? 0))])
    })
    return news
  }

  async #ofProgram (
    shards: readonly number[],
    committed: ByShard,
    loaded?: ByShard
  ): Promise<ShardCursor[]> {
    const news: ShardCursor[] = []
    await this.#each(shards, shard => {
      const given = loaded ? loaded.get(shard) : this.#scope.positions.cursor(shard)
      const own = this.#decoded(shard, given ?? undefined)
      const standing = this.#decoded(shard, committed.get(shard))
      // The mark of a forgotten group is a start already.
      if (own === undefined && (standing === undefined || standing.isForgotten === true)) return
      const bytes = encodeCursor(inPlaceOf(own ?? startOf(shard), standing))
      const before = committed.get(shard)
      if (before === undefined || Buffer.compare(before, bytes) !== 0) news.push([shard, bytes])
    })
    return news
  }

  #decoded (shard: number, bytes: Uint8Array | undefined): Cursor | undefined {
    return bytes && decodeCursor(bytes, shard, this.#scope.context.limits)
  }

  async #each<T> (items: Iterable<T>, visit: (item: T) => unknown): Promise<void> {
    const { context } = this.#scope
    await inTurns(eachInSteps(items, context.limits, visit, () => ITEMS_PER_SHARD), context)
  }
}
