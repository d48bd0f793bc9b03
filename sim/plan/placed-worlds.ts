/**
 * Worlds with zones in which an operator changes the zone, host or weight of running nodes, and
 * drains them, in addition to all other faults (SPEC R44, R45). Half of the changes are reverted.
 */
import { SimRandom } from '../random.js'
import type { ClusterPlan, Fault, Plan } from './plan.js'
import { FIRST_SCRUB_SEED } from './scrub-worlds.js'

export const FIRST_PLACED_SEED = 250_001
/** From here on the number of replicas changes too (SPEC R46). */
export const FIRST_REPLICAS_SEED = 275_001

const CHANGES = [{ isDrained: true }, { isDrained: true }, { weight: 0.1 }, { weight: 10 }, {
  zone: 'x'
}, { zone: 'w', host: 'p' }, { zone: null, host: null }]

/** @param isCalm whether the checks of the plan rely on a world with few faults */
export function withPlaceChanges (plan: Plan, isCalm: boolean): Plan {
  if (isCalm || plan.seed < FIRST_PLACED_SEED || plan.seed >= FIRST_SCRUB_SEED) return plan
  const random = new SimRandom(plan.seed).fork('place changes')
  const { nodes, caches } = plan.clusters[0] as ClusterPlan
  const changes = Array.from({ length: random.int(2, 6) }, (): Fault => ({
    kind: 'place',
    atMs: random.between(500, plan.safetyMs * 0.9),
    forMs: random.between(10, 3000),
    machine: random.pick(nodes),
    change: random.pick(CHANGES),
    isTakenBack: random.chance(0.5)
  }))
  for (let left = plan.seed < FIRST_REPLICAS_SEED ? 0 : random.int(1, 4); left > 0; left--) {
    changes.push({
      kind: 'replicas',
      atMs: random.between(500, plan.safetyMs * 0.9),
      forMs: random.between(10, 3000),
      machine: random.pick(nodes),
      caches,
      isTakenBack: random.chance(0.7)
    })
  }
  return { ...plan, faults: [...plan.faults, ...changes].sort((a, b) => a.atMs - b.atMs) }
}
