/**
 * A consumer: reads its shards of a cache at its own pace and remembers how far it came.
 *
 *   hints, lost hints --> dirty shards --(rate limit)--> poll a replica --> batch --> the program
 *                                                                            --> commit
 *
 * A consumer starts at its group's committed cursors, or at the beginning. A record that changes
 * many times before it is read is given out once, as it is now; so the records that wait for a slow
 * consumer never outnumber the live ones. Delivery is at least once, and per key never older than
 * before. This file holds the beginning, the pace and the end of a consumer; shards are read in
 * shard-reader.ts.
 */
import { runAllSteps } from '../../engine/base/every-step.js'
import type { Change } from '../../engine/changes.js'
import { hintCheckIntervalMs, intervals, stalledTimeoutMs } from '../../engine/timing.js'
import { timeSlicerOf } from '../../engine/turns.js'
import { cacheRecreatedError } from '../../replication/membership/router.js'
import type { ConsumerContext } from '../context.js'
import type { EndReason } from '../events.js'
import { ChangeWatch } from '../hints/change-watch.js'
import type { ConsumerStatus } from '../requests/status-protocol.js'
import { BatchCursors } from '../cursors/batch-cursors.js'
import { GroupMember } from '../member/group-member.js'
import type { CheckedMember } from '../member/member-options.js'
import { StartCursors } from './start-cursors.js'
import { Commits, commitsOf, type RejectedCommit } from './commits.js'
import { commitBatch } from './commit-batch.js'
import { watchGenerations } from './late-starts.js'
import { CursorSearch } from './cursor-search.js'
import type { CheckedOptions, ConsumedBatch } from './options.js'
import type { LiveConsumer } from './live-consumers.js'
import { RateLimit } from '../consumer-state/rate-limit.js'
import { statusOfConsumer } from '../consumer-state/consumer-status.js'
import { shareOfKey } from '../consumer-state/share.js'
import { CaughtUp } from '../consumer-state/caught-up.js'
import { cursorsAt, type ShardPosition } from '../consumer-state/positions.js'
import { ConsumerScope } from '../consumer-state/scope.js'
import { ShardReader, type ReadResult } from './shard-reader.js'
import { Replays, replaysOfBatch } from './replays.js'
import { ResetNotice, resetNoticeOf } from './reset-notice.js'
import { DeliveredResets, type Starts } from './told-resets.js'
import { deliveryToken, tokensOfBatch, type TokenOf } from '../cursors/tokens.js'
import { Wake } from './wake.js'
import type { CallOptions } from '../../engine/calls/call.js'
import { onAbort } from '../../engine/calls/on-abort.js'
import { LazySet } from '../../engine/lazy-collections.js'
import { followSplit } from './follow-split.js'

/**
 * An abort without a reason creates an error with a stack. That is costly if thousands of consumers
 * end at once.
 */
const ENDED = 'the consumer has ended'

type Mutable<T> = { -readonly [Name in keyof T]: T[Name] }

export class Consumer implements LiveConsumer {
  readonly #scope: ConsumerScope
  readonly #options: CheckedOptions
  readonly #closing: AbortSignal
  readonly #rate: RateLimit
  readonly #wake: Wake
  readonly #reader: ShardReader
  readonly #commits: Commits
  readonly #startCursors: StartCursors
  readonly #search: CursorSearch
  readonly #resets: DeliveredResets
  /** Shards that the next batch lists in `resets`. */
  readonly #pendingResets = new LazySet<number>()
  /** The resets of the last batch. */
  #notice: ResetNotice | undefined
  readonly #caughtUp: CaughtUp
  readonly #watch: ChangeWatch
  /** Extended with concat, because push would allocate space for 17 items. */
  #closers: ReadonlyArray<() => void> = []
  #member: GroupMember | undefined
  /** Created with the first replay, because most consumers never get one. */
  #replays: Replays | undefined
  #endKeepAlive: (() => void) | undefined
  #idleSinceMs: number
  /** When the last batch was delivered, and below whether the filter has skipped changes since. */
  #batchMs = -Infinity
  #hasSkipped = false
  #batches = 0
  /** Since when every poll has failed because no replica could answer. */
  #stalledSinceMs: number | undefined
  readonly #ending = new AbortController()

  constructor (context: ConsumerContext, options: CheckedOptions, closing: AbortSignal) {
    const { clock, timers } = context.ports
    this.#scope = new ConsumerScope(context, options.group, this.#ending.signal)
    this.#scope.hasOwnCursors = options.from.kind === 'own'
    this.#scope.hasFixedCursors = options.hasFixedCursors
    this.#options = options
    this.#closing = closing
    this.#caughtUp = new CaughtUp(this.#scope)
    this.#commits = new Commits(this.#scope)
    this.#reader = new ShardReader(this.#scope, this.#commits, options)
    this.#rate = new RateLimit(clock, Math.min(options.ratePerSecond, options.groupRatePerSecond))
    this.#wake = new Wake(timers)
    this.#resets = new DeliveredResets(this.#scope, this.#commits, starts => {
      // Treat the new starts as if another member had committed them.
      this.#reader.committed([], [...starts].map(([shard, at]) => [shard, at, 'superseded']))
      this.#wake.now()
    })
    this.#startCursors = new StartCursors(this.#scope, this.#commits, options.from)
    this.#search = new CursorSearch(this.#scope, {
      beginning: this.#startCursors,
      commits: this.#commits,
      reader: this.#reader,
      onChange: () => {
        this.#idleSinceMs = clock.monotonicMs()
        this.#wake.now()
      }
    })
    this.#watch = new ChangeWatch(this.#scope, () => this.#wake.now())
    this.#idleSinceMs = clock.monotonicMs()
  }

  get ending (): AbortSignal {
    return this.#ending.signal
  }

  get #closed (): boolean {
    return this.#ending.signal.aborted
  }

  /** @param returned aborted when the program ends the iteration */
  async start (returned: AbortSignal): Promise<void> {
    const end = (): void => this.#end()
    const shared = [this.#closing, this.#options.signal].filter(signal => signal !== undefined)
    returned.addEventListener('abort', end)
    for (const signal of shared) this.#closers = this.#closers.concat(onAbort(signal, end))
    if (returned.aborted || shared.some(({ aborted }) => aborted)) end()
    await this.#waitForNode()
    const { member, onlyKey } = this.#options
    if (!this.#closed && member !== undefined) await this.#startCursors.prepare()
    if (this.#closed) return
    const { context: { keepAlive, watch }, consumerGroup } = this.#scope
    if (!this.#scope.isWatch) this.#endKeepAlive = keepAlive.begin(consumerGroup)
    this.#member = member && this.#join(member)
    if (this.#member !== undefined) this.#options.onMember?.(this.#member)
    // before the search, because an event listener may end the consumer during it
    watch.add(this.#watch)
    if (this.#member === undefined) {
      return this.#search.begin(onlyKey === undefined ? undefined : this.#narrowTo(onlyKey))
    }
    this.#member.heartbeats.onReplay = (key, letter) => {
      this.#replays ??= new Replays(this.#scope, this.#options.filter)
      this.#replays.add(key, letter)
      this.#wake.now()
    }
    this.#member.heartbeats.beat()
    if (!this.#scope.hasOwnCursors) void watchGenerations(this.#scope, this.#member.share, this.#commits)
  }

  /** Restricts the consumer to the placement group of one key, and returns the shards to read. */
  #narrowTo (key: string): number[] {
    const share = this.#scope.share = shareOfKey(this.#scope.positions.topology, key)
    this.#scope.positions.readOnly(share)
    return share.shardsOf([...share.held.keys()])
  }

  #join (options: CheckedMember): GroupMember {
    return new GroupMember(this.#scope, options, {
      onChange: () => this.#wake.now(),
      settlerOfResets: () => this.#resets.settlerOf(this.#resets.tell([])),
      hasPendingReset: shard => this.#pendingResets.has(shard),
      unfencedCommits: context => commitsOf(context, this.#scope.consumerGroup, {}),
      onGained: shards => this.#search.begin(shards),
      onLost: shards => {
        // Keep the positions: the program gave its cursors only once, so they cannot be loaded
        // again.
        if (this.#scope.hasFixedCursors) return
        for (const shard of shards) {
          for (const part of [this.#reader, this.#search, this.#caughtUp]) part.forget(shard)
          this.#pendingResets.delete(shard)
        }
      }
    })
  }

  /** Stops the background work at once, because the program may never ask for another batch. */
  #end (): void {
    if (this.#closed) return
    this.#ending.abort(ENDED)
    this.#wake.end()
    this.#endKeepAlive?.()
    // The program may still commit a batch, so the member leaves its group only when the loop ends.
    this.#member?.end(this.#closing)
    this.#scope.context.watch.remove(this.#watch)
  }

  /** Waits until some node runs the cache, which may be about to be added. */
  async #waitForNode (): Promise<void> {
    const { context: { router, slots }, report } = this.#scope
    while (!this.#closed && router.isUndiscovered) {
      report.retrying(router.unheard(), [])
      await this.#wake.sleep(slots.retryMs)
    }
  }

  /**
   * Returns the next batch that has something to report, or the reason why the consumer has ended.
   */
  async next (): Promise<ConsumedBatch | EndReason> {
    if (!this.#closed) this.#notice?.assertHandled()
    while (!this.#closed) {
      const { context: { router, pace, slots }, positions, behindShards } = this.#scope
      if (router.newShape !== undefined) throw cacheRecreatedError(router.cache, router.newShape)
      if (this.#scope.isBeforeSplit) {
        followSplit(this.#scope, this.#reader, this.#search, this.#caughtUp, this.#pendingResets)
      }
      this.#search.assertNotFailed()
      this.#member?.heartbeats.assertNotFailed()
      if (this.#member?.share.isDue === true) {
        this.#member.follow()
        const { ratePerSecond, groupRatePerSecond } = this.#options
        const part = Math.max(1, this.#scope.shardCount) / router.shape.shards
        this.#rate.changeTo(Math.min(ratePerSecond, groupRatePerSecond * part))
        continue
      }
      if (this.#replays?.waitMs === 0) {
        const changes = await this.#replays.read()
        if (changes.length === 0) continue
        return this.#batchOf(changes, positions.at(changes.map(({ shard }) => shard)))
      }
      const isSpare = this.#member?.share.isStable === true && this.#scope.shardCount === 0
      if (isSpare) this.#scope.report.started(0, 0)
      if (positions.isClean) {
        if (this.#pendingResets.size > 0 || this.#owesCaughtUp) return this.#batchOf([])
        const leftMs = this.#watch.isHeldUp ? slots.retryMs : this.#idleLeftMs
        if (this.#hasSkipped && Math.min(leftMs, this.#emptyBatchLeftMs) <= 0) return this.#batchOf([])
        if (leftMs <= 0) return 'idle'
        const isTimed = this.#caughtUp.isUnsure || this.#options.stopWhenIdleMs < Infinity
        const checkMs = isTimed ? Math.min(leftMs, hintCheckIntervalMs(pace())) : Infinity
        await this.#wake.wait(
          Math.min(checkMs, this.#emptyBatchLeftMs, this.#replays?.waitMs ?? Infinity)
        )
        for (const shard of this.#caughtUp.takeUnsure(this.#scope.context)) {
          positions.markDirty(shard)
        }
        continue
      }
      if (this.#rate.allowed === 0) {
        await this.#wake[this.#member === undefined ? 'sleep' : 'wait'](this.#rate.waitMs)
        continue
      }
      const batch = await this.#read()
      if (batch !== null) return batch
      // The timeout for replicas that are behind restarts with each consumer. If short-lived
      // consumers ended while it runs, their group would never read the shard again.
      if (this.#hasStallTimedOut && this.#idleLeftMs <= 0 && !behindShards.isTimingOut) {
        return 'stalled'
      }
    }
    return this.#closing.aborted ? 'closed' : 'stopped'
  }

  get #hasStallTimedOut (): boolean {
    const { pace, ports: { clock } } = this.#scope.context
    const sinceMs = this.#stalledSinceMs ?? Infinity
    return clock.monotonicMs() - sinceMs >= stalledTimeoutMs(pace())
  }

  /** How much longer this consumer waits for something new before it ends. */
  get #idleLeftMs (): number {
    const { context: { ports: { clock } }, positions } = this.#scope
    // Waiting for a replica or an assignment does not count as being idle.
    if (positions.unknownGroups.size > 0 || this.#scope.share?.isStable === false) return Infinity
    if (this.#options.isBusy?.() === true || this.#scope.share?.leaving.length) return Infinity
    return this.#idleSinceMs + this.#options.stopWhenIdleMs - clock.monotonicMs()
  }

  async #read (): Promise<ConsumedBatch | null> {
    const { context, positions, behindShards, ending } = this.#scope
    const { slots, ports: { clock } } = context
    const batchSize = Math.min(this.#options.batchSize, this.#options.maxRecords?.() ?? Infinity)
    const read = (): Promise<ReadResult> =>
      this.#reader.read(
        Math.min(batchSize, this.#rate.allowed),
        this.#rate.allowed >= batchSize * 2
      )
    const reading = await slots.run(ending, read).catch((error: unknown) => {
      if (this.#closed) return null // the positions may be ahead of what was delivered
      throw error
    })
    if (reading === null) return null
    const { changes, resets: named, ends, isStalled } = reading
    this.#stalledSinceMs = isStalled ? this.#stalledSinceMs ?? clock.monotonicMs() : undefined
    this.#rate.take(changes.length)
    if (changes.length > 0) this.#idleSinceMs = clock.monotonicMs()
    if (isStalled) await this.#wake.sleep(slots.retryMs)
    for (const shard of named) this.#pendingResets.add(shard)
    this.#caughtUp.note(named, ends)
    // A reset alone makes no batch while there is more to read. An empty shard is reset for every
    // new consumer, so jobs that take a single batch would never get anything else.
    const isMoreToRead = !positions.isClean && (!isStalled || behindShards.isTimingOut)
    this.#hasSkipped ||= reading.hasSkipped
    // An empty batch lets the program commit. Otherwise a filter that matches nothing would keep
    // tombstones from being purged forever.
    const needsEmptyBatch = this.#owesCaughtUp || this.#emptyBatchLeftMs <= 0
    if (changes.length === 0 && !needsEmptyBatch && (this.#pendingResets.size === 0 || isMoreToRead)) return null
    return this.#batchOf(changes, reading.before)
  }

  get #owesCaughtUp (): boolean {
    return this.#options.tellsCaughtUp && this.#caughtUp.hasUnreported
  }

  /** The time until an empty batch is due, so that changes skipped by the filter get committed. */
  get #emptyBatchLeftMs (): number {
    const nowMs = this.#scope.context.ports.clock.monotonicMs()
    return this.#hasSkipped ? this.#batchMs + intervals.emptyBatchMs - nowMs : Infinity
  }

  #batchOf (
    changes: ConsumedBatch['changes'],
    before: readonly ShardPosition[] = []
  ): ConsumedBatch {
    const { context, positions, report } = this.#scope
    this.#hasSkipped = false
    this.#batchMs = context.ports.clock.monotonicMs()
    const resets = [...this.#pendingResets]
    this.#pendingResets.clear()
    const notice = this.#notice = this.#noticeOf(resets)
    const tokenOf = this.#tokens()
    for (const change of changes as readonly Mutable<Change>[]) change.token = tokenOf(change.shard)
    const cursors = this.#reader.uncommittedNow()
    const deliveredResets = this.#resets.tell(resets)
    const delivered = report.countDelivered(changes.length)
    context.meters?.delivered(this.#scope.consumerGroup, changes)
    const [member, ofMember] = [this.#member, this.#member?.batch(before)]
    // A repeated commit sends nothing, because its shards may have been handed over cleanly since.
    let isCommitted = false
    const attempt = (options: CallOptions): Promise<number[]> => {
      const reached = isCommitted ? [] : ofMember?.stillHeld(cursors()) ?? cursors()
      const committing = this.#commit(reached, deliveredResets, notice, delivered, options)
        .then(() => ofMember?.committed(reached) ?? [])
      committing.then(() => isCommitted = true, () => {})
      member?.committing(committing)
      return committing
    }
    const dueMs = this.#batchMs + (this.#options.member?.handOverMs ?? Infinity)
    const commit = (options: CallOptions = {}): Promise<void> =>
      timeSlicerOf(context.ports).atEnd(commitBatch(this.#scope, attempt, dueMs, options))
    const [texts, { topology }] = [new BatchCursors(positions, this.#scope.home), positions]
    const batch: ConsumedBatch = {
      changes,
      get resets () {
        return notice?.read() ?? resets
      },
      ...this.#caughtUp.tell(),
      get cursor () {
        return texts.whole
      },
      get shardCursors () {
        return texts.byShard
      },
      get signal () {
        return ofMember?.signal() ?? new AbortController().signal
      },
      numbering: { least: topology.shardAt(0), shardOf: key => topology.shardOf(key) },
      commit
    }
    if (notice !== undefined) {
      resetNoticeOf.set(batch, notice)
      tokensOfBatch.set(batch, tokenOf)
    }
    const replays = this.#replays?.takeFulfilled(changes)
    if (replays !== undefined) replaysOfBatch.set(batch, replays)
    return batch
  }

  /** The delivery tokens for the next batch. */
  #tokens (): TokenOf {
    const { positions: { topology }, share } = this.#scope
    const [terms, member, number] = [share?.held, this.#member?.heartbeats.id ?? 0, ++this.#batches]
    const byShard = new Map<number, string>()
    const make = (shard: number): string =>
      deliveryToken(terms?.get(topology.sliceOf(shard)) ?? 0, member, number)
    return shard => byShard.getOrInsertComputed(shard, make)
  }

  #noticeOf (resets: readonly number[]): ResetNotice | undefined {
    if (resets.length === 0) return undefined
    const isMadeUpFor = this.#options.knownKeys !== undefined || this.#scope.isWatch
    const missed = isMadeUpFor ? [] : resets.filter(shard => !this.#reader.isReplay(shard))
    return new ResetNotice(this.#scope.consumerGroup, resets, missed)
  }

  async #commit (
    reached: readonly ShardPosition[],
    deliveredResets: Starts,
    notice: ResetNotice | undefined,
    delivered: number,
    options: CallOptions
  ): Promise<void> {
    notice?.assertHandled()
    const { context: { requests, limits, meters }, report } = this.#scope
    const begunMs = meters?.cursorCommit.begin() ?? 0
    const cursors = cursorsAt(reached)
    let others: readonly RejectedCommit[]
    try {
      const call = requests.begin(options, cursors.length / limits.maxCursorsInFlight)
      const settled = deliveredResets.size === 0 ? cursors : await this.#resets.settle(deliveredResets, cursors, call)
      others = await this.#commits.write(settled, call)
    } catch (error) {
      if (deliveredResets.size > 0) void this.#member?.resetsApplied(this.#resets.settlerOf(deliveredResets))
      report.commitFailed(cursors.map(([shard]) => shard), error)
      throw error
    } finally {
      meters?.cursorCommit.end(begunMs)
    }
    report.committed(delivered)
    this.#reader.committed(reached, others.filter(other => !this.#abandonIfRewound(other)))
    if (others.length > 0) this.#wake.now()
  }

  /**
   * If the group has moved back in a shard, the member gives the shard up and is assigned it again
   * at the committed cursor, as in `watchGenerations`. Just adopting the new generation would read
   * the whole shard again.
   * @returns whether the shard was given up
   */
  #abandonIfRewound ([shard, generation, why]: RejectedCommit): boolean {
    const { positions, hasOwnCursors } = this.#scope
    const share = this.#member?.share
    if (share === undefined || hasOwnCursors || why === 'lacks-deletes') return false
    if (!share.keeps(shard) || generation <= positions.generation(shard)) return false
    share.abandon(shard)
    return true
  }

  status (): ConsumerStatus {
    return statusOfConsumer(this.#scope, () => this.#reader.uncommitted().length)
  }

  /**
   * Resolves once the redelivery of late work is arranged, because the program may exit right
   * afterwards.
   */
  async close (why: EndReason, error?: unknown): Promise<void> {
    this.#end()
    const left = this.#member?.leave()
    runAllSteps([
      () => this.#scope.context.watch.release(),
      ...this.#closers,
      () => this.#scope.report.ended(why, error)
    ])
    // `handle` and Source end the iteration before their work is done, so they must not wait for it
    // here.
    if (this.#member?.finishing === undefined) await left
  }
}
