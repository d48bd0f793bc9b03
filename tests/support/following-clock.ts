import { HybridClock } from '../../engine/base/hlc.js'

/**
 * A clock whose versions exceed all that it observed. Tests that write straight into a shard need
 * it: they bypass the dispatcher, which dates a write above what its record holds.
 */
export class FollowingClock extends HybridClock {
  #newest = 0

  override observe (version: number): boolean {
    const isAccepted = super.observe(version)
    if (isAccepted) this.#newest = Math.max(this.#newest, version)
    return isAccepted
  }

  override next (): number {
    return this.#newest = Math.max(super.next(), this.#newest + 1)
  }
}
