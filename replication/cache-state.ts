/** How the heartbeats of a node describe one of its caches. */
import type { Persister } from '../storage/write-behind/persister.js'
import { bytesOfStores, type CacheState } from './membership/heartbeat.js'
import type { Drain } from './moves/drain.js'
import type { OwnStore } from './roster/node-stores.js'
import type { Outbox } from './deltas/outbox.js'
import type { HeldGroups } from './groups/held-groups.js'
import type { CacheShape } from './membership/cache-shape.js'
import type { RecoveredState } from './moves/brought.js'
import type { CacheReadiness } from './moves/cache-readiness.js'
import type { Regions } from './regions/regions.js'
import type { Roster } from './roster/roster.js'
import type { Maintenance } from './upkeep/upkeep.js'
import type { ShardSet } from '../storage/shard-set.js'

interface CacheStateParts {
  readonly shape: CacheShape
  readonly shards: ShardSet
  readonly held: HeldGroups
  readonly outbox: Outbox
  readonly recovered: RecoveredState
  readonly roster: Roster
  readonly readiness: CacheReadiness
  readonly maintenance: Maintenance
  readonly regions: Regions | undefined
}

export function cacheStateOf (
  { shape, shards, held, outbox, recovered, roster, readiness, maintenance, regions }: CacheStateParts,
  store: OwnStore,
  persister: Persister,
  drain: Drain
): CacheState {
  const without = recovered.isEmpty ? new Set<string>() : roster.awayAtLastEnd
  return {
    ...shape,
    store: { ...store },
    isStored: persister.unstoredBytes === 0,
    ...regions?.election.isStoreFailing === true && { isStoreFailing: true },
    keepsFetched: readiness.keepsFetched,
    ...maintenance.idleGroups.wish,
    ...without.size === 0 ? {} : { broughtWithout: bytesOfStores(without) },
    held: held.all.filter(group => !drain.gaveUp(group)).map(
      // A group that is being handed over reports no digest: peers would take an equal digest as a
      // confirmation from this replica.
      group => [group, outbox.sequence(group),
        held.isParting(group) ? '' : shards.loggedRoot(group), shards.cursorRoot(group),
        held.phase(group) ?? 'syncing']
    )
  }
}
