/** The parts of a replica that a split or a merge has to do with (SPEC R61). */
import type { Replicator } from '../../replication/replicator.js'
import type { SplitParts } from '../../replication/upkeep/splits.js'
import type { ColdShards } from '../../storage/spilling/cold-shards.js'
import type { KeptText } from '../../storage/store.js'

export function splitPartsOf (
  { shards, roster, brought, upkeep, regions }: Replicator,
  kept: KeptText,
  cold: ColdShards | undefined
): SplitParts {
  return {
    shards,
    kept,
    away: () => roster.absent.map(({ node }) => node),
    onNumbers: numbers => cold?.account.extendTo(numbers),
    onSplit: () => {
      brought.followSplit()
      upkeep.scrub.followSplit()
      regions?.followSplit()
    }
  }
}
