/**
 * The bytes that the caches of one node may keep in memory (SPEC S17).
 *
 *   | rows, tails, decoded records | the hot set ................... | guests | room to spill |
 *
 * A guest is a resident shard that is not hot: a scan, a fetch or maintenance has brought it.
 * Guests have all room that the hot set leaves, and only guests are spilled for room.
 */
import { HotSet } from './hot-set.js'
import { intervals } from '../../engine/timing.js'

/** Shares of the bytes that are left for shards. */
const HOT_SHARE = 0.8
const RESIDENT_SHARE = 0.9
/** Shards get at least this share of the budget, however much metadata there is. */
const MIN_SHARD_SHARE = 0.25

/** A cache that shares the budget. */
export interface BudgetUser {
  readonly shards: number
  readonly residentBytes: () => number
  /** The memory that the cache uses apart from its resident shards. */
  readonly otherBytes: () => number
  readonly onTemporaryShard: (shard: number) => void
  /** Called when temporary shards exceed the budget. */
  readonly onExcess: () => void
}

export class MemoryBudget {
  /** Its ids number the shards of all caches consecutively. */
  readonly hot: HotSet
  readonly #users: Array<BudgetUser & { readonly firstId: number }> = []
  /** The id ranges of shards created by splits. They follow the initial shards of all caches. */
  readonly #splitRanges: Array<Pick<BudgetUser, 'onTemporaryShard'> & { readonly firstId: number }> = []
  #agedMs: number | undefined

  /** @param shards the number of shards of all caches together */
  constructor (readonly bytes: number, shards: number) {
    this.hot = new HotSet(shards, id => {
      const user = [...this.#users, ...this.#splitRanges].findLast(({ firstId }) => firstId <= id)
      user?.onTemporaryShard(id - user.firstId)
    })
    this.hot.fit(bytes * HOT_SHARE)
  }

  /** @returns the id of its shard 0 in the hot set */
  join (user: BudgetUser): number {
    const firstId = this.#sum(({ shards }) => shards)
    this.#users.push({ ...user, firstId })
    return firstId
  }

  /** Adds `ids` more ids. @returns the first of them, from which `onTemporaryShard` counts */
  extend (ids: number, onTemporaryShard: BudgetUser['onTemporaryShard']): number {
    const firstId = this.hot.extend(ids)
    this.#splitRanges.push({ firstId, onTemporaryShard })
    return firstId
  }

  get caches (): number {
    return this.#users.length
  }

  /** How many bytes of temporary shards have to be spilled. Negative if there is free capacity. */
  get excessBytes (): number {
    return this.#sum(user => user.residentBytes()) - this.#forShards * RESIDENT_SHARE
  }

  /** Call this when sizes have changed, and periodically. */
  balance (nowMs: number): void {
    if (nowMs - (this.#agedMs ??= nowMs) >= intervals.heatHalfLifeMs) {
      this.#agedMs = nowMs
      this.hot.age()
    }
    this.hot.fit(this.#forShards * HOT_SHARE)
    if (this.excessBytes > 0) { for (const user of this.#users) user.onExcess() }
  }

  get #forShards (): number {
    return Math.max(this.bytes * MIN_SHARD_SHARE, this.bytes - this.#sum(user => user.otherBytes()))
  }

  #sum (of: (user: BudgetUser) => number): number {
    return this.#users.reduce((sum, user) => sum + of(user), 0)
  }
}
