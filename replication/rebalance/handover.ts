/**
 * Hands placement groups over. A group is dropped once its owners are known to have all of its
 * local data.
 *
 *   local data --do the owners have it?--> stop taking and confirming writes
 *              --do they have the rest?--> drop the group
 *
 * Under load the data always changes. So the owners are asked about the data as of one moment, and
 * asked again until it has reached them. Anything that arrives after the second moment is still on
 * its sender, and this node has confirmed none of it.
 */
import { pause } from '../../engine/async/timers.js'
import type { Limits } from '../../engine/limits.js'
import { flushedMs, intervals } from '../../engine/timing.js'
import type { CacheContext } from '../contexts.js'
import type { CachePeers } from '../groups/cache-peers.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { Member } from '../membership/heartbeat.js'
import type { Coverage, GroupContent } from '../peers/peer-client.js'
import type { RosterWatch } from './roster-watch.js'

export interface HandOverParts {
  readonly held: HeldGroups
  readonly peers: CachePeers
  readonly coverage: Pick<Coverage, 'contentOf' | 'lacking'>
  readonly watch: Pick<RosterWatch, 'isSaved' | 'saves'>
  /** Logs and publishes what is buffered. */
  readonly flush: () => void
  /** See Scrub.blocksHandOver. */
  readonly blocksHandOver: (group: number) => boolean
}

/**
 * How often one handover step asks the new replicas whether they have the data, which may still
 * be in flight. The next step asks again.
 */
const MAX_HAND_OVER_TRIES = 4

export class HandOver {
  readonly #context: CacheContext
  readonly #parts: HandOverParts
  /** By group, its owners when they were found ready, and the number of roster saves until then. */
  readonly #seen = new Map<number, { readonly owners: string, readonly saves: number }>()

  constructor (context: CacheContext, parts: HandOverParts) {
    this.#context = context
    this.#parts = parts
  }

  /** The peers that can own placement groups, which excludes draining ones. */
  successors (): Member[] {
    return this.#parts.peers.all().filter(({ weight }) => weight > 0)
  }

  /**
   * Calls `giveUp` if the group has enough ready owners, and they have all of the local data.
   * @throws UnavailableError if an owner has left; whatever PeerClient.ask throws
   */
  async ifCovered (group: number, giveUp: () => void): Promise<void> {
    const { held, flush, blocksHandOver } = this.#parts
    if (blocksHandOver(group)) return
    const { ports: { timers }, timing } = this.#context
    const owners = this.#owners(group)?.join()
    if (!this.#isRosterSaved(group, owners) || !await this.#ownersHaveAll(group)) return
    held.setAboutToDrop(group, true)
    try {
      flush() // before anything that follows is sent to the owners
      // Deletes that other replicas have taken are in flight, and may remove what was counted here.
      await pause(timers, flushedMs(timing))
      if (
        await this.#ownersHaveAll(group) && held.isHandingOver(group) && !blocksHandOver(group) &&
        this.#owners(group)?.join() === owners
      ) {
        this.#seen.delete(group)
        giveUp()
      }
    } finally {
      held.setAboutToDrop(group, false)
    }
  }

  /**
   * Whether the next incarnation of this node will know who has the group: the roster was saved, or
   * failed to save, since these owners were found ready. If not, the next step checks again.
   */
  #isRosterSaved (group: number, owners: string | undefined): boolean {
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

  /** Whether the owners have all the current local data, or receive it within a few retries. */
  async #ownersHaveAll (group: number): Promise<boolean> {
    const { coverage, flush } = this.#parts
    if (this.#owners(group) === undefined) return false
    const content = await coverage.contentOf(group)
    flush() // send it to the owners before asking whether they have it
    for (let tries = 1; this.#owners(group) !== undefined; tries++) {
      if (await this.hadAll(group, content)) return true
      if (tries === MAX_HAND_OVER_TRIES) break
      await pause(this.#context.ports.timers, intervals.drainCheckMs)
    }
    return false
  }

  /**
   * Whether all owners are ready and have `content`.
   * @param content default: the current local data. The owners may lack later writes, so a group
   *   may be dropped on this result only while writes are rejected
   * @throws whatever ifCovered throws
   */
  async hadAll (
    group: number,
    content?: GroupContent
  ): Promise<boolean> {
    const { coverage } = this.#parts
    const owners = this.#owners(group)
    if (owners === undefined) return false
    const all = content ?? await coverage.contentOf(group)
    // Ask concurrently, because each reply waits for a commit of the owner's store.
    const lacking = await Promise.all(owners.map(owner => coverage.lacking(owner, all)))
    return lacking.every(shards => shards.length === 0)
  }

  /** The owners, if there are enough of them and all are ready. */
  #owners (group: number): readonly string[] | undefined {
    const { held, peers } = this.#parts
    const successors = this.successors()
    const owners = held.owners(group)
    const enough = Math.min(this.#context.shape.replicas, successors.length)
    const areReady = owners.length >= enough && owners.length > 0 && owners.every(owner => {
      const peer = successors.find(({ id }) => id === owner)
      return peer !== undefined && peers.groupAt(peer, group)?.phase === 'ready'
    })
    return areReady ? owners : undefined
  }
}

/*
 * The placement groups that are leaving this node. Each step checks a few of them, round-robin, and
 * drops those whose owners have all their data.
 */

export interface LeavingGroupsParts {
  readonly held: HeldGroups
  readonly handOver: HandOver
  readonly onFailed: (error: unknown) => void
}

export class LeavingGroups {
  readonly #parts: LeavingGroupsParts
  readonly #limits: Limits
  /** The group that was checked last. The next step continues after it, so that none starves. */
  #lastChecked = -1
  #keepsAll = false

  constructor (parts: LeavingGroupsParts, limits: Limits) {
    this.#parts = parts
    this.#limits = limits
  }

  /**
   * A failed handover does not delay the others, and is retried in the next step.
   * @param fetched groups that are being fetched, and must stay for now. If one were dropped and
   *   came back empty, it would look fetched
   */
  async step (fetched: ReadonlySet<number> = new Set()): Promise<void> {
    await Promise.all(this.#nextGroups(fetched).map(group => this.#handOver(group)))
  }

  /** Stops dropping groups. */
  keepAll (): void {
    this.#keepsAll = true
  }

  async #handOver (group: number): Promise<void> {
    const { held, handOver, onFailed } = this.#parts
    this.#lastChecked = group
    await handOver.ifCovered(group, () => {
      if (!this.#keepsAll) held.apply(group, 'handed-over')
    }).catch(onFailed)
  }

  #nextGroups (fetched: ReadonlySet<number>): number[] {
    const { held } = this.#parts
    if (this.#keepsAll) return []
    const handingOver = held.all.filter(group => held.isHandingOver(group) && !fetched.has(group))
    const nextGroups = [...handingOver.filter(group => group > this.#lastChecked),
      ...handingOver.filter(group => group <= this.#lastChecked)]
    return nextGroups.slice(0, this.#limits.maxHandOversPerStep)
  }
}
