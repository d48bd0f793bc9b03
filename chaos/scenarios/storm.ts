/**
 * Faults of all kinds on one cluster, as a seed draws them, and each kind alone. The cluster has
 * three nats-servers, four nodes and three replicas; a write counts once two stores have it.
 */
import { messageOf } from '../../engine/base/thrown.js'
import { faultOf, FAULTS } from '../faults/faults.js'
import type { Fault } from '../faults/fault.js'
import { undoFaults } from '../faults/undo.js'
import type { ClusterOptions } from '../cluster-options.js'
import { answerOf } from '../machines/millpond.js'
import type { TimedStart } from '../machines/starts.js'
import { Mishap } from '../mishap.js'
import type { Arena, Scenario } from '../scenario.js'
import type { NodeCursors } from '../work/cursor-watch.js'
import { USUAL_NODES } from './storm-size.js'

const TIMES_ALONE = 2
/** From the end of a fault, and from the join of each node that it starts. */
const RECOVERED_MS = 10_000
/** Where it takes longer, the next fault waits so long at most. */
const WHOLE_MS = 60_000
const LOOK_MS = 500
/** By then the timeline has seen it too. */
const NOTED_MS = 2500
/** Of the faults after which the cluster is waited for, so many are followed by a rest. */
const RESTS = 0.25

/** The cluster and the load, as a user may set them. */
export interface ChaosSettings
  extends Pick<ClusterOptions, 'shards' | 'groups' | 'durability' | 'memoryMib'>
{
  readonly nodes: number
  /** From 2, for faults destroy a disk, to `nodes`. Default: 3, or `nodes` where that is less. */
  readonly replicas?: number | undefined
  /** Writes per second of the firehoses, at most. Without it there is no crew. */
  readonly ratePerSecond?: number | undefined
}

const clusterOf = (nodes: number, replicas = Math.min(3, nodes)) => ({
  nodes: Array.from({ length: nodes }, (_, i) => `node-${i + 1}`),
  replicas,
  servers: 3,
  smallDisks: ['node-1'],
  cabled: 'node-2',
  clients: [{ name: 'client' }, { name: 'remote', isLinked: true }]
})

const setUp = ({ nodes, replicas, ratePerSecond, ...settings }: ChaosSettings) => ({
  ...clusterOf(nodes, replicas),
  ...settings,
  ...ratePerSecond === undefined ? {} : { crew: 2, ratePerSecond }
})

/** Every kind comes once before any comes twice. */
export function storm (minutes: number, settings: ChaosSettings): Scenario {
  return {
    name: 'storm',
    shows: 'a random sequence of all kinds of faults causes no data loss and no wrong answer',
    ...setUp(settings),
    run: async arena => {
      const endsMs = performance.now() + minutes * 60_000
      let left: Fault[] = []
      let notReached = FAULTS
      for (let n = 0; performance.now() < endsMs; n++) {
        if (left.length === 0) left = [...FAULTS]
        // Of its own: how much the last fault drew may depend on time.
        const chance = arena.chance.fork(`fault ${n}`)
        const fault = chance.pick(left)
        left = left.filter(other => other !== fault)
        notReached = notReached.filter(other => other !== fault)
        await begin({ ...arena, chance }, fault)
        // Some faults come while the cluster still suffers from the last one.
        await arena.sleep(chance.between(500, 3000))
        if (!chance.chance(0.7)) continue
        await whole(arena)
        if (chance.chance(RESTS)) await same(arena)
      }
      arena.truth.notReached = notReached.map(({ name }) => name)
      await whole(arena)
    }
  }
}

/** A minute of faults in an order that never changes: the long tests run it. */
const SCHEDULE = ['node-killed', 'server-killed', 'node-still-briefly', 'disk-lost', 'link-reset',
  'node-stopped']

export const schedule: Scenario = {
  name: 'schedule',
  shows: 'a minute of faults in a fixed order causes no data loss and no wrong answer',
  ...clusterOf(3),
  crew: 1,
  run: async arena => {
    for (const name of SCHEDULE) {
      await arena.sleep(1500)
      await begin(arena, faultOf(name) as Fault)
      await whole(arena, 0)
    }
    await arena.sleep(1500)
  }
}

/** A storm once drew these two in a row, and waited for minutes for a node that it had killed. */
export const joinAfterOutage: Scenario = {
  name: 'join-after-outage',
  shows: 'nodes recover from a NATS outage, and then accept a new node while another is down',
  ...clusterOf(USUAL_NODES),
  run: async arena => {
    for (const name of ['certificate-expired', 'join-in-outage']) {
      await begin(arena, faultOf(name) as Fault)
    }
    await whole(arena)
  }
}

export function alone (fault: Fault, settings: ChaosSettings = { nodes: USUAL_NODES }): Scenario {
  const options = setUp(settings)
  const withClocks = fault.setsClocks === true ? options.nodes : []
  return {
    name: fault.name,
    shows: fault.shows,
    ...options,
    clocks: Object.fromEntries(withClocks.map(node => [node, 0])),
    refusesNothing: fault.refusesNothing === true,
    run: async arena => {
      for (let times = 0; times < TIMES_ALONE; times++) {
        await arena.sleep(1500)
        await begin(arena, fault)
        await whole(arena)
        await same(arena)
      }
    }
  }
}

/** Waits until no node lacks anything, and judges how long after the last fault that was. */
async function whole (arena: Arena, notedMs = NOTED_MS): Promise<void> {
  const { cluster, truth, sleep, tell, expect } = arena
  const { kind = 'the start', toMs: endedMs, joinedMs } = truth.spans.at(-1) ?? {}
  // A fault that had no effect has no span, but may have taken steps.
  const toMs = Math.max(joinedMs ?? endedMs ?? truth.nowMs, truth.skippedStepMs)
  const untilMs = truth.nowMs + WHOLE_MS
  let last = { lacks: '', atMs: toMs }
  while (truth.nowMs < untilMs) {
    const { lacks } = await cluster.outlook.look()
    if (lacks === '') break
    last = { lacks, atMs: truth.nowMs }
    await sleep(LOOK_MS)
  }
  expect(
    last.atMs - toMs <= RECOVERED_MS,
    `all nodes are ready ${RECOVERED_MS} ms after ${kind}, which ended at ${toMs}; ` +
      `${last.atMs - toMs} ms after that, ${last.lacks}`,
    'eventually'
  )
  if (truth.nowMs < untilMs) {
    truth.hasRecovered = true
    tell(
      `recovered${
        last.lacks === '' ? '' : `; the last node was ready after about ${last.atMs - toMs} ms`
      }`
    )
    await judgeCursors(arena, `after ${kind}, at ${truth.nowMs}`)
  } else tell(`the cluster has not recovered: ${last.lacks}`)
  await sleep(notedMs)
}

async function judgeCursors ({ cluster, truth, expect }: Arena, when: string): Promise<void> {
  try {
    const told = await Promise.all(
      [...cluster.nodes.values()].map(node => answerOf(node, 'cursors'))
    )
    const back = truth.cursors.look(told as NodeCursors[])
    expect(
      back.length === 0,
      `no committed cursor goes back ${when}; ${back.length} did: ${back[0]}`
    )
  } catch (error) {
    expect(false, `nodes report their cursors ${when}; ${messageOf(error)}`, 'eventually')
  }
}

/**
 * Under a load replicas always differ by what is on its way. So the load rests until they are the
 * same: a later fault that has a node fetch everything would hide that they are not.
 */
async function same ({ cluster, truth, restFor, expect }: Arena): Promise<void> {
  const after = `after ${truth.spans.at(-1)?.kind ?? 'the start'}, at ${truth.nowMs}`
  try {
    const tookMs = Math.round(await restFor(cluster.outlook.settled()))
    truth.rests.push(tookMs)
    const what = `replicas are identical within ${RECOVERED_MS} ms ${after}; it took ${tookMs} ms`
    expect(tookMs <= RECOVERED_MS, what, 'eventually')
  } catch (error) {
    expect(false, `replicas become identical ${after}; ${messageOf(error)}`, 'eventually')
  }
}

/** A fault that breaks off is a mistake, and the next ones find the cluster as it should be. */
async function begin (
  arena: Arena,
  { name, run, needsWholeCluster = false, destroysDisk = false }: Fault
): Promise<void> {
  const { truth, cluster, tell, expect } = arena
  if ((needsWholeCluster || destroysDisk) && truth.spans.length > 0) {
    await whole(arena, 0)
    if (destroysDisk) await same(arena)
  }
  truth.begins(name)
  tell(name)
  const [startsBefore, stepsBefore] = [cluster.starts.done.length, truth.faults.length]
  const goesOn = (what: string) => (error: unknown): void => {
    if (error instanceof Mishap || (error as { name?: unknown }).name === 'AbortError') throw error
    expect(false, `${what}: ${messageOf(error)}`)
  }
  try {
    await cluster.startMissing() // one that has crashed
    if (await run(arena) === false) {
      truth.cannotDo(name)
      if (truth.faults.length > stepsBefore) truth.skippedStepMs = truth.nowMs
      tell('skipped: this machine or this cluster cannot do it, or it had no effect')
    } else truth.ends(name)
  } catch (error) {
    goesOn(`${name} runs to its end`)(error)
    await undoFaults(cluster).catch(goesOn(`the cluster recovers from ${name}`))
    truth.ends(name)
  }
  for (const start of cluster.starts.done.slice(startsBefore)) judgeStart(arena, start, name)
  const [span, step, start] = [truth.spans.at(-1), truth.faults.at(-1), truth.starts.at(-1)]
  // One recovery has the 10 s once, however it is split by the word "ready".
  if (span?.kind === name && start !== undefined && step?.what.startsWith('start ') === true) {
    span.joinedMs = truth.nowMs - start.catchUpMs
  }
}

function judgeStart ({ truth, tell, expect }: Arena, start: TimedStart, fault: string): void {
  const { node, tookMs, catchUpMs, wentFirst } = start
  const took = `${catchUpMs} ms${wentFirst ? '' : ', and its priority could not be raised'}`
  truth.starts.push(start)
  expect(
    catchUpMs <= RECOVERED_MS,
    `${node} is ready ${RECOVERED_MS} ms after the last join in ${fault}; it took ${took}`,
    'eventually'
  )
  tell(`${node} took ${tookMs} ms to start, ${catchUpMs} of them to catch up`)
}
