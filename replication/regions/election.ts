/**
 * Which node speaks for a placement group to other regions, in both directions: its first owner
 * that is ready (SPEC R51). There is no vote and no lease. While views differ there may be two,
 * which costs bytes, or none, which costs time.
 *
 * An owner whose store fails or hangs comes last. Once its memory is used up it takes no entry, so
 * it would keep the healthy replicas from the other regions.
 *
 * All owners may be new, as after a drain or where a cluster grows, and may fetch for hours. A
 * holder that is leaving stands in until one of them is ready.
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
    const isChosen = isFirstOwner(this.context, this.parts, group, this.#canStore) ||
      this.#standsIn(group)
    return isChosen && !this.parts.held.isParting(group)
  }

  /** Of several the first by name does, among those that can store. One that closes does not. */
  #standsIn (group: number): boolean {
    const [{ self }, { held, peers }] = [this.context, this.parts]
    if (held.phase(group) !== 'leaving' || self.weight === 0) return false
    const proven = peers.provenAt(group)
    if (proven.some(peer => peers.groupAt(peer, group)?.phase === 'ready')) return false
    const leaving = [self, ...proven].filter(it => it.weight !== 0).map(({ id }) => id).sort()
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
