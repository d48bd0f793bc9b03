/**
 * Merge consent keeps a split from racing with a merge (SPEC R65). Two concurrent splits are the
 * same change, but a split and a merge would divide the cluster for good. So a merge waits until
 * every store has consented, and a store that has consented starts no split of these shards.
 *
 *   free --merge requested here, or a peer has consented--> consented --history changes--> free
 *
 * Invariants:
 * - A consent is stored before it is announced, and is never withdrawn.
 * - A node that has split has a different history, so it never consents, and the split wins.
 */
import type { StoredSetting } from '../../storage/store.js'
import type { CacheContext } from '../contexts.js'

/** Appended to the stored history to record a consent. */
const MARK = '?'

export class MergeConsent {
  /** The history after which this store begins no split. */
  #after: string | undefined

  constructor (private readonly context: CacheContext, private readonly kept: () => StoredSetting) {}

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
    membership.heartbeatNow()
  }
}
