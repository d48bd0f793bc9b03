/** One cache as the heartbeats of its node describe it. */
import type { Persister } from '../storage/write-behind/persister.js'
import { bytesOfStores, type CacheState } from './membership/heartbeat.js'
import type { Drain } from './moves/drain.js'
import type { OwnStore } from './roster/node-stores.js'
import type { Outbox } from './deltas/outbox.js'
import type { HeldGroups } from './groups/held-groups.js'
import type { CacheShape } from './membership/cache-shape.js'
import type { Brought } from './moves/brought.js'
import type { CacheReadiness } from './moves/cache-readiness.js'
import type { Regions } from './regions/regions.js'
import type { Roster } from './roster/roster.js'
import type { Upkeep } from './upkeep/upkeep.js'
import type { ShardSet } from '../storage/shard-set.js'

interface DescribedParts {
  readonly shape: CacheShape
  readonly shards: ShardSet
  readonly held: HeldGroups
  readonly outbox: Outbox
  readonly brought: Brought
  readonly roster: Roster
  readonly readiness: CacheReadiness
  readonly upkeep: Upkeep
  readonly regions: Regions | undefined
}

export function cacheStateOf (
  { shape, shards, held, outbox, brought, roster, readiness, upkeep, regions }: DescribedParts,
  store: OwnStore,
  persister: Persister,
  drain: Drain
): CacheState {
  const without = brought.isEmpty ? new Set<string>() : roster.awayAtLastEnd
  return {
    ...shape,
    store: { ...store },
    isStored: persister.unstoredBytes === 0,
    ...regions?.election.isStoreFailing === true && { isStoreFailing: true },
    keepsFetched: readiness.keepsFetched,
    ...upkeep.idleGroups.wish,
    ...without.size === 0 ? {} : { broughtWithout: bytesOfStores(without) },
    held: held.all.filter(group => !drain.gaveUp(group)).map(
      // Equal digests would vouch for this replica.
      group => [group, outbox.sequence(group),
        held.isParting(group) ? '' : shards.loggedRoot(group), shards.cursorRoot(group),
        held.phase(group) ?? 'syncing']
    )
  }
}
