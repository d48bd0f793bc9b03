/**
 * Planted bugs in replication between regions. Only seeds from FIRST_REGION_SEED on have regions.
 */
import { RegionDiffApplier } from '../../replication/regions/arrivals.js'
import { RegionBacklog } from '../../replication/regions/backlog.js'
import { ForwarderElection } from '../../replication/regions/election.js'
import { patch } from '../patch.js'
import { FIRST_REGION_SEED } from '../plan/region-worlds.js'
import type { Mutant } from './mutant.js'

export const REGION_MUTANTS: readonly Mutant[] = [
  {
    name: 'two-forwarders',
    breaks: 'each ready holder forwards its placement groups, so records cross a link twice',
    seeds: 3,
    from: FIRST_REGION_SEED,
    plant: () =>
      patch(ForwarderElection.prototype, 'forwards', () =>
        function (this: ForwarderElection, group) {
          return this.parts.held.phase(group) === 'ready'
        })
  },
  {
    name: 'missed-offers-are-forgotten',
    breaks: 'a forwarder goes on with the next offer after a cut, and asks for none that it missed',
    seeds: 20,
    from: FIRST_REGION_SEED,
    plant: () => patch(RegionBacklog.prototype, 'isBehind', () => ({ cursor }) => cursor === null)
  },
  {
    name: 'region-reset-is-merged',
    breaks: 'a region below the floor merges the whole shard, and keeps what was deleted',
    seeds: 20,
    from: FIRST_REGION_SEED,
    plant: () =>
      patch(RegionDiffApplier.prototype, 'take', take =>
        function (this: RegionDiffApplier, arrival) {
          const { diff } = arrival
          take.call(this, { ...arrival, diff: diff && { ...diff, horizon: null } })
        })
  }
]
