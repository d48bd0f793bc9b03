/**
 * The seeds of the simulation have too few placement groups for loads to be capped. These worlds
 * have the default number, so that a fault also moves groups between the nodes that stay.
 */
import test from 'ava'
import { planFor, type Scenario } from '../../../verification/sim/plan-scenarios.js'
import { runPlan } from '../../../verification/sim/run-seed.js'

const FAULTS: Record<string, NonNullable<Scenario['faults']>> = {
  'crashes and a join': [
    { kind: 'crash', atMs: 1000, forMs: 1500, machine: 'n2', disk: 'wiped' },
    { kind: 'join', atMs: 1600, forMs: 2000, machine: 's1' },
    { kind: 'crash-all', atMs: 4200, forMs: 200, cluster: 'alpha' }
  ],
  'a leave during a partition': [
    { kind: 'partition', atMs: 1000, forMs: 2000, from: ['n1'], to: ['n2', 'n3'], oneWay: false },
    { kind: 'leave', atMs: 2000, forMs: 1500, machine: 'n4' },
    { kind: 'flap', atMs: 3500, forMs: 1500, machine: 'n5' }
  ]
}

for (const [name, faults] of Object.entries(FAULTS)) {
  test.serial(`capped placement keeps every invariant under ${name} (SPEC R48)`, async t => {
    const { violation, acked, coverage } = await runPlan(planFor({
      ms: 5000,
      nodes: ['n1', 'n2', 'n3', 'n4', 'n5'],
      spares: ['s1'],
      clients: ['c1'],
      shape: { shards: 64, groups: 64, replicas: 2 },
      writes: [{ kind: 'inserts', host: 'c1' }, { kind: 'registers', host: 'n1', keys: 60 }],
      consumers: [{}],
      faults
    }))
    t.is(violation, undefined, violation?.message)
    t.true(acked >= 20 && coverage.counts.has('hand-over'))
  })
}
