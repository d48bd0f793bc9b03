/**
 * The parts behind a node or client, for simulations and tests that check from outside whether it
 * keeps its promises. They are to be read, not to be changed.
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
