/**
 * Makes a consumer one member of its group: it reads the slices that it is assigned (SPEC C24).
 *
 *   gained   tell the holders the new term --> look for the cursors --> read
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
import { mayBeAnswered } from '../requests/ask/request-client.js'
import { LateWork, type UnfencedCommits } from './late-work.js'
import { MemberBeats } from './member-beats.js'
import type { CheckedMember } from './member-options.js'

export interface GroupMemberParts {
  readonly onNews: () => void
  readonly onLost: (shards: readonly number[]) => void
  /** Whether the shard is read anew, and no batch has said so yet. */
  readonly isUntold: (shard: number) => boolean
  readonly settlerOfResets: () => () => Promise<unknown>
  readonly unfencedCommits: UnfencedCommits
  readonly onGained: (shards: readonly number[]) => void
}

/** What a member does for one of its batches. */
export interface MemberBatch {
  /** @returns those of these positions that may be committed */
  readonly stillHeld: (reached: readonly ShardPosition[]) => ShardPosition[]
  /**
   * Call it after the commit.
   * @returns the shards with changes in the batch that were lost, and are delivered again
   */
  readonly committed: (sent: readonly ShardPosition[]) => Promise<number[]>
  /** It is aborted if a shard with changes in the batch is lost. */
  readonly signal: () => AbortSignal
}

export class GroupMember {
  readonly share: MemberShare
  readonly beats: MemberBeats
  /** Resolves once the work on the batches so far has ended. It never rejects. */
  finishing: (() => Promise<void>) | undefined
  /** Whether the program may be writing to its target right now. */
  isAtWork = (): boolean => this.#lateWork.hasOpenWork
  /** As many as the program has begun. */
  readonly #commits = new Set<Promise<unknown>>()
  readonly #lateWork: LateWork
  #batches = 0
  /** Of the slices that it has handed over. It never rejects. */
  #redeliveries = Promise.resolve()
  #stopWaiting: (() => void) | undefined
  /** When it stopped its beats while the program was at work. */
  #silentSinceMs = Infinity

  constructor (
    private readonly scope: ConsumerScope,
    private readonly options: CheckedMember,
    private readonly parts: GroupMemberParts
  ) {
    this.share = scope.share = new MemberShare(scope.positions.topology, parts.onNews)
    this.beats = new MemberBeats(scope, this.share, options, parts.onNews)
    this.#lateWork = new LateWork(scope, this.share, parts.unfencedCommits)
    scope.positions.readOnly(this.share)
  }

  get handOverMs (): number {
    return this.options.handOverMs
  }

  /**
   * For a batch that is made now.
   * @param before the positions before it, of the shards that have changes in it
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
    // The batch has no change of a leaving slice, only the cursors of earlier batches.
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

  /** A slice that is to be given up waits for it. */
  committing (commit: Promise<unknown>): void {
    const ended: Promise<unknown> = commit.catch(() => {}).then(() => this.#commits.delete(ended))
    this.#commits.add(ended)
  }

  /** Call it while no batch is with the program, and no poll is waited for. */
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
    report.assigned(this.beats.name, gained, lost, share.shardCount)
  }

  #handOver (slices: readonly number[]): void {
    const { share, scope: { positions, context: { ports }, ending }, parts } = this
    const shards = share.shardsOf(slices)
    for (const shard of shards) positions.markClean(shard)
    // A later batch would have the program forget the shard beside its next member.
    parts.onLost(shards.filter(parts.isUntold))
    const work = [...this.finishing ? [this.finishing()] : [], ...this.#commits]
    const release = (): void => {
      share.release(slices)
      this.beats.beat()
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
   * The program has forgotten the shards of its resets, and may never commit their batch. Where
   * another member has written them meanwhile, a new start has them read again (SPEC C16).
   * It never rejects, and goes on trying behind its first attempt: no further batch may come.
   * @param settle default: for the resets of all batches so far
   */
  async hasForgotten (settle = this.parts.settlerOfResets()): Promise<void> {
    const { context: { ports }, ending } = this.scope
    await settle().catch((error: unknown) => {
      if (ending.aborted || !mayBeAnswered(error)) return
      const timer = ports.timers.after(intervals.commitRetryMs, () => {
        stopListening()
        void this.hasForgotten(settle)
      })
      const stopListening = onAbort(ending, () => timer.cancel())
    })
  }

  /** Its consumer has ended. It keeps its shards while the program finishes, up to the deadline. */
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
   * Ends the membership without waiting for the program, as at a close. If the program may still be
   * writing, the member goes silent as a killed one does. Work that ends later than the next member
   * may have begun is delivered again by `leave`.
   */
  quit (): void {
    if (!this.isAtWork()) return this.#leaveNow()
    this.#stopWaiting?.()
    this.beats.stop()
    this.#silentSinceMs = Math.min(
      this.#silentSinceMs,
      this.scope.context.ports.clock.monotonicMs()
    )
    this.share.abortWork()
  }

  /**
   * Leaves once the work on its batches has ended.
   * @returns a promise for that, which never rejects
   */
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
    this.beats.leave()
  }

  /** A holder that misses it learns the term with the first poll, or from its peers. */
  #announce (shards: readonly number[]): void {
    const { context: { router, requests }, consumerGroup, ending } = this.scope
    const groups = new Set(shards.map(shard => router.topology.groupOf(shard)))
    const request = { cache: router.cache, consumerGroup, terms: this.share.termsOf(shards) }
    for (const node of new Set([...groups].flatMap(group => router.holders(group)))) {
      requests.ask(node, 'alive', request, requests.begin({ signal: ending })).catch(() => {})
    }
  }
}
