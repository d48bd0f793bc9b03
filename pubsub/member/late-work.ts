/**
 * Redelivers changes whose work ended after their shard was lost (SPEC C37).
 *
 * By then the next member may have written a newer state to the target, which the late work has
 * overwritten. So the group is moved back to where that work began, in a new generation. The member
 * that now has the shard notices that (late-starts.ts), and gets the current state of those keys.
 *
 * - The group moves back only after the work on the shard has ended.
 * - This never moves the group forward, and causes no reset that was not due anyway.
 */
import type { Call } from '../../engine/calls/call.js'
import { pause } from '../../engine/base/pause.js'
import { groupedBy } from '../../engine/base/grouped.js'
import { beforeBoth, decodeCursor, encodeCursor, inGeneration,
  isStart } from '../../engine/cursor.js'
import { inheritEncodedCursors } from '../../engine/split/inherited-cursors.js'
import { intervals } from '../../engine/timing.js'
import { cursorsAt, type CursorText, type ShardPosition } from '../consumer-state/positions.js'
import type { ConsumerScope } from '../consumer-state/scope.js'
import type { MemberShare, Terms } from '../consumer-state/share.js'
import type { ConsumerContext } from '../context.js'
import type { ShardCursor } from '../cursors/cursor-text.js'
import { isRetryable } from '../requests/ask/request-client.js'
import type { ReadReply } from '../requests/request-protocol.js'

/** Commits that carry no term, because a replica would refuse the term of this member. */
export type UnfencedCommits = (context: ConsumerContext) => {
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

export class LateWork {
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
    const goBack = (through: ConsumerContext): Promise<void> => this.#goBackTo(late, through)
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
        void pause(timers, intervals.commitRetryMs).then(attempt)
      }
    }
    await attempt()
  }

  async #goBackTo (late: readonly ShardPosition[], context: ConsumerContext): Promise<void> {
    const { router: { topology }, requests, limits } = context
    const commits = this.commits(context)
    const cursors = inheritEncodedCursors(cursorsAt(late), topology, limits)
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
}
