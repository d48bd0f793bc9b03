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
import { eachInSteps, runInSlices } from '../../engine/steps.js'
import type { ConsumerScope } from '../consumer-state/scope.js'
import { joinTexts, type ShardCursor } from '../cursors/cursor-text.js'
import type { CheckedFrom } from '../cursors/from.js'
import { replacingCursor } from '../cursors/in-place.js'
import { cursorsSince } from '../cursors/time-search.js'
import { agreeOnStartTime } from '../member/shared-beginning.js'
import { isRetryable } from '../requests/ask/request-client.js'
import type { Commits } from './commits.js'

/** Decoding and encoding a shard's cursors takes as long as visiting this many entries. */
const ITEMS_PER_SHARD = 8

type ByShard = ReadonlyMap<number, Uint8Array>

export class StartCursors {
  readonly #scope: ConsumerScope
  readonly #commits: Pick<Commits, 'read' | 'write'>
  readonly #from: CheckedFrom
  /** For a member: the earliest start time among the members of its group, as a version. */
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
   * Commits the start position for all shards at once. Otherwise each shard would start at the
   * `latest` of whichever member reads it first. That still happens in a placement group without an
   * in-sync replica, so that it does not block the others.
   */
  async #beginAll (version: number): Promise<void> {
    const { context, context: { router, slots, pace, ports }, consumerGroup, ending } = this.#scope
    this.#shared = await agreeOnStartTime(context, consumerGroup, version, { signal: ending })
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
   * Turns the program's cursors into positions at once. The cursor of a batch must cover all
   * shards, including those of placement groups that cannot be read yet.
   */
  async #takeOwn (): Promise<void> {
    const { positions } = this.#scope
    const own = await this.#load([...positions.topology.allShards()])
    await this.#each(own, ([shard, cursor]) => positions.moveTo(shard, cursor))
  }

  async #load (shards: readonly number[]): Promise<ByShard> {
    const [{ context, home, ending }, from] = [this.#scope, this.#from]
    if (from.kind !== 'own' || shards.length === 0) return new Map()
    // The program may have stored its cursors under the numbers of parent shards.
    const parents = new Set(shards.flatMap(shard => home.topology.ancestorsOf(shard)))
    const texts = await unlessAborted(from.textsOf([...parents, ...shards]), ending, 'no')
    return await runInSlices(joinTexts(texts, home, context.limits), context) ?? new Map()
  }

  /**
   * Decides and commits the start position in these placement groups.
   * @param committed the consumer group's cursors in them
   * @param isAwaited selects the shards that are about to be read
   * @returns the cursors to resume at, and the placement groups to retry
   * @throws the errors of `prepare`
   */
  async settle (
    groups: readonly number[],
    committed: readonly ShardCursor[],
    isAwaited: (shard: number) => boolean
  ): Promise<{ readonly cursors: readonly ShardCursor[], readonly left: readonly number[] }> {
    const { context: { requests, router: { topology }, limits }, replicas, report, ending } =
      this.#scope
    const from = this.#from
    if (from.kind === 'earliest') return { cursors: committed, left: [] }
    const cursors = new Map(committed)
    const shardsOf = (some: readonly number[]): number[] =>
      some.flatMap(group => topology.shardsOf(group)).filter(isAwaited)
    const loaded = this.#scope.hasFixedCursors ? undefined : await this.#load(shardsOf(groups))
    const left = groups.filter(group => replicas.of(group) === undefined)
    for (const [replica, some] of replicas.byReplica(groups, group => group)) {
      const shards = shardsOf(some)
      try {
        const toCommit = from.kind === 'time'
          ? await this.#atTime(replica, shards, cursors, from.since())
          : await this.#fromOwnCursors(shards, cursors, loaded)
        const chunks = toCommit.length / limits.maxCursorsInFlight
        await this.#commits.write(toCommit, requests.begin({ signal: ending }, chunks))
        for (const [shard, cursor] of toCommit) cursors.set(shard, cursor)
      } catch (error) {
        if (ending.aborted || !isRetryable(error)) throw error
        report.retrying(error, shards)
        left.push(...some)
        for (const group of some) replicas.moveOn(group, replica)
      }
    }
    const isLeft = new Set(left)
    return { cursors: [...cursors].filter(([shard]) => !isLeft.has(topology.groupOf(shard))), left }
  }

  async #atTime (
    replica: string,
    shards: readonly number[],
    committed: ByShard,
    version: number
  ): Promise<ShardCursor[]> {
    const generations = new Map<number, number>()
    await this.#each(shards, shard => {
      const stored = this.#decoded(shard, committed.get(shard))
      // An expired group has missed changes, so it keeps its marker and its program gets a reset.
      if (
        stored === undefined || (stored.isForgotten === true && stored.isExpired !== true)
      ) {
        generations.set(shard, stored?.generation ?? 0)
      }
    })
    const { context, context: { requests }, ending } = this.#scope
    const found = await cursorsSince(
      context,
      [...generations.keys()],
      Math.min(version, this.#shared),
      request => requests.ask(replica, 'seek', request, requests.begin({ signal: ending }))
    )
    const toCommit: ShardCursor[] = []
    await this.#each(found, ([shard, bytes]) => {
      const cursor = this.#decoded(shard, bytes) as Cursor
      toCommit.push([shard, encodeCursor(inGeneration(cursor, generations.get(shard) ?? 0))])
    })
    return toCommit
  }

  async #fromOwnCursors (
    shards: readonly number[],
    committed: ByShard,
    loaded?: ByShard
  ): Promise<ShardCursor[]> {
    const toCommit: ShardCursor[] = []
    await this.#each(shards, shard => {
      const given = loaded ? loaded.get(shard) : this.#scope.positions.cursor(shard)
      const own = this.#decoded(shard, given ?? undefined)
      const stored = this.#decoded(shard, committed.get(shard))
      // The marker of a forgotten group already is a start cursor.
      if (own === undefined && (stored === undefined || stored.isForgotten === true)) return
      const bytes = encodeCursor(replacingCursor(own ?? startOf(shard), stored))
      const before = committed.get(shard)
      if (before === undefined || Buffer.compare(before, bytes) !== 0) toCommit.push([shard, bytes])
    })
    return toCommit
  }

  #decoded (shard: number, bytes: Uint8Array | undefined): Cursor | undefined {
    return bytes && decodeCursor(bytes, shard, this.#scope.context.limits)
  }

  async #each<T> (items: Iterable<T>, visit: (item: T) => unknown): Promise<void> {
    const { context } = this.#scope
    await runInSlices(eachInSteps(items, context.limits, visit, () => ITEMS_PER_SHARD), context)
  }
}
