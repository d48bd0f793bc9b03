/**
 * Which peer a repair of a placement group asks now, and which ones wait (SPEC R41). Peers that are
 * asked at once would each send all that is lacking. A peer that is asked later sends the rest.
 *
 *   found to differ --a nearer holder is to be asked, or another peer is being asked--> waits
 *         |                                                                               |
 *         +--> is asked <--- with a later heartbeat of the peer, when that is over -------+
 *
 *   invariants   no group waits for which a writer or the peer waits
 *                no group waits for a peer whose heartbeat is late
 *                a group waits for intervals.turnBeats heartbeats of its peer at most
 */
import { intervals } from '../../engine/timing.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { NearHolders } from '../groups/near-holders.js'
import { isProven } from '../membership/phase-names.js'

/** The groups that are to be exchanged with one peer. */
export interface PeerWork {
  /** Those for the next exchange ... */
  readonly differing: Set<number>
  /** ... and of the one under way. */
  readonly asked: Set<number>
  /** Those with a large diff, which are fetched beside the others, the first one now. */
  readonly large: Set<number>
  /** Those for which a writer or the peer waits. */
  readonly urgent: Set<number>
  /** Those that wait for other peers, each with the heartbeats of this peer since it began to. */
  readonly waiting: Map<number, number>
}

export class RepairTurns {
  readonly #near: Pick<NearHolders, 'nearerThan' | 'isOnTime' | 'distanceTo'>
  readonly #held: Pick<HeldGroups, 'phase'>

  constructor (
    near: Pick<NearHolders, 'nearerThan' | 'isOnTime' | 'distanceTo'>,
    held: Pick<HeldGroups, 'phase'>
  ) {
    this.#near = near
    this.#held = held
  }

  /** Those of the groups that a nearer holder than this peer can be asked for. */
  withNearer (peer: string, groups: Iterable<number>): number[] {
    return [...this.#near.nearerThan(peer, groups).values()].flat()
  }

  /**
   * Moves each differing group of a peer to `asked` or to `waiting`.
   * @param all the work by peer
   * @param differs has a group exchanged with another peer
   */
  sortOut (
    peer: string,
    work: PeerWork,
    all: ReadonlyMap<string, PeerWork>,
    differs: (peer: string, group: number) => void
  ): void {
    const { differing, asked, urgent, waiting } = work
    const fresh = [...differing].filter(group => !urgent.has(group) && !waiting.has(group))
    for (const [nearer, groups] of this.#near.nearerThan(peer, fresh)) {
      for (const group of groups) differs(nearer, group)
    }
    const others = [...all].filter(([id]) => id !== peer && this.#near.isOnTime(id))
      .map(([id, theirs]) =>
        [theirs, this.#near.distanceTo(id) < this.#near.distanceTo(peer)] as const
      )
    for (const group of differing) {
      const beats = waiting.get(group) ?? 0
      const waits = !urgent.has(group) && beats < intervals.turnBeats &&
        others.some(([theirs, isNearer]) => this.#goesFirst(theirs, isNearer, group))
      if (waits) waiting.set(group, beats)
      else {
        waiting.delete(group)
        asked.add(group)
      }
    }
    differing.clear()
  }

  /** A group that is not proven takes turns shard by shard (repair/asked-shards.ts). */
  #goesFirst (theirs: PeerWork, isNearer: boolean, group: number): boolean {
    const isUnderWay = theirs.asked.has(group) || theirs.large.has(group)
    if (!isNearer) return isUnderWay && isProven(this.#held.phase(group))
    return isUnderWay || theirs.differing.has(group) || theirs.waiting.has(group)
  }
}
