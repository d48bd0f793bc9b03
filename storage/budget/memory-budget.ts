/**
 * The bytes that the caches of one node may keep in memory (SPEC S17).
 *
 *   | rows, tails, decoded records | the hot set ................... | guests | room to spill |
 *
 * A guest is a resident shard that is not hot: a scan, a fetch or upkeep has brought it. Guests
 * have all room that the hot set leaves, and only guests are spilled for room.
 */
import { HotSet } from './hot-set.js'
import { intervals } from '../../engine/timing.js'

/** Of the bytes that are left for shards. */
const HOT_SHARE = 0.8
const RESIDENT_SHARE = 0.9
/** Shards have so much of the budget, however many rows there are. */
const LEAST_SHARE = 0.25

/** A cache that has a part in the budget. */
export interface BudgetUser {
  readonly shards: number
  readonly residentBytes: () => number
  /** All else that it keeps in memory. */
  readonly otherBytes: () => number
  readonly onGuest: (shard: number) => void
  /** There are too many guests. */
  readonly onExcess: () => void
}

export class MemoryBudget {
  /** Its ids are the shards of all caches, behind each other. */
  readonly hot: HotSet
  readonly #users: Array<BudgetUser & { readonly firstId: number }> = []
  /** Behind the first shards of all caches: the ids of those that splits have made. */
  readonly #later: Array<Pick<BudgetUser, 'onGuest'> & { readonly firstId: number }> = []
  #agedMs: number | undefined

  /** @param shards of all caches */
  constructor (readonly bytes: number, shards: number) {
    this.hot = new HotSet(shards, id => {
      const user = [...this.#users, ...this.#later].findLast(({ firstId }) => firstId <= id)
      user?.onGuest(id - user.firstId)
    })
    this.hot.fit(bytes * HOT_SHARE)
  }

  /** @returns the id of its shard 0 in the hot set */
  join (user: BudgetUser): number {
    const firstId = this.#sum(({ shards }) => shards)
    this.#users.push({ ...user, firstId })
    return firstId
  }

  /** @returns the first of so many more ids, from which `onGuest` counts */
  extend (ids: number, onGuest: BudgetUser['onGuest']): number {
    const firstId = this.hot.extend(ids)
    this.#later.push({ firstId, onGuest })
    return firstId
  }

  get caches (): number {
    return this.#users.length
  }

  /** The bytes of guests that have to go; negative where there is room. */
  get excessBytes (): number {
    return this.#sum(user => user.residentBytes()) - this.#forShards * RESIDENT_SHARE
  }

  /** Call it when sizes have changed, and at intervals. */
  balance (nowMs: number): void {
    if (nowMs - (this.#agedMs ??= nowMs) >= intervals.heatHalfLifeMs) {
      this.#agedMs = nowMs
      this.hot.age()
    }
    this.hot.fit(this.#forShards * HOT_SHARE)
    if (this.excessBytes > 0) { for (const user of this.#users) user.onExcess() }
  }

  get #forShards (): number {
    return Math.max(this.bytes * LEAST_SHARE, this.bytes - this.#sum(user => user.otherBytes()))
  }

  #sum (of: (user: BudgetUser) => number): number {
    return this.#users.reduce((sum, user) => sum + of(user), 0)
  }
}
