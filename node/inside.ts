/**
 * `Inside` exposes the internals of a node or client, so that simulations and tests can check its
 * guarantees. Treat them as read-only.
 */
import type { Membership } from '../replication/membership/membership.js'
import type { Place } from '../replication/membership/placement.js'
import type { Messenger } from '../replication/messages/messenger.js'
import type { CacheReplica } from './replica/cache-replica.js'
import type { Departures } from './life/departures.js'
import type { Caches } from './caches.js'

export interface Inside {
  /** Absent on a client. */
  readonly self?: Place
  readonly departures?: Departures
  readonly messenger: Messenger
  readonly membership: Membership
  readonly caches: Caches
  /** By cache; empty on a client, and on a node until it begins to join. */
  readonly replicas: ReadonlyMap<string, CacheReplica>
}
