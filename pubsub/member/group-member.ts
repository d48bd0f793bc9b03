/**
 * Makes a consumer one member of its group: it reads the slices that it is assigned (SPEC C24).
 *
 *   gained   tell the replicas the new term --> look for the cursors --> read
 *   lost     the program asks for its next batch --> read no more of them --> the work on earlier
 *            batches and their commits end, while other shards are read --> tell at once --> forget
 *
 * A shard that is taken before its work has ended, at `handOverMs` or in a pause or a partition,
 * aborts that work, and has its changes delivered again (late-work.ts).
 */
import { settledWithin } from '../../engine/base/settled-within.js'
import { onAbort } from '../../engine/calls/on-abort.js'
import { intervals } from '../../engine/timing.js'
import type { ConsumerScope } from '../consumer-state/scope.js'
import type { ShardPosition } from '../consumer-state/positions.js'
import { MemberShare } from '../consumer-state/share.js'
import { isRetryable } from '../requests/ask/request-client.js'
import { LateWork, type UnfencedCommits } from './late-work.js'
import { MemberHeartbeats } from './member-beats.js'
import type { CheckedMember } from './member-options.js'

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
      this.heartbeats.beat()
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
      const timer = ports.timers.after(intervals.commitRetryMs, () => {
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
