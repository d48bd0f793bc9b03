/**
 * Worlds whose nodes scrub continuously under all other faults, and in which one bit of a value is
 * flipped at the end (scrub/silent-damage.ts). They have their own range of seeds. All have zones,
 * and every second one has cold shards.
 */
import { SimRandom } from '../random.js'
import type { Plan } from './plan.js'

export const FIRST_SCRUB_SEED = 300_001

export function withScrub (plan: Plan, addSpilling: (plan: Plan) => Plan): Plan {
  if (plan.seed < FIRST_SCRUB_SEED) return addSpilling(plan)
  const scrubPeriodMs = new SimRandom(plan.seed).fork('scrub').pick([1000, 2500])
  return { ...plan.seed % 2 === 0 ? addSpilling(plan) : plan, scrubPeriodMs }
}
