/**
 * Finds where a consumer starts in each shard, from its group's committed cursors and the option
 * `from`.
 *
 *   from          if the group has a cursor                     if it has none
 *   earliest      that cursor                                   the start
 *   a time        that cursor                                   the cursor for that time
 *   own cursors   the program's cursor, or the start; the group's only supplies the generation
 *
 * A start position is committed before anything is read from it. Otherwise the next consumer with
 * `latest` would skip what was written between the two starts.
 */
import { onAbort, unlessAborted, type CallOptions } from '../../engine/async/call.js'
import { pause, settledWithin } from '../../engine/async/timers.js'
import { LazySet } from '../../engine/collections.js'
import { decodeCursor, encodeCursor, inGeneration, startOf,
  type Cursor } from '../../engine/cursor.js'
import { eachInSteps, runInSlices, timeSlicerOf } from '../../engine/time-slices.js'
import { passToChildren, type Topology } from '../../engine/topology/topology.js'
import { isRetryable } from '../client/request-client.js'
import type { ConsumerContext } from '../context.js'
import { cursorsSince, joinTexts, replacingCursor, type CheckedFrom,
  type ShardCursor } from '../cursors.js'
import { Wake } from '../pacing.js'
import type { Commits } from './commits.js'
import { coordinatorsOf } from './member.js'
import type { FixedAssignment } from './options.js'
import type { ConsumerScope } from './scope.js'
import type { ShardReader } from './shard-reader.js'

/*
 * The members of a new group have to agree on a start time (SPEC C23). Each has its own `latest`,
 * and of two committed cursors the later one would win. So each member sends its time to a few
 * nodes, and uses the earliest time that any of them has received.
 */

/**
 * Nodes to which a member reports its start position. Two members then have one in common even if
 * one node is down.
 */
const MAX_START_POSITION_NODES = 3

/**
 * Never rejects.
 * @param since a time as a version, like the result. Null makes the nodes forget the times they
 *   have received. If a node misses that, the next members merely start too early
 */
export async function agreeOnStartTime (
  { router, requests, pace, ports }: ConsumerContext,
  consumerGroup: string,
  since: number | null,
  { signal }: CallOptions
): Promise<number> {
  const request = { cache: router.cache, consumerGroup, since }
  const { heartbeatMs, failureTimeoutMs } = pace()
  const bounds = { timeoutMs: Math.ceil(failureTimeoutMs), ...signal && { signal } }
  let earliest = since ?? 0
  const nodes = coordinatorsOf(router, consumerGroup).slice(0, MAX_START_POSITION_NODES)
  const answers = nodes.map(async node => {
    const answer = await requests.ask(node, 'beginning', request, requests.begin(bounds))
    earliest = Math.min(earliest, answer)
  })
  // Wait fully for the first reply, in case the link is slow, but only briefly for the others.
  await Promise.any(answers).catch(() => {})
  await settledWithin(Promise.allSettled(answers), ports.timers, heartbeatMs)
  return earliest
}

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

/**
 * The start of a consumer with a fixed assignment. The caller's cursors may be ahead of its last
 * checkpoint, so they are committed only where they move the group back, and never for a new group.
 * Otherwise a restart at the group's commit would skip records, and a tombstone could be purged
 * that the caller needs after it has restored that checkpoint.
 * @param others decides for the placement groups without a cursor
 */
export function assignedStart (
  scope: ConsumerScope,
  commits: Pick<Commits, 'read' | 'write'>,
  { cursors: texts }: FixedAssignment,
  others: Pick<StartCursors, 'settle'>
): Pick<StartCursors, 'settle'> {
  const from: CheckedFrom = { kind: 'own', textsOf: async () => [...texts.values()] }
  const generationOf = ([shard, bytes]: ShardCursor): number =>
    decodeCursor(bytes, shard, scope.context.limits).generation
  return {
    async settle (groups, committed, isAwaited) {
      const stored = new Map(committed.map(it => [it[0], generationOf(it)]))
      const goesBack = (it: ShardCursor): boolean =>
        generationOf(it) > (stored.get(it[0]) ?? Infinity)
      const own = new StartCursors(scope, {
        read: (...args) => commits.read(...args),
        write: (cursors, call) => commits.write(cursors.filter(goesBack), call)
      }, from)
      const { topology } = scope.positions
      const settle = (start: Pick<StartCursors, 'settle'>, hasText: boolean) =>
        start.settle(
          groups.filter(group => texts.has(group) === hasText),
          committed.filter(([shard]) => texts.has(topology.groupOf(shard)) === hasText),
          isAwaited
        )
      const both = [await settle(own, true), await settle(others, false)]
      return { cursors: both.flatMap(it => it.cursors), left: both.flatMap(it => it.left) }
    }
  }
}

/*
 * Fetches the committed cursors of the group when a consumer starts (SPEC C8), and when a member
 * gains shards.
 *
 *   a placement group:   unknown --an in-sync replica returns its cursors--> read from there
 *
 * A replica that is not in sync may have old cursors and old records, and would move the consumer
 * group back. If a store is offline, waiting for an in-sync replica can take minutes. So the search
 * runs in the background while the other placement groups are read.
 */

export interface CursorSearchParts {
  readonly commits: Pick<Commits, 'read'>
  readonly beginning: Pick<StartCursors, 'settle'>
  readonly reader: Pick<ShardReader, 'resume'>
  /** Called when more placement groups can be read, and when the search has failed. */
  readonly onChange: () => void
}

export class CursorSearch {
  readonly #scope: ConsumerScope
  readonly #parts: CursorSearchParts
  /** The shards that a member has gained, and whose cursors it is waiting for. */
  readonly #gained = new LazySet<number>()
  #isSearching = false
  #committedShards = 0
  #failure: { readonly error: unknown } | undefined

  constructor (scope: ConsumerScope, parts: CursorSearchParts) {
    this.#scope = scope
    this.#parts = parts
  }

  /**
   * Searches until all cursors are known, or the consumer ends.
   * @param gained default: all shards
   */
  begin (gained?: readonly number[]): void {
    const { positions, context: { router: { topology } } } = this.#scope
    for (const shard of gained ?? []) this.#gained.add(shard)
    positions.awaitCursors(gained?.map(shard => topology.groupOf(shard)))
    if (this.#isSearching) return
    this.#isSearching = true
    const pauses = new Wake(this.#scope.context.ports.timers)
    const stop = onAbort(this.#scope.ending, () => pauses.end())
    this.#search(pauses).finally(stop).catch((error: unknown) => {
      this.#failure = { error }
      this.#parts.onChange()
    })
  }

  follow (topology: Topology): void {
    passToChildren(topology, this.#gained)
  }

  forget (shard: number): void {
    this.#gained.delete(shard)
  }

  /** @throws the non-retryable error that ended the search */
  assertNotFailed (): void {
    if (this.#failure !== undefined) throw this.#failure.error
  }

  async #search (pauses: Wake): Promise<void> {
    const { context: { slots }, positions, report, ending } = this.#scope
    while (!ending.aborted) {
      await slots.run(ending, () => this.#askOnce())
      if (positions.unknownGroups.size === 0) {
        this.#isSearching = false
        report.started(this.#scope.shardCount, this.#committedShards)
        return
      }
      await pauses.sleep(slots.retryMs)
    }
  }

  async #askOnce (): Promise<void> {
    const { context: { ports, router: { topology } }, positions, unheld, share, ending } =
      this.#scope
    const { commits, beginning, reader, onChange } = this.#parts
    const slicer = timeSlicerOf(ports)
    // If the shards were split or merged meanwhile, the cursors are fetched again.
    const isOutdated = (): boolean => this.#scope.isBeforeSplit || positions.topology !== topology
    unheld.check()
    const [asked, then] = [[...positions.unknownGroups], share?.held]
    // A shard that the member lost and regained meanwhile may have a later cursor.
    const isAwaited = (shard: number): boolean =>
      share === undefined || (this.#gained.has(shard) && share.has(shard, then))
    const found = await commits.read(asked, undefined, { isStart: true })
    if (isOutdated()) return onChange()
    const unasked = new Set(found.left)
    const answered = asked.filter(group => !unasked.has(group))
    const begun = await beginning.settle(answered, found.cursors, isAwaited)
    const committed = new Map(found.cursors)
    for (const [shard, cursor] of begun.cursors) {
      if (slicer.isOverSampled()) await slicer.next()
      if (!isAwaited(shard) || isOutdated()) continue
      if (reader.resume(shard, cursor) && committed.get(shard) === cursor) this.#committedShards++
    }
    if (isOutdated()) return onChange()
    const left = new Set([...found.left, ...begun.left])
    if (left.size === asked.length || ending.aborted) return
    const known = new Set(asked.filter(group => !left.has(group)))
    for (const shard of [...this.#gained]) {
      if (known.has(topology.groupOf(shard)) && isAwaited(shard)) this.#gained.delete(shard)
    }
    for (const shard of this.#gained) known.delete(topology.groupOf(shard))
    // Start at a random shard, or jobs that end after one batch would only ever read the first busy
    // one.
    const chance = committed.size === 0 ? 0 : ports.random.uint32()
    positions.markKnownExcept(
      [...positions.unknownGroups].filter(group => !known.has(group)),
      chance
    )
    onChange()
  }
}
