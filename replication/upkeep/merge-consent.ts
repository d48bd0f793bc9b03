/**
 * No node splits in the place of a merge (SPEC R65). Two splits at once are one change, but a split
 * and a merge would part the cluster for good. So a merge waits until every store has consented,
 * and a store that has consented begins no split of these shards.
 *
 *   free --a merge is asked for here, or a consent is heard--> consented --another history--> free
 *
 *   invariants   a consent is stored before it is told, and is never taken back
 *                a node that has split has another history, so its consent never comes: it wins
 */
import type { KeptText } from '../../storage/store.js'
import type { CacheContext } from '../contexts.js'

/** Follows the history in the store. */
const MARK = '?'

export class MergeConsent {
  /** The history after which this store begins no split. */
  #after: string | undefined

  constructor (private readonly context: CacheContext, private readonly kept: () => KeptText) {}

  /** @returns the history in the store */
  load (): string {
    const stored = this.kept().read() ?? ''
    return stored.endsWith(MARK) ? this.#after = stored.slice(0, -MARK.length) : stored
  }

  get isGiven (): boolean {
    return this.#after === this.context.topology.history
  }

  /** Whether this node or one in view has consented. */
  get isBegun (): boolean {
    return this.isGiven || this.#others().some(([, hasConsented]) => hasConsented)
  }

  /** The nodes in view that run the cache, and have not consented. */
  get lacking (): string[] {
    return this.#others().filter(([, hasConsented]) => !hasConsented).map(([id]) => id)
  }

  #others (): Array<[id: string, hasConsented: boolean]> {
    const { cache, topology: { history }, membership: { members } } = this.context
    return [...members.values()].flatMap(({ id, caches: { [cache]: it } }) =>
      it === undefined ? [] : [[id, it.mayMerge === true && it.history === history]]
    )
  }

  /** @throws StoreError */
  give (): void {
    const { topology: { history }, membership } = this.context
    if (this.isGiven) return
    this.kept().write(history + MARK)
    this.#after = history
    membership.beatNow()
  }
}
