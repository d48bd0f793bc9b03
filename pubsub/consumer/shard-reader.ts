/**
 * Reads dirty shards. It polls one replica for the shards that have waited longest, advances their
 * positions, and moves to another replica if that one cannot answer.
 *
 * A shard is started over in three cases:
 *
 * - A replica has purged tombstones that the cursor had not reached. The shard starts over at once.
 * - A commit shows that the group has started twice, and may have missed such tombstones. The shard
 *   starts over with the next read.
 * - Every replica is behind the cursor, because the node that had more was lost. The shard starts
 *   over after a timeout, once no replica is waiting for other nodes.
 *
 * A group is registered in a shard before it gets the first records from it. The program may store
 * those and end before it commits, and their deletes must then be kept for the next consumer.
 *
 * When a shard starts over, the program gets a reset and drops its copy of the shard. The new start
 * is committed before that. Otherwise the next consumer would continue from the old cursor, and the
 * dropped records would never be delivered again.
 */
import type { Change } from '../../engine/changes.js'
import { LazyMap, LazySet } from '../../engine/collections.js'
import { decodeCursor, encodeCursor, followStart, isStart } from '../../engine/cursor.js'
import { hintCheckIntervalMs } from '../../engine/timing.js'
import { passToChildren, type Topology } from '../../engine/topology/topology.js'
import { noReplica } from '../../replication/membership/router.js'
import { isRetryable } from '../client/request-client.js'
import type { ShardCursor } from '../cursors.js'
import { decodeChanges, DeliveredTraces } from '../protocol/codecs.js'
import type { PollPage, RequestBody } from '../protocol/requests.js'
import type { Commits, RejectedCommit } from './commits.js'
import type { CheckedOptions } from './options.js'
import { bytesOfCursor, cursorsAt, ShardBits, textOfCursor, type CursorText,
  type ShardPosition } from './positions.js'
import { PeerResets } from './resets.js'
import type { ConsumerScope } from './scope.js'
import { Suppression, type SuppressionOptions } from './suppression.js'

/*
 * Sends the polls of one consumer, and prefetches the next page while the program works through a
 * backlog.
 *
 * - At most one page is prefetched, and it moves no position until it is used.
 * - It is used only for the cursors that it was requested with, and only while it is fresh.
 * - A shard that got a hint meanwhile stays dirty.
 * - Replicas are polled round-robin, so the backlog of one does not delay the others.
 */

interface SentPoll extends Pick<RequestBody<'poll'>, 'limit'> {
  readonly shards: ReadonlyArray<readonly [shard: number, at: CursorText | null]>
  readonly replica: string
  readonly pages: Promise<PollPage[]>
}

/** Dirty shards that share a replica, the longest waiting first. */
type DueShards = [replica: string | undefined, shards: number[]]

type PollOptions = Pick<CheckedOptions, 'filter' | 'batchBytes' | 'prefetch' | 'prefetchesHere'>

/** Bytes of cursors in one poll. The replica takes at most 20 ms to read them. */
const MAX_POLL_CURSOR_BYTES = 128 * 1024
/**
 * A prefetched page is discarded after this long, so that a slow program gets current records.
 */
const PREFETCHED_MS = 50

class Polls {
  readonly #options: PollOptions | undefined
  readonly #scope: ConsumerScope
  readonly #suppression: Suppression | undefined
  #prefetched: SentPoll | undefined
  /** When the last full page was handed over, on the monotonic clock. */
  #fullMs = -Infinity
  /**
   * Whether the program asked for more soon after that. If not, a prefetched page would go stale.
   */
  #isQuick = false
  /** The replicas that were already polled in this round. */
  #polled: readonly string[] = []

  constructor (scope: ConsumerScope, options?: PollOptions, suppression?: Suppression) {
    this.#options = options
    this.#scope = scope
    this.#suppression = suppression
  }

  /** The cursor from which a shard is polled. It is ahead of the position if changes are held. */
  cursorOf (shard: number): CursorText | null {
    return this.#suppression?.aheadOf(shard) ?? this.#scope.positions.text(shard)
  }

  due (): DueShards {
    const due = this.#dueWithout(this.#polled)
    return due[0] === undefined && this.#polled.length > 0 ? this.#dueWithout([]) : due
  }

  #dueWithout (polled: readonly string[]): DueShards {
    const { context: { router: { topology }, limits }, positions, replicas } = this.#scope
    let replica: string | undefined
    const shards: number[] = []
    let bytes = 0
    for (const shard of positions.dirty()) {
      const candidate = replicas.of(topology.groupOf(shard))
      if (candidate === undefined || polled.includes(candidate)) continue
      replica ??= candidate
      if (candidate !== replica) continue
      shards.push(shard)
      bytes += positions.text(shard)?.length ?? 0 // a cursor can list thousands of incarnations
      if (shards.length >= limits.maxShardsPerPoll || bytes >= MAX_POLL_CURSOR_BYTES) break
    }
    return [replica, shards]
  }

  /**
   * The shards count as clean from now on. A hint that arrives during the poll makes them dirty
   * again.
   */
  ask (replica: string, shards: readonly number[], limit: number): Promise<PollPage[]> {
    const { positions, replicas, context: { ports: { clock } } } = this.#scope
    const polled = this.#polled.includes(replica) ? [replica] : [...this.#polled, replica]
    this.#polled = replicas.areAllAmong(polled) ? [] : polled
    const prefetched = this.#prefetched
    this.#prefetched = undefined
    this.#isQuick = clock.monotonicMs() - this.#fullMs <= PREFETCHED_MS
    this.#fullMs = -Infinity
    const marked = positions.takeRecordedDirty()
    const fits = this.#isQuick && prefetched?.replica === replica && prefetched.limit === limit &&
      prefetched.shards.every(([shard, at], i) =>
        shard === shards[i] && at === this.cursorOf(shard)
      )
    for (const shard of shards) if (!fits || marked?.has(shard) !== true) positions.markAsked(shard)
    return (fits ? prefetched : this.#send(replica, shards, limit)).pages
  }

  /** Call it when a full page goes to the program. */
  prefetch (limit: number): void {
    const { clock, timers } = this.#scope.context.ports
    const fullMs = this.#fullMs = clock.monotonicMs()
    if (!this.#isQuick || this.#options?.prefetch === false) return
    if (this.#options?.prefetchesHere !== true) return this.#sendAhead(limit)
    // A local poll runs on this thread, so the page that is ready has to leave first.
    timers.after(0, () => {
      const isNext = this.#fullMs === fullMs && this.#prefetched === undefined
      if (isNext && !this.#scope.isBeforeSplit) this.#sendAhead(limit)
    })
  }

  #sendAhead (limit: number): void {
    const { positions, ending, context: { router } } = this.#scope
    if (ending.aborted) return
    const [replica, shards] = this.due()
    if (replica === undefined) return
    if (replica === router.here && this.#options?.prefetchesHere !== true) return
    positions.recordDirty()
    this.#prefetched = this.#send(replica, shards, limit)
    this.#prefetched.pages.catch(() => {}) // the error surfaces when the page is used
  }

  #send (replica: string, asked: readonly number[], limit: number): SentPoll {
    const { context: { router: { cache, topology }, requests }, ending } = this.#scope
    const { share, consumerGroup } = this.#scope
    const cursors = asked.map(shard => [shard, this.cursorOf(shard)] as const)
    const shards: RequestBody<'poll'>['shards'] = cursors.map(
      ([shard, at]) => [shard, at === null ? null : bytesOfCursor(at)]
    )
    const terms = share?.hasTerms === true && { terms: share.termsOf(asked) }
    const traces = this.#scope.context.tracing && { traces: true }
    const fence = this.#scope.isWatch ? undefined : { consumerGroup, ...terms, ...traces }
    const { filter, batchBytes = Infinity } = this.#options ?? {}
    const options = {
      ...filter && { filter },
      ...batchBytes < Infinity && { maxBytes: batchBytes }
    }
    const request = { cache, shape: topology.shape, limit, shards, ...fence, ...options }
    const meter = this.#scope.context.meters?.poll
    const begunMs = meter?.begin() ?? 0
    const asking = requests.ask(replica, 'poll', request, requests.begin({ signal: ending }))
    const reply = meter?.until(begunMs, asking) ?? asking
    const pages = share ? reply.then(all => this.#usable(all)) : reply
    return { replica, limit, shards: cursors, pages }
  }

  #usable (pages: readonly PollPage[]): PollPage[] {
    return pages.filter(({ shard, fencedBy }) => {
      if (fencedBy !== undefined) this.#scope.share?.refused(shard, fencedBy)
      return fencedBy === undefined
    })
  }
}

/*
 * Tracks which shards a consumer has read to their end (SPEC C17).
 *
 *   loading --an in-sync replica has nothing more--> caught up, reported with the next batch
 *      ^                                                 |
 *      +------------- listed in `resets` ----------------+
 */

/** The shards that one poll read to their end. */
interface ShardEnds {
  readonly inSync: readonly number[]
  /** Read to the end at a replica that is not in sync, and so may be missing records. */
  readonly notInSync: readonly number[]
}

function endsOf (pages: readonly PollPage[]): ShardEnds {
  const last = pages.filter(({ behind, reset, more }) => !behind && !reset && !more)
  return {
    inSync: last.filter(page => page.unproven !== true).map(({ shard }) => shard),
    notInSync: last.filter(page => page.unproven === true).map(({ shard }) => shard)
  }
}

/**
 * Shards that were read from a syncing replica and that a consumer polls again at any
 * notification: one short poll.
 */
export const MAX_UNSURE_AT_HINT = 16

export class CaughtUp {
  readonly #done = new ShardBits()
  readonly #unreported = new LazySet<number>()
  readonly #unsure = new LazySet<number>()
  /** The `isCaughtUp` of the last batch. */
  #wasCaughtUp = false
  /** When `takeUnsure` last returned the shards. */
  #askedMs = -Infinity

  constructor (private readonly scope: Pick<ConsumerScope, 'shardCount' | 'share'>) {}

  get #isCaughtUp (): boolean {
    const { share, shardCount } = this.scope
    return this.#done.size === shardCount && (share === undefined || share.isStable && !share.isDue)
  }

  /**
   * Whether there is progress to report. A member also catches up by losing its unfinished shards.
   */
  get hasUnreported (): boolean {
    return this.#unreported.size > 0 ||
      (!this.#wasCaughtUp && this.#done.size > 0 && this.#isCaughtUp)
  }

  get isUnsure (): boolean {
    return this.#unsure.size > 0
  }

  /** @param resets the resets of the same poll, which apply before its pages */
  note (resets: readonly number[], { inSync, notInSync }: ShardEnds): void {
    for (const shard of resets) {
      this.#done.delete(shard)
      this.#unreported.delete(shard)
    }
    for (const shard of inSync) {
      if (!this.#done.has(shard)) this.#unreported.add(shard)
      this.#done.add(shard)
    }
    for (const shard of notInSync) if (!this.#done.has(shard)) this.#unsure.add(shard)
  }

  /** Another member reads the shard from now on. */
  forget (shard: number): void {
    for (const shards of [this.#done, this.#unreported, this.#unsure]) shards.delete(shard)
  }

  /** Returns the fields for a batch, and marks the shards as reported. */
  report (): { readonly caughtUp: number[], readonly isCaughtUp: boolean } {
    return { caughtUp: drained(this.#unreported), isCaughtUp: this.#wasCaughtUp = this.#isCaughtUp }
  }

  /**
   * Returns the shards to poll again, because no hint announces that their replica is now in sync.
   * The consumer calls this after every hint. A large set is therefore returned only once per check
   * interval, or it would be polled without pause.
   */
  takeUnsure ({ pace, ports }: ConsumerScope['context']): number[] {
    const nowMs = ports.clock.monotonicMs()
    const isEarly = nowMs - this.#askedMs < hintCheckIntervalMs(pace())
    if (isEarly && this.#unsure.size > MAX_UNSURE_AT_HINT) return []
    this.#askedMs = nowMs
    return drained(this.#unsure)
  }
}

function drained (shards: LazySet<number>): number[] {
  const all = [...shards]
  shards.clear()
  return all
}

export interface ReadResult {
  readonly changes: readonly Change[]
  /** Shards that are being read again from the start. Each is listed once. */
  readonly resets: readonly number[]
  readonly ends: ShardEnds
  /** For a member: the previous positions of the shards that have changes in this result. */
  readonly before?: readonly ShardPosition[]
  /** Whether a filter or `skipUnchanged` has skipped changes. */
  readonly hasSkipped: boolean
  /**
   * Nothing new arrived, and no replica could answer for some shard. The caller should retry later.
   */
  readonly isStalled: boolean
}

function withChangesIn (all: ShardPosition[], changes: readonly Change[]): ShardPosition[] {
  const shards = new Set(changes.map(({ shard }) => shard))
  return all.filter(([shard]) => shards.has(shard))
}

export const NOTHING_READ: ReadResult = {
  changes: [],
  resets: [],
  ends: endsOf([]),
  hasSkipped: false,
  isStalled: true
}

export class ShardReader {
  /** Undefined without `skipUnchanged` and `minIntervalMs`. */
  readonly suppression: Suppression | undefined
  readonly #scope: ConsumerScope
  readonly #polls: Polls
  /**
   * By placement group: the shards that the replica in use has answered for, since it first
   * reported being behind in one of them.
   */
  readonly #answered = new LazyMap<number, Set<number>>()
  /** Shards whose cursor moved since it was last committed. */
  readonly #uncommitted = new LazySet<number>()
  /** An append-only log of the uncommitted cursors, which is complete up to the count `moves`. */
  #uncommittedLog: { readonly cursors: ShardPosition[], moves: number } | undefined
  readonly #commits: Pick<Commits, 'write'>
  /** Shards that were started over, and whose start is not committed yet. */
  readonly #unsavedResets = new LazySet<number>()
  /**
   * Shards that were started over and not reported yet. The reset is reported with their first
   * page.
   */
  readonly #unreportedResets = new LazySet<number>()
  /** Shards in which the group was forgotten, and from which nothing has been read since. */
  readonly #forgotten = new LazySet<number>()
  /** Shards that were started over on request, which is no sign of missed deletes. */
  readonly #replays = new LazySet<number>()
  readonly #others: PeerResets
  readonly #traces: DeliveredTraces | undefined

  constructor (
    scope: ConsumerScope,
    commits: Pick<Commits, 'write'>,
    options?: PollOptions & SuppressionOptions
  ) {
    this.#scope = scope
    if (options !== undefined && (options.skipUnchanged !== false || options.minIntervalMs > 0)) {
      this.suppression = new Suppression(scope, options, (shard, to) => this.#moveTo(shard, to))
    }
    this.#polls = new Polls(scope, options, this.suppression)
    this.#others = new PeerResets(scope)
    this.#commits = commits
    this.#traces = scope.context.tracing && new DeliveredTraces(scope.context.limits)
  }

  /**
   * Polls the longest waiting dirty shards that share a replica.
   * @param isEager whether the next page may be prefetched
   * @throws only errors that are not retryable
   */
  async read (limit: number, isEager = false): Promise<ReadResult> {
    const { context: { router, requests, limits }, positions, behindShards, report, ending } =
      this.#scope
    this.#followPeerResets()
    const [replica, shards] = this.#polls.due()
    if (replica === undefined) {
      const dirty = [...positions.dirty()]
      const groups = new Set(dirty.map(shard => router.topology.groupOf(shard)))
      report.retrying(noReplica(router, [...groups]), dirty)
      return NOTHING_READ
    }
    this.#startOver(behindShards.takeTimedOut(shards))
    if (!await this.#saveResets()) return NOTHING_READ
    let pages: PollPage[]
    let changes: Change[]
    let first: ShardCursor[]
    try {
      pages = await this.#polls.ask(replica, shards, limit)
      const all = pages.map(page => page.decoded ?? decodeChanges(page.changes, page.shard, limits))
      changes = ([] as Change[]).concat(...all) // faster than flat(), which goes item by item
      first = this.#registrationsOf(pages)
      if (first.length > 0) await this.#commits.write(first, requests.begin({ signal: ending }))
    } catch (error) {
      if (ending.aborted || !isRetryable(error)) throw error
      report.retrying(error, shards)
      for (const shard of shards) positions.markClean(shard) // lets other replicas go first
      for (const shard of shards) this.#avoid(replica, shard)
      // Move the first shard to the end. A reply may hold only that shard, and it may be the cause
      // of the failure.
      positions.markClean(shards[0] as number)
      positions.markDirty(shards[0] as number)
      return NOTHING_READ
    }
    const before = this.#scope.share && this.#positionsBefore(changes, first)
    const polled = this.suppression && this.#cursorsOf(pages)
    this.#take(pages, shards, replica)
    changes = this.#traces?.attach(changes, pages) ?? changes
    // A reset is reported only with a page, or short-lived consumers would never get anything but
    // resets.
    const resets = pages.filter(({ behind, reset }) => !behind && !reset).map(({ shard }) => shard)
      .filter(shard => this.#unreportedResets.delete(shard))
    const left = polled && this.suppression?.pass(changes, polled, resets)
    await this.#saveResets()
    const hasSkipped = left?.hasSkipped === true || pages.some(({ passed = 0 }) => passed > 0)
    if (isEager && changes.length >= limit) this.#polls.prefetch(limit)
    // If two replicas are both behind in one shard, the consumer would alternate between them until
    // the timeout, and read the whole placement group each time. So a reply without changes in
    // which some shard is behind counts as a stall.
    return {
      changes: left?.changes ?? changes,
      resets,
      ends: endsOf(pages),
      ...before && { before: left ? withChangesIn(before, left.changes) : before },
      hasSkipped,
      isStalled: changes.length === 0 && !hasSkipped &&
        (pages.length === 0 || pages.some(page => page.behind))
    }
  }

  /** The cursors from which the pages that advance their shard were read. */
  #cursorsOf (pages: readonly PollPage[]): Map<number, CursorText | null> {
    const read = pages.filter(({ behind, reset }) => !behind && !reset)
    return new Map(read.map(({ shard }) => [shard, this.#polls.cursorOf(shard)]))
  }

  /**
   * Builds the cursors that register the group in shards that it reads for the first time. Such a
   * cursor covers no record, but carries the state that the page was read from. Later tombstones
   * wait for it, and it is reset if one is purged anyway. A later generation needs no registration,
   * because its start is committed and is reported as a reset again.
   */
  #registrationsOf (pages: readonly PollPage[]): ShardCursor[] {
    const { context: { limits }, positions, isWatch } = this.#scope
    if (isWatch) return []
    return pages.flatMap(({ shard, cursor, behind, reset }): ShardCursor[] => {
      if (behind || reset || cursor === null || !positions.isUnread(shard)) return []
      const read = decodeCursor(cursor, shard, limits)
      if (isStart(read)) return []
      const { origin } = read
      return [[shard, encodeCursor({ ...followStart(read, 0), ...origin && { origin } })]]
    })
  }

  #positionsBefore (
    changes: readonly Change[],
    registrations: readonly ShardCursor[]
  ): ShardPosition[] {
    const shards = new Set<number>()
    for (const { shard } of changes) shards.add(shard)
    const first = registrations.filter(([shard]) => shards.has(shard))
      .map(([shard, cursor]): ShardPosition => [shard, textOfCursor(cursor)])
    return [...new Map([...this.#scope.positions.at([...shards]), ...first])]
  }

  /** Whether the shard's reset was requested, in which case the program need not handle it. */
  isReplay (shard: number): boolean {
    return this.#replays.has(shard)
  }

  /** Advances the positions by the pages. Requested shards without a page stay dirty. */
  #take (pages: readonly PollPage[], asked: readonly number[], replica: string): void {
    const { positions, behindShards, report } = this.#scope
    const answered = new Set(pages.map(({ shard }) => shard))
    for (const shard of asked) {
      const isLeft = !answered.has(shard) || positions.isDirty(shard) // a hint arrived meanwhile
      // A shard that the reply left out keeps its place in the queue. If the reply is empty, other
      // replicas go first.
      if (answered.has(shard) || pages.length === 0) positions.markClean(shard)
      if (isLeft) positions.markDirty(shard)
    }
    const reset: number[] = []
    for (const page of pages) {
      this.#noteAnswer(page)
      if (page.behind) {
        behindShards.add(page.shard, replica, page.unproven === true)
        positions.markDirty(page.shard)
        continue
      }
      behindShards.delete(page.shard)
      if (page.reset) {
        reset.push(page.shard)
        positions.markDirty(page.shard)
        continue
      }
      this.#moveTo(page.shard, page.cursor)
      if (page.more) positions.markDirty(page.shard)
      // The program may have an old copy that has missed deletes. It has no copy of an empty shard.
      if (this.#forgotten.has(page.shard) && !positions.isRestarted(page.shard)) {
        this.#forgotten.delete(page.shard)
        this.#unreportedResets.add(page.shard)
      }
    }
    for (const page of pages) if (page.behind) this.#avoidOnceAnswered(replica, page.shard)
    if (behindShards.size === 0) this.#answered.clear()
    behindShards.report()
    this.#startOver(reset)
    report.reset(reset, 'floor')
  }

  #startOver (shards: readonly number[]): void {
    for (const shard of shards) {
      this.suppression?.dropHeld(shard)
      this.#scope.positions.startOver(shard)
      this.#unsavedResets.add(shard)
      this.#replays.delete(shard)
    }
  }

  /**
   * Adopts the generations that other consumers began. Until then, commits in those shards have no
   * effect.
   */
  #followPeerResets (): void {
    const { positions, report, hasOwnCursors } = this.#scope
    const lacking = this.#others.takeLacking()
    this.#startOver(lacking)
    report.reset(lacking, 'floor')
    for (const [shard, generation] of this.#others.takeStarted()) {
      if (this.#unsavedResets.has(shard)) continue
      this.suppression?.dropHeld(shard)
      positions.followStart(shard, generation, hasOwnCursors)
      if (hasOwnCursors) this.#uncommitted.add(shard)
      else this.#uncommitted.delete(shard) // nothing was read in this generation yet
    }
  }

  /**
   * Commits the start cursors of the shards that start over.
   * @returns whether all of them are committed now
   */
  async #saveResets (): Promise<boolean> {
    const { context: { requests }, positions, report, ending } = this.#scope
    const shards = [...this.#unsavedResets]
    if (shards.length === 0) return true
    let others: readonly RejectedCommit[]
    try {
      const call = requests.begin({ signal: ending })
      others = await this.#commits.write(cursorsAt(positions.at(shards)), call)
    } catch (error) {
      if (ending.aborted || !isRetryable(error)) throw error
      report.retrying(error, shards)
      return false
    }
    // Another consumer of the group has started over too. This start must win, or the next consumer
    // would continue from the other one's position.
    for (const [shard, generation] of others) positions.startOver(shard, generation + 1)
    this.#unsavedResets.clear()
    for (const [shard] of others) this.#unsavedResets.add(shard)
    for (const shard of shards) {
      if (!this.#unsavedResets.has(shard)) this.#unreportedResets.add(shard)
    }
    return others.length === 0
  }

  /**
   * Resumes at the group's committed cursor.
   * @returns false if the group was forgotten in this shard
   */
  resume (shard: number, cursor: Uint8Array): boolean {
    const { positions } = this.#scope
    const isKnown = positions.resume(shard, cursor)
    // If the program's own cursor is at the start, it has no copy of the shard or has handled the
    // reset.
    if (
      this.#scope.startsAtOwnCursor(shard)
        ? positions.isRestarted(shard)
        : positions.isReplay(shard)
    ) {
      this.#replays.add(shard)
    }
    if (!isKnown) {
      this.#forgotten.add(shard)
      return false
    }
    // The previous consumer may have ended before it reported the reset to the program.
    if (positions.isRestarted(shard)) this.#unreportedResets.add(shard)
    return true
  }

  /**
   * Follows a split or merge. The next commit reveals the generations of other consumers again.
   * @param toRestart merged shards that have to start over
   */
  follow (topology: Topology, parents: readonly number[], toRestart: ReadonlySet<number>): void {
    const resets = [this.#unsavedResets, this.#unreportedResets, this.#forgotten]
    passToChildren(topology, this.#uncommitted, this.#replays, ...resets)
    for (const parent of parents) {
      if (this.#others.has(parent)) {
        for (const it of topology.childrenOf(parent)) this.#uncommitted.add(it)
      }
      this.forget(parent)
    }
    // If one of two merged siblings is at its start, the merged shard starts over, and the program
    // must get a reset.
    const merged = parents.filter(it => topology.generations.isMergedSince(it))
    this.#startOver(
      [...new Set(merged.flatMap(it => topology.childrenOf(it)))]
        .filter(it =>
          toRestart.has(it) || (this.#scope.positions.isRestarted(it) && !this.#forgotten.has(it))
        )
    )
    this.#answered.clear()
  }

  /** Another member reads the shard from now on, from the committed cursor. */
  forget (shard: number): void {
    const { positions, behindShards } = this.#scope
    this.suppression?.dropHeld(shard)
    positions.moveTo(shard, null)
    positions.markClean(shard)
    this.#others.forget(shard)
    this.#uncommittedLog = undefined
    const resets = [this.#unsavedResets, this.#unreportedResets, this.#forgotten]
    for (const shards of [behindShards, this.#uncommitted, this.#replays, ...resets]) {
      shards.delete(shard)
    }
  }

  #noteAnswer ({ shard, behind }: PollPage): void {
    const group = this.#scope.context.router.topology.groupOf(shard)
    const answered = this.#answered.get(group)
    if (answered !== undefined) answered.add(shard)
    else if (behind) this.#answered.set(group, new Set([shard]))
  }

  /**
   * Moves to the next replica only once this one has answered for all dirty shards of the placement
   * group. A poll is limited in size, so two replicas that are both behind could otherwise each be
   * asked for the same half of the shards forever, and no shard would be tried on both.
   */
  #avoidOnceAnswered (replica: string, shard: number): void {
    const { context: { router: { topology } }, positions } = this.#scope
    const group = topology.groupOf(shard)
    const answered = this.#answered.get(group)
    const waits = positions.shardsOf(group).some(sibling =>
      positions.isDirty(sibling) && answered?.has(sibling) === false
    )
    if (!waits) this.#avoid(replica, shard)
  }

  /** Moves a shard's placement group on to the next replica, and keeps the shard dirty. */
  #avoid (replica: string, shard: number): void {
    const { context: { router: { topology } }, positions, replicas } = this.#scope
    const group = topology.groupOf(shard)
    if (replicas.moveOn(group, replica)) {
      this.#answered.delete(group)
      // Hints from the new replica were ignored until now.
      for (const sibling of positions.shardsOf(group)) positions.markDirty(sibling)
    }
    positions.markDirty(shard)
  }

  /** The cursors that moved since they were last committed. */
  uncommitted (): ShardPosition[] {
    return this.#scope.positions.at([...this.#uncommitted])
  }

  /**
   * A lazy snapshot of `uncommitted`. A copy for each batch would be quadratic if commits are rare.
   */
  uncommittedNow (): () => ShardPosition[] {
    const { moves } = this.#scope.positions
    if (this.#uncommittedLog?.moves !== moves) {
      this.#uncommittedLog = { cursors: this.uncommitted(), moves }
    }
    const { cursors, cursors: { length } } = this.#uncommittedLog
    return () => [...new Map(cursors.slice(0, length))]
  }

  #moveTo (shard: number, cursor: Uint8Array | null): void {
    const { positions } = this.#scope
    const before = positions.text(shard)
    positions.moveTo(shard, cursor)
    if (positions.text(shard) === before) return
    const { size } = this.#uncommitted.add(shard)
    const uncommittedLog = this.#uncommittedLog
    if (uncommittedLog === undefined || uncommittedLog.cursors.length > size * 2) return
    uncommittedLog.cursors.push(...positions.at([shard]))
    uncommittedLog.moves++
  }

  /**
   * Notes that these cursors were committed. Some shards may have advanced meanwhile.
   * @param others the shards in which the commit had no effect
   */
  committed (cursors: readonly ShardPosition[], others: readonly RejectedCommit[]): void {
    const { positions } = this.#scope
    this.#uncommittedLog = undefined
    const ofChildren = others.flatMap(([shard, ...facts]) =>
      positions.topology.childrenOf(shard).map((child): RejectedCommit => [child, ...facts])
    )
    this.#others.note(ofChildren)
    for (const [shard, cursor] of cursors) {
      if (positions.text(shard) === cursor) this.#uncommitted.delete(shard)
    }
  }
}
