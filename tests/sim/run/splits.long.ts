/** Seeds whose shards are split and merged, and the bugs that they are there to find. */
import test from 'ava'
import { SeedPool } from '../../../verification/sim/seed-pool.js'
import { FIRST_MERGE_SEED, FIRST_SPLIT_SEED, planOf } from '../../../verification/sim/plan-swarm.js'
import { runPlan } from '../../../verification/sim/run-seed.js'
import { holds } from '../holds.js'

const SAFETY_MS = 6000
const pool = new SeedPool(1)
test.after.always(() => pool.close())

const FINDS: ReadonlyArray<readonly [seed: number, mutants: readonly string[]]> = [
  [FIRST_SPLIT_SEED, ['future-believed-early', 'position-for-one-child']],
  [FIRST_SPLIT_SEED + 1, ['parent-cursor-for-one-child']],
  [FIRST_SPLIT_SEED + 12, ['straggler-write-lost']],
  [FIRST_MERGE_SEED + 3, ['siblings-share-dots']]
]

test.serial('consumers go on where the stores were lost with their splits (SPEC R67)', async t => {
  await holds(t, pool, FIRST_MERGE_SEED + 41, 8000)
})

test.serial('a damaged node that is repaired from a new cluster may lack old records', async t => {
  // Both nodes crash, two empty ones start, and the first old node returns with a rotting disk.
  const plan = planOf(FIRST_SPLIT_SEED + 3, 20_000)
  const faults = plan.faults.filter(({ atMs }) => atMs < 6500)
  const { violation, coverage } = await runPlan({ ...plan, faults, safetyMs: 6500 })
  t.is(violation?.message, undefined)
  t.true(coverage.counts.has('store-damaged'))
})

for (const [seed, mutants] of FINDS) {
  test.serial(`seed ${seed} holds, and finds ${mutants.join(' and ')} (SPEC R60, R63)`, async t => {
    await holds(t, pool, seed, SAFETY_MS)
    for (const mutant of mutants) {
      t.not((await pool.run({ seed, safetyMs: SAFETY_MS, mutant })).violation, null, mutant)
    }
  })
}
