/**
 * Hosts take turns writing records that have a timestamp in the future (workloads/relay.ts). All
 * their clocks follow that timestamp, and would give the next write the same one. The seed is calm,
 * because other faults could lose acknowledged writes for documented reasons.
 */
import type { ClusterPlan } from '../plan.js'
import type { SimRandom } from '../../random.js'
import type { Mix } from './mix.js'

export function relay (
  random: SimRandom,
  { name, nodes, clients, caches }: ClusterPlan
): Partial<Mix> {
  if (!random.chance(0.05)) return {}
  const cache = random.pick(Object.keys(caches))
  return {
    isCalm: true,
    writes: [...nodes, ...clients, ...clients].map(host => ({
      kind: 'relay',
      cluster: name,
      cache,
      host,
      pauseMs: random.pick([5, 20]),
      keys: 3
    }))
  }
}
