/**
 * A node wakes to heartbeats that had waited in its socket. Its connection broke long ago, and the
 * nodes that took writes meanwhile are dead. Real processes showed this after 300 seeds had passed.
 */
import test from 'ava'
import { ClusterTime } from '../../../replication/membership/cluster-time.js'
import { HeartbeatQueue } from '../../../replication/membership/failure-detector.js'
import { patch } from '../../../verification/sim/patch.js'
import { planFor } from '../../../verification/sim/plan-scenarios.js'
import { runPlan } from '../../../verification/sim/run-seed.js'

const SCENARIO = planFor({
  nodes: ['n1', 'n2', 'n3'],
  clients: ['c1'],
  writes: [{ kind: 'stored', host: 'c1' }],
  losesHints: false,
  faults: [
    { kind: 'pause', atMs: 2000, forMs: 1800, machine: 'n1' },
    { kind: 'break', atMs: 2300, silentMs: 1520, forMs: 10, machine: 'n1', keepsArrived: true },
    { kind: 'crash', atMs: 3600, forMs: 3000, machine: 'n2', disk: 'kept' },
    { kind: 'crash', atMs: 3600, forMs: 3000, machine: 'n3', disk: 'kept' }
  ]
})

test.serial('a node that wakes to old heartbeats waits for their stores (SPEC R19)', async t => {
  const { violation, coverage } = await runPlan(SCENARIO)
  t.is(violation, undefined, violation?.message)
  t.true(coverage.counts.has('read kept UNAVAILABLE'), coverage.toString())
})

test.serial('the scenario finds a node that trusts old heartbeats', async t => {
  t.teardown(patch(HeartbeatQueue.prototype, 'dropDoubted', () => () => Infinity))
  // Nor does the pause before them tell it anything.
  t.teardown(
    patch(
      HeartbeatQueue.prototype,
      'arrived',
      () =>
        function (this: HeartbeatQueue, work: () => void) {
          this.take(work)
        }
    )
  )
  const { violation } = await runPlan(SCENARIO)
  t.is(violation?.invariant, 'what every replica had is never "not found"')
})

const LONG_PAUSE = planFor({
  ms: 16_000,
  nodes: ['n1', 'n2', 'n3'],
  writes: [{ kind: 'registers', host: 'n2', pauseMs: 400 }],
  losesHints: false,
  faults: [
    { kind: 'pause', atMs: 2000, forMs: 12_000, machine: 'n1' },
    { kind: 'break', atMs: 3900, silentMs: 10_200, forMs: 10, machine: 'n1', keepsArrived: true }
  ]
})

/** A node comes and goes during the pause: no new heartbeat puts its old ones right. */
const VISIT = planFor({
  ms: 18_000,
  nodes: ['n1'],
  spares: ['s1'],
  writes: [{ kind: 'registers', host: 'n1', pauseMs: 400 }],
  losesHints: false,
  faults: [
    { kind: 'pause', atMs: 1000, forMs: 15_000, machine: 'n1' },
    { kind: 'join', atMs: 1200, forMs: 16_500, machine: 's1' },
    { kind: 'crash', atMs: 2500, forMs: 15_000, machine: 's1', disk: 'kept' },
    { kind: 'break', atMs: 2900, silentMs: 13_200, forMs: 10, machine: 'n1', keepsArrived: true }
  ]
})

test.serial('a node that wakes to old heartbeats blames no right clock (SPEC T5)', async t => {
  for (const plan of [LONG_PAUSE, VISIT]) {
    const { violation, coverage } = await runPlan(plan)
    t.is(violation, undefined, violation?.message)
    t.false(coverage.counts.has('clock-differs'))
  }
})

test.serial('the scenario finds a node that takes the time of old heartbeats', async t => {
  t.teardown(
    patch(
      ClusterTime.prototype,
      'heard',
      original =>
        function (this: ClusterTime, ...[id, heartbeat]: Parameters<ClusterTime['heard']>) {
          original.call(this, id, heartbeat)
        }
    )
  )
  for (const plan of [LONG_PAUSE, VISIT]) {
    t.true((await runPlan(plan)).coverage.counts.has('clock-differs'))
  }
})
