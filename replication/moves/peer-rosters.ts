/**
 * Before a placement group becomes in sync, peers report which of its stores are gone (SPEC R22).
 */
import type { CachePeers } from '../groups/cache-peers.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { RosterWatch } from './roster-watch.js'

interface PeerRostersParts {
  readonly held: HeldGroups
  readonly peers: CachePeers
  readonly watch: RosterWatch
}

export class PeerRosters {
  readonly #parts: PeerRostersParts
  readonly #failed: (peer: string, error: unknown) => void

  constructor (parts: PeerRostersParts, failed: (peer: string, error: unknown) => void) {
    this.#parts = parts
    this.#failed = failed
  }

  /** Fetches the rosters of all peers. @returns the groups for which every peer has reported */
  async fromAll (groups: readonly number[]): Promise<Set<number>> {
    const { held, peers } = this.#parts
    for (const { id } of peers.all()) await this.from(id, groups)
    return new Set(
      groups.filter(group => peers.all().every(({ id }) => held.groupsNeedingRoster(id, [group]).length === 0))
    )
  }

  async from (peer: string, groups: readonly number[]): Promise<void> {
    const { held } = this.#parts
    const unreported = held.groupsNeedingRoster(peer, groups)
    if (unreported.length > 0 && await this.of(peer)) held.rosterReceived(peer, unreported)
  }

  /** @returns whether the peer's roster was received */
  async of (peer: string): Promise<boolean> {
    try {
      await this.#parts.watch.learn(peer)
      return true
    } catch (error) {
      this.#failed(peer, error)
      return false
    }
  }
}
