/**
 * A consumer starts when all nodes were down, and two with old stores are back first. Real
 * processes showed a consumer group going back there after 1,000 seeds had passed.
 */
import test from 'ava'
import { Commits } from '../../../pubsub/consumer/commits.js'
import { patch } from '../../../verification/sim/patch.js'
import { planFor } from '../../../verification/sim/plan-scenarios.js'
import { runPlan } from '../../../verification/sim/run-seed.js'

const SCENARIO = planFor({
  nodes: ['n1', 'n2', 'n3'],
  shape: { shards: 8, groups: 4, replicas: 3 },
  clients: ['c1'],
  concerns: ['durable'],
  writes: [{ kind: 'registers', host: 'n2' }],
  consumers: [{ host: 'c1', commitChance: 1, keepsCommits: true }],
  losesHints: false,
  faults: [
    // The stores of n1 and n3 end with records that are not committed.
    { kind: 'pause', atMs: 1500, forMs: 600, machine: 'c1' },
    { kind: 'crash', atMs: 2000, forMs: 3100, machine: 'n1', disk: 'kept' },
    { kind: 'crash', atMs: 2000, forMs: 3100, machine: 'n3', disk: 'kept' },
    { kind: 'crash', atMs: 5000, forMs: 2800, machine: 'n2', disk: 'kept' },
    { kind: 'crash', atMs: 5000, forMs: 200, machine: 'c1', disk: 'kept' }
  ]
})

test.serial('a consumer group does not go back with an old store (SPEC C8)', async t => {
  const { violation, coverage } = await runPlan(SCENARIO)
  t.is(violation, undefined, violation?.message)
  t.true(coverage.counts.has('consumer-restarted'), coverage.toString())
})

test.serial('the scenario finds a consumer that takes old cursors', async t => {
  t.teardown(
    patch(
      Commits.prototype,
      'read',
      original =>
        function (this: Commits, groups: readonly number[]) {
          return original.call(this, groups, undefined, { mayBeOld: true })
        }
    )
  )
  const { violation } = await runPlan(SCENARIO)
  t.regex(violation?.detail ?? '', /which was committed/)
})
