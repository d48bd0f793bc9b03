/**
 * Finds out whether every node that runs the cache is heard, for placement groups that no holder
 * has proven (SPEC R20). A process that is connected and does not answer may hold what nobody else
 * has, so it is waited for; but not for ever, for a frozen machine may stay so (SPEC R22):
 *
 *   it was heard before, and its store is lost   it is overlooked at once
 *   any other one                                after diskLostAfterMs without an answer, or when
 *                                                an operator gives `unknown` up. That is a loss
 *
 * A process that answers is always waited for: it is loading, and will be heard.
 */
import type { CacheContext } from '../contexts.js'
import type { CachePeers } from '../groups/cache-peers.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { Strangers } from '../membership/strangers.js'
import { UNNAMED, UNNAMED_STORES } from '../roster/known-store.js'
import type { NodeStore } from '../roster/node-stores.js'
import type { Roster } from '../roster/roster.js'

export interface RollCallParts {
  readonly held: Pick<HeldGroups, 'asked'>
  readonly peers: Pick<CachePeers, 'all' | 'cacheOf'>
  readonly roster: Pick<Roster, 'isOwn' | 'isLost'>
  readonly strangers: Pick<Strangers, 'find'>
}

export class RollCall {
  readonly #context: CacheContext
  readonly #parts: RollCallParts
  /** By the id of its store, the process life of each node that fell silent; the oldest first. */
  readonly #fellSilent = new Map<string, number>()
  /** Since when each call has found a process that does not answer, on the monotonic clock. */
  #silentSinceMs: number | undefined
  /** Whether such processes are waited for no longer. */
  #isGivenUp = false
  #isCalling = false

  constructor (context: CacheContext, parts: RollCallParts) {
    this.#context = context
    this.#parts = parts
    context.membership.onLeft((member, why) => {
      const store = parts.peers.cacheOf(member)?.store?.id
      if (store === undefined) return
      this.#fellSilent.delete(store)
      if (why === 'silent') this.#fellSilent.set(store, member.incarnation)
      const [oldest = ''] = this.#fellSilent.keys()
      if (this.#fellSilent.size > context.limits.maxRosterStores) this.#fellSilent.delete(oldest)
    })
  }

  /**
   * Notes for these groups whether every node is heard. Does nothing while a call is under way.
   * @returns whether every node is heard
   * @throws as Strangers.find does
   */
  async call (groups: readonly number[]): Promise<boolean> {
    if (this.#isCalling || groups.length === 0) return false
    this.#isCalling = true
    let allHeard = false
    try {
      return allHeard = await this.#areAllHeard(groups)
    } finally {
      this.#isCalling = false
      this.#parts.held.asked(groups, allHeard)
    }
  }

  async #areAllHeard (groups: readonly number[]): Promise<boolean> {
    const { peers, roster, strangers } = this.#parts
    const { ports: { clock }, timing } = this.#context
    const heard = peers.all().map(({ incarnation }) => incarnation)
    const lost = [...this.#fellSilent].filter(([id]) => roster.isLost(id)).map(([, life]) => life)
    const once = heard.length === 0 && groups.every(group => roster.isOwn(group))
    const sinceMs = this.#silentSinceMs ?? clock.monotonicMs()
    const pastSilent = this.#isGivenUp
    const found = await strangers.find([...heard, ...lost], { once, pastSilent })
    this.#silentSinceMs = found === 'silent' ? sinceMs : undefined
    this.#isGivenUp = found === 'silent' &&
      (this.#isGivenUp || clock.monotonicMs() - sinceMs >= timing.diskLostAfterMs)
    return found === 'nobody' || (found === 'silent' && pastSilent)
  }

  /** The stores without which a group begins, if it begins by the last call. */
  get overlooked (): NodeStore[] {
    return this.#isGivenUp ? [UNNAMED_STORES] : []
  }

  /**
   * An operator says that a store will not come back, by its id or the name of its node.
   * @returns the stores that were waited for here
   */
  giveUp (named: string): NodeStore[] {
    if (named === UNNAMED && this.#silentSinceMs !== undefined) this.#isGivenUp = true
    return named === UNNAMED ? this.overlooked : []
  }
}
