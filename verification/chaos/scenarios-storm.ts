/**
 * The scenarios that are built from the list of faults: the storm, which draws faults of all kinds
 * by its seed, fixed sequences, and each fault alone. By default the cluster has three
 * nats-servers, four nodes and three replicas.
 */
import { messageOf } from '../../engine/base/thrown.js'
import { answerOf, type TimedStart } from './cluster-nodes.js'
import type { Cluster, ClusterOptions } from './cluster.js'
import type { Fault } from './faults-common.js'
import { intruderFaults, linkFaults, messageFaults, serverFaults } from './faults-network.js'
import { clockFaults, diskFaults, memberFaults, processFaults } from './faults-nodes.js'
import type { NodeCursors } from './oracle.js'
import type { Scenario, ScenarioContext } from './runner.js'
import { DEFAULT_STORM_NODES } from './scenarios-storm-size.js'
import { HarnessError } from './scope.js'

/* All kinds of faults. A storm draws from them, and each is also a scenario of its own. */

export const FAULTS: readonly Fault[] = Object.freeze([...processFaults, ...memberFaults,
  ...diskFaults, ...serverFaults, ...linkFaults, ...clockFaults, ...messageFaults,
  ...intruderFaults])

export function faultOf (name: string): Fault | undefined {
  return FAULTS.find(fault => fault.name === name)
}

/*
 * Restores the cluster after a fault was aborted, so that later faults start from a healthy state.
 */

async function undoFaults (cluster: Cluster): Promise<void> {
  const { nats, nodes, disks, options } = cluster
  for (const name of cluster.linked) await cluster.plugIn(name)
  for (const n of nats.ports.keys()) for (const link of nats.routesOf(n)) link.mend()
  await nats.restore()
  for (const [name, { child }] of [...nodes]) {
    child.kill('SIGCONT')
    cluster.programs.setClock(name, 0)
    cluster.programs.burden(name, 0)
    if (!options.nodes.includes(name)) await cluster.stop(name)
  }
  for (const name of options.smallDisks ?? []) {
    await disks.empty(name).catch(async (error: unknown) => {
      if (!disks.canFail(name)) throw error
      // A disk that is read-only has to be repaired first, while its node is down.
      if (nodes.has(name)) await cluster.kill(name)
      await disks.mend(name)
      await disks.empty(name)
    })
  }
  await cluster.startMissing()
}

const TIMES_ALONE = 2
/**
 * The time limit for recovery, from the end of a fault and from the join of each node that it
 * starts.
 */
const RECOVERED_MS = 10_000
/** If recovery takes longer, the next fault waits at most this long. */
const MAX_RECOVERY_WAIT_MS = 60_000
const POLL_MS = 500
/** The timeline has sampled the recovery within this time. */
const NOTED_MS = 2500
/** The fraction of awaited recoveries that are followed by a pause of the load. */
const PAUSE_SHARE = 0.25

/** The cluster and the load, as a user may set them. */
export interface ChaosSettings
  extends Pick<ClusterOptions, 'shards' | 'groups' | 'durability' | 'memoryMib'>
{
  readonly nodes: number
  /**
   * At least 2, because faults destroy disks, and at most `nodes`. Default: the smaller of 3 and
   * `nodes`.
   */
  readonly replicas?: number | undefined
  /** Writes per second of the firehoses, at most. Without it there is no load generator. */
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
    run: async context => {
      const endsMs = performance.now() + minutes * 60_000
      let left: Fault[] = []
      let notReached = FAULTS
      for (let n = 0; performance.now() < endsMs; n++) {
        if (left.length === 0) left = [...FAULTS]
        // Each fault has its own generator, because the number of draws of the last one may depend
        // on timing.
        const chance = context.chance.fork(`fault ${n}`)
        const fault = chance.pick(left)
        left = left.filter(other => other !== fault)
        notReached = notReached.filter(other => other !== fault)
        await inject({ ...context, chance }, fault)
        // Some faults begin before the cluster has recovered from the last one.
        await context.sleep(chance.between(500, 3000))
        if (!chance.chance(0.7)) continue
        await awaitRecovery(context)
        if (chance.chance(PAUSE_SHARE)) await awaitIdenticalReplicas(context)
      }
      context.truth.notReached = notReached.map(({ name }) => name)
      await awaitRecovery(context)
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
  run: async context => {
    for (const name of SCHEDULE) {
      await context.sleep(1500)
      await inject(context, faultOf(name) as Fault)
      await awaitRecovery(context, 0)
    }
    await context.sleep(1500)
  }
}

/**
 * A regression test: after these two faults in a row, the storm must not wait for a node that it
 * has killed.
 */
export const joinAfterOutage: Scenario = {
  name: 'join-after-outage',
  shows: 'nodes recover from a NATS outage, and then accept a new node while another is down',
  ...clusterOf(DEFAULT_STORM_NODES),
  run: async context => {
    for (const name of ['certificate-expired', 'join-in-outage']) {
      await inject(context, faultOf(name) as Fault)
    }
    await awaitRecovery(context)
  }
}

export function singleFault (
  fault: Fault,
  settings: ChaosSettings = { nodes: DEFAULT_STORM_NODES }
): Scenario {
  const options = setUp(settings)
  const withClocks = fault.setsClocks === true ? options.nodes : []
  return {
    name: fault.name,
    shows: fault.shows,
    ...options,
    clocks: Object.fromEntries(withClocks.map(node => [node, 0])),
    refusesNothing: fault.refusesNothing === true,
    run: async context => {
      for (let times = 0; times < TIMES_ALONE; times++) {
        await context.sleep(1500)
        await inject(context, fault)
        await awaitRecovery(context)
        await awaitIdenticalReplicas(context)
      }
    }
  }
}

/** Waits until all nodes are ready, and checks how long after the last fault that was. */
async function awaitRecovery (context: ScenarioContext, notedMs = NOTED_MS): Promise<void> {
  const { cluster, truth, sleep, tell, expect } = context
  const { kind = 'the start', toMs: endedMs, joinedMs } = truth.spans.at(-1) ?? {}
  // A fault that had no effect has no span, but may have taken steps.
  const toMs = Math.max(joinedMs ?? endedMs ?? truth.nowMs, truth.skippedStepMs)
  const untilMs = truth.nowMs + MAX_RECOVERY_WAIT_MS
  let last = { lacks: '', atMs: toMs }
  while (truth.nowMs < untilMs) {
    const { lacks } = await cluster.outlook.look()
    if (lacks === '') break
    last = { lacks, atMs: truth.nowMs }
    await sleep(POLL_MS)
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
    await checkCursors(context, `after ${kind}, at ${truth.nowMs}`)
  } else tell(`the cluster has not recovered: ${last.lacks}`)
  await sleep(notedMs)
}

async function checkCursors (
  { cluster, truth, expect }: ScenarioContext,
  when: string
): Promise<void> {
  try {
    const reported = await Promise.all(
      [...cluster.nodes.values()].map(node => answerOf(node, 'cursors'))
    )
    const back = truth.cursors.check(reported as NodeCursors[])
    expect(
      back.length === 0,
      `no committed cursor goes back ${when}; ${back.length} did: ${back[0]}`
    )
  } catch (error) {
    expect(false, `nodes report their cursors ${when}; ${messageOf(error)}`, 'eventually')
  }
}

/**
 * Under load, replicas always differ by the writes in flight. So this pauses the load until they
 * are identical. Otherwise a later fault that makes a node fetch everything could hide a
 * difference.
 */
async function awaitIdenticalReplicas (
  { cluster, truth, pauseLoadFor, expect }: ScenarioContext
): Promise<void> {
  const after = `after ${truth.spans.at(-1)?.kind ?? 'the start'}, at ${truth.nowMs}`
  try {
    const tookMs = Math.round(await pauseLoadFor(cluster.outlook.settled()))
    truth.rests.push(tookMs)
    const what = `replicas are identical within ${RECOVERED_MS} ms ${after}; it took ${tookMs} ms`
    expect(tookMs <= RECOVERED_MS, what, 'eventually')
  } catch (error) {
    expect(false, `replicas become identical ${after}; ${messageOf(error)}`, 'eventually')
  }
}

/**
 * Injects one fault. If it throws, that counts as a violation, and the cluster is restored for the
 * next one.
 */
async function inject (
  context: ScenarioContext,
  { name, run, needsWholeCluster = false, destroysDisk = false }: Fault
): Promise<void> {
  const { truth, cluster, tell, expect } = context
  if ((needsWholeCluster || destroysDisk) && truth.spans.length > 0) {
    await awaitRecovery(context, 0)
    if (destroysDisk) await awaitIdenticalReplicas(context)
  }
  truth.begins(name)
  tell(name)
  const [startsBefore, stepsBefore] = [cluster.starts.done.length, truth.faults.length]
  const goesOn = (what: string) => (error: unknown): void => {
    if (error instanceof HarnessError || (error as { name?: unknown }).name === 'AbortError') {
      throw error
    }
    expect(false, `${what}: ${messageOf(error)}`)
  }
  try {
    await cluster.startMissing() // restarts any node that has crashed
    if (await run(context) === false) {
      truth.cannotDo(name)
      if (truth.faults.length > stepsBefore) truth.skippedStepMs = truth.nowMs
      tell('skipped: this machine or this cluster cannot do it, or it had no effect')
    } else truth.ends(name)
  } catch (error) {
    goesOn(`${name} runs to its end`)(error)
    await undoFaults(cluster).catch(goesOn(`the cluster recovers from ${name}`))
    truth.ends(name)
  }
  for (const start of cluster.starts.done.slice(startsBefore)) checkStart(context, start, name)
  const [span, step, start] = [truth.spans.at(-1), truth.faults.at(-1), truth.starts.at(-1)]
  // The time before and after the node reports ready shares one recovery limit of 10 s.
  if (span?.kind === name && start !== undefined && step?.what.startsWith('start ') === true) {
    span.joinedMs = truth.nowMs - start.catchUpMs
  }
}

function checkStart (
  { truth, tell, expect }: ScenarioContext,
  start: TimedStart,
  fault: string
): void {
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
