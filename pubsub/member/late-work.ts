/**
 * Has changes delivered again whose work ended after their shard was lost (SPEC C37).
 *
 * The next member may have written a newer state to the target by then, and the late work has
 * overwritten it. So the group goes back to where that work began, in a new generation. The member
 * that has the shard finds that (late-starts.ts), and is given the current state of these keys.
 *
 *   invariants   the group goes back only once the work on the shard has ended
 *                it never goes forward by this, and no reset is told that was not due anyway
 */
import type { Call } from '../../engine/calls/call.js'
import { pause } from '../../engine/base/pause.js'
import { groupedBy } from '../../engine/base/grouped.js'
import { beforeBoth, decodeCursor, encodeCursor, inGeneration,
  isStart } from '../../engine/cursor.js'
import { inheritedCursors } from '../../engine/split/inherited-cursors.js'
import { intervals } from '../../engine/timing.js'
import { cursorsAt, type CursorText, type ShardPosition } from '../consumer-state/positions.js'
import type { ConsumerScope } from '../consumer-state/scope.js'
import type { MemberShare, Terms } from '../consumer-state/share.js'
import type { ConsumerContext } from '../context.js'
import type { ShardCursor } from '../cursors/cursor-text.js'
import { mayBeAnswered } from '../requests/ask/request-client.js'
import type { ReadReply } from '../requests/request-protocol.js'

/** Commits that carry no term: a holder would refuse that of this member. */
export type UnfencedCommits = (context: ConsumerContext) => {
  readProven(group: number, call: Call): Promise<ShardCursor[]>,
  /** @returns the shards in which the cursor did not count, or may lack deletes */
  write(
    cursors: readonly ShardCursor[],
    call: Call
  ): Promise<ReadonlyArray<Readonly<ReadReply<'commit'>[number]>>>
}

/** The changes of one shard that the program was given, and has not committed. */
interface OpenWork {
  /** The position before them. */
  from: CursorText
  /** The number of the last batch that had any. */
  batch: number
  readonly terms: Terms
}

export class LateWork {
  /** Whether its node or client has closed, so that going back needs a connection of its own. */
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

  /** @param before the positions before the batch, of the shards that have changes in it */
  begun (batch: number, before: readonly ShardPosition[]): void {
    // A program with its own cursors fences in its target, and the group's cursors only follow it.
    if (this.scope.hasOwnCursors) return
    for (const [shard, from] of before) {
      this.#open.getOrInsert(shard, { from, batch, terms: this.share.held }).batch = batch
    }
  }

  /**
   * The program has done and committed all batches up to this one.
   * @param reached the positions that were sent with the commit
   * @returns as the function of `closing`
   */
  committed (batch: number, reached: readonly ShardPosition[]): Promise<void> {
    const positions = new Map(reached)
    const late: ShardPosition[] = []
    for (const [shard, work] of this.#open) {
      const isLost = this.share.hasLost(shard, work.terms)
      if (work.batch > batch) {
        const at = positions.get(shard) ?? null
        // Going back to the start of a shard that was empty then would be told as a reset.
        if (!isLost && at !== null && !this.scope.positions.isUnread(shard, at)) work.from = at
      } else if (isLost) {
        this.#open.delete(shard)
        late.push([shard, work.from])
      } else if (this.share.mayCommit(shard, work.terms)) this.#open.delete(shard)
    }
    return this.#redeliver(late)
  }

  /**
   * No further batch has changes of these slices.
   * @returns a function to call once the work on them has ended. It resolves after its first
   *   attempt, goes on trying if that fails, and never rejects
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
        if (this.isClosed() || !mayBeAnswered(error) || clock.monotonicMs() >= untilMs) {
          return this.scope.report.commitFailed(shards, error)
        }
        this.scope.report.goesOnAfter(error, shards)
        void pause(timers, intervals.commitRetryMs).then(attempt)
      }
    }
    await attempt()
  }

  async #goBackTo (late: readonly ShardPosition[], context: ConsumerContext): Promise<void> {
    const { router: { topology }, requests, limits } = context
    const commits = this.commits(context)
    const cursors = inheritedCursors(cursorsAt(late), topology, limits)
    for (const [group, ofGroup] of groupedBy(cursors, ([shard]) => topology.groupOf(shard))) {
      for (let left = ofGroup; left.length > 0;) {
        const call = requests.begin({})
        const committed = new Map(await commits.readProven(group, call))
        const earlier = left.flatMap(([shard, bytes]): ShardCursor[] => {
          const own = decodeCursor(bytes, shard, limits)
          const standing = decodeCursor(committed.get(shard) ?? bytes, shard, limits)
          if (standing.isForgotten === true) return []
          // A start in a later generation is told as a reset. The first one must not become that.
          const start = standing.generation > 0 ? standing : own
          const back = isStart(standing) ? start : beforeBoth(standing, own)
          return [[shard, encodeCursor(inGeneration(back, standing.generation + 1))]]
        })
        const others = await commits.write(earlier, call)
        // One that may lack deletes counts: its next reader starts the shard over.
        left = left.filter(([shard]) =>
          others.some(([it, , why]) => it === shard && why !== 'lacks-deletes')
        )
      }
    }
  }
}
