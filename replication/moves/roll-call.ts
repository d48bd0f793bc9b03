/**
 * Finds out whether every node that runs the cache is heard, for placement groups that no holder
 * has proven (SPEC R20). A process that is connected and does not answer may hold what nobody else
 * has, so it is waited for. A frozen machine may stay so, and there are two ways out (SPEC R22):
 *
 *   its store is lost, or a later life has it   overlooked. A machine that lost its power leaves
 *                                               such connections at its server, for minutes
 *   any other one                               an operator gives it up as `unknown`: a loss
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
import type { RosterWatch } from './roster-watch.js'

export interface RollCallParts {
  readonly held: Pick<HeldGroups, 'asked'>
  readonly peers: Pick<CachePeers, 'all'>
  readonly roster: Pick<Roster, 'isOwn' | 'endedLives'>
  readonly strangers: Pick<Strangers, 'find'>
  readonly watch: Pick<RosterWatch, 'learn'>
}

export class RollCall {
  readonly #context: CacheContext
  readonly #parts: RollCallParts
  /** Whether the last call found a process that does not answer. */
  #hasSilent = false
  /** Whether such processes are waited for no longer. */
  #isGivenUp = false
  /** The lives of the peers that have told which lives they know to have ended. */
  readonly #told = new Set<number>()
  #isCalling = false

  constructor (context: CacheContext, parts: RollCallParts) {
    this.#context = context
    this.#parts = parts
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
    const { timing, messenger } = this.#context
    if (this.#hasSilent) await this.#learnLives()
    const heard = peers.all().map(({ incarnation }) => incarnation)
    // Each life costs two dozen questions more, and as a rule none of them listens any more.
    const ended = this.#hasSilent ? roster.endedLives() : []
    const once = heard.length === 0 && groups.every(group => roster.isOwn(group))
    const pastSilent = this.#isGivenUp
    const found = await strangers.find([...heard, ...ended], { once, pastSilent })
    this.#hasSilent = found === 'silent'
    this.#isGivenUp &&= this.#hasSilent
    if (messenger.otherRelease(timing.failureTimeoutMs) !== undefined) {
      this.rest() // it is not silent, so it is not given up
      return false
    }
    return found === 'nobody' || (found === 'silent' && pastSilent)
  }

  /** A life that nobody heard is known to its own store alone. */
  async #learnLives (): Promise<void> {
    const { peers, watch } = this.#parts
    for (const { id, incarnation } of peers.all()) {
      if (this.#told.has(incarnation)) continue
      // One that does not answer is asked again with the next call.
      await watch.learn(id).then(() => this.#told.add(incarnation), () => {})
    }
  }

  /** No placement group waits any more: a process that is silent later may be another one. */
  rest (): void {
    this.#hasSilent = false
    this.#isGivenUp = false
    this.#told.clear()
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
    if (named === UNNAMED && this.#hasSilent) this.#isGivenUp = true
    return named === UNNAMED ? this.overlooked : []
  }
}
