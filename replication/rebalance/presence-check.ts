/**
 * The presence probe finds out whether every node that runs the cache has been discovered. It is
 * used for placement groups without an in-sync replica (SPEC R20).
 *
 * A process that is connected but silent may hold data that no other has, so it is waited for. A
 * frozen machine may stay that way, and there are two ways out (SPEC R22):
 * - If its store is lost, or a later incarnation has the store, the process is ignored. A machine
 *   that loses power leaves such connections at its NATS server for minutes.
 * - Otherwise an operator gives it up as `unknown`, which counts as data loss.
 *
 * A process that replies is always waited for: it is loading, and will send heartbeats.
 */
import type { CacheContext } from '../contexts.js'
import type { CachePeers } from '../groups/cache-peers.js'
import type { HeldGroups } from '../groups/held-groups.js'
import { UNNAMED, UNNAMED_STORES, type NodeStore } from '../groups/roster-state.js'
import type { Roster } from '../groups/roster.js'
import type { UndiscoveredPeers } from '../membership/presence-probe.js'
import type { RosterWatch } from './roster-watch.js'

interface PresenceCheckParts {
  readonly held: Pick<HeldGroups, 'probed'>
  readonly peers: Pick<CachePeers, 'all'>
  readonly roster: Pick<Roster, 'isOwn' | 'endedIncarnations'>
  readonly undiscovered: Pick<UndiscoveredPeers, 'find'>
  readonly watch: Pick<RosterWatch, 'learn'>
}

export class PresenceCheck {
  readonly #context: CacheContext
  readonly #parts: PresenceCheckParts
  /** Whether the last probe found a process that does not reply. */
  #hasSilent = false
  /** Whether an operator has given up such processes. */
  #isGivenUp = false
  /**
   * The peers, by incarnation, whose rosters have been merged. A roster lists ended incarnations.
   */
  readonly #sentRoster = new Set<number>()
  #isProbing = false

  constructor (context: CacheContext, parts: PresenceCheckParts) {
    this.#context = context
    this.#parts = parts
  }

  /**
   * Probes, and records the result for these groups. Does nothing while a probe is running.
   * @returns whether every node has been discovered
   * @throws whatever the probe's `find` throws
   */
  async run (groups: readonly number[]): Promise<boolean> {
    if (this.#isProbing || groups.length === 0) return false
    this.#isProbing = true
    let allDiscovered = false
    try {
      return allDiscovered = await this.#areAllDiscovered(groups)
    } finally {
      this.#isProbing = false
      this.#parts.held.probed(groups, allDiscovered)
    }
  }

  async #areAllDiscovered (groups: readonly number[]): Promise<boolean> {
    const { peers, roster, undiscovered } = this.#parts
    const { timing, messenger } = this.#context
    if (this.#hasSilent) await this.#learnIncarnations()
    const inView = peers.all().map(({ incarnation }) => incarnation)
    // Each incarnation costs two dozen more requests, and usually none of them still listens.
    const ended = this.#hasSilent ? roster.endedIncarnations() : []
    const once = inView.length === 0 && groups.every(group => roster.isOwn(group))
    const pastSilent = this.#isGivenUp
    const found = await undiscovered.find([...inView, ...ended], { once, pastSilent })
    this.#hasSilent = found === 'silent'
    this.#isGivenUp &&= this.#hasSilent
    if (messenger.otherRelease(timing.failureTimeoutMs) !== undefined) {
      this.reset() // a node of another release is not silent, so it is not given up
      return false
    }
    return found === 'nobody' || (found === 'silent' && pastSilent)
  }

  /**
   * A process that died before any peer saw it is recorded only in its own store, so ask each peer.
   */
  async #learnIncarnations (): Promise<void> {
    const { peers, watch } = this.#parts
    for (const { id, incarnation } of peers.all()) {
      if (this.#sentRoster.has(incarnation)) continue
      // A peer that does not reply is asked again at the next probe.
      await watch.learn(id).then(() => this.#sentRoster.add(incarnation), () => {})
    }
  }

  /**
   * Call it when no placement group waits any more. A later silent process may be a different one.
   */
  reset (): void {
    this.#hasSilent = false
    this.#isGivenUp = false
    this.#sentRoster.clear()
  }

  /** The stores that a group loses if it goes on after the last probe. */
  get overlooked (): NodeStore[] {
    return this.#isGivenUp ? [UNNAMED_STORES] : []
  }

  /**
   * Handles an operator's statement that a store will not come back.
   * @param named the id of the store, or the name of its node
   * @returns the stores that the probe was waiting for
   */
  giveUp (named: string): NodeStore[] {
    if (named === UNNAMED && this.#hasSilent) this.#isGivenUp = true
    return named === UNNAMED ? this.overlooked : []
  }
}
