/**
 * A consumer: reads its shards of a cache at its own pace and remembers how far it came.
 *
 *   hints, lost hints --> dirty shards --(rate limit)--> poll a holder --> batch --> the program
 *                                                                            --> commit
 *
 * A consumer starts at its group's committed cursors, or at the beginning. A record that changes
 * many times before it is read is given out once, as it is now; so the records that wait for a slow
 * consumer never outnumber the live ones. Delivery is at least once, and per key never older than
 * before. This file holds the beginning, the pace and the end of a consumer; shards are read in
 * shard-reader.ts.
 */
import { everyStep } from '../../engine/base/every-step.js'
import type { Change } from '../../engine/changes.js'
import { hintCheckIntervalMs, intervals, stalledPatienceMs } from '../../engine/timing.js'
import { turnsOf } from '../../engine/turns.js'
import { begunAnew } from '../../replication/membership/router.js'
import type { ConsumerContext } from '../context.js'
import type { EndReason } from '../events.js'
import { ChangeWatch } from '../hints/change-watch.js'
import type { ConsumerStatus } from '../requests/status-protocol.js'
import { BatchCursors } from '../cursors/batch-cursors.js'
import { GroupMember } from '../member/group-member.js'
import type { CheckedMember } from '../member/member-options.js'
import { StartCursors } from './start-cursors.js'
import { Commits, commitsOf, type Standing } from './commits.js'
import { commitBatch } from './commit-batch.js'
import { watchStarts } from './late-starts.js'
import { CursorSearch } from './cursor-search.js'
import type { CheckedOptions, ConsumedBatch } from './options.js'
import type { LiveConsumer } from './live-consumers.js'
import { RateLimit } from '../consumer-state/rate-limit.js'
import { statusOfConsumer } from '../consumer-state/consumer-status.js'
import { shareOfKey } from '../consumer-state/share.js'
import { CaughtUp } from '../consumer-state/caught-up.js'
import { cursorsAt, type ShardPosition } from '../consumer-state/positions.js'
import { ConsumerScope } from '../consumer-state/scope.js'
import { ShardReader, type Reading } from './shard-reader.js'
import { Replays, replaysOfBatch } from './replays.js'
import { ResetNotice, resetNoticeOf } from './reset-notice.js'
import { ToldResets, type Starts } from './told-resets.js'
import { deliveryToken, tokensOfBatch, type TokenOf } from '../cursors/tokens.js'
import { Wake } from './wake.js'
import type { CallOptions } from '../../engine/calls/call.js'
import { onAbort } from '../../engine/calls/on-abort.js'
import { LazySet } from '../../engine/lazy-collections.js'
import { followSplit } from './follow-split.js'

/** An abort without a reason makes one, with a stack: thousands of consumers may end at once. */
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
  readonly #beginning: StartCursors
  readonly #search: CursorSearch
  readonly #resets: ToldResets
  /** Shards that the next batch names in `resets`. */
  readonly #untold = new LazySet<number>()
  /** Of the last batch. */
  #notice: ResetNotice | undefined
  readonly #caughtUp: CaughtUp
  readonly #watch: ChangeWatch
  /** A push would make room for 17. */
  #closers: ReadonlyArray<() => void> = []
  #member: GroupMember | undefined
  /** Made with the first one: most consumers never get any. */
  #replays: Replays | undefined
  #endKeepAlive: (() => void) | undefined
  #idleSinceMs: number
  /** When the last batch was given out, and whether a filter has left out changes since. */
  #batchMs = -Infinity
  #hasPassed = false
  #batches = 0
  /** Since when all polls came to nothing because no replica could answer. */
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
    this.#resets = new ToldResets(this.#scope, this.#commits, starts => {
      // As if another member had begun them.
      this.#reader.committed([], [...starts].map(([shard, at]) => [shard, at, 'superseded']))
      this.#wake.now()
    })
    this.#beginning = new StartCursors(this.#scope, this.#commits, options.from)
    this.#search = new CursorSearch(this.#scope, {
      beginning: this.#beginning,
      commits: this.#commits,
      reader: this.#reader,
      onNews: () => {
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
    await this.#heard()
    const { member, onlyKey } = this.#options
    if (!this.#closed && member !== undefined) await this.#beginning.prepare()
    if (this.#closed) return
    const { context: { keepAlive, watch }, consumerGroup } = this.#scope
    if (!this.#scope.isWatch) this.#endKeepAlive = keepAlive.begin(consumerGroup)
    this.#member = member && this.#join(member)
    if (this.#member !== undefined) this.#options.onMember?.(this.#member)
    watch.add(this.#watch) // first: a listener may end the consumer at an event of the search
    if (this.#member === undefined) {
      return this.#search.begin(onlyKey === undefined ? undefined : this.#narrowTo(onlyKey))
    }
    this.#member.beats.onReplay = (key, letter) => {
      this.#replays ??= new Replays(this.#scope, this.#options.filter)
      this.#replays.add(key, letter)
      this.#wake.now()
    }
    this.#member.beats.beat()
    if (!this.#scope.hasOwnCursors) void watchStarts(this.#scope, this.#member.share, this.#commits)
  }

  /** @returns the shards that are read */
  #narrowTo (key: string): number[] {
    const share = this.#scope.share = shareOfKey(this.#scope.positions.topology, key)
    this.#scope.positions.readOnly(share)
    return share.shardsOf([...share.held.keys()])
  }

  #join (options: CheckedMember): GroupMember {
    return new GroupMember(this.#scope, options, {
      onNews: () => this.#wake.now(),
      settlerOfResets: () => this.#resets.settlerOf(this.#resets.tell([])),
      isUntold: shard => this.#untold.has(shard),
      unfencedCommits: context => commitsOf(context, this.#scope.consumerGroup, {}),
      onGained: shards => this.#search.begin(shards),
      onLost: shards => {
        // Its program has nothing but this consumer's positions to go on from.
        if (this.#scope.hasFixedCursors) return
        for (const shard of shards) {
          for (const part of [this.#reader, this.#search, this.#caughtUp]) part.forget(shard)
          this.#untold.delete(shard)
        }
      }
    })
  }

  /** Its program may never ask for another batch. */
  #end (): void {
    if (this.#closed) return
    this.#ending.abort(ENDED)
    this.#wake.end()
    this.#endKeepAlive?.()
    // Its program may still commit a batch, so the member leaves with the end of the loop.
    this.#member?.end(this.#closing)
    this.#scope.context.watch.remove(this.#watch)
  }

  /** Waits for a node that runs the cache: it may be about to be added. */
  async #heard (): Promise<void> {
    const { context: { router, slots }, report } = this.#scope
    while (!this.#closed && router.isUnheard) {
      report.goesOnAfter(router.unheard(), [])
      await this.#wake.sleep(slots.retryMs)
    }
  }

  /** The next batch with something in it, or at the end why there is none. */
  async next (): Promise<ConsumedBatch | EndReason> {
    if (!this.#closed) this.#notice?.assertHandled()
    while (!this.#closed) {
      const { context: { router, pace, slots }, positions, behindShards } = this.#scope
      if (router.newShape !== undefined) throw begunAnew(router.cache, router.newShape)
      if (this.#scope.isBeforeSplit) {
        followSplit(this.#scope, this.#reader, this.#search, this.#caughtUp, this.#untold)
      }
      this.#search.assertGoing()
      this.#member?.beats.assertGoing()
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
        if (this.#untold.size > 0 || this.#owesMark) return this.#batchOf([])
        const leftMs = this.#watch.isHeldUp ? slots.retryMs : this.#idleLeftMs
        if (this.#hasPassed && Math.min(leftMs, this.#passedLeftMs) <= 0) return this.#batchOf([])
        if (leftMs <= 0) return 'idle'
        const isTimed = this.#caughtUp.isUnsure || this.#options.stopWhenIdleMs < Infinity
        const lookMs = isTimed ? Math.min(leftMs, hintCheckIntervalMs(pace())) : Infinity
        await this.#wake.wait(
          Math.min(lookMs, this.#passedLeftMs, this.#replays?.waitMs ?? Infinity)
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
      // Patience begins anew with each consumer. If short-lived consumers ended here, their group
      // would never read the shard again.
      if (this.#isStalledForGood && this.#idleLeftMs <= 0 && !behindShards.isRunningOut) {
        return 'stalled'
      }
    }
    return this.#closing.aborted ? 'closed' : 'stopped'
  }

  get #isStalledForGood (): boolean {
    const { pace, ports: { clock } } = this.#scope.context
    const sinceMs = this.#stalledSinceMs ?? Infinity
    return clock.monotonicMs() - sinceMs >= stalledPatienceMs(pace())
  }

  /** How much longer this consumer waits for something new before it ends. */
  get #idleLeftMs (): number {
    const { context: { ports: { clock } }, positions } = this.#scope
    // To wait for a holder is not to see nothing new.
    if (positions.unknownGroups.size > 0 || this.#scope.share?.isStable === false) return Infinity
    if (this.#options.isBusy?.() === true || this.#scope.share?.leaving.length) return Infinity
    return this.#idleSinceMs + this.#options.stopWhenIdleMs - clock.monotonicMs()
  }

  async #read (): Promise<ConsumedBatch | null> {
    const { context, positions, behindShards, ending } = this.#scope
    const { slots, ports: { clock } } = context
    const batchSize = Math.min(this.#options.batchSize, this.#options.maxRecords?.() ?? Infinity)
    const read = (): Promise<Reading> =>
      this.#reader.read(
        Math.min(batchSize, this.#rate.allowed),
        this.#rate.allowed >= batchSize * 2
      )
    const reading = await slots.run(ending, read).catch((error: unknown) => {
      if (this.#closed) return null // positions may be ahead of what the program was given
      throw error
    })
    if (reading === null) return null
    const { changes, resets: named, ends, isStalled } = reading
    this.#stalledSinceMs = isStalled ? this.#stalledSinceMs ?? clock.monotonicMs() : undefined
    this.#rate.take(changes.length)
    if (changes.length > 0) this.#idleSinceMs = clock.monotonicMs()
    if (isStalled) await this.#wake.sleep(slots.retryMs)
    for (const shard of named) this.#untold.add(shard)
    this.#caughtUp.note(named, ends)
    // An empty shard is named to each new consumer: those of one batch would get nothing else.
    const isMoreToRead = !positions.isClean && (!isStalled || behindShards.isRunningOut)
    this.#hasPassed ||= reading.hasPassed
    // Without a commit, a filter that lets nothing through would hold back tombstones for ever.
    const isMarked = this.#owesMark || this.#passedLeftMs <= 0
    if (changes.length === 0 && !isMarked && (this.#untold.size === 0 || isMoreToRead)) return null
    return this.#batchOf(changes, reading.before)
  }

  get #owesMark (): boolean {
    return this.#options.tellsCaughtUp && this.#caughtUp.hasNews
  }

  /** How long the batch may wait that commits what a filter has left out. */
  get #passedLeftMs (): number {
    const nowMs = this.#scope.context.ports.clock.monotonicMs()
    return this.#hasPassed ? this.#batchMs + intervals.emptyBatchMs - nowMs : Infinity
  }

  #batchOf (
    changes: ConsumedBatch['changes'],
    before: readonly ShardPosition[] = []
  ): ConsumedBatch {
    const { context, positions, report } = this.#scope
    this.#hasPassed = false
    this.#batchMs = context.ports.clock.monotonicMs()
    const resets = [...this.#untold]
    this.#untold.clear()
    const notice = this.#notice = this.#noticeOf(resets)
    const tokenOf = this.#tokens()
    for (const change of changes as readonly Mutable<Change>[]) change.token = tokenOf(change.shard)
    const cursors = this.#reader.uncommittedNow()
    const told = this.#resets.tell(resets)
    const delivered = report.handOut(changes.length)
    context.meters?.delivered(this.#scope.consumerGroup, changes)
    const [member, ofMember] = [this.#member, this.#member?.batch(before)]
    // A repeated commit sends nothing: its shards may have been handed over in good order since.
    let isCommitted = false
    const attempt = (options: CallOptions): Promise<number[]> => {
      const reached = isCommitted ? [] : ofMember?.stillHeld(cursors()) ?? cursors()
      const committing = this.#commit(reached, told, notice, delivered, options)
        .then(() => ofMember?.committed(reached) ?? [])
      committing.then(() => isCommitted = true, () => {})
      member?.committing(committing)
      return committing
    }
    const dueMs = this.#batchMs + (this.#options.member?.handOverMs ?? Infinity)
    const commit = (options: CallOptions = {}): Promise<void> =>
      turnsOf(context.ports).atEnd(commitBatch(this.#scope, attempt, dueMs, options))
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

  /** For the next batch. */
  #tokens (): TokenOf {
    const { positions: { topology }, share } = this.#scope
    const [terms, member, number] = [share?.held, this.#member?.beats.id ?? 0, ++this.#batches]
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
    told: Starts,
    notice: ResetNotice | undefined,
    delivered: number,
    options: CallOptions
  ): Promise<void> {
    notice?.assertHandled()
    const { context: { requests, limits, meters }, report } = this.#scope
    const begunMs = meters?.cursorCommit.begin() ?? 0
    const cursors = cursorsAt(reached)
    let others: readonly Standing[]
    try {
      const call = requests.begin(options, cursors.length / limits.maxCursorsInFlight)
      const settled = told.size === 0 ? cursors : await this.#resets.settle(told, cursors, call)
      others = await this.#commits.write(settled, call)
    } catch (error) {
      if (told.size > 0) void this.#member?.hasForgotten(this.#resets.settlerOf(told))
      report.commitFailed(cursors.map(([shard]) => shard), error)
      throw error
    } finally {
      meters?.cursorCommit.end(begunMs)
    }
    report.committed(delivered)
    this.#reader.committed(reached, others.filter(other => !this.#takesAnew(other)))
    if (others.length > 0) this.#wake.now()
  }

  /**
   * A member gives up a shard in which its group has gone back, and is given it again at the
   * committed cursor, as in late-starts.ts. Following that generation would read all of the shard.
   * @returns whether it does
   */
  #takesAnew ([shard, generation, why]: Standing): boolean {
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

  /** Resolves when late work is set to be delivered again: the program may exit right after. */
  async close (why: EndReason, error?: unknown): Promise<void> {
    this.#end()
    const left = this.#member?.leave()
    everyStep([
      () => this.#scope.context.watch.release(),
      ...this.#closers,
      () => this.#scope.report.ended(why, error)
    ])
    // `handle` and Source end the iteration before their work, and must not wait for that here.
    if (this.#member?.finishing === undefined) await left
  }
}
