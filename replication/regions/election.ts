/**
 * Which node speaks for a placement group to other regions, in both directions: its first owner
 * that is ready (SPEC R51). There is no vote and no lease. While views differ there may be two,
 * which costs bytes, or none, which costs time.
 */
import type { CacheContext } from '../contexts.js'
import { isFirstOwner, type FirstOwnerParts } from '../upkeep/first-owner.js'

export class Election {
  constructor (readonly context: CacheContext, readonly parts: FirstOwnerParts) {}

  forwards (group: number): boolean {
    return isFirstOwner(this.context, this.parts, group) && !this.parts.held.isParting(group)
  }

  get groups (): number[] {
    return this.parts.held.all.filter(group => this.forwards(group))
  }
}
