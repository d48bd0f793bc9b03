/**
 * Hand-made plans, each for one scenario. Whatever a scenario does not specify is small, free of
 * faults and the same every time.
 */
import type { ClusterPlan, Fault, Plan } from './plan.js'
import { SimRandom } from './random.js'
import type { ConsumerPlan } from './workload-consumers.js'
import type { WritesPlan } from './workload-writes.js'

export interface Scenario {
  readonly seed?: number
  readonly ms?: number
  readonly pace?: Plan['pace']
  readonly nodes: readonly string[]
  readonly spares?: readonly string[]
  readonly clients?: readonly string[]
  readonly inMemory?: readonly string[]
  readonly shape?: ClusterPlan['caches'][string]
  readonly limits?: Plan['limits']
  readonly maxMessageBytes?: number
  readonly concerns?: Plan['concerns']
  readonly writes: ReadonlyArray<Pick<WritesPlan, 'kind' | 'host'> & Partial<WritesPlan>>
  readonly consumers?: ReadonlyArray<Partial<ConsumerPlan>>
  readonly faults?: readonly Fault[]
  readonly losesHints?: boolean
  readonly slowBeats?: readonly string[]
}

export const CLUSTER = 'alpha'
export const CACHE = 'offers'

export function planFor (scenario: Scenario): Plan {
  const {
    seed = 1,
    ms = 8000,
    pace = 'fast',
    nodes,
    spares = [],
    clients = [],
    inMemory = [],
    shape = { shards: 8, groups: 4, replicas: 2 },
    limits = 'usual',
    concerns = ['in-sync'],
    writes,
    consumers = [],
    faults = [],
    losesHints = true,
    slowBeats = []
  } = scenario
  return {
    seed,
    safetyMs: ms,
    pace,
    settleMs: 20_000,
    limits,
    maxMessageBytes: scenario.maxMessageBytes ?? (limits === 'small' ? 12 : 900) * 1024,
    concerns,
    clusters: [{ name: CLUSTER, nodes, spares, clients, inMemory, caches: { [CACHE]: shape } }],
    writes: writes.map((plan, id) => ({
      cluster: CLUSTER,
      cache: CACHE,
      pauseMs: 40,
      keys: 6,
      ...plan,
      id
    })),
    consumers: consumers.map((plan, i) => ({
      cluster: CLUSTER,
      cache: CACHE,
      group: `g${i}`,
      ratePerSecond: 5000,
      batchSize: 100,
      runsForMs: 60_000,
      commitChance: 0.5,
      ...plan
    })),
    slowStarts: [],
    slowBeats,
    losesHints,
    faults: [...faults].sort((a, b) => a.atMs - b.atMs)
  }
}

/*
 * Worlds in which one node is unreachable for longer than the failure timeout, and all other nodes
 * die around the time of its return. It has missed records that two stores have, and must not
 * answer "not found" for them (SPEC R19). This cannot be a mix: most seeds have a partition, and
 * one side of a partition may give exactly that answer.
 */

export function outagePlanOf (seed: number): Plan {
  const random = new SimRandom(seed).fork('outage')
  const others = ['n2', 'n3', 'n4'].slice(0, random.int(2, 3))
  const atMs = random.between(1500, 2000)
  const forMs = random.between(900, 1800)
  // The others die before the node is back, between their first heartbeat and the exchange, or
  // during the exchange.
  const deathsMs = atMs + forMs +
    random.pick([random.between(-300, 0), random.between(0, 30), random.between(0, 200)])
  const spreadMs = random.pick([0, 20, 200])
  const spares = random.chance(0.3) ? ['s1'] : []
  const joins = spares.map((machine): Fault => ({ kind: 'join', atMs, forMs: 5500, machine }))
  const deaths = [...others, ...spares].flatMap(machine =>
    deathOf(random, machine, deathsMs + random.between(0, spreadMs))
  )
  return planFor({
    seed,
    nodes: ['n1', ...others],
    spares,
    clients: ['c1'],
    shape: { shards: 8, groups: 4, replicas: random.pick([2, 3]) },
    writes: [{ kind: 'stored', host: 'c1' }],
    losesHints: false,
    faults: [...outageOf(random, 'n1', atMs, forMs), ...joins, ...deaths]
  })
}

/** One or two nodes are away for longer. Others join meanwhile, take writes, and some die. */
export function newcomersPlanOf (seed: number): Plan {
  const random = new SimRandom(seed).fork('newcomers')
  const away = ['n1', 'n2'].slice(0, random.int(1, 2))
  // A process that pauses for less than 2 s keeps its connection (faults.ts).
  const isShort = random.chance(0.6)
  const backMs = isShort ? 3450 : 4800
  // If no old node is connected, the new nodes start a cluster of their own.
  const staying = isShort && random.chance(0.3) ? [] : ['n3']
  const spares = ['s1', 's2']
  const outages = away.flatMap((machine): Fault[] => {
    const atMs = random.between(1500, 1700)
    const forMs = backMs - atMs + (isShort ? 0 : random.pick([0, random.between(0, 800)]))
    if (!isShort) return outageOf(random, machine, atMs, forMs)
    // On a busy machine, heartbeats wait for their time slice, but batches from unknown nodes do
    // not.
    const busy: Fault = { kind: 'busy', atMs: backMs - 10, forMs: 300, machine, clockReadMs: 1 }
    return [{ kind: 'pause', atMs, forMs, machine }, busy]
  })
  const joins = spares.map((machine): Fault => {
    const atMs = random.between(1700, backMs - 1500)
    return { kind: 'join', atMs, forMs: 8900 - atMs, machine }
  })
  const deaths = random.some([...staying, ...spares], 0.7).flatMap(machine =>
    deathOf(random, machine, backMs + random.between(-900, 200))
  )
  return planFor({
    seed,
    ms: 9000,
    nodes: [...away, ...staying],
    spares,
    clients: ['c1'],
    shape: { shards: 8, groups: 4, replicas: random.int(1, 3) },
    writes: [{ kind: 'stored', host: 'c1', pauseMs: 20 }],
    losesHints: false,
    faults: [...outages, ...joins, ...deaths]
  })
}

/**
 * Breaks the connection, pauses the process, or both. With both, the process wakes up to old
 * heartbeats.
 */
function outageOf (random: SimRandom, machine: string, atMs: number, forMs: number): Fault[] {
  const pause: Fault = { kind: 'pause', atMs, forMs, machine, isSuspension: random.chance(0.3) }
  const silentMs = random.pick([0, random.between(0, forMs - 20)])
  const heardMs = random.between(0, 400)
  return random.pick<Fault[]>([
    [{ kind: 'break', atMs, silentMs, forMs: forMs - silentMs, machine }],
    [pause],
    [pause, {
      kind: 'break',
      atMs: atMs + heardMs,
      silentMs: forMs - heardMs + 20,
      forMs: 10,
      machine,
      keepsArrived: true
    }]
  ])
}

/** Kills a node once or twice, or closes it gracefully. */
function deathOf (random: SimRandom, machine: string, atMs: number): Fault[] {
  const forMs = random.between(100, 3000)
  const crash: Fault = { kind: 'crash', atMs, forMs, machine, disk: 'kept' }
  const before: Fault = { ...crash, atMs: atMs - random.between(200, 500), forMs: 10 }
  return random.pick<Fault[]>([[crash], [crash], [before, crash], [{
    kind: 'leave',
    atMs,
    forMs,
    machine
  }]])
}
