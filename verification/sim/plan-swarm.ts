/**
 * Generates the plan of a seed: how many nodes, which workloads, and which faults. Leaving kinds of
 * faults out is as important as putting them in, because a fault that is always present hides bugs
 * that show only without it (swarm testing, Groce et al. 2012).
 *
 * Ranges of higher seeds add features: cold shards, zones, placement changes, scrubs, splits and
 * regions.
 */
import { Generations } from '../../engine/topology/topology.js'
import { behindTimeoutMs } from '../../pubsub/consumer/scope.js'
import type { WriteConcern } from '../../replication/deltas/write-concern.js'
import type { Locality } from '../../replication/membership/placement.js'
import { mixesOf, withFields, withoutMemoryLoss, type Mix } from './plan-mixes.js'
import { CALM, FAULT_KINDS, slowestPace, type ClusterPlan, type Fault, type Plan } from './plan.js'
import { SimRandom } from './random.js'
import type { ConsumerPlan } from './workload-consumers.js'
import type { WritesPlan } from './workload-writes.js'

/**
 * Seeds that found a bug in the product, each with a description. They run with the tests. If the
 * plan generator changes, a seed gets another world. The entry then still documents the bug, but a
 * scenario or a unit test has to cover it.
 */
export interface Regression {
  readonly seed: number
  readonly what: string
}

export const REGRESSIONS: readonly Regression[] = [
  { seed: 1, what: 'Batches of a group that its sender had given up counted as lag for ever.' },
  {
    seed: 2,
    what: 'A retry that had lost to its own first copy was dead where it was taken and alive on ' +
      'other replicas.'
  },
  {
    seed: 3,
    what:
      'Two committed cursors, joined by the greater clocks, covered a record of which the group ' +
      'was only ever shown pieces.'
  },
  {
    seed: 5,
    what: 'A lost hint was never noticed while the rest of its placement group kept changing.'
  },
  { seed: 12, what: 'A buffered delete and its retry tied, and both stayed.' },
  { seed: 18, what: 'A batch replayed on the subject of another cluster was merged there.' },
  {
    seed: 20,
    what:
      'A peer that was reset kept the parts of entries that dropped tombstones had taken from ' +
      'them elsewhere.'
  },
  {
    seed: 32,
    what: 'A node that had started with its clock a day ahead told consumers what had ended, ' +
      'before it heard another node.'
  },
  {
    seed: 51,
    what:
      'A consumer whose cursor was ahead of both replicas went from one to the other and back ' +
      'without a pause.'
  },
  {
    seed: 61,
    what:
      'A write was refused at its second replica, and its writer told that nothing had changed, ' +
      'though the first one had taken it.'
  },
  {
    seed: 77,
    what:
      'Of two replicas that were both behind, a consumer asked each for one half of the shards, ' +
      'and started none of them over.'
  },
  {
    seed: 567,
    what: 'A node gave up its stored copy of a group for one that another node held in memory only.'
  },
  {
    seed: 567,
    what:
      'A deleted counter went on from its old total, because a tombstone of another record was ' +
      'timestamped ahead.'
  },
  {
    seed: 558,
    what: 'Increments were not taken again after a delete whose tombstone had been dropped.'
  },
  {
    seed: 637,
    what: 'A store was declared lost as soon as it was away: its time counted from an earlier cut.'
  },
  {
    seed: 371,
    what: 'A consumer group began on both sides of a cut, and was never told of a delete.'
  },
  {
    seed: 726,
    what: 'A node stalled with a copy of an add until all had dropped its removal.'
  },
  {
    seed: 750,
    what: 'Of two processes under one name the wrong one answered, and batches that were missing ' +
      'counted as merged.'
  },
  {
    seed: 904,
    what: 'After a long cut a copy of an add stayed at the replica that had dropped its removal, ' +
      'and at no other.'
  },
  {
    seed: 967,
    what:
      'A write was refused as timestamped too far ahead, and taken all the same when the network ' +
      'delivered it again after the clock had caught up.'
  }
]

/*
 * Worlds whose nodes and clients have zones and hosts (SPEC R40, R41). They have their own range of
 * seeds.
 */

/** From here on, nodes spill only in every second seed. */
export const FIRST_ZONED_SEED = 200_001

/** @param isCalm whether the checks of the plan rely on a world with few faults */
function withZones (plan: Plan, isCalm: boolean): Plan {
  if (plan.seed < FIRST_ZONED_SEED) return plan
  const random = new SimRandom(plan.seed).fork('zones')
  const { nodes, spares, clients, inMemory = [] } = plan.clusters[0] as ClusterPlan
  const zones = ['x', 'y', 'z'].slice(0, random.int(1, 3))
  const machines = [...nodes, ...spares, ...clients]
  const places = Object.fromEntries(machines.map((name): [string, Locality] => [name, {
    ...random.chance(0.9) && { zone: random.pick(zones) },
    ...random.chance(0.7) && { host: random.pick(['p', 'q']) }
  }]))
  const lost = random.pick(zones)
  const from = machines.filter(name => places[name]?.zone === lost)
  const to = machines.filter(name => !from.includes(name))
  const [atMs, forMs] = [random.between(500, plan.safetyMs * 0.7), random.between(300, 4000)]
  const loss: Fault[] = random.chance(0.5)
    ? [{ kind: 'partition', atMs, forMs, from, to, oneWay: false }]
    : from.filter(name => nodes.includes(name))
      .map(machine => ({ kind: 'crash', atMs, forMs, machine, disk: 'kept' }))
  const isLost = !isCalm && inMemory.length === 0 && to.length > 0 && from.length > 0
  const faults = [...plan.faults, ...isLost ? loss : []].sort((a, b) => a.atMs - b.atMs)
  return { ...plan, places, faults }
}

/*
 * Worlds in which nodes have memory for only a few shards, or for none. They have their own range
 * of seeds, because the other seeds are known to find certain bugs and must not change.
 */

export const FIRST_COLD_SEED = 100_001

const KIB = 1024
const COLD_DISK_FAULTS = ['slow-disk', 'full-disk', 'unreadable-disk', 'rotting-disk'] as const

/** @param isCalm whether the checks of the plan rely on a world with few faults */
function withSpilling (plan: Plan, isCalm: boolean): Plan {
  if (plan.seed < FIRST_COLD_SEED) return plan
  if (plan.seed >= FIRST_ZONED_SEED && plan.seed % 2 === 1) return plan
  const random = new SimRandom(plan.seed).fork('spilling')
  const spilling = {
    budgetBytes: random.pick([1, 32, 64, 128, 512]) * KIB,
    idleMs: random.pick([30, 300, 600_000])
  }
  const { nodes, inMemory = [] } = plan.clusters[0] as ClusterPlan
  const faults = Array.from({ length: isCalm ? 0 : random.int(0, 3) }, () => ({
    kind: random.pick(COLD_DISK_FAULTS),
    machine: random.pick(nodes),
    atMs: random.int(0, Math.floor(plan.safetyMs * 0.8)),
    forMs: random.int(100, 3000)
  })).filter(({ machine }) => !inMemory.includes(machine))
  return { ...plan, spilling, faults: [...plan.faults, ...faults].sort((a, b) => a.atMs - b.atMs) }
}

/*
 * Worlds whose nodes scrub continuously under all other faults, and in which one bit of a value is
 * flipped at the end (faults-corruption.ts). They have their own range of seeds. All have zones,
 * and every second one has cold shards.
 */

export const FIRST_SCRUB_SEED = 300_001

function withScrub (plan: Plan, addSpilling: (plan: Plan) => Plan): Plan {
  if (plan.seed < FIRST_SCRUB_SEED) return addSpilling(plan)
  const scrubPeriodMs = new SimRandom(plan.seed).fork('scrub').pick([1000, 2500])
  return { ...plan.seed % 2 === 0 ? addSpilling(plan) : plan, scrubPeriodMs }
}

/*
 * Worlds with zones in which an operator changes the zone, host or weight of running nodes, and
 * drains them, in addition to all other faults (SPEC R44, R45). Half of the changes are reverted.
 */

export const FIRST_PLACED_SEED = 250_001
/** From here on the number of replicas changes too (SPEC R46). */
export const FIRST_REPLICAS_SEED = 275_001

const CHANGES = [{ isDrained: true }, { isDrained: true }, { weight: 0.1 }, { weight: 10 }, {
  zone: 'x'
}, { zone: 'w', host: 'p' }, { zone: null, host: null }]

/** @param isCalm whether the checks of the plan rely on a world with few faults */
function withPlaceChanges (plan: Plan, isCalm: boolean): Plan {
  if (isCalm || plan.seed < FIRST_PLACED_SEED || plan.seed >= FIRST_SCRUB_SEED) return plan
  const random = new SimRandom(plan.seed).fork('place changes')
  const { nodes, caches } = plan.clusters[0] as ClusterPlan
  const changes = Array.from({ length: random.int(2, 6) }, (): Fault => ({
    kind: 'place',
    atMs: random.between(500, plan.safetyMs * 0.9),
    forMs: random.between(10, 3000),
    machine: random.pick(nodes),
    change: random.pick(CHANGES),
    isTakenBack: random.chance(0.5)
  }))
  for (let left = plan.seed < FIRST_REPLICAS_SEED ? 0 : random.int(1, 4); left > 0; left--) {
    changes.push({
      kind: 'replicas',
      atMs: random.between(500, plan.safetyMs * 0.9),
      forMs: random.between(10, 3000),
      machine: random.pick(nodes),
      caches,
      isTakenBack: random.chance(0.7)
    })
  }
  return { ...plan, faults: [...plan.faults, ...changes].sort((a, b) => a.atMs - b.atMs) }
}

/*
 * Worlds of two or three regions (SPEC R50 to R54). Each region has the faults of a cluster, and
 * the links between regions are cut for longer than tombstones are kept. They have their own seeds,
 * workloads and checks (run-regions.ts).
 */

export const FIRST_REGION_SEED = 400_001
/** From here on each region splits its shards at times of its own. */
export const FIRST_REGION_SPLIT_SEED = 450_001
const REGION_SEEDS = 100_000
export const REGION_CACHE = 'offers'

/** Only faults that lose no acknowledged write, so that sums must be exact. */
const REGION_FAULT_KINDS = ['links', 'partition', 'clog', 'break', 'crash', 'crash-all', 'pause',
  'stall', 'flap', 'slow-disk', 'leave'] as const satisfies ReadonlyArray<Fault['kind']>

const LAYOUTS: ReadonlyArray<Readonly<Record<string, readonly string[]>>> = [
  { eu: ['us'], us: ['eu'] },
  { ap: ['eu', 'us'], eu: ['ap', 'us'], us: ['ap', 'eu'] },
  { ap: ['eu'], eu: ['ap', 'us'], us: ['eu'] },
  // Both spokes sort before the hub, so each closes writer summaries of its own.
  { ap: ['us'], eu: ['us'], us: ['ap', 'eu'] }
]

type DrawFaults = (
  random: SimRandom,
  cluster: ClusterPlan,
  safetyMs: number,
  kinds: typeof REGION_FAULT_KINDS
) => Fault[]

function isRegionSeed (seed: number): boolean {
  return seed >= FIRST_REGION_SEED && seed < FIRST_REGION_SEED + REGION_SEEDS
}

function regionPlan (seed: number, safetyMs: number, drawFaults: DrawFaults): Plan {
  const random = new SimRandom(seed).fork('regions')
  const shape = random.pick([{ shards: 2, groups: 2 }, { shards: 8, groups: 4 }])
  const clusters = Object.entries(random.pick(LAYOUTS)).map(([name, regions]): ClusterPlan => {
    const nodes = Array.from({ length: random.int(2, 3) }, (_, i) => `${name}${i + 1}`)
    const caches = { [REGION_CACHE]: { ...shape, replicas: random.int(2, nodes.length) } }
    return { name, nodes, spares: [], clients: [`${name}-writer`], regions, caches }
  })
  const within = clusters.flatMap(cluster =>
    drawFaults(random.fork(cluster.name), { ...cluster, clients: [] }, safetyMs, REGION_FAULT_KINDS)
  ).map((fault): Fault => fault.kind === 'crash' ? { ...fault, disk: 'kept' } : fault)
  const cuts = Array.from({ length: random.int(1, 3) }, (): Fault => {
    const { nodes: from } = random.pick(clusters)
    const to = clusters.flatMap(({ nodes }) => nodes === from ? [] : nodes)
    const [atMs, forMs] = [random.between(1000, safetyMs * 0.8), random.between(300, 8000)]
    return { kind: 'partition', atMs, forMs, from, to, oneWay: random.chance(0.2) }
  })
  const { nodes, clients } = random.pick(clusters)
  const byMs = random.pick([0, 0, -1500, 1500])
  const skew = (byMs === 0 ? [] : [...nodes, ...clients])
    .map((machine): Fault => ({ kind: 'clock-jump', atMs: 0, forMs: 0, machine, byMs }))
  const limits = random.chance(0.5) ? 'small' : 'usual'
  const histories = seed < FIRST_REGION_SPLIT_SEED ? [] : random.pick([['s'], ['s', 'ss']])
  const splits = clusters.flatMap(({ nodes: its }) =>
    histories.map((history, at): Fault => {
      const atMs = safetyMs * (0.1 + 0.8 * (at + random.between(0, 1)) / histories.length)
      return { kind: 'split', machine: random.pick(its), history, atMs, forMs: 1 }
    })
  )
  return {
    seed,
    safetyMs,
    pace: random.pick(['fast', 'collecting', 'collecting', 'forgetting', 'forgetting'] as const),
    settleMs: 40_000,
    limits,
    hasShortVectors: random.chance(0.6),
    ...random.chance(0.25) && { spilling: { budgetBytes: 32 * 1024, idleMs: 300 } },
    maxMessageBytes: (limits === 'small' ? 12 : 900) * 1024,
    clusters,
    writes: [],
    concerns: [],
    consumers: [],
    faults: [...skew, ...within, ...cuts, ...splits].sort((a, b) => a.atMs - b.atMs),
    slowStarts: [],
    slowBeats: [],
    losesHints: false
  }
}

/*
 * Worlds in which the shards are doubled once or twice, in addition to all other faults (SPEC R60
 * to R67). Some splits are requested from a node that is cut off, or that dies soon after. In the
 * later seeds the shards are also halved again, and a node may miss several changes.
 */

export const FIRST_SPLIT_SEED = 350_001
export const FIRST_MERGE_SEED = 375_001
const LAST_SPLIT_SEED = 399_999
const HISTORIES = ['sm', 'sms', 'ssm', 'smsm', 'ssmm']

/** Returns all splits and merges that the cache of a consumer may go through. */
export function generationsOf (
  { clusters, faults }: Plan,
  { cluster, cache }: { readonly cluster: string, readonly cache: string }
): Generations {
  const first = clusters.find(({ name }) => name === cluster)?.caches[cache]?.shards ?? 1
  const histories = faults.flatMap(it => it.kind === 'split' ? it.history ?? 'ss' : [])
  return new Generations(first, histories.sort().at(-1) ?? '')
}

/** Requests each change several times, because a merge is refused while a node is away. */
function changesOf (random: SimRandom, nodes: readonly string[], safetyMs: number): Fault[] {
  const all = random.pick(HISTORIES)
  return all.split('').flatMap((_, at) =>
    Array.from({ length: 6 }, (): Fault => ({
      kind: 'split',
      machine: random.pick(nodes),
      history: all.slice(0, at + 1),
      atMs: random.between(800 + safetyMs * 0.6 * at / all.length, safetyMs * 0.95),
      forMs: 1
    }))
  )
}

/** @param isCalm whether the checks of the plan rely on a world with few faults */
function withSplits (plan: Plan, isCalm: boolean): Plan {
  if (plan.seed < FIRST_SPLIT_SEED || plan.seed > LAST_SPLIT_SEED) return plan
  const random = new SimRandom(plan.seed).fork('splits')
  const { nodes, inMemory = [] } = plan.clusters[0] as ClusterPlan
  const isMerged = plan.seed >= FIRST_MERGE_SEED
  const faults = Array.from({ length: isMerged ? 0 : random.int(1, 2) }, (): Fault[] => {
    const [machine, atMs] = [random.pick(nodes), random.between(800, plan.safetyMs * 0.9)]
    const split: Fault = { kind: 'split', machine, atMs, forMs: 1 }
    const [other, forMs] = [random.pick(nodes), random.between(50, 1500)]
    const kind = isCalm ? 'none' : random.pick(['none', 'crash', 'partition'])
    if (kind === 'crash' && !inMemory.includes(other)) {
      const diesMs = atMs + random.between(0, 80)
      return [split, { kind, machine: other, disk: 'kept', atMs: diesMs, forMs }]
    }
    if (kind !== 'partition') return [split]
    const [from, to] = [nodes.filter(name => name !== other), [other]]
    return [split, { kind, from, to, oneWay: random.chance(0.5), atMs: atMs - 20, forMs }]
  }).flat().concat(isMerged ? changesOf(random, nodes, plan.safetyMs) : [])
  // A scrub takes most of the time of a run, so only every third of these worlds has one. Its
  // period must not align with the periodic checks, which would then always coincide with a scrub
  // step.
  const { scrubPeriodMs = 0, ...unscrubbed } = plan
  return {
    ...unscrubbed,
    ...plan.seed % 3 === 0 && { scrubPeriodMs: scrubPeriodMs + 97 },
    faults: [...plan.faults, ...faults].sort((a, b) => a.atMs - b.atMs)
  }
}

const MAIN = 'alpha'
const OTHER = 'beta'
const SETTLE_MS = 20_000
const PACE_CHOICES: ReadonlyArray<Plan['pace']> = ['fast', 'fast', 'collecting', 'forgetting']
/** Workloads of which a seed picks some; others belong to a mix (plan-mixes.ts) or a scenario. */
const WRITE_KINDS: ReadonlyArray<WritesPlan['kind']> = ['inserts', 'registers', 'revive', 'hot',
  'bulk']

/** These seeds keep the worlds in which they found a bug. */
const PINNED = new Set(REGRESSIONS.map(({ seed }) => seed))

/** The 5,000 seeds from this one on have right clocks, and follow puts by events. */
const FIRST_RIGHT_CLOCK_SEED = 20_001

function withRightClocks (plan: Plan): Plan {
  const place = plan.seed - FIRST_RIGHT_CLOCK_SEED
  if (place < 0 || place >= 5000) return plan
  const random = new SimRandom(plan.seed).fork('right clocks')
  const { name: cluster, nodes, clients, caches } = plan.clusters[0] as ClusterPlan
  const added = [nodes, clients].map((hosts, at) => ({
    id: plan.writes.length + at,
    kind: 'putThenEvent' as const,
    cluster,
    host: random.pick(hosts),
    cache: random.pick(Object.keys(caches)),
    pauseMs: 150,
    keys: 1
  }))
  const faults = plan.faults.filter(({ kind }) => !kind.startsWith('clock-'))
  return { ...plan, writes: [...plan.writes, ...added], faults }
}

/** The write concerns of a world. Half of all worlds use only the default. */
const CONCERNS: ReadonlyArray<readonly WriteConcern[]> = [['buffered'], ['in-sync'], ['in-sync'], [
  'durable',
  'majority',
  'all'
], ['in-sync'], ['buffered', 'in-sync', 'majority', 'all']]

export function planOf (seed: number, safetyMs: number): Plan {
  if (isRegionSeed(seed)) return regionPlan(seed, safetyMs, faultsOf)
  const random = new SimRandom(seed).fork('plan')
  const clusters = [mainCluster(random)]
  if (random.chance(0.25)) clusters.push(otherCluster(random, clusters[0] as ClusterPlan))
  const small = random.chance(0.6)
  const fields = withFields(seed, clusters)
  const timing: Pick<Plan, 'pace' | 'slowBeats'> = {
    pace: new SimRandom(seed).fork('pace').pick(PACE_CHOICES),
    slowBeats: slowHeartbeats(new SimRandom(seed).fork('slow beats'), clusters[0] as ClusterPlan)
  }
  const mix = mixesOf(seed, clusters[0] as ClusterPlan, safetyMs, timing.pace)
  const plan: Plan = {
    seed,
    safetyMs,
    ...timing,
    // A consumer may have to find out first that no replica has what it saw.
    settleMs: SETTLE_MS + behindTimeoutMs(slowestPace(timing)),
    limits: small ? 'small' : 'usual',
    hasShortVectors: !PINNED.has(seed) && new SimRandom(seed).fork('short vectors').chance(1 / 3),
    ...repairLimits(seed, small),
    maxMessageBytes: random.chance(0.4) ? (small ? 12 : 64) * 1024 : 900 * 1024,
    clusters: fields.clusters.map((cluster, i) => i > 0 ? cluster : withMix(cluster, mix)),
    writes: [...clusters.flatMap(cluster => writesOf(random, cluster)), ...mix.writes,
      ...fields.writes].map((writes, id) => ({ ...writes, id })),
    concerns: random.pick(CONCERNS),
    consumers: [...clusters.flatMap(cluster => consumersOf(random, cluster)), ...mix.consumers],
    faults: withoutMemoryLoss(
      withSuspensions(seed, [...faultsOf(random, clusters[0] as ClusterPlan, safetyMs),
        ...mix.faults]),
      mix.inMemory
    ).filter(({ kind }) => !mix.isCalm || CALM.includes(kind)).toSorted((a, b) => a.atMs - b.atMs),
    losesHints: true,
    slowStarts: slowStarts(new SimRandom(seed).fork('slow starts'), clusters[0] as ClusterPlan)
  }
  const scrubbed = withScrub(withRightClocks(plan), each => withSpilling(each, mix.isCalm))
  const zoned = withZones(scrubbed, mix.isCalm)
  return withSplits(withPlaceChanges(zoned, mix.isCalm), mix.isCalm)
}

/** In one seed of five, repair is rate-limited to a few of the smallest answers per second. */
function repairLimits (seed: number, isSmall: boolean): Pick<Plan, 'repair'> {
  const random = new SimRandom(seed).fork('repair limits')
  if (PINNED.has(seed) || !random.chance(0.2)) return {}
  const rate = 1024 * random.pick(isSmall ? [8, 16, 32] : [32, 64])
  return {
    repair: random.chance(0.5) ? { peerBytesPerSecond: rate } : { zoneBytesPerSecond: rate }
  }
}

/** In one seed of three, pauses are suspensions of the whole machine. */
function withSuspensions (seed: number, faults: Fault[]): Fault[] {
  if (!new SimRandom(seed).fork('suspensions').chance(1 / 3)) return faults
  return faults.map(fault => fault.kind === 'pause' ? { ...fault, isSuspension: true } : fault)
}

/** If no node has a disk, the nodes that join later have none either. */
function withMix (cluster: ClusterPlan, { spares: later, inMemory }: Mix): ClusterPlan {
  const spares = [...cluster.spares, ...later]
  return {
    ...cluster,
    spares,
    inMemory: inMemory.length < cluster.nodes.length ? inMemory : [...inMemory, ...spares]
  }
}

function mainCluster (random: SimRandom): ClusterPlan {
  const count = random.int(2, 5)
  const shape = (): ClusterPlan['caches'][string] => {
    const shards = random.pick([1, 4, 8, 12])
    return {
      shards,
      groups: random.int(1, Math.min(shards, 4)),
      replicas: random.pick([1, 2, 2, 2, 3, 3])
    }
  }
  return {
    name: MAIN,
    nodes: Array.from({ length: count }, (_, i) => `n${i + 1}`),
    spares: random.chance(0.4) ? ['s1'] : [],
    clients: Array.from({ length: random.int(1, 3) }, (_, i) => `c${i + 1}`),
    caches: random.chance(0.2) ? { offers: shape(), stock: shape() } : { offers: shape() }
  }
}

/**
 * A second cluster on the same network, with a cache of the same name and settings. No data may
 * cross between the two.
 */
function otherCluster (random: SimRandom, main: ClusterPlan): ClusterPlan {
  return {
    name: OTHER,
    nodes: ['m1', 'm2'],
    spares: [],
    clients: random.chance(0.5) ? ['d1'] : [],
    caches: main.caches
  }
}

function writesOf (
  random: SimRandom,
  cluster: ClusterPlan
): Array<Omit<WritesPlan, 'id'> & { cluster: string }> {
  const chosen = random.some(WRITE_KINDS, 0.5)
  const hosts = [...cluster.nodes, ...cluster.clients, ...cluster.clients]
  return (chosen.length === 0 ? [random.pick(WRITE_KINDS)] : chosen).flatMap(kind =>
    Array.from({ length: random.int(1, 2) }, () => ({
      kind,
      cluster: cluster.name,
      host: random.pick(hosts),
      cache: random.pick(Object.keys(cluster.caches)),
      pauseMs: random.pick([20, 60, 150]),
      keys: random.pick([3, 10, 40])
    }))
  )
}

function consumersOf (random: SimRandom, cluster: ClusterPlan): ConsumerPlan[] {
  return Array.from({ length: random.int(cluster.name === MAIN ? 1 : 0, 2) }, (_, i) => ({
    cluster: cluster.name,
    cache: random.pick(Object.keys(cluster.caches)),
    group: `${cluster.name}-g${i}`,
    ratePerSecond: random.pick([20, 200, 5000]),
    batchSize: random.pick([1, 10, 500]),
    runsForMs: random.pick([1000, 5000, 60_000]),
    commitChance: random.pick([0.1, 0.5, 1])
  }))
}

export function faultsOf (
  random: SimRandom,
  cluster: ClusterPlan,
  safetyMs: number,
  from: ReadonlyArray<typeof FAULT_KINDS[number]> = FAULT_KINDS
): Fault[] {
  const kinds = random.some(from, random.pick([0.15, 0.3, 0.5]))
  const faults: Fault[] = []
  // In most seeds only one machine loses its disk, because otherwise no write would be guaranteed.
  const losesDisk = random.pick(cluster.nodes)
  for (const kind of kinds) {
    for (let left = random.int(1, kind === 'copy-disk' ? 2 : 4); left > 0; left--) {
      const fault = faultOf(random, kind, cluster, losesDisk, random.between(500, safetyMs * 0.95))
      if (fault !== undefined) faults.push(fault)
    }
  }
  return faults.sort((a, b) => a.atMs - b.atMs)
}

/** In some seeds, some machines start so slowly that the others have stopped waiting for them. */
function slowStarts (random: SimRandom, { nodes, clients }: ClusterPlan): string[] {
  return random.chance(0.2) ? random.some([...nodes, ...clients], 0.4) : []
}

/** Picks one node, or all but one, as in a rolling change of the timing. */
function slowHeartbeats (random: SimRandom, { nodes }: ClusterPlan): readonly string[] {
  if (!random.chance(0.15)) return []
  const shuffled = random.shuffle(nodes)
  return random.chance(0.5) ? shuffled.slice(0, 1) : shuffled.slice(1)
}

function faultOf (
  random: SimRandom,
  kind: typeof FAULT_KINDS[number],
  cluster: ClusterPlan,
  losesDisk: string,
  atMs: number
): Fault | undefined {
  const { nodes, clients, spares } = cluster
  const anyone = [...nodes, ...nodes, ...clients]
  const forMs = random.pick([random.between(50, 500), random.between(500, 3000),
    random.between(1000, 6000)])
  const machine = random.pick(nodes)
  switch (kind) {
    case 'links':
      return { kind, atMs, forMs: forMs * 2, links: linkFaults(random) }
    case 'partition': {
      const shuffled = random.shuffle([...nodes, ...clients])
      const at = random.int(1, shuffled.length - 1)
      return {
        kind,
        atMs,
        forMs,
        from: shuffled.slice(0, at),
        to: shuffled.slice(at),
        oneWay: random.chance(0.4)
      }
    }
    case 'clog':
      return { kind, atMs, forMs, from: random.pick(anyone), to: machine }
    case 'break':
      return {
        kind,
        atMs,
        forMs: random.between(10, 2000),
        machine: random.pick(anyone),
        silentMs: random.pick([0, random.between(10, 2500)])
      }
    case 'crash': {
      const disk = random.pick(['kept', 'kept', 'kept', 'bit-flip', 'old-copy', 'wiped'] as const)
      const victim = disk === 'kept' ? random.pick(anyone) : losesDisk
      return { kind, atMs, forMs, machine: victim, disk }
    }
    case 'crash-all':
      return { kind, atMs, forMs: random.between(10, 1000), cluster: cluster.name }
    case 'pause':
    case 'stall':
      return { kind, atMs, forMs, machine: random.pick(anyone) }
    case 'clock-jump':
      return {
        kind,
        atMs,
        forMs: 0,
        machine: random.pick(anyone),
        byMs: random.pick([-1, 1]) * random.pick([10, 1000, 30_000, 90_000])
      }
    case 'clock-skew':
      return {
        kind,
        atMs,
        forMs: forMs * 2,
        machine: random.pick(anyone),
        rate: random.pick([0.5, 0.9, 1.1, 2])
      }
    case 'clock-freeze':
      return { kind, atMs, forMs, machine: random.pick(anyone) }
    case 'copy-disk':
      return { kind, atMs, forMs: 0, machine: losesDisk }
    case 'join':
      return spares[0] === undefined
        ? undefined
        : { kind, atMs, forMs: forMs * 2, machine: spares[0] }
    case 'twin':
      return { kind, atMs, forMs, machine: losesDisk }
    case 'hostile':
      return { kind, atMs, forMs, messages: random.int(5, 60) }
    case 'flap':
    case 'slow-disk':
    case 'full-disk':
    case 'leave':
      return { kind, atMs, forMs, machine }
  }
}

function linkFaults (random: SimRandom): Extract<Fault, { kind: 'links' }>['links'] {
  const some = (value: number): number => random.chance(0.5) ? value : 0
  const late = some(random.between(0, 0.1))
  return {
    loss: some(random.between(0, 0.3)),
    duplicate: some(random.between(0, 0.2)),
    reorder: some(random.between(0, 0.5)),
    late,
    lateMs: late === 0 ? 0 : random.between(100, 5000)
  }
}
