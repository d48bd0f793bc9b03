/**
 * Proves that the owners of a placement group have all of it that is here.
 *
 *   all that is here --do the owners have it?--> nothing more is taken or confirmed here
 *                    --do they have the rest?--> given up
 *
 * Under load something always changes. So the owners are asked for what was here at one moment, and
 * asked again until it has reached them. Whatever comes after the second moment is with its sender,
 * and this node vouched for none of it.
 */
import { pause } from '../../engine/base/pause.js'
import { flushedMs, intervals } from '../../engine/timing.js'
import type { CacheContext } from '../contexts.js'
import type { Member } from '../membership/heartbeat.js'
import type { Coverage, GroupContent } from '../peers/coverage.js'
import type { CachePeers } from '../groups/cache-peers.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { RosterWatch } from './roster-watch.js'

export interface HandOverParts {
  readonly held: HeldGroups
  readonly peers: CachePeers
  readonly coverage: Pick<Coverage, 'contentOf' | 'lacking'>
  readonly watch: Pick<RosterWatch, 'isSaved' | 'saves'>
  /** Logs and publishes what is buffered. */
  readonly flush: () => void
  /** As Scrub.keepsBack. */
  readonly keepsBack: (group: number) => boolean
}

export class HandOver {
  readonly #context: CacheContext
  readonly #parts: HandOverParts
  /** By group, its owners when they were found ready, and the saves of the roster until then. */
  readonly #seen = new Map<number, { readonly owners: string, readonly saves: number }>()

  constructor (context: CacheContext, parts: HandOverParts) {
    this.#context = context
    this.#parts = parts
  }

  /** The peers that placement groups are placed on: not those that leave. */
  takers (): Member[] {
    return this.#parts.peers.all().filter(({ weight }) => weight > 0)
  }

  /**
   * Gives the group up if as many owners as there should be hold it ready and cover all that is
   * here.
   * @throws UnavailableError when an owner has left; as PeerClient.ask does
   */
  async ifCovered (group: number, giveUp: () => void): Promise<void> {
    const { held, flush, keepsBack } = this.#parts
    if (keepsBack(group)) return
    const { ports: { timers }, timing } = this.#context
    const owners = this.#owners(group)?.join()
    if (!this.#isWrittenDown(group, owners) || !await this.#areGiven(group)) return
    held.part(group, true)
    try {
      flush() // before anything that follows is sent to the owners
      // Deletes that others have taken are on their way, and may end what was counted here.
      await pause(timers, flushedMs(timing))
      if (
        await this.#areGiven(group) && held.isGoing(group) && !keepsBack(group) &&
        this.#owners(group)?.join() === owners
      ) {
        this.#seen.delete(group)
        giveUp()
      }
    } finally {
      held.part(group, false)
    }
  }

  /**
   * Whether the next life of this node will know who has the group: the roster was written down
   * since these owners were found ready, or could not be. Else the next step looks again.
   */
  #isWrittenDown (group: number, owners: string | undefined): boolean {
    const { watch } = this.#parts
    if (owners === undefined || watch.isSaved) {
      this.#seen.delete(group)
      return true
    }
    const seen = this.#seen.get(group)
    if (seen?.owners === owners) return watch.saves > seen.saves
    this.#seen.set(group, { owners, saves: watch.saves })
    return false
  }

  /** Whether the owners have all that is here now, or get it in a moment. */
  async #areGiven (group: number): Promise<boolean> {
    const { coverage, flush } = this.#parts
    if (this.#owners(group) === undefined) return false
    const content = await coverage.contentOf(group)
    flush() // the owners get it, and are not asked in vain
    for (let tries = 1; this.#owners(group) !== undefined; tries++) {
      if (await this.hadAll(group, content)) return true
      if (tries === this.#context.limits.maxHandOverTries) break
      await pause(this.#context.ports.timers, intervals.drainLookMs)
    }
    return false
  }

  /**
   * Whether the owners hold the group ready, and each has this of it.
   * @param content default: all that is here now. Later writes may be missing there: a group may be
   *   given up on this answer only where writes are refused
   * @throws as ifCovered
   */
  async hadAll (
    group: number,
    content?: GroupContent
  ): Promise<boolean> {
    const { coverage } = this.#parts
    const owners = this.#owners(group)
    if (owners === undefined) return false
    const all = content ?? await coverage.contentOf(group)
    // At once: each answer waits for a commit of its store.
    const lacking = await Promise.all(owners.map(owner => coverage.lacking(owner, all)))
    return lacking.every(shards => shards.length === 0)
  }

  /** The owners, if they are as many as there should be and hold the group ready. */
  #owners (group: number): readonly string[] | undefined {
    const { held, peers } = this.#parts
    const takers = this.takers()
    const owners = held.owners(group)
    const enough = Math.min(this.#context.shape.replicas, takers.length)
    const areReady = owners.length >= enough && owners.length > 0 && owners.every(owner => {
      const peer = takers.find(({ id }) => id === owner)
      return peer !== undefined && peers.groupAt(peer, group)?.phase === 'ready'
    })
    return areReady ? owners : undefined
  }
}
