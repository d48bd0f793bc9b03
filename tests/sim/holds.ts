/** Seeds of the simulation in tests: one that fails says how it is run again. */
import type { ExecutionContext } from 'ava'
import type { SeedPool, SeedOutcome } from '../../verification/sim/seed-pool.js'

export async function holds (
  t: ExecutionContext,
  pool: SeedPool,
  seed: number,
  safetyMs: number
): Promise<SeedOutcome> {
  const outcome = await pool.run({ seed, safetyMs })
  const { invariant, detail } = outcome.violation ?? {}
  t.is(
    outcome.violation,
    null,
    `${invariant}: ${detail}; replay: npm run sim -- --seed ${seed} --ms ${safetyMs}`
  )
  return outcome
}
