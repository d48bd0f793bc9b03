/**
 * Goes through the parents that a node has, and replaces each (SPEC R62). It keeps no note of how
 * far it has come: the parents that a store still has are the work that is left.
 *
 *   a placement group:  read its cursors --> each parent: cursors, then records --> wait for the
 *                       store --> drop the parents there
 *
 * All nodes go in one order, so a replica seldom has to split a parent at once for the delta of a
 * child. The sweep rests between its steps, the longer the busier the event loop is.
 */
import { pause } from '../../engine/base/pause.js'
import { intervals, splitYieldMs } from '../../engine/timing.js'
import type { TurnPorts } from '../../engine/turns.js'
import type { ShardSet } from '../shard-set.js'

/** A parent counts as so many entries more: its heirs and their snapshots have to be made. */
const ITEMS_PER_PARENT = 32

export class ParentSweep {
  #state: 'idle' | 'running' | 'again' | 'closed' = 'idle'
  /** Since the last rest. */
  #items = 0

  /** @param onEnd hears that no parent is left, or of the error after which it tries again */
  constructor (
    private readonly shards: ShardSet,
    private readonly ports: TurnPorts,
    private readonly onEnd: (failure?: { readonly error: unknown }) => void
  ) {}

  /** The parents that are here. At least 1 until the store has dropped the last one. */
  get left (): number {
    const { lineage, births } = this.shards
    return Math.max(lineage.parents.size + births.leftOver.size, Number(this.#state !== 'idle'))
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
      await this.#rest()
      let failure: { readonly error: unknown } | undefined
      for (const group of this.shards.topology.allGroups()) {
        await this.#sweep(group).catch((error: unknown) => failure ??= { error })
      }
      if (this.#isClosed as boolean) return
      // A further change may have given a parent kin that is cold. Any other failure comes again.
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
    const { shards, shards: { births, cursors, context: { persister, limits } } } = this
    if (this.#isClosed) return
    await shards.withCursors([group], () => {})
    const parents = shards.topology.parentsOf(group)
    // The youngest first: its shards are no longer unborn when an older one is looked at.
    for (const parent of parents.toReversed()) {
      if (this.#isClosed as boolean) return
      if (cursors.bequeath(parent) > 0) this.#items += ITEMS_PER_PARENT
      if (shards.lineage.parents.has(parent)) await this.#split(parent)
      if (++this.#items < limits.maxItemsPerStep) continue
      this.#items = 0
      await this.#rest()
    }
    const spent = parents.filter(it => births.leftOver.has(it) && !shards.lineage.parents.has(it))
    if (spent.length === 0 || this.#isClosed) return
    await persister.synced()
    if (this.#isClosed as boolean) return
    for (const parent of spent) if (births.leftOver.delete(parent)) persister.drop(parent)
  }

  async #split (parent: number): Promise<void> {
    const { shards } = this
    await shards.pressure
    // Its children could not leave memory.
    if (shards.isSpilled(parent)) await shards.context.persister.synced()
    const step = (): boolean => {
      const at = shards.at(parent)
      this.#items += ITEMS_PER_PARENT + (at.state === 'resident' ? at.shard.liveEntries : 0)
      return this.#isClosed || (!shards.births.isAwaited(parent) && shards.births.step(parent))
    }
    const steps = async (): Promise<void> => {
      while (!step()) await this.#rest()
    }
    if (this.#isClosed) return
    await shards.births.withKin(parent, steps)
  }

  async #rest (): Promise<void> {
    const { clock, timers } = this.ports
    const dueMs = clock.monotonicMs() + intervals.splitRestMs
    await pause(timers, intervals.splitRestMs)
    const moreMs = splitYieldMs(clock.monotonicMs() - dueMs)
    if (moreMs > 0 && !this.#isClosed) await pause(timers, moreMs)
  }

  close (): void {
    this.#state = 'closed'
  }
}
