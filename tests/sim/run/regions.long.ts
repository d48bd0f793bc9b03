/** Seeds whose worlds have regions, and the bug that they are there to find. */
import test from 'ava'
import { SeedPool } from '../../../verification/sim/seed-pool.js'
import { FIRST_REGION_SEED, FIRST_REGION_SPLIT_SEED } from '../../../verification/sim/plan-swarm.js'
import { holds } from '../holds.js'

const SAFETY_MS = 8000
const pool = new SeedPool(1)
test.after.always(() => pool.close())

test('seeds with regions keep every invariant (SPEC R51, R52, R53, R58)', async t => {
  for (const place of [1, 3, 9]) {
    const { paths } = await holds(t, pool, FIRST_REGION_SEED + place, SAFETY_MS)
    t.true(new Map(paths).has('crossed once'))
  }
})

test('a seed whose regions split keeps every invariant (SPEC R56)', async t => {
  const { paths } = await holds(t, pool, FIRST_REGION_SPLIT_SEED, SAFETY_MS)
  t.true(new Map(paths).has('shards-changed') && new Map(paths).has('crossed once'))
})

test('two forwarders are found (SPEC R51)', async t => {
  const task = { seed: FIRST_REGION_SEED + 1, safetyMs: 2000, mutant: 'two-forwarders' }
  t.is((await pool.run(task)).violation?.invariant, 'an entry comes to each other region once')
})
