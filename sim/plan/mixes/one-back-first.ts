/**
 * All nodes are killed at once, and one restarts seconds before the others. Meanwhile it may own
 * placement groups that it never had. A read of one of their records must not return "not found"
 * (SPEC R22).
 */
import type { ClusterPlan, Fault } from '../plan.js'
import type { SimRandom } from '../../random.js'
import type { Mix } from './mix.js'

export function oneBackFirst (
  random: SimRandom,
  { name, nodes, clients, caches }: ClusterPlan,
  safetyMs: number
): Partial<Mix> {
  if (!random.chance(0.15)) return {}
  const cache = random.pick(Object.keys(caches))
  const atMs = random.between(safetyMs * 0.3, safetyMs * 0.8)
  const first = random.pick(nodes)
  return {
    faults: nodes.map((machine): Fault => ({
      kind: 'crash',
      atMs,
      forMs: machine === first ? random.between(10, 300) : random.between(2000, 5000),
      machine,
      disk: 'kept'
    })),
    writes: [...clients, ...clients].map(host => ({
      kind: 'kept',
      cluster: name,
      cache,
      host,
      pauseMs: 40,
      keys: 1
    }))
  }
}
