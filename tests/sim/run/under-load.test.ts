/**
 * A node far away joins while writes go on. Seeds ask for progress only once the writes have ended,
 * and their links are short: so they passed while such a node was never ready for real.
 */
import test, { type ExecutionContext } from 'ava'
import { GapBuffer } from '../../../replication/deltas/inbox.js'
import { SketchRoundTrips } from '../../../replication/repair/sketch-round.js'
import { Links } from '../../../verification/sim/world-network.js'
import { patch } from '../../../verification/sim/patch.js'
import { CACHE, CLUSTER, planFor } from '../../../verification/sim/plan-scenarios.js'
import { runPlan } from '../../../verification/sim/run-seed.js'
import { World } from '../../../verification/sim/world.js'

/** There and back takes longer than a sender keeps its batches. */
const DISTANCE_MS = 180
/** A diff comes in parts, or is merged in steps. The deltas that were sent after it overtake it. */
const OVERTAKEN_MS = 30

const SCENARIO = planFor({
  ms: 4000,
  nodes: ['n1'],
  spares: ['n2'],
  shape: { shards: 4, groups: 1, replicas: 2 },
  concerns: ['buffered'],
  writes: [{ kind: 'registers', host: 'n1', pauseMs: 2 }],
  losesHints: false,
  faults: [{ kind: 'join', atMs: 500, forMs: 4000, machine: 'n2' }]
})

/** @returns the phase of the one placement group on each node, as the writes end */
async function phasesUnderLoad (t: ExecutionContext): Promise<unknown> {
  let phases: unknown
  let sleep: (ms: number) => Promise<void>
  t.teardown(patch(World.prototype, 'wentUp', original =>
    function (this: World, host) {
      sleep = ms => new Promise(resolve => this.scheduler.after(ms, 'a diff is merged', resolve))
      original.call(this, host)
    }))
  t.teardown(
    patch(
      SketchRoundTrips.prototype,
      'diffs',
      original =>
        async function (this: SketchRoundTrips, peer, asked) {
          const answer = await original.call(this, peer, asked)
          if (phases === undefined) {
            await sleep(OVERTAKEN_MS)
          }
          return answer
        }
    )
  )
  t.teardown(
    patch(Links.prototype, 'arrivalMs', original =>
      function (this: Links, from, to, nowMs) {
        const isFar = from !== to && phases === undefined
        return original.call(this, from, to, isFar ? nowMs + DISTANCE_MS : nowMs)
      })
  )
  t.teardown(patch(World.prototype, 'heal', original =>
    function (this: World) {
      phases = this.nodesOf(CLUSTER).map(({ inside }) =>
        inside?.replicas.get(CACHE)?.replicator.held.phase(0)
      )
      original.call(this)
    }))
  const { violation } = await runPlan(SCENARIO)
  t.is(violation, undefined, violation?.message)
  return phases
}

test.serial('a node far away has fetched all before the writes end (SPEC R3, R20)', async t => {
  t.deepEqual(await phasesUnderLoad(t), ['ready', 'ready'])
})

test.serial('the scenario finds a node that forgets the batches behind a gap', async t => {
  t.teardown(patch(GapBuffer.prototype, 'keep', () => () => {}))
  t.deepEqual(await phasesUnderLoad(t), ['ready', 'syncing'])
})
