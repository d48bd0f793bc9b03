/**
 * Worlds whose nodes scrub all the time, under every other fault, and in which a bit of a value
 * turns in the end (scrub/silent-damage.ts). They have seeds of their own, as cold worlds do. Every
 * second one has no cold shards. All have zones.
 */
import { SimRandom } from '../random.js'
import type { Plan } from './plan.js'

export const FIRST_SCRUB_SEED = 300_001

export function withScrub (plan: Plan, withSpilling: (plan: Plan) => Plan): Plan {
  if (plan.seed < FIRST_SCRUB_SEED) return withSpilling(plan)
  const scrubPeriodMs = new SimRandom(plan.seed).fork('scrub').pick([1000, 2500])
  return { ...plan.seed % 2 === 0 ? withSpilling(plan) : plan, scrubPeriodMs }
}
