/**
 * Notices that shards changed, for one consumer, and marks them dirty. Hints tell of most changes
 * at once. Changes whose hint was lost are found by a regular look at the digests in heartbeats.
 */
import type { ConsumerScope } from '../consumer-state/scope.js'
import { LostHints } from './lost-hints.js'
import type { Watcher } from './cache-watch.js'

export class ChangeWatch implements Watcher {
  readonly #scope: ConsumerScope
  readonly #onChange: () => void
  readonly #lostHints: LostHints
  /**
   * The view and move count at the last check. While both stay the same, a new check is needed only
   * if that one had a suspect.
   */
  #view = -1
  #moves = -1

  /** @param onChange called when shards are dirty, or the cache was recreated */
  constructor (scope: ConsumerScope, onChange: () => void) {
    this.#scope = scope
    this.#onChange = onChange
    this.#lostHints = new LostHints(scope)
  }

  /**
   * Whether a change is suspected, and the comparison may be queued behind other consumers'
   * requests.
   */
  get isHeldUp (): boolean {
    return this.#lostHints.isAsking && this.#scope.context.slots.areMany
  }

  /** Only hints from the replica in use count. */
  hinted (node: string, shards: Iterable<number>): void {
    const { context: { router: { topology } }, positions, replicas } = this.#scope
    for (const shard of shards) {
      if (replicas.isInUse(topology.groupOf(shard), node)) positions.markDirty(shard)
    }
    if (!positions.isClean || this.#scope.isBeforeSplit) this.#onChange()
  }

  look (view: number): void {
    const { positions, replicas } = this.#scope
    const moves = positions.moves + replicas.moves
    if (view === this.#view && moves === this.#moves && this.#lostHints.isSettled) return
    this.#view = view
    this.#moves = moves
    void this.#check() // not awaited, so a silent replica delays no other checks
  }

  async #check (): Promise<void> {
    const { context: { router }, positions, unheld, report, ending } = this.#scope
    try {
      unheld.look()
      await this.#lostHints.look()
    } catch (error) {
      if (!ending.aborted) report.retrying(error, [])
    }
    if (!positions.isClean || router.newShape !== undefined || this.#scope.isBeforeSplit) {
      this.#onChange()
    }
  }
}
