/**
 * Notices that shards changed, for one consumer, and marks them dirty. Hints tell of most changes
 * at once. Changes whose hint was lost are found by a regular look at the digests in heartbeats.
 */
import type { ConsumerScope } from '../consumer-state/scope.js'
import { LostHints } from './lost-hints.js'
import type { Watcher } from './cache-watch.js'

export class ChangeWatch implements Watcher {
  readonly #scope: ConsumerScope
  readonly #onNews: () => void
  readonly #lostHints: LostHints
  /** At the last look. Another one finds nothing while both stay, unless that had a suspicion. */
  #view = -1
  #moves = -1

  /** @param onNews is called when shards are dirty, or the cache has begun anew */
  constructor (scope: ConsumerScope, onNews: () => void) {
    this.#scope = scope
    this.#onNews = onNews
    this.#lostHints = new LostHints(scope)
  }

  /** Whether it suspects a change, and may have to wait for other consumers to find out. */
  get isHeldUp (): boolean {
    return this.#lostHints.isAsking && this.#scope.context.slots.areMany
  }

  /** Other nodes than the one in use do not count. */
  hinted (node: string, shards: Iterable<number>): void {
    const { context: { router: { topology } }, positions, holders } = this.#scope
    for (const shard of shards) {
      if (holders.isInUse(topology.groupOf(shard), node)) positions.markDirty(shard)
    }
    if (!positions.isClean || this.#scope.isBeforeSplit) this.#onNews()
  }

  look (view: number): void {
    const { positions, holders } = this.#scope
    const moves = positions.moves + holders.moves
    if (view === this.#view && moves === this.#moves && this.#lostHints.isSettled) return
    this.#view = view
    this.#moves = moves
    void this.#look() // a holder that is silent holds up no look at the others
  }

  async #look (): Promise<void> {
    const { context: { router }, positions, unheld, report, ending } = this.#scope
    try {
      unheld.look()
      await this.#lostHints.look()
    } catch (error) {
      if (!ending.aborted) report.goesOnAfter(error, [])
    }
    if (!positions.isClean || router.newShape !== undefined || this.#scope.isBeforeSplit) {
      this.#onNews()
    }
  }
}
