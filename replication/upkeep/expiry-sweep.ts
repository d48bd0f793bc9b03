/**
 * Tells consumers of fields that have expired. Expired fields read as absent by themselves,
 * everywhere and on time; but nothing in the log changes by time alone, so a consumer that waits
 * for changes would not hear of it. In each placement group, the first owner that is ready writes
 * down that they have expired. Any other node may do the same at the same time, as the view
 * of who is first changes: it is the same write wherever it is made.
 *
 * That write is for good. So a node that has only its own clock waits for the nodes that it knew,
 * until one is back or their stores are lost (SPEC T3).
 *
 * A shard that cannot be read back for it is reported and
 * passed over; the next sweep tries it again.
 */
import type { Timer } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import { turnsOf } from '../../engine/turns.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import { hasOwnTimeOnly, isFirstOwner, type FirstOwnerParts } from './first-owner.js'

export interface ExpirySweepParts extends FirstOwnerParts {
  readonly shards: ShardSet
}

export class ExpirySweep {
  readonly #context: CacheContext
  readonly #parts: ExpirySweepParts
  #timer: Timer | undefined
  /** The place of the placement group to look at next. */
  #next = 0
  /** How many it has yet to look at in this round, which may take many turns. */
  #left = 0
  /** The place of the next shard in that group: in a busy one, something is due at each look. */
  #place = 0

  constructor (context: CacheContext, parts: ExpirySweepParts) {
    this.#context = context
    this.#parts = parts
    this.#plan(intervals.expirySweepMs)
  }

  #plan (delayMs: number): void {
    this.#timer = this.#context.ports.timers.after(delayMs, () => {
      this.#plan(this.sweep() ? intervals.expirySweepMs : intervals.expiryRestMs)
    })
  }

  /**
   * @returns whether it looked at every shard; otherwise enough has expired for now, or the turn is
   *   over, and the next sweep goes on there
   */
  sweep (): boolean {
    const { topology, limits, ports } = this.#context
    const { held } = this.#parts
    if (hasOwnTimeOnly(this.#context, this.#parts)) return true
    turnsOf(ports).isOver() // what follows in this turn has the rest of it
    // Readers that use their turns up would leave it no time.
    const endMs = ports.clock.monotonicMs() + intervals.turnBudgetMs
    const isOver = (): boolean => ports.clock.monotonicMs() >= endMs
    const groups = [...held.all]
    let expired = 0
    this.#left ||= groups.length
    while (this.#left > 0 && groups.length > 0) {
      const group = groups[this.#next % groups.length] as number
      const shards = isFirstOwner(this.#context, this.#parts, group) ? topology.shardsOf(group) : []
      while (this.#place < shards.length) {
        expired += this.#expire(shards[this.#place++] as number)
        const hasMore = expired >= limits.maxExpiredPerSweep
        if (hasMore) this.#left = groups.length + 1 // until it is back at this shard
        if (hasMore || (expired > 0 && isOver())) return false
      }
      this.#next++
      this.#place = 0
      if (--this.#left > 0 && isOver()) return false
    }
    return true
  }

  readonly #isInCharge = (shard: number): boolean =>
    !hasOwnTimeOnly(this.#context, this.#parts) &&
    isFirstOwner(this.#context, this.#parts, this.#context.topology.groupOf(shard))

  #expire (shard: number): number {
    try {
      return this.#parts.shards.expire(shard, this.#isInCharge)
    } catch (error) {
      const { cache, onEvent } = this.#context
      onEvent({ type: 'upkeep-failed', cache, work: 'expiry', error })
      return 0
    }
  }

  close (): void {
    this.#timer?.cancel()
  }
}
