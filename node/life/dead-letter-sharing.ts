/**
 * Tells the other nodes of a cache where its consumer groups keep their dead letters (SPEC W8). A
 * member names that cache only to its coordinator, which may be gone when somebody looks for it.
 */
import type { DeadLetterCache } from '../../pubsub/groups/dead-letter-caches.js'
import type { RequestClient } from '../../pubsub/requests/ask/request-client.js'
import type { Member } from '../../replication/membership/heartbeat.js'
import type { Membership } from '../../replication/membership/membership.js'
import type { CacheReplica } from '../replica/cache-replica.js'

interface Peer {
  readonly incarnation: number
  /** By cache, all that it has been told. */
  readonly told: Map<string, readonly DeadLetterCache[]>
  isBusy: boolean
}

export function shareDeadLetterCaches (
  membership: Membership,
  replicas: ReadonlyMap<string, CacheReplica>,
  requests: RequestClient
): void {
  const peers = new Map<string, Peer>()

  async function tell ({ id, caches }: Member, { told }: Peer): Promise<void> {
    for (const [cache, { deadLetterCaches: { all } }] of replicas) {
      if (!Object.hasOwn(caches, cache) || told.get(cache) === all) continue
      for (const named of new Set(all).difference(new Set(told.get(cache)))) {
        await requests.ask(id, 'addDeadLetters', { cache, ...named })
      }
      told.set(cache, all)
    }
  }

  membership.onLeft(({ id }) => void peers.delete(id))
  membership.onBeat(member => {
    const { id, incarnation } = member
    if (peers.get(id)?.incarnation !== incarnation) {
      peers.set(id, { incarnation, told: new Map(), isBusy: false })
    }
    const peer = peers.get(id) as Peer
    if (peer.isBusy) return
    peer.isBusy = true
    // After a failure, the next heartbeat tries again.
    void tell(member, peer).catch(() => {}).finally(() => peer.isBusy = false)
  })
}
