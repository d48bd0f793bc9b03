/**
 * Which node speaks for a placement group to other regions, in both directions: its first owner
 * that is ready (SPEC R51). There is no vote and no lease. While views differ there may be two,
 * which costs bytes, or none, which costs time.
 *
 * An owner whose store fails comes last. Once its memory is used up it takes no entry, so it would
 * keep the healthy replicas from the other regions.
 */
import type { Persister } from '../../storage/write-behind/persister.js'
import type { CacheContext } from '../contexts.js'
import { isFirstOwner, type FirstOwnerParts } from '../upkeep/first-owner.js'

export interface ElectionParts extends FirstOwnerParts {
  readonly persister: Pick<Persister, 'isFailing'>
}

export class Election {
  constructor (readonly context: CacheContext, readonly parts: ElectionParts) {}

  forwards (group: number): boolean {
    return isFirstOwner(this.context, this.parts, group, this.#canStore) &&
      !this.parts.held.isParting(group)
  }

  readonly #canStore = (owner: string): boolean => {
    const { self, membership: { members } } = this.context
    const { peers, persister } = this.parts
    return owner === self.id
      ? !persister.isFailing
      : peers.cacheOf(members.get(owner))?.isStoreFailing !== true
  }

  get groups (): number[] {
    return this.parts.held.all.filter(group => this.forwards(group))
  }
}
