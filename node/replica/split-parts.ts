/** Connects a split or merge to the parts of the replica that it affects (SPEC R61). */
import type { Replicator } from '../../replication/replicator.js'
import type { SplitParts } from '../../replication/upkeep/splits.js'
import type { ColdShards } from '../../storage/spilling/cold-shards.js'
import type { StoredSetting } from '../../storage/store.js'

export function splitPartsOf (
  { shards, roster, recovered, maintenance, regions }: Replicator,
  kept: StoredSetting,
  cold: ColdShards | undefined
): SplitParts {
  return {
    shards,
    kept,
    away: () => roster.absent.map(({ node }) => node),
    onNumbers: numbers => cold?.account.extendTo(numbers),
    onSplit: () => {
      recovered.followSplit()
      maintenance.scrub.followSplit()
      regions?.followSplit()
    }
  }
}
