/** A few seeds of the simulation. Many more run with `npm run test:real` (seeds.long.ts). */
import { availableParallelism } from 'node:os'
import test from 'ava'
import { SeedPool } from '../../../verification/sim/seed-pool.js'
import { holds } from '../holds.js'
import { FIRST_COLD_SEED } from '../../../verification/sim/plan-swarm.js'

const SEEDS = [1001, 1002, FIRST_COLD_SEED]
/**
 * Shorter than by hand: `npm run sim` takes its time, these take part in every run of the tests.
 */
const SAFETY_MS = 5000

const pool = new SeedPool(availableParallelism())
test.after.always(() => pool.close())

test(`seeds ${SEEDS.join(', ')} keep every invariant`, async t => {
  for (const seed of SEEDS) {
    const { writes, events } = await holds(t, pool, seed, SAFETY_MS)
    t.true(writes > 0 && events > 1000, `seed ${seed} did next to nothing`)
  }
})
