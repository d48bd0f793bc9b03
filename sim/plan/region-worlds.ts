/**
 * Worlds of two or three regions (SPEC R50 to R54). Each region has the faults of a cluster, and
 * the links between regions are cut for longer than tombstones are kept. They have their own seeds,
 * workloads and checks (sim/regions/region-run.ts).
 */
import { SimRandom } from '../random.js'
import type { ClusterPlan, Fault, Plan } from './plan.js'

export const FIRST_REGION_SEED = 400_001
/** From here on each region splits its shards at times of its own. */
export const FIRST_REGION_SPLIT_SEED = 450_001
const REGION_SEEDS = 100_000
export const REGION_CACHE = 'offers'

/** Only faults that lose no acknowledged write, so that sums must be exact. */
const REGION_FAULT_KINDS = ['links', 'partition', 'clog', 'break', 'crash', 'crash-all', 'pause', 'stall',
  'flap', 'slow-disk', 'leave'] as const satisfies ReadonlyArray<Fault['kind']>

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

export function isRegionSeed (seed: number): boolean {
  return seed >= FIRST_REGION_SEED && seed < FIRST_REGION_SEED + REGION_SEEDS
}

export function regionPlan (seed: number, safetyMs: number, drawFaults: DrawFaults): Plan {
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
