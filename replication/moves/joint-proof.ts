/**
 * Joint sync: if no replica is in sync, the replicas together have all the data that exists. A
 * group then becomes in sync once it has been fetched from every one of them, no undiscovered node
 * is connected, and no store that had the group may come back (SPEC R20, R22).
 */
import type { CachePeers } from '../groups/cache-peers.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { NodeStore } from '../roster/node-stores.js'
import type { Roster } from '../roster/roster.js'
import type { PeerRosters } from './peer-rosters.js'
import type { PresenceCheck } from './roll-call.js'
import type { RosterWatch } from './roster-watch.js'
import type { ChunkSize } from './whole-fetch.js'

interface JointSyncParts {
  readonly held: HeldGroups
  readonly peers: CachePeers
  readonly roster: Roster
  readonly rosters: PeerRosters
  readonly probe: PresenceCheck
  readonly watch: RosterWatch
  readonly fetch: (
    peer: string,
    groups: readonly number[],
    fetched: (group: number) => void,
    grown: ChunkSize
  ) => Promise<void>
  /** @returns the groups that lack nothing which a replica has published meanwhile */
  readonly whole: (fetched: readonly number[], contactLosses: number) => Promise<Set<number>>
  readonly onAllHeard: () => void
  readonly onFailed: (error: unknown) => void
}

export class JointSync {
  readonly #parts: JointSyncParts

  constructor (parts: JointSyncParts) {
    this.#parts = parts
  }

  async prove (): Promise<void> {
    const { held, peers, roster, probe, watch } = this.#parts
    const waiting = held.in('syncing').filter(group => this.#isNotInSync(group))
    if (held.in('syncing').length === 0) probe.rest()
    this.#ask(waiting.filter(group => !held.allDiscovered(group)))
    const heard = waiting.filter(group => held.allDiscovered(group))
    const reported = await this.#parts.rosters.fromAll(heard)
    const notInSync = heard.filter(group => reported.has(group) && !held.waits(group))
    const lost = new Map<number, NodeStore[]>()
    const { contactLosses } = held
    const fetched = new Map<number, Set<string>>(notInSync.map(group => [group, new Set()]))
    const grown = { groups: 0 }
    for (const peer of peers.all()) {
      const theirs = notInSync.filter(group => peers.groupAt(peer, group) !== undefined)
      if (theirs.length === 0) continue
      await this.#parts.fetch(peer.id, theirs, group => fetched.get(group)?.add(peer.id), grown)
      // Fetch the roster again: the peer may have found damage only now, while it read its store
      // for this fetch. A new cache has nothing stored, so its first start skips this second
      // request.
      const isNew = theirs.every(group => roster.isNew(group) && !roster.migrated.has(group))
      if (isNew || await this.#parts.rosters.of(peer.id)) continue
      for (const from of fetched.values()) from.delete(peer.id)
    }
    const whole = await this.#parts.whole(notInSync, contactLosses)
    for (const [group, from] of fetched) {
      const isWhole = whole.has(group) &&
        peers.all().every(peer => from.has(peer.id) || peers.groupAt(peer, group) === undefined)
      if (
        !isWhole || !this.#isNotInSync(group) || !held.allDiscovered(group) || held.waits(group)
      ) continue
      lost.set(group, [...roster.lost(group), ...probe.overlooked])
      held.tell(group, 'proven')
    }
    watch.beganWithout(lost)
  }

  /** Probes for undiscovered nodes, and triggers the next step if there are none. */
  #ask (groups: readonly number[]): void {
    void this.#parts.probe.call(groups).then(allDiscovered => {
      if (allDiscovered) this.#parts.onAllHeard()
    }, this.#parts.onFailed)
  }

  /** Whether every peer has sent a heartbeat since the group began to sync, and none is in sync. */
  #isNotInSync (group: number): boolean {
    const { held, peers } = this.#parts
    const all = peers.all()
    return held.hasHeard(group, all) && peers.inSyncAt(group, all).length === 0
  }
}
