/**
 * Which node speaks for a placement group to other regions, in both directions: its first owner
 * that is ready (SPEC R51). There is no vote and no lease. While views differ there may be two,
 * which costs bytes, or none, which costs time.
 *
 * An owner whose store fails or hangs comes last. Once its memory is used up it takes no entry, so
 * it would keep the healthy replicas from the other regions.
 */
import { intervals } from '../../engine/timing.js'
import type { Persister } from '../../storage/write-behind/persister.js'
import type { CacheContext } from '../contexts.js'
import { isFirstOwner, type FirstOwnerParts } from '../upkeep/first-owner.js'

export interface ElectionParts extends FirstOwnerParts {
  readonly persister: Pick<Persister, 'isFailing' | 'lastCommit' | 'isDurable'>
}

export class Election {
  /** The commit that was the last at an earlier beat, and when it is overdue. */
  #awaited = { commit: 0, dueMs: 0 }
  #isOverdue = false

  constructor (readonly context: CacheContext, readonly parts: ElectionParts) {}

  /** At each beat. SQLite stops its node when it hangs (SPEC S8), but another store may not. */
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
    return isFirstOwner(this.context, this.parts, group, this.#canStore) &&
      !this.parts.held.isParting(group)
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
