/**
 * Where no holder is proven, those that there are have together what there is: a group of which
 * everything was fetched from each of them is proven, once it is known that no other node is there,
 * and no store that had the group may come back (SPEC R20, R22).
 */
import type { CachePeers } from '../groups/cache-peers.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { NodeStore } from '../roster/node-stores.js'
import type { Roster } from '../roster/roster.js'
import type { PeerRosters } from './peer-rosters.js'
import type { RollCall } from './roll-call.js'
import type { RosterWatch } from './roster-watch.js'
import type { PieceSize } from './whole-fetch.js'

interface JointProofParts {
  readonly held: HeldGroups
  readonly peers: CachePeers
  readonly roster: Roster
  readonly rosters: PeerRosters
  readonly rollCall: RollCall
  readonly watch: RosterWatch
  readonly fetch: (
    peer: string,
    groups: readonly number[],
    fetched: (group: number) => void,
    grown: PieceSize
  ) => Promise<void>
  /** @returns those that lack nothing which a holder published meanwhile */
  readonly whole: (fetched: readonly number[], contactLosses: number) => Promise<Set<number>>
  readonly onAllHeard: () => void
  readonly onFailed: (error: unknown) => void
}

export class JointProof {
  readonly #parts: JointProofParts

  constructor (parts: JointProofParts) {
    this.#parts = parts
  }

  async prove (): Promise<void> {
    const { held, peers, roster, rollCall, watch } = this.#parts
    const waiting = held.in('syncing').filter(group => this.#isUnproven(group))
    if (held.in('syncing').length === 0) rollCall.rest()
    this.#ask(waiting.filter(group => !held.allHeard(group)))
    const heard = waiting.filter(group => held.allHeard(group))
    const told = await this.#parts.rosters.fromAll(heard)
    const unproven = heard.filter(group => told.has(group) && !held.waits(group))
    const lost = new Map<number, NodeStore[]>()
    const { contactLosses } = held
    const fetched = new Map<number, Set<string>>(unproven.map(group => [group, new Set()]))
    const grown = { groups: 0 }
    for (const peer of peers.all()) {
      const theirs = unproven.filter(group => peers.groupAt(peer, group) !== undefined)
      if (theirs.length === 0) continue
      await this.#parts.fetch(peer.id, theirs, group => fetched.get(group)?.add(peer.id), grown)
      // The peer may have found damage only now, as it read its store for this fetch. A new cache
      // has nothing stored, and its first start is spared a second roster from each node.
      const isNew = theirs.every(group => roster.isNew(group) && !roster.migrated.has(group))
      if (isNew || await this.#parts.rosters.of(peer.id)) continue
      for (const from of fetched.values()) from.delete(peer.id)
    }
    const whole = await this.#parts.whole(unproven, contactLosses)
    for (const [group, from] of fetched) {
      const isWhole = whole.has(group) &&
        peers.all().every(peer => from.has(peer.id) || peers.groupAt(peer, group) === undefined)
      if (
        !isWhole || !this.#isUnproven(group) || !held.allHeard(group) || held.waits(group)
      ) continue
      lost.set(group, [...roster.lost(group), ...rollCall.overlooked])
      held.tell(group, 'proven')
    }
    watch.beganWithout(lost)
  }

  /** Finds out whether a node is there that is not heard, and takes the next step if none is. */
  #ask (groups: readonly number[]): void {
    void this.#parts.rollCall.call(groups).then(allHeard => {
      if (allHeard) this.#parts.onAllHeard()
    }, this.#parts.onFailed)
  }

  /** Whether all peers were heard since the group began to sync, and none of them is proven. */
  #isUnproven (group: number): boolean {
    const { held, peers } = this.#parts
    const all = peers.all()
    return held.hasHeard(group, all) && peers.provenAt(group, all).length === 0
  }
}
