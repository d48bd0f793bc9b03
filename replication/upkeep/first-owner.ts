/** Which node performs time-driven writes, such as expiry, and when it may. */
import type { CacheContext } from '../contexts.js'
import type { CachePeers } from '../groups/cache-peers.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { Roster } from '../roster/roster.js'

export interface FirstOwnerParts {
  readonly held: HeldGroups
  readonly peers: CachePeers
  readonly roster: Pick<Roster, 'absent'>
}

/**
 * Whether this node is the first ready owner. An owner that is still fetching lacks data.
 * @param goesFirst selects owners that take precedence over the others
 */
export function isFirstOwner (
  { self, membership: { members } }: CacheContext,
  { held, peers }: FirstOwnerParts,
  group: number,
  goesFirst?: (owner: string) => boolean
): boolean {
  if (held.phase(group) !== 'ready') return false
  const owners = held.owners(group)
  const isReady = (owner: string): boolean =>
    owner === self.id || peers.groupAt(members.get(owner), group)?.phase === 'ready'
  const first = (goesFirst && owners.find(owner => isReady(owner) && goesFirst(owner))) ??
    owners.find(isReady)
  return first === undefined || first === self.id
}

/** Whether this node has seen no other clock, while a node that it knew may come back (SPEC T3). */
export function hasOwnTimeOnly (
  { membership }: CacheContext,
  { roster }: FirstOwnerParts
): boolean {
  return !membership.time.isShared && roster.absent.length > 0
}
