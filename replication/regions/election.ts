/**
 * Chooses the node that represents a placement group to other regions, in both directions: its
 * first ready owner (SPEC R51). There is no vote and no lease. While views differ there may be two,
 * which costs bytes, or none, which costs time.
 *
 * An owner whose store fails or hangs comes last. It accepts no entries once its memory is full, so
 * it would cut the healthy replicas off from the other regions.
 *
 * All owners may be new, as after a drain or when a cluster grows, and may fetch for hours. A
 * leaving replica stands in until one of them is ready.
 */
import { intervals } from '../../engine/timing.js'
import type { Persister } from '../../storage/write-behind/persister.js'
import type { CacheContext } from '../contexts.js'
import { isFirstOwner, type FirstOwnerParts } from '../upkeep/first-owner.js'

export interface ElectionParts extends FirstOwnerParts {
  readonly persister: Pick<Persister, 'isFailing' | 'lastCommit' | 'isDurable'>
}

export class ForwarderElection {
  /** The commit that was the latest at an earlier heartbeat, and when it becomes overdue. */
  #awaited = { commit: 0, dueMs: 0 }
  #isOverdue = false

  constructor (readonly context: CacheContext, readonly parts: ElectionParts) {}

  /**
   * Call it at each region heartbeat, to detect a hanging store. SQLite stops its node if it hangs
   * (SPEC S8), but another store may not.
   */
  look (): void {
    const [{ ports, timing }, { persister }] = [this.context, this.parts]
    const nowMs = ports.clock.monotonicMs()
    if (persister.isDurable(this.#awaited.commit)) {
      const dueMs = nowMs + timing.storeIntervalMs + intervals.storeStallMs
      this.#awaited = { commit: persister.lastCommit, dueMs }
    }
    this.#isOverdue = nowMs > this.#awaited.dueMs
  }

  get isStoreFailing (): boolean {
    return this.parts.persister.isFailing || this.#isOverdue
  }

  forwards (group: number): boolean {
    const isChosen = isFirstOwner(this.context, this.parts, group, this.#canStore) ||
      this.#standsIn(group)
    return isChosen && !this.parts.held.isParting(group)
  }

  /**
   * The first leaving replica by name stands in, preferring healthy stores. A draining node does
   * not.
   */
  #standsIn (group: number): boolean {
    const [{ self }, { held, peers }] = [this.context, this.parts]
    if (held.phase(group) !== 'leaving' || self.weight === 0) return false
    const inSync = peers.inSyncAt(group)
    if (inSync.some(peer => peers.groupAt(peer, group)?.phase === 'ready')) return false
    const leaving = [self, ...inSync].filter(it => it.weight !== 0).map(({ id }) => id).sort()
    return (leaving.find(this.#canStore) ?? leaving[0]) === self.id
  }

  readonly #canStore = (owner: string): boolean => {
    const { self, membership: { members } } = this.context
    return owner === self.id
      ? !this.isStoreFailing
      : this.parts.peers.cacheOf(members.get(owner))?.isStoreFailing !== true
  }

  get groups (): number[] {
    return this.parts.held.all.filter(group => this.forwards(group))
  }
}
