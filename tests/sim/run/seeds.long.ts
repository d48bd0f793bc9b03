/**
 * Seeds of the simulation, on all processors: new ones, and those that found faults which are
 * repaired.
 */
import { availableParallelism } from 'node:os'
import test from 'ava'
import { SeedPool } from '../../../verification/sim/seed-pool.js'
import { planOf, REGRESSIONS, FIRST_COLD_SEED, FIRST_ZONED_SEED, FIRST_PLACED_SEED,
  FIRST_REPLICAS_SEED, FIRST_SCRUB_SEED } from '../../../verification/sim/plan-swarm.js'
import { runPlan } from '../../../verification/sim/run-seed.js'
import { holds } from '../holds.js'

/** Each takes a processor 25 s on a slow day. `npm run sim` runs more. */
const SEEDS = 16
const PER_TEST = 2
/** As long as `npm run sim` runs them. */
const SAFETY_MS = 20_000
const SHORT_MS = 3000
/**
 * Seeds with workloads on fields that are more than registers, between them of every kind and pace.
 */
const WITH_FIELDS = [1042, 1046, 1068]
/**
 * Behind FIRST_COLD_SEED: short ones of both kinds of limits, with cold compactions and windows.
 */
const SPILLING = [1, 3, 6, 7, 8, 11]

const pool = new SeedPool(availableParallelism())
test.after.always(() => pool.close())

for (let from = 1101; from < 1101 + SEEDS; from += PER_TEST) {
  test(`seeds ${from} to ${from + PER_TEST - 1} keep every invariant`, async t => {
    for (let seed = from; seed < from + PER_TEST; seed++) await holds(t, pool, seed, SAFETY_MS)
  })
}

test('seeds with other fields than registers keep every invariant', async t => {
  const kinds = new Set<string>()
  const paces = new Set<string>()
  for (const seed of WITH_FIELDS) {
    const plan = planOf(seed, SHORT_MS)
    paces.add(plan.pace)
    for (const { kind } of plan.writes) kinds.add(kind)
    await holds(t, pool, seed, SHORT_MS)
  }
  t.deepEqual(
    ['counters', 'ownCounter', 'sets', 'bounds', 'sequenced', 'expiring', 'indexed', 'reads']
      .filter(kind => !kinds.has(kind)),
    []
  )
  t.deepEqual([...paces].sort((a, b) => a < b ? -1 : 1), ['collecting', 'fast', 'forgetting'])
})

test('seeds whose nodes spill keep every invariant (SPEC S15, S16)', async t => {
  for (const place of SPILLING) await holds(t, pool, FIRST_COLD_SEED + place, SHORT_MS)
})

test('a seed with zones and hosts keeps every invariant (SPEC R41)', async t => {
  await holds(t, pool, FIRST_ZONED_SEED, SHORT_MS)
})

test('a seed in which places change keeps every invariant (SPEC R44, R45)', async t => {
  await holds(t, pool, FIRST_PLACED_SEED + 1, SHORT_MS) // the first one is calm, and has none
})

test('a seed in which the number of replicas changes keeps every invariant (SPEC R46)', async t => {
  await holds(t, pool, FIRST_REPLICAS_SEED + 1, SHORT_MS)
})

test('seeds whose nodes scrub keep every invariant (SPEC R37, R38)', async t => {
  for (const place of [0, 1]) await holds(t, pool, FIRST_SCRUB_SEED + place, SHORT_MS)
})

test('a seed gives one run, also in another process', async t => {
  const here = await runPlan(planOf(42, SHORT_MS))
  const there = await pool.run({ seed: 42, safetyMs: SHORT_MS })
  t.is(here.hash, there.hash)
  t.is(here.events, there.events)
})

for (const { seed, what } of REGRESSIONS) {
  test(`no longer: ${what} (seed ${seed})`, async t => {
    await holds(t, pool, seed, SAFETY_MS)
  })
}
