/**
 * Peer order: decides which peer a repair of a placement group asks now, and which peers wait (SPEC
 * R41). Peers that are asked concurrently would each send everything that is missing, whereas a
 * peer that is asked later sends only the remainder.
 *
 *   differs --a nearer replica is to be asked, or another peer is being asked--> waiting
 *      |                                                                            |
 *      +--> asked <--- at a later heartbeat of the peer, once that is over ---------+
 *
 * Invariants:
 * - A group does not wait if a writer or the peer is waiting for it.
 * - A group does not wait for a peer whose heartbeat is late.
 * - A group waits for at most intervals.turnBeats heartbeats of its peer.
 */
import { intervals } from '../../engine/timing.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { NearReplicas } from '../groups/near-holders.js'
import { isInSync } from '../membership/phase-names.js'

/** The groups that are to be exchanged with one peer. */
export interface PeerWork {
  /** The groups for the next exchange. */
  readonly differing: Set<number>
  /** The groups of the running exchange. */
  readonly asked: Set<number>
  /** Groups with a large diff. They are fetched one by one, concurrently with the other groups. */
  readonly large: Set<number>
  /** Groups that a writer or the peer is waiting for. */
  readonly urgent: Set<number>
  /** Groups that wait for other peers, each with the number of this peer's heartbeats so far. */
  readonly waiting: Map<number, number>
}

export class PeerOrder {
  readonly #near: Pick<NearReplicas, 'nearerThan' | 'isOnTime' | 'distanceTo'>
  readonly #held: Pick<HeldGroups, 'phase'>

  constructor (
    near: Pick<NearReplicas, 'nearerThan' | 'isOnTime' | 'distanceTo'>,
    held: Pick<HeldGroups, 'phase'>
  ) {
    this.#near = near
    this.#held = held
  }

  /** Returns the groups that can be fetched from a nearer replica than this peer. */
  withNearer (peer: string, groups: Iterable<number>): number[] {
    return [...this.#near.nearerThan(peer, groups).values()].flat()
  }

  /**
   * Moves each differing group of a peer to `asked` or to `waiting`.
   * @param all the work of all peers
   * @param differs schedules an exchange of a group with another peer
   */
  admitGroups (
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
      const heartbeats = waiting.get(group) ?? 0
      const waits = !urgent.has(group) && heartbeats < intervals.turnBeats &&
        others.some(([theirs, isNearer]) => this.#goesFirst(theirs, isNearer, group))
      if (waits) waiting.set(group, heartbeats)
      else {
        waiting.delete(group)
        asked.add(group)
      }
    }
    differing.clear()
  }

  /** A group that is not in sync is serialized shard by shard instead (repair/asked-shards.ts). */
  #goesFirst (theirs: PeerWork, isNearer: boolean, group: number): boolean {
    const isUnderWay = theirs.asked.has(group) || theirs.large.has(group)
    if (!isNearer) return isUnderWay && isInSync(this.#held.phase(group))
    return isUnderWay || theirs.differing.has(group) || theirs.waiting.has(group)
  }
}
