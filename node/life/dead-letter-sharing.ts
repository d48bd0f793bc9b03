/**
 * Sends the other nodes of a cache the names of the caches in which its consumer groups keep dead
 * letters (SPEC W8). A member reports that name only to its coordinator, which may be gone by the
 * time the name is needed.
 */
import type { DeadLetterCache } from '../../pubsub/groups/dead-letter-caches.js'
import type { RequestClient } from '../../pubsub/requests/ask/request-client.js'
import type { Member } from '../../replication/membership/heartbeat.js'
import type { Membership } from '../../replication/membership/membership.js'
import type { CacheReplica } from '../replica/cache-replica.js'

interface Peer {
  readonly incarnation: number
  /** By cache, the list that was last sent to this peer. */
  readonly told: Map<string, readonly DeadLetterCache[]>
  isBusy: boolean
}

export function shareDeadLetterCaches (
  membership: Membership,
  replicas: ReadonlyMap<string, CacheReplica>,
  requests: RequestClient
): void {
  const peers = new Map<string, Peer>()

  async function share ({ id, caches }: Member, { told }: Peer): Promise<void> {
    for (const [cache, { deadLetterCaches: { all } }] of replicas) {
      if (!Object.hasOwn(caches, cache) || told.get(cache) === all) continue
      for (const named of new Set(all).difference(new Set(told.get(cache)))) {
        await requests.ask(id, 'addDeadLetters', { cache, ...named })
      }
      told.set(cache, all)
    }
  }

  membership.onLeft(({ id }) => void peers.delete(id))
  membership.onHeartbeat(member => {
    const { id, incarnation } = member
    if (peers.get(id)?.incarnation !== incarnation) {
      peers.set(id, { incarnation, told: new Map(), isBusy: false })
    }
    const peer = peers.get(id) as Peer
    if (peer.isBusy) return
    peer.isBusy = true
    // After a failure, the next heartbeat tries again.
    void share(member, peer).catch(() => {}).finally(() => peer.isBusy = false)
  })
}
