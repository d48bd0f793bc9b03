/** The plan of a world for users' programs: one cluster, and only faults that lose no disk. */
import { SimRandom } from '../random.js'
import type { Fault, Plan } from './plan.js'
import { faultsOf } from './swarm.js'

export interface WorldShape {
  /**
   * The number of nodes, from 1 to 20. More take longer to simulate, and can be partitioned in more
   * ways. Default: 3.
   */
  readonly nodes?: number
  /** Replicas of each record, from 1 to the number of nodes. Default: 2, or 1 on one node. */
  readonly replicas?: number
  /**
   * How long faults are injected, from 1 ms to a day of virtual time. A longer run has more of them
   * at once. Default: 10,000.
   */
  readonly faultsMs?: number
  /**
   * How long after the faults the check runs, from 20,000 ms to a day of virtual time. Set it above
   * any TTL or pause that should have ended by then. Default: when programs and records have been
   * idle for 5 s, but between 20,000 and 60,000.
   */
  readonly settleMs?: number
}

export const CLUSTER = 'simulated'
export const CACHE = 'cache'
/** The names of the machines that run no program. */
export const NODE_NAMES = /^(?:node\d+|spare)$/
/** Calls that were in flight have ended within this time. */
export const MIN_SETTLE_MS = 20_000
/**
 * The faults under which the library keeps its guarantees without help. A broken disk or a wrong
 * clock needs more (docs/failures.md).
 */
const PROGRAM_FAULT_KINDS = ['links', 'partition', 'clog', 'break', 'crash', 'crash-all', 'pause', 'stall',
  'flap', 'slow-disk', 'leave', 'join'] as const satisfies ReadonlyArray<Fault['kind']>

/**
 * The windows in which each program is killed, as fractions of the fault phase. Random faults alone
 * would hardly ever hit a program. The first crash comes as the program starts, because its work
 * may be short.
 */
const CRASHES = [[0, 0], [0.2, 0.5], [0.6, 0.9]] as const

function crashesOf (random: SimRandom, machine: string, faultsMs: number): Fault[] {
  return CRASHES.map(([from, to]) => ({
    kind: 'crash',
    atMs: random.between(from, to) * faultsMs,
    forMs: random.between(10, 200),
    machine,
    disk: 'kept',
    onceUp: true
  }))
}

/** @param clients the machines of the programs */
export function programsPlan (
  seed: number,
  clients: readonly string[],
  { nodes = 3, replicas = Math.min(2, nodes), faultsMs = 10_000, settleMs = 60_000 }: WorldShape
): Plan {
  const cluster = {
    name: CLUSTER,
    nodes: Array.from({ length: nodes }, (_, i) => `node${i + 1}`),
    spares: ['spare'],
    clients,
    caches: { [CACHE]: { shards: 8, groups: 4, replicas } }
  }
  const random = new SimRandom(seed).fork('faults')
  const drawn = faultsOf(random, cluster, faultsMs, PROGRAM_FAULT_KINDS).map((fault): Fault =>
    fault.kind === 'crash' ? { ...fault, disk: 'kept' } : fault
  )
  const crashes = clients.flatMap(name => crashesOf(random.fork(`crash ${name}`), name, faultsMs))
  return {
    seed,
    pace: 'fast',
    safetyMs: faultsMs,
    settleMs,
    limits: 'usual',
    maxMessageBytes: 900 * 1024,
    clusters: [cluster],
    writes: [],
    concerns: [],
    consumers: [],
    faults: [...drawn, ...crashes].sort((a, b) => a.atMs - b.atMs),
    slowStarts: [],
    slowBeats: [],
    losesHints: false
  }
}
