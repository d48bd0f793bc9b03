/**
 * Replaces all parents that a node has after a split or a merge, in the background (SPEC R62). It
 * records no progress: the parents that the store still has are the remaining work.
 *
 * For each placement group, it reads the cursors, passes on the cursors and then the records of
 * each parent, waits for the commit, and drops the parents from the store.
 *
 * All nodes use the same order, so a replica rarely has to split a parent on demand for the delta
 * of a child. The sweep pauses between steps, and pauses longer if the event loop is busy.
 */
import { pause } from '../engine/async/timers.js'
import { intervals } from '../engine/timing.js'
import type { SlicerPorts } from '../engine/time-slices.js'
import type { ShardSet } from './shard-set.js'

/** The fixed cost of a parent, in entries, for creating its child shards and their snapshots. */
const ITEMS_PER_PARENT = 32
/** A split pauses this many times as long as other work has delayed its timer. */
export const SPLIT_YIELD_FACTOR = 16
/** The longest pause, so that a split finishes even on a node that is never idle. */
export const MAX_SPLIT_YIELD_MS = 100

/**
 * The extra pause of a split whose timer fired `lateMs` late. A late timer means a busy event loop,
 * where each step would add to the writers' backlog. Even on an idle loop, a timer is up to a
 * millisecond late.
 */
function splitYieldMs (lateMs: number): number {
  return Math.min(MAX_SPLIT_YIELD_MS, Math.max(0, lateMs - 1) * SPLIT_YIELD_FACTOR)
}

export class ParentSweep {
  #state: 'idle' | 'running' | 'again' | 'closed' = 'idle'
  /** The work done since the last pause. */
  #items = 0

  /** @param onEnd called when no parent is left, or with an error, after which the sweep retries */
  constructor (
    private readonly shards: ShardSet,
    private readonly ports: SlicerPorts,
    private readonly onEnd: (failure?: { readonly error: unknown }) => void
  ) {}

  /** The number of remaining parents. It is at least 1 until the store has dropped the last one. */
  get left (): number {
    const { lineage, materializer } = this.shards
    return Math.max(
      lineage.parents.size + materializer.leftOver.size,
      Number(this.#state !== 'idle')
    )
  }

  start (): void {
    if (this.#state === 'idle') void this.#run()
    else if (this.#state === 'running') this.#state = 'again'
  }

  get #isClosed (): boolean {
    return this.#state === 'closed'
  }

  /** Never rejects. */
  async #run (): Promise<void> {
    while (!this.#isClosed) {
      this.#state = 'running'
      await this.#pause()
      let failure: { readonly error: unknown } | undefined
      for (const group of this.shards.topology.allGroups()) {
        await this.#sweep(group).catch((error: unknown) => failure ??= { error })
      }
      if (this.#isClosed as boolean) return
      // Another split or merge may have related a parent to a cold one. Any other failure will
      // recur.
      if ((this.#state as string) === 'again') continue
      if (failure === undefined) {
        this.#state = 'idle'
        return this.onEnd()
      }
      this.onEnd(failure)
      await pause(this.ports.timers, intervals.maxStoreRetryMs)
    }
  }

  async #sweep (group: number): Promise<void> {
    const { shards, shards: { materializer, cursors, context: { persister, limits } } } = this
    if (this.#isClosed) return
    await shards.withCursors([group], () => {})
    const parents = shards.topology.parentsOf(group)
    // Youngest first, so that its children are materialized before an older parent is processed.
    for (const parent of parents.toReversed()) {
      if (this.#isClosed as boolean) return
      if (cursors.passToChildren(parent) > 0) this.#items += ITEMS_PER_PARENT
      if (shards.lineage.parents.has(parent)) await this.#split(parent)
      if (++this.#items < limits.maxItemsPerStep) continue
      this.#items = 0
      await this.#pause()
    }
    const replaced = parents.filter(it =>
      materializer.leftOver.has(it) && !shards.lineage.parents.has(it)
    )
    if (replaced.length === 0 || this.#isClosed) return
    await persister.synced()
    if (this.#isClosed as boolean) return
    for (const parent of replaced) if (materializer.leftOver.delete(parent)) persister.drop(parent)
  }

  async #split (parent: number): Promise<void> {
    const { shards } = this
    await shards.pressure
    // While the store fails, its children could not be spilled.
    if (shards.isSpilled(parent)) await shards.context.persister.synced()
    const step = (): boolean => {
      const at = shards.at(parent)
      this.#items += ITEMS_PER_PARENT + (at.state === 'resident' ? at.shard.liveEntries : 0)
      return this.#isClosed ||
        (!shards.materializer.isAwaited(parent) && shards.materializer.step(parent))
    }
    const steps = async (): Promise<void> => {
      while (!step()) await this.#pause()
    }
    if (this.#isClosed) return
    await shards.materializer.withRelatedParents(parent, steps)
  }

  async #pause (): Promise<void> {
    const { clock, timers } = this.ports
    const dueMs = clock.monotonicMs() + intervals.splitPauseMs
    await pause(timers, intervals.splitPauseMs)
    const moreMs = splitYieldMs(clock.monotonicMs() - dueMs)
    if (moreMs > 0 && !this.#isClosed) await pause(timers, moreMs)
  }

  close (): void {
    this.#state = 'closed'
  }
}
