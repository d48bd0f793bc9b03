/**
 * Seeds in which a node is back from an outage while all others die
 * (verification/sim/plan-scenarios.ts).
 */
import test from 'ava'
import { PendingResyncs } from '../../../replication/groups/pending-resyncs.js'
import { patch } from '../../../verification/sim/patch.js'
import { newcomersPlanOf, outagePlanOf } from '../../../verification/sim/plan-scenarios.js'
import { runPlan } from '../../../verification/sim/run-seed.js'

/**
 * In these a node that stalled was taken as in sync by a replica that had handed over to a
 * newcomer.
 */
const FOUND = [111, 325]
/** These meet the fault that is planted below, as about one seed in 40 does. */
const TELLING = [82, 86, 187]
const SEEDS = [...TELLING, ...Array.from({ length: 60 }, (_, i) => i + 1), ...FOUND]

test.serial('a node that outlives the others misses nothing they had (SPEC R19)', async t => {
  for (const seed of SEEDS) {
    const { violation } = await runPlan(outagePlanOf(seed))
    t.is(violation?.message, undefined, `repeat with runPlan(outagePlanOf(${seed}))`)
  }
})

test.serial('nodes that were away miss nothing that newcomers took (SPEC R19)', async t => {
  for (const seed of SEEDS) {
    const { violation } = await runPlan(newcomersPlanOf(seed))
    t.is(violation?.message, undefined, `repeat with runPlan(newcomersPlanOf(${seed}))`)
  }
})

test.serial('seeds find a node that takes the deaths of others for an exchange', async t => {
  t.teardown(
    patch(PendingResyncs.prototype, 'left', () =>
      function (this: PendingResyncs, peer: string) {
        this.goOnWithout(peer)
      })
  )
  let found: string | undefined
  for (const seed of SEEDS) found ??= (await runPlan(outagePlanOf(seed))).violation?.invariant
  t.is(found, 'what every replica had is never "not found"')
})
