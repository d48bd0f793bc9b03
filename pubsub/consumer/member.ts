/**
 * Makes a consumer a member of its group, so that it reads only the slices assigned to it (SPEC
 * C24).
 *
 * - If it gains a slice, the member announces the new term to the replicas, fetches the committed
 *   cursors, and starts reading.
 * - If a slice is revoked, the member stops reading it when the program asks for its next batch. It
 *   keeps reading other shards while the work on earlier batches and their commits finish. It then
 *   notifies the coordinator at once, and drops its state of the slice.
 *
 * A shard can be taken away before its work has ended: after `handOverMs`, or during a process
 * pause or a partition. That work is then aborted, and its changes are delivered again.
 */
import { onAbort, type Call } from '../../engine/async/call.js'
import { pause, settledWithin } from '../../engine/async/timers.js'
import { groupedBy } from '../../engine/base/collections.js'
import { checkText } from '../../engine/base/values.js'
import { assertKnown, describe, isPlainObject } from '../../engine/checks/arguments.js'
import { assertInteger } from '../../engine/checks/options.js'
import { beforeBoth, decodeCursor, encodeCursor, inGeneration,
  isStart } from '../../engine/cursor.js'
import { ConfigError, NameTakenError, UnavailableError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Timer } from '../../engine/ports.js'
import { inheritEncodedCursors } from '../../engine/split.js'
import { coordinatorTimeoutMs, intervals, type Pace } from '../../engine/timing.js'
import { rankFor, type Router } from '../../replication/membership/router.js'
import { isRetryable } from '../client/request-client.js'
import type { ConsumerContext } from '../context.js'
import type { ShardCursor } from '../cursors.js'
import type { Assignment, Claims, NodeTime, ReplayedLetter,
  SliceTerm } from '../protocol/membership.js'
import type { ReadReply } from '../protocol/requests.js'
import { cursorsAt, type CursorText, type ShardPosition } from './positions.js'
import type { ConsumerScope } from './scope.js'
import { MemberShare, type Terms } from './share.js'

/*
 * Redelivers changes whose work ended after their shard was lost (SPEC C37).
 *
 * By then the next member may have written a newer state to the target, which the late work has
 * overwritten. So the group is moved back to where that work began, in a new generation. The member
 * that now has the shard notices that (resets.ts), and gets the current state of those keys.
 *
 * - The group moves back only after the work on the shard has ended.
 * - This never moves the group forward, and causes no reset that was not due anyway.
 */

/** Commits that carry no term, because a replica would refuse the term of this member. */
type UnfencedCommits = (context: ConsumerContext) => {
  readInSync(group: number, call: Call): Promise<ShardCursor[]>,
  /** @returns the shards in which the commit had no effect, or the group may have missed deletes */
  write(
    cursors: readonly ShardCursor[],
    call: Call
  ): Promise<ReadonlyArray<Readonly<ReadReply<'commit'>[number]>>>
}

/** The changes of one shard that the program was given, and has not committed. */
interface OpenWork {
  /** The position before those changes. */
  from: CursorText
  /** The number of the last batch that had any. */
  batch: number
  readonly terms: Terms
}

/** Pause between attempts of `consume` to commit (commitTimeoutMs). */
export const COMMIT_RETRY_MS = 250

class LateWork {
  /** Whether the node or client has closed, in which case moving back needs a new connection. */
  isClosed = (): boolean => false
  readonly #open = new Map<number, OpenWork>()

  constructor (
    private readonly scope: ConsumerScope,
    private readonly share: MemberShare,
    private readonly commits: UnfencedCommits
  ) {}

  /** Whether the program was given changes that it has not committed. */
  get hasOpenWork (): boolean {
    return this.#open.size > 0
  }

  /** Forgets the open work, so that none of it is delivered again. */
  forget (): void {
    this.#open.clear()
  }

  /** @param before the previous positions of the shards that have changes in the batch */
  begun (batch: number, before: readonly ShardPosition[]): void {
    // A program with its own cursors does the fencing in its target. The group's cursors only
    // follow it.
    if (this.scope.hasOwnCursors) return
    for (const [shard, from] of before) {
      this.#open.getOrInsert(shard, { from, batch, terms: this.share.held }).batch = batch
    }
  }

  /**
   * Notes that the program has finished and committed all batches up to this one.
   * @param reached the positions that were sent with the commit
   * @returns a promise like that of the function which `closing` returns
   */
  committed (batch: number, reached: readonly ShardPosition[]): Promise<void> {
    const positions = new Map(reached)
    const late: ShardPosition[] = []
    for (const [shard, work] of this.#open) {
      const isLost = this.share.hasLost(shard, work.terms)
      if (work.batch > batch) {
        const at = positions.get(shard) ?? null
        // Moving back to the start of a shard that was empty at the time would be reported as a
        // reset.
        if (!isLost && at !== null && !this.scope.positions.isUnread(shard, at)) work.from = at
      } else if (isLost) {
        this.#open.delete(shard)
        late.push([shard, work.from])
      } else if (this.share.mayCommit(shard, work.terms)) this.#open.delete(shard)
    }
    return this.#redeliver(late)
  }

  /**
   * Call it when no further batch will have changes of these slices.
   * @returns a function to call once the work on them has ended. It resolves after its first
   *   attempt, keeps retrying if that fails, and never rejects
   */
  closing (slices: readonly number[]): () => Promise<void> {
    const { topology } = this.scope.positions
    const leaving = new Set(slices)
    const open = [...this.#open].filter(([shard]) => leaving.has(topology.sliceOf(shard)))
    // The member may be given a slice again while old work on it still runs.
    for (const [shard] of open) this.#open.delete(shard)
    return () =>
      this.#redeliver(
        open.filter(([shard, { terms }]) => this.share.hasLost(shard, terms)).map((
          [shard, { from }]
        ) => [shard, from])
      )
  }

  async #redeliver (late: readonly ShardPosition[]): Promise<void> {
    if (late.length === 0) return
    const { context, context: { ports: { clock, timers } } } = this.scope
    const goBack = (through: ConsumerContext): Promise<void> =>
      moveGroupBack(through, this.commits(through), cursorsAt(late))
    const untilMs = clock.monotonicMs() + intervals.handOverMs
    const attempt = async (): Promise<void> => {
      try {
        await (this.isClosed() ? context.withNewClient?.(goBack) : goBack(context))
      } catch (error) {
        const shards = late.map(([shard]) => shard)
        if (this.isClosed() || !isRetryable(error) || clock.monotonicMs() >= untilMs) {
          return this.scope.report.commitFailed(shards, error)
        }
        this.scope.report.retrying(error, shards)
        void pause(timers, COMMIT_RETRY_MS).then(attempt)
      }
    }
    await attempt()
  }
}

/** Moves the group back, so that it gets everything after these cursors again. */
export async function moveGroupBack (
  context: ConsumerContext,
  commits: ReturnType<UnfencedCommits>,
  late: readonly ShardCursor[]
): Promise<void> {
  const { router: { topology }, requests, limits } = context
  const cursors = inheritEncodedCursors(late, topology, limits)
  for (const [group, ofGroup] of groupedBy(cursors, ([shard]) => topology.groupOf(shard))) {
    for (let left = ofGroup; left.length > 0;) {
      const call = requests.begin({})
      const committed = new Map(await commits.readInSync(group, call))
      const earlier = left.flatMap(([shard, bytes]): ShardCursor[] => {
        const own = decodeCursor(bytes, shard, limits)
        const stored = decodeCursor(committed.get(shard) ?? bytes, shard, limits)
        if (stored.isForgotten === true) return []
        // A start cursor in a later generation is reported as a reset. A start of generation 0
        // must not turn into one.
        const start = stored.generation > 0 ? stored : own
        const back = isStart(stored) ? start : beforeBoth(stored, own)
        return [[shard, encodeCursor(inGeneration(back, stored.generation + 1))]]
      })
      const others = await commits.write(earlier, call)
      // A `lacks-deletes` commit needs no retry, because the next reader starts the shard over.
      left = left.filter(([shard]) =>
        others.some(([it, , why]) => it === shard && why !== 'lacks-deletes')
      )
    }
  }
}

/*
 * A member's heartbeats to its coordinator. The coordinator is the first node by rendezvous hashing
 * on the group's name, or the next node while that one does not answer.
 *
 * - A heartbeat never waits for an earlier one, and a reply is ignored if a later heartbeat has
 *   been answered.
 * - A member without a coordinator keeps reading, because two readers are better than none.
 */

/** The nodes in view, in the order in which they coordinate a group. */
export function coordinatorsOf ({ cache, nodes }: Router, consumerGroup: string): string[] {
  return rankFor(cache, consumerGroup, nodes)
}

/** One version of a member's claims. */
interface SentClaims {
  readonly version: number
  readonly held: Terms
  /** The coordinator and the remaining claims, as a string for comparison. */
  readonly rest: string
  /** Whether the coordinator has received this version. */
  isKnown: boolean
}

/**
 * The heartbeat interval of a consumer group member. It is shorter while the member waits for
 * slices.
 */
function memberHeartbeatMs ({ heartbeatMs }: Pace, isStable: boolean): number {
  return heartbeatMs / (isStable ? 2 : 10)
}

class MemberHeartbeats {
  /**
   * Called with an error that ends the consumer, even while the program is not asking for a batch.
   */
  onFailure: ((error: unknown) => void) | undefined
  /** Called with each dead letter that the member should replay. */
  onReplay: ((key: string, letter: ReplayedLetter) => void) | undefined
  /** Random for each member. It is also the first half of the incarnation. */
  readonly id: number
  readonly #incarnation: string
  readonly #beganMs: number
  #sequence = 0
  #answered = 0
  #members = 0
  #timer: Timer | undefined
  /** The current coordinator, and since when it has not answered. */
  #coordinator: { readonly node: string, silentSinceMs: number | undefined } | undefined
  /** Nodes that are skipped until they answer again, and when each was last probed. */
  readonly #avoided = new Map<string, number>()
  /**
   * By node: when it started, and a lower bound on how far its monotonic clock is ahead of ours.
   */
  readonly #clocks = new Map<string, NodeTime>()
  #claims: SentClaims | undefined
  #isStopped = false
  #failure: { readonly error: unknown } | undefined

  /** @param onChange called when the share has become stable, and when the member has failed */
  constructor (
    private readonly scope: ConsumerScope,
    private readonly share: MemberShare,
    private readonly options: CheckedMember,
    private readonly onChange: () => void
  ) {
    const { random, clock } = scope.context.ports
    this.#beganMs = clock.monotonicMs()
    this.id = random.uint32()
    this.#incarnation = [this.id, random.uint32()].map(word => word.toString(36)).join('-')
  }

  get name (): string {
    return this.options.name ?? this.#incarnation
  }

  /** @throws the error of a heartbeat that a retry would not fix */
  assertNotFailed (): void {
    if (this.#failure !== undefined) throw this.#failure.error
  }

  /**
   * Sends a heartbeat now, and keeps sending until `leave`, because the program may work on after
   * the consumer has ended.
   */
  sendNow (): void {
    this.#heartbeatAfter(memberHeartbeatMs(this.scope.context.pace(), true))
    if (this.#timer !== undefined) void this.#send(false)
  }

  #heartbeatAfter (waitMs: number): void {
    const { timers } = this.scope.context.ports
    this.#timer?.cancel()
    if (this.#isStopped) return
    this.#timer = timers.after(waitMs, () => this.sendNow())
  }

  /** Stops all heartbeats, including the last one that `leave` would send. */
  stop (): void {
    this.#isStopped = true
    this.#timer?.cancel()
    this.#timer = undefined
  }

  /**
   * Sends the last heartbeat without waiting. If it is lost, the coordinator notices the absence a
   * little later.
   * @param awayMs how long its shards stay reserved
   */
  leave (awayMs = this.options.awayMs): void {
    if (this.#isStopped) return
    this.stop()
    if (this.#sequence > 0) void this.#send(true, awayMs)
  }

  async #send (isLast: boolean, awayMs = this.options.awayMs): Promise<void> {
    const { context: { router, requests, pace, ports }, consumerGroup, report, ending } = this.scope
    const sequence = ++this.#sequence
    try {
      const { heartbeatMs, failureTimeoutMs } = pace()
      const node = this.#choose()
      const [sentMs, clock] = [ports.clock.monotonicMs(), this.#clocks.get(node)]
      const sentAt: NodeTime | null = clock === undefined ? null : [clock[0], clock[1] + sentMs]
      const claims: Claims = {
        near: router.groupsNear(this.options),
        holds: [...this.share.held],
        fenced: this.share.fenced
      }
      const sent = this.#sentAs(`${node} ${claims.near.join()} ${claims.fenced.join()}`)
      // The last heartbeat is never repeated, so it must not rely on claims that the node may not
      // have.
      const isAsBefore = sent.isKnown && !isLast
      const beat = {
        name: this.name,
        life: this.#incarnation,
        ageMs: Math.floor(sentMs - this.#beganMs),
        sentAt,
        sequence,
        heartbeatMs,
        failureTimeoutMs,
        awayMs,
        handOverMs: this.options.handOverMs,
        isExclusive: this.scope.hasFixedCursors,
        claimsVersion: sent.version,
        ...!isAsBefore && { claims },
        members: this.#members,
        ...this.options.deadLetters !== undefined && { deadLetters: this.options.deadLetters },
        isLast
      }
      const request = { cache: router.cache, shape: router.topology.shape, consumerGroup, beat }
      const call = requests.begin({ timeoutMs: Math.ceil(failureTimeoutMs) })
      const answer = await requests.ask(node, 'beat', request, call)
      this.#avoided.delete(node)
      for (const replay of answer.replays ?? []) this.onReplay?.(...replay)
      const isNewClock = this.#noteClock(node, answer.now, sentMs)
      if (sequence < this.#answered || node !== this.#coordinator?.node || this.#isStopped) return
      this.#answered = sequence
      this.#coordinator.silentSinceMs = undefined
      const wasKnown = sent.isKnown
      sent.isKnown = answer.state !== 'undated'
      if (sent.isKnown) this.#take(answer, claims.holds)
      else if (isNewClock || wasKnown) this.sendNow()
    } catch (error) {
      if (ending.aborted) return
      if (isRetryable(error)) return report.retrying(error, [])
      this.#failure ??= { error }
      this.onFailure?.(error)
      this.onChange()
    }
  }

  #sentAs (rest: string): SentClaims {
    const [last, { held }] = [this.#claims, this.share]
    if (last?.held === held && last.rest === rest) return last
    return this.#claims = { version: this.#sequence, held, rest, isKnown: false }
  }

  /**
   * Updates the estimate of the node's clock. A slow reply is imprecise, so it can only raise the
   * estimate.
   * @returns whether the node is new or has restarted
   */
  #noteClock (node: string, [beganMs, theirMs]: NodeTime, askedMs: number): boolean {
    const { ports: { clock }, pace, router } = this.scope.context
    const [nowMs, [knownMs, aheadMs] = []] = [clock.monotonicMs(), this.#clocks.get(node)]
    const isNew = knownMs !== beganMs
    const leastMs = isNew || nowMs - askedMs < pace().heartbeatMs ? -Infinity : aheadMs as number
    for (const id of isNew ? this.#clocks.keys() : []) {
      if (!router.nodes.includes(id)) this.#clocks.delete(id)
    }
    this.#clocks.set(node, [beganMs, Math.max(leastMs, theirMs - nowMs)])
    return isNew
  }

  #take ({ slices, taken = [], members, state }: Assignment, claimed: SliceTerm[]): void {
    const { share, scope: { consumerGroup, context } } = this
    for (const [slice, later] of taken) share.lose(slice, later)
    if (state === 'replaced') {
      throw new NameTakenError(
        `another member of consumer group ${JSON.stringify(consumerGroup)} has started under ` +
          `the name ${JSON.stringify(this.name)}. Give each process its own name`
      )
    }
    this.#members = members
    const isTaken = share.assigned(slices ?? claimed)
    const wasStable = share.isStable
    share.isStable = state === 'stable' && isTaken
    if (!share.isStable) this.#heartbeatAfter(memberHeartbeatMs(context.pace(), false))
    else if (!wasStable) this.onChange()
  }

  /** @throws UnavailableError if no node is in view */
  #choose (): string {
    const { context: { router, pace, ports: { clock } }, consumerGroup } = this.scope
    const nowMs = clock.monotonicMs()
    const { node: last = '', silentSinceMs = nowMs } = this.#coordinator ?? {}
    // Count unanswered heartbeats as well as time, because a paused process has not really waited.
    const isSilent = nowMs - silentSinceMs >= coordinatorTimeoutMs(pace()) &&
      this.#sequence - this.#answered > 2
    if (isSilent) this.#avoided.set(last, -Infinity)
    const nodes = coordinatorsOf(router, consumerGroup)
    if (nodes.every(node => this.#avoided.has(node))) this.#avoided.clear()
    for (const [node, askedMs] of this.#avoided) {
      if (!nodes.includes(node)) this.#avoided.delete(node)
      else if (nowMs - askedMs >= memberHeartbeatMs(pace(), true)) this.#probe(node, nowMs)
    }
    const node = nodes.find(each => !this.#avoided.has(each))
    if (node === undefined) {
      throw new UnavailableError(
        `no node that runs ${router.cache} is reachable to assign shards to this consumer. ` +
          (router.isCutOff ? 'Check the connection to NATS' : 'Check that the nodes are running')
      )
    }
    this.#coordinator = { node, silentSinceMs: node === last && !isSilent ? silentSinceMs : nowMs }
    return node
  }

  /** Checks whether an avoided node answers again. The other members may never have left it. */
  #probe (node: string, nowMs: number): void {
    const { context: { router: { cache }, requests, pace }, consumerGroup, ending } = this.scope
    const call = requests.begin({ timeoutMs: Math.ceil(pace().failureTimeoutMs), signal: ending })
    this.#avoided.set(node, nowMs)
    requests.ask(node, 'members', { cache, consumerGroup }, call).then(
      () => this.#avoided.delete(node),
      () => {}
    )
  }
}

export interface GroupMemberParts {
  readonly onChange: () => void
  readonly onLost: (shards: readonly number[]) => void
  /** Whether the shard has a reset that no batch has reported yet. */
  readonly hasPendingReset: (shard: number) => boolean
  readonly settlerOfResets: () => () => Promise<unknown>
  readonly unfencedCommits: UnfencedCommits
  readonly onGained: (shards: readonly number[]) => void
}

/** What a member does for one of its batches. */
export interface MemberBatch {
  /** @returns those of the positions that may still be committed */
  readonly stillHeld: (reached: readonly ShardPosition[]) => ShardPosition[]
  /**
   * Call it after the commit.
   * @returns the shards with changes in the batch that were lost, and are delivered again
   */
  readonly committed: (sent: readonly ShardPosition[]) => Promise<number[]>
  /** The signal is aborted if a shard with changes in the batch is lost. */
  readonly signal: () => AbortSignal
}

export class GroupMember {
  readonly share: MemberShare
  readonly heartbeats: MemberHeartbeats
  /**
   * Returns a promise that resolves once the work on all batches so far has ended, and never
   * rejects.
   */
  finishing: (() => Promise<void>) | undefined
  /** Whether the program may be writing to its target right now. */
  isAtWork = (): boolean => this.#lateWork.hasOpenWork
  /** The commits in progress. Only the program limits their number. */
  readonly #commits = new Set<Promise<unknown>>()
  readonly #lateWork: LateWork
  #batches = 0
  /** The redeliveries for slices that were handed over. Never rejects. */
  #redeliveries = Promise.resolve()
  #stopWaiting: (() => void) | undefined
  /** When the member stopped its heartbeats while the program was still working. */
  #silentSinceMs = Infinity

  constructor (
    private readonly scope: ConsumerScope,
    private readonly options: CheckedMember,
    private readonly parts: GroupMemberParts
  ) {
    this.share = scope.share = new MemberShare(scope.positions.topology, parts.onChange)
    this.heartbeats = new MemberHeartbeats(scope, this.share, options, parts.onChange)
    this.#lateWork = new LateWork(scope, this.share, parts.unfencedCommits)
    scope.positions.readOnly(this.share)
  }

  get handOverMs (): number {
    return this.options.handOverMs
  }

  /**
   * Call it when a batch is created.
   * @param before the previous positions of the shards that have changes in the batch
   */
  batch (before: readonly ShardPosition[]): MemberBatch {
    const {
      share,
      share: { held, leaving },
      scope: { report, context: { router } }
    } = this
    const [number, shards] = [++this.#batches, before.map(([shard]) => shard)]
    const lost = (): number[] => shards.filter(shard => share.hasLost(shard, held))
    this.#lateWork.begun(number, before)
    let signal: AbortSignal | undefined
    const isHeld = (shard: number): boolean => share.mayCommit(shard, held)
    // For a leaving slice, the batch has no changes, only the cursors of earlier batches.
    const isFenced = (shard: number): boolean =>
      !isHeld(shard) && !leaving.includes(router.topology.sliceOf(shard))
    return {
      stillHeld: reached => {
        report.commitFenced(reached.map(([shard]) => shard).filter(isFenced))
        return reached.filter(([shard]) => isHeld(shard))
      },
      committed: async sent => {
        await this.#lateWork.committed(number, sent)
        return lost()
      },
      signal: () =>
        signal ??= lost().length > 0
          ? AbortSignal.abort()
          : AbortSignal.any(shards.filter(it => share.has(it, held)).map(it => share.signalOf(it)))
    }
  }

  /** Registers a commit in progress, which a hand-over has to wait for. */
  committing (commit: Promise<unknown>): void {
    const ended: Promise<unknown> = commit.catch(() => {}).then(() => this.#commits.delete(ended))
    this.#commits.add(ended)
  }

  /**
   * Applies the pending assignment. Call it only while the program has no batch and no poll is
   * awaited.
   */
  follow (): void {
    const { share, scope: { report, ending }, parts } = this
    const leaving = share.beginLeaving()
    if (leaving.length > 0) this.#handOver(leaving)
    if (ending.aborted) return
    const slices = share.apply()
    if (slices.lost.length + slices.gained.length === 0) return
    const [lost, gained] = [share.shardsOf(slices.lost), share.shardsOf(slices.gained)]
    parts.onLost(lost)
    if (gained.length > 0) {
      this.#announce(gained)
      parts.onGained(gained)
    }
    report.assigned(this.heartbeats.name, gained, lost, share.shardCount)
  }

  #handOver (slices: readonly number[]): void {
    const { share, scope: { positions, context: { ports }, ending }, parts } = this
    const shards = share.shardsOf(slices)
    for (const shard of shards) positions.markClean(shard)
    // Drop unreported resets. A later batch would make the program clear a shard that its next
    // member is writing.
    parts.onLost(shards.filter(parts.hasPendingReset))
    const work = [...this.finishing ? [this.finishing()] : [], ...this.#commits]
    const release = (): void => {
      share.release(slices)
      this.heartbeats.sendNow()
    }
    const redeliver = this.#lateWork.closing(slices)
    const ended = Promise.all(work)
    this.#redeliveries = Promise.all([this.#redeliveries, ended.then(redeliver)]).then(() => {})
    if (work.length === 0) return release()
    const { promise: over, resolve } = Promise.withResolvers<unknown>()
    const stopListening = onAbort(ending, () => resolve(undefined))
    void ended.then(resolve)
    void settledWithin(over, ports.timers, this.options.handOverMs).then(isInTime => {
      stopListening()
      if (!isInTime) { for (const slice of slices) share.lose(slice) }
      // A member whose consumer has ended gives up all its slices when it leaves.
      if (!ending.aborted) release()
    })
  }

  /**
   * Call it when the program has applied its resets, because it may never commit their batch. If
   * another member has written those shards meanwhile, a new start makes the group read them again
   * (SPEC C16).
   *
   * It never rejects. It resolves after the first attempt and keeps retrying in the background,
   * because no further batch may arrive.
   * @param settle default: settles the resets of all batches so far
   */
  async resetsApplied (settle = this.parts.settlerOfResets()): Promise<void> {
    const { context: { ports }, ending } = this.scope
    await settle().catch((error: unknown) => {
      if (ending.aborted || !isRetryable(error)) return
      const timer = ports.timers.after(COMMIT_RETRY_MS, () => {
        stopListening()
        void this.resetsApplied(settle)
      })
      const stopListening = onAbort(ending, () => timer.cancel())
    })
  }

  /**
   * Call it when the consumer has ended. The member keeps its shards while the program finishes, up
   * to `handOverMs`.
   */
  end (closing: AbortSignal): void {
    this.#lateWork.isClosed = () => closing.aborted
    if (closing.aborted) return this.quit()
    const deadline = this.scope.context.ports.timers.after(this.options.handOverMs, () => {
      for (const slice of this.share.held.keys()) this.share.lose(slice)
      this.#leaveNow()
    })
    const stopListening = onAbort(closing, () => this.quit())
    this.#stopWaiting = () => {
      deadline.cancel()
      stopListening()
    }
  }

  /**
   * Ends the membership without waiting for the program, as on close. If the program may still be
   * writing, the member just stops its heartbeats, as if it had been killed. If that work ends
   * after the next member may have started, `leave` has it delivered again.
   */
  quit (): void {
    if (!this.isAtWork()) return this.#leaveNow()
    this.#stopWaiting?.()
    this.heartbeats.stop()
    this.#silentSinceMs = Math.min(
      this.#silentSinceMs,
      this.scope.context.ports.clock.monotonicMs()
    )
    this.share.abortWork()
  }

  /**
   * Hands the shards to the other members at once, even if this one has a static name.
   * @param mayBeAtWork whether the program may still be writing. `leave` then has its uncommitted
   *   changes delivered again
   */
  resign (mayBeAtWork: boolean): void {
    if (mayBeAtWork) { for (const slice of this.share.held.keys()) this.share.lose(slice) }
    this.heartbeats.leave(0)
  }

  /** Call it before `leave` if the program is taken for dead, so that its work never ends. */
  forgetOpenWork (): void {
    this.#lateWork.forget()
  }

  /** Leaves the group once the work on the batches has ended. Never rejects. */
  async leave (): Promise<void> {
    if (this.finishing !== undefined) await this.finishing()
    const { pace, ports: { clock } } = this.scope.context
    const slices = [...this.share.held.keys()]
    if (clock.monotonicMs() - this.#silentSinceMs >= pace().heartbeatMs) {
      for (const slice of slices) this.share.lose(slice)
    }
    const redeliver = this.#lateWork.closing(slices)
    this.#leaveNow()
    await Promise.all([redeliver(), this.#redeliveries])
  }

  #leaveNow (): void {
    this.#stopWaiting?.()
    this.heartbeats.leave()
  }

  /**
   * Sends the new terms to all replicas. One that misses them learns them from the first poll, or
   * from its peers.
   */
  #announce (shards: readonly number[]): void {
    const { context: { router, requests }, consumerGroup, ending } = this.scope
    const groups = new Set(shards.map(shard => router.topology.groupOf(shard)))
    const request = { cache: router.cache, consumerGroup, terms: this.share.termsOf(shards) }
    for (const node of new Set([...groups].flatMap(group => router.replicas(group)))) {
      requests.ask(node, 'alive', request, requests.begin({ signal: ending })).catch(() => {})
    }
  }
}

/* The option `member` of a consumer: how it shares the work of its group (SPEC C24). */

export interface MemberOptions {
  /**
   * A static member name, such as the name of a pod. When the member ends, its shards are reserved
   * for the next member of that name, so a restart causes no rebalance. If two members run under
   * one name, the earlier one fails with NameTakenError. Default: none, and the other members take
   * over its shards at once.
   */
  readonly name?: string
  /**
   * How long the shards of a stopped static member stay reserved, in milliseconds from 0 to
   * 3,600,000. Nobody reads them during that time, even if the member never returns. Default:
   * 30,000.
   */
  readonly awayMs?: number
  /**
   * How long the member may keep working on a batch or handler call after one of its shards was
   * reassigned, in milliseconds from 1 to 3,600,000. Then it loses the shard. A longer time allows
   * slower work, but lets a hung program block the shard for longer. Default: 300,000.
   */
  readonly handOverMs?: number
  /**
   * The host of this member. It is preferably assigned shards that have a replica in its own
   * process, then on this host, then in its zone. Default: the host of its node or client.
   */
  readonly host?: string
  /** The zone of this member (see `host`). Default: the zone of its node or client. */
  readonly zone?: string
}

export interface CheckedMember {
  readonly name: string | undefined
  readonly awayMs: number
  readonly handOverMs: number
  readonly host: string | undefined
  readonly zone: string | undefined
  /** For `handle`: the name of its dead-letter cache. */
  readonly deadLetters?: string | undefined
}

const KNOWN: ReadonlySet<string> = new Set<keyof MemberOptions>(['name', 'awayMs', 'handOverMs',
  'host', 'zone'])

/** @throws TypeError, ConfigError, LimitError, ValueError */
export function checkMember (member: unknown, limits: Limits): CheckedMember {
  if (member === undefined || member === true) return checkMember({}, limits)
  if (member === false) {
    throw new ConfigError(
      'member cannot be false, because the consumers of a group always share its shards. To ' +
        'give each consumer every change, give each its own group name, or use watch'
    )
  }
  if (!isPlainObject(member)) {
    throw new TypeError(`member must be an object such as { name }, got ${describe(member)}`)
  }
  assertKnown(member, KNOWN, 'member')
  const {
    name,
    host,
    zone,
    handOverMs = intervals.handOverMs,
    awayMs = name === undefined ? 0 : intervals.memberAwayMs
  } = member as MemberOptions
  for (const [option, text] of Object.entries({ name, host, zone })) {
    if (text === undefined) continue
    if (typeof text !== 'string' || text === '') {
      throw new TypeError(
        `member.${option} must be a non-empty string, got ${describe(text)}`
      )
    }
    checkText(text, `member.${option}`, limits.maxConsumerGroupBytes)
  }
  for (
    const [option, ms, least] of [['awayMs', awayMs, 0], ['handOverMs', handOverMs, 1]] as const
  ) {
    assertInteger(`member.${option}`, ms, least, intervals.maxMemberAwayMs)
  }
  if (name === undefined && awayMs > 0) {
    throw new ConfigError(
      'member.awayMs applies only to a member with a static name. Set member.name too'
    )
  }
  return { name, awayMs, handOverMs, host, zone }
}
