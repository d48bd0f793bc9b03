/**
 * A consumer reads its shards of a cache at its own pace, and remembers how far it has come.
 *
 *   hints, digests --> dirty shards --(rate limit)--> poll a replica --> batch --> the program
 *                                                                            --> commit
 *
 * It starts at its group's committed cursors, or where the option `from` says. A record that
 * changes many times before it is read is delivered once, in its current state, so the backlog of a
 * slow consumer never exceeds the number of live records. Delivery is at least once, and a key
 * never goes back to an older state.
 *
 * This file has the lifecycle of a consumer, its pace and its batches. The shards are read in
 * shard-reader.ts.
 */
import { retry } from '../../engine/async/backoff.js'
import { checkCallOptions, interruptible, onAbort,
  type CallOptions } from '../../engine/async/call.js'
import { runAllSteps } from '../../engine/async/concurrency.js'
import { pause } from '../../engine/async/timers.js'
import type { Change } from '../../engine/changes.js'
import { LazySet } from '../../engine/collections.js'
import { ShardLostError } from '../../engine/errors.js'
import { timeSlicerOf } from '../../engine/time-slices.js'
import { hintCheckIntervalMs, type Pace } from '../../engine/timing.js'
import { passToChildren } from '../../engine/topology/topology.js'
import { cacheRecreatedError } from '../../replication/membership/router.js'
import { withSpan } from '../../replication/transport/tracing.js'
import { isRetryable } from '../client/request-client.js'
import type { ConsumerContext, LiveConsumer } from '../context.js'
import { deliveryToken, tokensOfBatch, type TokenOf } from '../cursors.js'
import type { EndReason } from '../events.js'
import { RateLimit, Wake } from '../pacing.js'
import { assertNotReverted, topologyReverted } from '../protocol/splits.js'
import type { ConsumerStatus } from '../protocol/status.js'
import { ChangeWatch } from './change-watch.js'
import { Commits, commitsOf, type RejectedCommit } from './commits.js'
import { GroupMember, COMMIT_RETRY_MS, type CheckedMember } from './member.js'
import type { CheckedOptions, ConsumedBatch } from './options.js'
import { BatchCursors, cursorsAt, cursorsOfBatch, type ShardPosition } from './positions.js'
import { Replays, replaysOfBatch } from './replays.js'
import { DeliveredResets, ResetNotice, resetNoticeOf, watchGenerations, withMissedDeletes,
  type Starts } from './resets.js'
import { ConsumerScope } from './scope.js'
import { CaughtUp, ShardReader, type ReadResult } from './shard-reader.js'
import { fixedShare, shareOfKey, type MemberShare } from './share.js'
import { assignedStart, CursorSearch, StartCursors } from './start-position.js'
import type { Suppression } from './suppression.js'

/* Committing a batch: when the commit is retried, and when it rejects (SPEC C37). */

const ONE_ATTEMPT: CallOptions = Object.freeze({})

/**
 * An outage, a pause or a partition must not end a program that does not catch errors. So a commit
 * without a timeout retries as long as its consumer runs, and a lost shard is an error only if the
 * program has missed its deadline.
 * @param attempt commits once, and returns the shards of the batch that the member has lost
 * @param dueMs the deadline of the batch, on the monotonic clock
 */
async function commitBatch (
  { context: { ports }, consumerGroup, ending }: ConsumerScope,
  attempt: (options: CallOptions) => Promise<number[]>,
  dueMs: number,
  options: CallOptions
): Promise<void> {
  checkCallOptions(options, 'commit')
  const isOverdue = options !== ONE_ATTEMPT && ports.clock.monotonicMs() >= dueMs
  const retries = options !== ONE_ATTEMPT && options.timeoutMs === undefined
  const lost = await retry(() => attempt(options), {
    mayRetry: error => retries && !ending.aborted && isRetryable(error),
    pause: () => pause(ports.timers, COMMIT_RETRY_MS)
  })
  if (isOverdue && lost.length > 0) throw new ShardLostError(consumerGroup, lost)
}

/**
 * Makes a single attempt, for callers that keep working while they retry. Lost shards are not an
 * error here: their changes are delivered again, and the event `commit-fenced` reports them.
 * @throws the errors of ConsumedBatch.commit, except ShardLostError
 */
export function attemptCommit (batch: Pick<ConsumedBatch, 'commit'>): Promise<void> {
  return batch.commit(ONE_ATTEMPT)
}

/* The current status of a consumer (SPEC C13). */

/** The stats of a consumer that has not yet discovered a node that runs its cache. */
const EMPTY_STATS = {
  shards: 0,
  cursors: 0,
  dirtyShards: 0,
  behindShards: 0,
  groupsWithoutHolder: 0,
  uncommittedShards: 0
} as const

function statusOfConsumer (scope: ConsumerScope, uncommitted: () => number): ConsumerStatus {
  const { context: { router }, unheld, behindShards, report } = scope
  if (router.isUndiscovered) return { ...report.status(), ...EMPTY_STATS }
  const { positions } = scope
  return {
    ...report.status(),
    shards: scope.shardCount,
    cursors: positions.cursorCount,
    dirtyShards: positions.dirtyCount,
    behindShards: behindShards.size,
    groupsWithoutHolder: unheld.count,
    uncommittedShards: uncommitted()
  }
}

/*
 * After a split or merge, a consumer moves to the child shards (SPEC R67). It does so between two
 * polls, so each batch uses the shard numbers of one topology. Earlier batches can still be
 * committed.
 */

/**
 * @param pendingResets the resets that the next batch lists
 * @throws UnavailableError
 */
export function followSplit (
  { context: { router: { topology } }, positions, share }: ConsumerScope,
  reader: ShardReader,
  search: CursorSearch,
  caughtUp: CaughtUp,
  pendingResets: LazySet<number>
): void {
  const before = positions.topology.history
  assertNotReverted(topology, before)
  // the topology was reverted, then changed again
  if (topology.history === before) throw topologyReverted()
  const parents = [...positions.topology.allShards()]
  share?.follow(topology)
  positions.follow(topology)
  // A reset of a merged shard makes the program drop the sibling's records too, so those must be
  // delivered again.
  const widened = [...pendingResets].filter(parent => topology.generations.isMergedSince(parent))
  for (const parent of widened) pendingResets.delete(parent)
  reader.follow(topology, parents, new Set(widened.flatMap(parent => topology.childrenOf(parent))))
  search.follow(topology)
  passToChildren(topology, pendingResets)
  for (const parent of parents) caughtUp.forget(parent) // the next poll of each child shard decides
}

/**
 * An abort without a reason creates an error with a stack. That is costly if thousands of consumers
 * end at once.
 */
const ENDED = 'the consumer has ended'

type Mutable<T> = { -readonly [Name in keyof T]: T[Name] }

/**
 * How long a consumer that stops when idle waits while no replica can answer. By then a dead
 * replica has been noticed, and another has taken over.
 */
function stalledTimeoutMs ({ failureTimeoutMs }: Pace): number {
  return failureTimeoutMs * 2
}

/** How often a consumer whose filter matches nothing gets an empty batch to commit. */
const EMPTY_BATCH_MS = 1000

class Consumer implements LiveConsumer {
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
  /** When the last batch was delivered, and below whether changes were skipped since. */
  #batchMs = -Infinity
  #hasSkipped = false
  #batches = 0
  /** Since when every poll has failed because no replica could answer. */
  #stalledSinceMs: number | undefined
  readonly #ending = new AbortController()

  constructor (context: ConsumerContext, options: CheckedOptions, closing: AbortSignal) {
    const { clock, timers } = context.ports
    this.#scope = new ConsumerScope(context, options.group, this.#ending.signal)
    const { assignment } = options
    this.#scope.hasOwnCursors = options.from.kind === 'own' || assignment !== undefined
    this.#scope.groupsWithCursors = assignment && new Set(assignment.cursors.keys())
    this.#scope.hasFixedCursors = options.hasFixedCursors
    this.#options = options
    this.#closing = closing
    this.#caughtUp = new CaughtUp(this.#scope)
    this.#commits = new Commits(this.#scope)
    this.#reader = new ShardReader(this.#scope, this.#commits, options)
    if (this.#reader.suppression !== undefined) options.onSuppression?.(this.#reader.suppression)
    this.#rate = new RateLimit(clock, Math.min(options.ratePerSecond, options.groupRatePerSecond))
    this.#wake = new Wake(timers)
    this.#resets = new DeliveredResets(this.#scope, this.#commits, starts => {
      // Treat the new starts as if another member had committed them.
      this.#reader.committed([], [...starts].map(([shard, at]) => [shard, at, 'superseded']))
      this.#wake.now()
    })
    this.#startCursors = new StartCursors(this.#scope, this.#commits, options.from)
    this.#search = new CursorSearch(this.#scope, {
      beginning: assignment === undefined
        ? this.#startCursors
        : assignedStart(this.#scope, this.#commits, assignment, this.#startCursors),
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
    const { member, onlyKey, assignment } = this.#options
    if (!this.#closed && member !== undefined) await this.#startCursors.prepare()
    if (this.#closed) return
    const { context: { keepAlive, watch }, consumerGroup } = this.#scope
    if (!this.#scope.isWatch) this.#endKeepAlive = keepAlive.begin(consumerGroup)
    this.#member = member && this.#join(member)
    if (this.#member !== undefined) this.#options.onMember?.(this.#member)
    // before the search, because an event listener may end the consumer during it
    watch.add(this.#watch)
    if (this.#member === undefined) {
      const { topology } = this.#scope.positions
      const share = onlyKey === undefined
        ? assignment && fixedShare(topology, assignment.groups)
        : shareOfKey(topology, onlyKey)
      return this.#search.begin(share && this.#narrowTo(share))
    }
    this.#member.heartbeats.onReplay = (key, letter) => {
      this.#replays ??= new Replays(this.#scope, this.#options.filter)
      this.#replays.add(key, letter)
      this.#reader.suppression?.forgetKey(key)
      this.#wake.now()
    }
    this.#member.heartbeats.sendNow()
    if (!this.#scope.hasOwnCursors) {
      void watchGenerations(this.#scope, this.#member.share, this.#commits)
    }
  }

  /** Restricts the consumer to a fixed share, and returns the shards to read. */
  #narrowTo (share: MemberShare): number[] {
    this.#scope.share = share
    this.#scope.positions.readOnly(share)
    return share.shardsOf([...share.held.keys()])
  }

  #join (options: CheckedMember): GroupMember {
    return new GroupMember(this.#scope, options, {
      onChange: () => this.#wake.now(),
      settlerOfResets: () => this.#resets.settlerOf(this.#resets.report([])),
      hasPendingReset: shard => this.#pendingResets.has(shard),
      unfencedCommits: context => commitsOf(context, this.#scope.consumerGroup, {}),
      onGained: shards => this.#search.begin(shards),
      onLost: shards => {
        for (const shard of shards) this.#reader.suppression?.dropHeld(shard)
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
        // The program gets a state that `skipUnchanged` has not seen, so what it knows is outdated.
        for (const { key } of changes) this.#reader.suppression?.forgetKey(key)
        return this.#batchOf(changes, positions.at(changes.map(({ shard }) => shard)))
      }
      const { suppression } = this.#reader
      if (suppression?.waitMs === 0 && this.#rate.allowed > 0) {
        const batch = this.#releaseHeld(suppression)
        if (batch !== null) return batch
      }
      const isSpare = this.#member?.share.isStable === true && this.#scope.shardCount === 0
      if (isSpare) this.#scope.report.started(0, 0)
      if (positions.isClean || suppression?.isFull === true) {
        if (this.#pendingResets.size > 0 || this.#owesCaughtUp) return this.#batchOf([])
        const leftMs = this.#watch.isHeldUp ? slots.retryMs : this.#idleLeftMs
        if (this.#hasSkipped && Math.min(leftMs, this.#emptyBatchLeftMs) <= 0) {
          return this.#batchOf([])
        }
        if (leftMs <= 0) return 'idle'
        const isTimed = this.#caughtUp.isUnsure || this.#options.stopWhenIdleMs < Infinity
        const checkMs = isTimed ? Math.min(leftMs, hintCheckIntervalMs(pace())) : Infinity
        const heldMs = suppression ? Math.max(suppression.waitMs, this.#rate.waitMs) : Infinity
        await this.#wake.wait(
          Math.min(checkMs, heldMs, this.#emptyBatchLeftMs, this.#replays?.waitMs ?? Infinity)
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
    if (this.#reader.suppression?.isHolding === true) return Infinity
    return this.#idleSinceMs + this.#options.stopWhenIdleMs - clock.monotonicMs()
  }

  get #batchSize (): number {
    return Math.min(this.#options.batchSize, this.#options.maxRecords?.() ?? Infinity)
  }

  /** Delivers the changes that have waited for `minIntervalMs`. */
  #releaseHeld (suppression: Suppression): ConsumedBatch | null {
    const { ports: { clock }, limits } = this.#scope.context
    const { changes, before, hasSkipped } = suppression.release(
      Math.min(this.#batchSize, this.#rate.allowed),
      Math.min(this.#options.batchBytes, limits.maxPollReplyBytes)
    )
    this.#hasSkipped ||= hasSkipped
    if (changes.length === 0) return null
    this.#rate.take(changes.length)
    this.#idleSinceMs = clock.monotonicMs()
    return this.#batchOf(changes, before)
  }

  async #read (): Promise<ConsumedBatch | null> {
    const { context, positions, behindShards, ending } = this.#scope
    const { slots, ports: { clock } } = context
    const batchSize = this.#batchSize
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
    if (
      changes.length === 0 && !needsEmptyBatch && (this.#pendingResets.size === 0 || isMoreToRead)
    ) return null
    return this.#batchOf(changes, reading.before)
  }

  get #owesCaughtUp (): boolean {
    return this.#options.tellsCaughtUp && this.#caughtUp.hasUnreported
  }

  /** The time until an empty batch is due, so that skipped changes get committed. */
  get #emptyBatchLeftMs (): number {
    const nowMs = this.#scope.context.ports.clock.monotonicMs()
    return this.#hasSkipped ? this.#batchMs + EMPTY_BATCH_MS - nowMs : Infinity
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
    const deliveredResets = this.#resets.report(resets)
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
      ...this.#caughtUp.report(),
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
    if (member === undefined) cursorsOfBatch.set(batch, texts)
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
      const settled = deliveredResets.size === 0
        ? cursors
        : await this.#resets.settle(deliveredResets, cursors, call)
      others = await this.#commits.write(settled, call)
    } catch (error) {
      if (deliveredResets.size > 0) {
        void this.#member?.resetsApplied(this.#resets.settlerOf(deliveredResets))
      }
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

/*
 * Tracing: a consumer has one span for each batch, and one for each call of a handler (SPEC O3).
 */

/**
 * Records the delivery of a batch. A batch without trace contexts gets no span, because that would
 * link to nothing.
 */
function traceReceipt (
  { tracing, router: { cache } }: ConsumerContext,
  consumerGroup: string,
  changes: readonly Change[]
): void {
  if (tracing === undefined) return
  const links = changes.flatMap(({ traceparents }) => traceparents ?? [])
  if (links.length === 0) return
  tracing.begin({ step: 'receive', cache, consumerGroup, links, count: changes.length }).end()
}

/**
 * Wraps each call of the handler in a span, if tracing is on. The span is a child of the last
 * write, so that one trace leads from the put to its effect.
 */
export function tracedHandler<Terms extends { readonly attempt: number }> (
  { tracing, router: { cache } }: ConsumerContext,
  consumerGroup: string,
  handler: (change: Change, terms: Terms) => unknown
): typeof handler {
  if (tracing === undefined) return handler
  return (change, terms) => {
    const { shard, traceparents: links } = change
    const of = { cache, consumerGroup, shard, attempt: terms.attempt }
    const span = tracing.begin({ step: 'process', ...of, parent: links?.at(-1), links })
    return withSpan(span, () => span.within(() => handler(change, terms)))
  }
}

/* The loop over batches. Its consumer is registered while it runs, and reports why it ends. */

/**
 * The consumer starts at the first step of the iteration.
 * @param closing aborted when the node or client closes, which ends the iteration
 */
export function consumeChecked (
  context: ConsumerContext,
  options: CheckedOptions,
  closing: AbortSignal
): AsyncGenerator<ConsumedBatch, void, undefined> {
  return interruptible(returned => batchesOf(context, options, closing, returned))
}

async function* batchesOf (
  context: ConsumerContext,
  options: CheckedOptions,
  closing: AbortSignal,
  returned: AbortSignal
): AsyncGenerator<ConsumedBatch, void, undefined> {
  const consumer = new Consumer(context, options, closing)
  context.consumers.add(consumer)
  let why: EndReason = 'stopped'
  let problem: unknown
  try {
    await consumer.start(returned)
    for (;;) {
      let next: ConsumedBatch | EndReason | null = await consumer.next()
      if (typeof next === 'string') {
        why = next
        if (why === 'stalled') options.onStalled?.()
        return
      }
      if (options.knownKeys !== undefined && next.resets.length > 0) {
        const { ending } = consumer
        const changes = await withMissedDeletes(context, next, options.knownKeys, ending)
          .catch((error: unknown) => {
            if (!ending.aborted) throw error
          })
        if (changes === undefined || ending.aborted) continue
        Object.assign(next, { changes })
      }
      traceReceipt(context, options.group, next.changes)
      yield next
      next = null // otherwise an idle consumer would retain its last batch
    }
  } catch (error) {
    why = 'error'
    problem = error
    throw error
  } finally {
    context.consumers.remove(consumer)
    await consumer.close(why, problem)
    await timeSlicerOf(context.ports).giveWay(0) // as TimeSlicer.atEnd does for a promise
  }
}
