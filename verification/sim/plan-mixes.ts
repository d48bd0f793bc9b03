/**
 * A mix is a combination of faults, workloads and machines that independent random choices would
 * hardly ever produce. Each mix is added to some seeds. It draws from its own random stream, so the
 * rest of the seed stays as it would be without the mix.
 */
import type { WriteConcern } from '../../replication/deltas/write-concern.js'
import type { ClusterPlan, Fault, Plan } from './plan.js'
import { SimRandom } from './random.js'
import type { ConsumerPlan } from './workload-consumers.js'
import { INDEXES } from './workload-fields.js'
import type { WritesPlan } from './workload-writes.js'

/*
 * A node joins while all machines are busy, so that its fetch takes many time slices. Meanwhile
 * records are deleted and at once incremented again. A node that lacks the delete would count in an
 * epoch that has ended (SPEC E18, R20). Some of these seeds are calm instead: nodes join, and
 * nothing else happens.
 */

const BUSY_JOINERS = ['b1', 'b2']
const JOINS_EVERY_MS = 2000
/** More keys than a run has time for, so that new records are created throughout. */
const MANY_KEYS = 10_000

function busyJoins (
  random: SimRandom,
  { name, nodes, clients, caches }: ClusterPlan,
  safetyMs: number
): Partial<Mix> {
  if (!random.chance(0.15)) return {}
  const cache = random.pick(Object.keys(caches))
  const clockReadMs = random.pick([1, 3, 10])
  const busy = [...nodes, ...BUSY_JOINERS].map((machine): Fault => ({
    kind: 'busy',
    atMs: 1000,
    forMs: safetyMs - 1000,
    machine,
    clockReadMs
  }))
  const joins: Fault[] = []
  for (let atMs = random.between(2000, 3000); atMs < safetyMs - JOINS_EVERY_MS;) {
    const forMs = random.between(1000, JOINS_EVERY_MS)
    joins.push({ kind: 'join', atMs, forMs, machine: random.pick(BUSY_JOINERS) })
    atMs += JOINS_EVERY_MS
  }
  return {
    spares: BUSY_JOINERS,
    faults: [...busy, ...joins],
    isCalm: random.chance(0.4),
    writes: [MANY_KEYS, MANY_KEYS, MANY_KEYS, 1, 1].map(keys => ({
      kind: 'ended',
      cluster: name,
      cache,
      host: random.pick(clients),
      pauseMs: 20,
      keys
    }))
  }
}

/*
 * The power fails at the worst moment: right after a write was acknowledged as durable. No later
 * write hides the loss.
 */

function crashesAtAck (
  random: SimRandom,
  { name, nodes, clients, caches }: ClusterPlan,
  safetyMs: number
): Partial<Mix> {
  if (!random.chance(0.4)) return {}
  return {
    writes: [{
      kind: 'inserts',
      cluster: name,
      cache: random.pick(Object.keys(caches)),
      host: random.pick([...nodes, ...clients]),
      pauseMs: random.pick([60, 150]),
      keys: 1,
      concerns: ['in-sync']
    }],
    faults: Array.from(
      { length: random.int(1, 3) },
      (): Fault => ({
        kind: 'crash-at-ack',
        atMs: random.between(500, safetyMs * 0.95),
        forMs: random.between(200, 1500),
        cluster: name
      })
    )
  }
}

/*
 * All nodes are killed at once, and one restarts seconds before the others. Meanwhile it may own
 * placement groups that it never had. A read of one of their records must not return "not found"
 * (SPEC R22).
 */

function oneBackFirst (
  random: SimRandom,
  { name, nodes, clients, caches }: ClusterPlan,
  safetyMs: number
): Partial<Mix> {
  if (!random.chance(0.15)) return {}
  const cache = random.pick(Object.keys(caches))
  const atMs = random.between(safetyMs * 0.3, safetyMs * 0.8)
  const first = random.pick(nodes)
  return {
    faults: nodes.map((machine): Fault => ({
      kind: 'crash',
      atMs,
      forMs: machine === first ? random.between(10, 300) : random.between(2000, 5000),
      machine,
      disk: 'kept'
    })),
    writes: [...clients, ...clients].map(host => ({
      kind: 'kept',
      cluster: name,
      cache,
      host,
      pauseMs: 40,
      keys: 1
    }))
  }
}

/*
 * Hosts take turns writing records that have a timestamp in the future (workload-writes.ts). All
 * their clocks follow that timestamp, and would give the next write the same one. The seed is calm,
 * because other faults could lose acknowledged writes for documented reasons.
 */

function relay (
  random: SimRandom,
  { name, nodes, clients, caches }: ClusterPlan
): Partial<Mix> {
  if (!random.chance(0.05)) return {}
  const cache = random.pick(Object.keys(caches))
  return {
    isCalm: true,
    writes: [...nodes, ...clients, ...clients].map(host => ({
      kind: 'relay',
      cluster: name,
      cache,
      host,
      pauseMs: random.pick([5, 20]),
      keys: 3
    }))
  }
}

/*
 * A node is paused, or is cut off and continues alone. Meanwhile a supervisor starts another
 * process under its name on a new machine, whose clock may be wrong. When the first process is
 * back, it must hand over its data and exit (SPEC R17).
 */

function replaced (
  random: SimRandom,
  { name, nodes, clients, caches }: ClusterPlan,
  safetyMs: number
): Partial<Mix> {
  if (!random.chance(0.3)) return {}
  const machine = random.pick(nodes)
  const cache = random.pick(Object.keys(caches))
  const write = (kind: 'inserts' | 'ended' | 'kept', host: string) => ({
    kind,
    cluster: name,
    cache,
    host,
    pauseMs: random.pick([40, 100]),
    keys: random.pick([1, 3])
  })
  return {
    writes: [
      { ...write('inserts', machine), concerns: ['in-sync'] },
      write('ended', machine),
      write('ended', random.pick([...nodes, ...clients])),
      write('kept', random.pick([...nodes, ...clients]))
    ],
    // The fault does nothing if the machine is not running or was replaced already.
    faults: [machine, machine, random.pick(nodes)].map((replacedNode): Fault => ({
      kind: 'replace',
      atMs: random.between(2500, safetyMs * 0.85),
      forMs: random.pick([random.between(1500, 4000), random.between(4000, 9000)]),
      machine: replacedNode,
      isCut: random.chance(0.5),
      clockByMs: random.pick([0, 0, 30_000, -30_000, -90_000])
    }))
  }
}

/*
 * Both sides of a partition take writes to the same records, while a consumer group moves between
 * the nodes and commits everything. So its cursors diverge, and the records that they cover never
 * change again.
 */

function rift (
  random: SimRandom,
  { name, nodes, caches }: ClusterPlan,
  safetyMs: number
): Partial<Mix> {
  if (!random.chance(0.3)) return {}
  const cache = random.pick(Object.keys(caches))
  const shuffled = random.shuffle(nodes)
  const at = random.int(1, shuffled.length - 1)
  const sides = [shuffled.slice(0, at), shuffled.slice(at)] as const
  return {
    writes: sides.map(side => ({
      kind: 'pieces',
      cluster: name,
      cache,
      host: random.pick(side),
      pauseMs: random.pick([50, 150]),
      keys: 1
    })),
    consumers: [{
      cluster: name,
      cache,
      group: `${name}-rift`,
      ratePerSecond: random.pick([200, 5000]),
      batchSize: random.pick([1, 10]),
      runsForMs: random.pick([200, 600]),
      commitChance: 1
    }],
    faults: Array.from(
      { length: random.int(1, 3) },
      (): Fault => ({
        kind: 'partition',
        atMs: random.between(1000, safetyMs * 0.95),
        forMs: random.between(500, 8000),
        from: sides[0],
        to: sides[1],
        oneWay: random.chance(0.2)
      })
    )
  }
}

/*
 * Rolling restarts of nodes that keep their data in memory only. Each node is closed gracefully,
 * and the next one only when the restarted node is ready (SPEC R23, R24). Writes with all concerns
 * continue, and none is lost, although no store outlives its process.
 */

const LEVELS: readonly WriteConcern[] = ['buffered', 'in-sync', 'majority', 'all']

function rolling (
  random: SimRandom,
  { name, nodes, clients, caches }: ClusterPlan,
  safetyMs: number
): Partial<Mix> {
  if (!random.chance(0.2)) return {}
  const shuffled = random.shuffle(nodes)
  const inMemory = random.chance(0.7) ? shuffled : shuffled.slice(random.int(0, nodes.length - 1))
  const hosts = [...nodes, ...clients, ...clients]
  return {
    inMemory,
    writes: (['inserts', 'inserts', 'ended', 'ended', 'kept'] as const).map(kind => ({
      kind,
      cluster: name,
      cache: random.pick(Object.keys(caches)),
      host: random.pick(hosts),
      pauseMs: random.pick([20, 60]),
      keys: 3,
      concerns: LEVELS
    })),
    faults: [0.1, 0.55].map((from): Fault => ({
      kind: 'roll',
      atMs: random.between(safetyMs * from, safetyMs * (from + 0.15)),
      forMs: 0,
      machines: random.shuffle(nodes),
      downMs: random.pick([0, random.between(0, 300), random.between(300, 1500)])
    }))
  }
}

/**
 * Removes the faults that kill in-memory nodes abruptly, because hardly any write would be
 * guaranteed otherwise. At most one in-memory node crashes, once.
 */
export function withoutMemoryLoss (
  faults: readonly Fault[],
  inMemory: readonly string[]
): readonly Fault[] {
  if (inMemory.length === 0) return faults
  const crash = faults.find(({ kind }) => kind === 'crash')
  return faults.filter(fault =>
    fault === crash ||
    !(['crash-all', 'crash-at-ack', 'twin'].includes(fault.kind) ||
      (fault.kind === 'crash' && inMemory.includes(fault.machine)))
  )
}

/*
 * Replicas pause for longer than a write attempt may take, but not long enough to count as gone.
 * Meanwhile adds to sets are retried on another replica, and removed there. Then the first replica
 * resumes, and processes the adds that were sent to it (SPEC E9). Nothing is promised for a replica
 * that is cut off for longer than a removal is remembered (docs/failures.md), so this mix is only
 * for worlds that remember removals to the end.
 */

const PAUSES = 6

function retriedAdds (
  random: SimRandom,
  { name, nodes, clients, caches }: ClusterPlan,
  safetyMs: number,
  pace: Plan['pace']
): Partial<Mix> {
  const replicated = Object.keys(caches).filter(cache => (caches[cache]?.replicas ?? 1) > 1)
  if (!random.chance(0.5) || pace !== 'fast' || replicated.length === 0) return {}
  const cache = random.pick(replicated)
  return {
    writes: [random.pick(clients), random.pick(clients), random.pick(nodes)].map(host => ({
      kind: 'sets',
      cluster: name,
      cache,
      host,
      pauseMs: random.pick([20, 40]),
      keys: 3,
      concerns: ['buffered']
    })),
    faults: Array.from(
      { length: PAUSES },
      (): Fault => ({
        kind: 'pause',
        atMs: random.between(1500, safetyMs * 0.95),
        forMs: random.between(900, 1900),
        machine: random.pick(nodes)
      })
    )
  }
}

/*
 * Nodes are silent for a while without being gone: they are cut off from all others, all lose the
 * network at once, or they pause while another node joins. Meanwhile operations continue on records
 * that were deleted once, and permanent records are read.
 */

/** Joins while other nodes are silent. The ordinary spares of a seed join at any time. */
const SILENCE_JOINER = 'j1'

function silence (
  random: SimRandom,
  { name, nodes, clients, caches }: ClusterPlan,
  safetyMs: number
): Partial<Mix> {
  if (!random.chance(0.3)) return {}
  const cache = random.pick(Object.keys(caches))
  const hosts = [...nodes, ...nodes, ...clients]
  const loops = (kind: 'ended' | 'kept'): Mix['writes'] =>
    Array.from({ length: random.int(2, 3) }, () => ({
      kind,
      cluster: name,
      cache,
      host: random.pick(hosts),
      pauseMs: random.pick([40, 100, 200]),
      keys: random.pick([1, 3])
    }))
  return {
    writes: [...loops('ended'), ...loops('kept')],
    spares: [SILENCE_JOINER],
    faults: Array.from(
      { length: random.int(1, 3) },
      () => silenceAt(random, random.between(2500, safetyMs * 0.9), nodes, clients)
    ).flat()
  }
}

function silenceAt (
  random: SimRandom,
  atMs: number,
  nodes: readonly string[],
  clients: readonly string[]
): Fault[] {
  const forMs = random.pick([random.between(300, 1500), random.between(1000, 6000)])
  const machine = random.pick(nodes)
  const all = [...nodes, ...clients]
  switch (random.pick(['alone', 'apart', 'outage', 'joins', 'joins'] as const)) {
    case 'alone': {
      const others = all.filter(other => other !== machine)
      return [{ kind: 'partition', atMs, forMs, from: [machine], to: others, oneWay: false }]
    }
    case 'apart':
      return nodes.map(node => ({
        kind: 'partition',
        atMs,
        forMs: forMs + random.between(0, 300),
        from: [node],
        to: nodes.filter(other => other !== node),
        oneWay: false
      }))
    case 'outage':
      return all.map(each => ({
        kind: 'break',
        atMs,
        forMs: forMs + random.between(0, 800),
        machine: each,
        silentMs: 0
      }))
    case 'joins':
      return [
        ...random.some(nodes, 0.6).map((node): Fault => ({
          kind: 'pause',
          atMs: atMs + random.between(-50, 300),
          forMs,
          machine: node
        })),
        { kind: 'join', atMs, forMs: forMs + random.between(1000, 5000), machine: SILENCE_JOINER }
      ]
  }
}

/*
 * The power fails at all nodes right after a write was acknowledged as durable on two stores, and
 * one machine comes back without its disk.
 */

function twoStores (
  random: SimRandom,
  { name, nodes, clients, caches }: ClusterPlan,
  safetyMs: number
): Partial<Mix> {
  const replicated = Object.keys(caches).filter(cache => (caches[cache]?.replicas ?? 1) > 1)
  if (!random.chance(0.25) || replicated.length === 0) return {}
  return {
    writes: (['inserts', 'ended'] as const).map(kind => ({
      kind,
      cluster: name,
      cache: random.pick(replicated),
      host: random.pick([...nodes, ...clients]),
      pauseMs: random.pick([40, 100]),
      keys: 1,
      concerns: [{ durable: random.pick([2, 'majority', 'all'] as const) }]
    })),
    faults: [
      {
        kind: 'crash-at-ack',
        atMs: random.between(500, safetyMs * 0.9),
        forMs: random.between(200, 1500),
        cluster: name,
        wiped: random.pick(nodes)
      } satisfies Fault
    ]
  }
}

/*
 * Nodes join, and their fetch is interrupted because every replica pauses for a while. Clients try
 * each replica of a record in turn, so their operations reach the new node, which may lack the
 * record. It must reject them (SPEC R18). Whatever it accepts counts as guaranteed, because the new
 * nodes hand over before they leave.
 */

const INTERRUPTED_JOINERS = ['u1', 'u2', 'u3']

function interruptedJoins (
  random: SimRandom,
  { name, nodes, clients, caches }: ClusterPlan,
  safetyMs: number
): Partial<Mix> {
  if (!random.chance(0.15)) return {}
  const cache = random.pick(Object.keys(caches))
  const faults = INTERRUPTED_JOINERS.flatMap((newcomer, i): Fault[] => {
    const atMs = random.between(safetyMs * (0.2 + i * 0.2), safetyMs * (0.3 + i * 0.2))
    const pauseAtMs = atMs + random.between(100, 400)
    const forMs = random.between(400, 3000)
    return [
      { kind: 'join', atMs, forMs: safetyMs * 0.95 - atMs, machine: newcomer },
      ...[...nodes, ...INTERRUPTED_JOINERS.slice(0, i)].map((machine): Fault => ({
        kind: 'pause',
        atMs: pauseAtMs,
        forMs,
        machine
      }))
    ]
  })
  return {
    spares: INTERRUPTED_JOINERS,
    faults,
    writes: [...clients, ...clients].map(host => ({
      kind: 'ended',
      cluster: name,
      cache,
      host,
      pauseMs: 40,
      keys: 3,
      concerns: ['buffered']
    }))
  }
}

/*
 * The clock of one machine is wrong by minutes or by a day, for a while or to the end, while
 * records expire. No other machine may be affected.
 */

const MINUTE_MS = 60_000
const DAY_MS = 24 * 60 * MINUTE_MS

function wrongClock (
  random: SimRandom,
  { name, nodes, clients, caches }: ClusterPlan,
  safetyMs: number
): Partial<Mix> {
  if (!random.chance(0.35)) return {}
  const machine = random.pick([...nodes, ...nodes, ...clients])
  const byMs = random.pick([DAY_MS, DAY_MS, DAY_MS, -2 * MINUTE_MS, 2 * MINUTE_MS])
  const fromMs = random.between(0, safetyMs * 0.5)
  const jump = (atMs: number, by: number): Fault => ({
    kind: 'clock-jump',
    atMs,
    forMs: 0,
    machine,
    byMs: by
  })
  const cache = random.pick(Object.keys(caches))
  const write = (kind: WritesPlan['kind'], host: string) => ({
    kind,
    cluster: name,
    cache,
    host,
    pauseMs: random.pick([40, 150]),
    keys: 3
  })
  return {
    writes: [...nodes.map(node => write('expiring', node)), write('hot', machine)],
    faults: [jump(fromMs, byMs), ...random.chance(0.5)
      ? [jump(random.between(fromMs, safetyMs), -byMs)]
      : []]
  }
}

/** The names seed the random streams, so renaming a mix changes the worlds of all seeds. */
const MIXES = {
  rift,
  'crashes at ack': crashesAtAck,
  silence,
  'wrong clock': wrongClock,
  'two stores': twoStores,
  replaced,
  'sent again': retriedAdds,
  'rolling restarts': rolling,
  'busy joins': busyJoins,
  'one back first': oneBackFirst,
  'unheard holders': interruptedJoins,
  'taking turns': relay
} as const satisfies Record<
  string,
  (
    random: SimRandom,
    cluster: ClusterPlan,
    safetyMs: number,
    pace: Plan['pace']
  ) => Partial<Mix>
>

export function mixesOf (
  seed: number,
  cluster: ClusterPlan,
  safetyMs: number,
  pace: Plan['pace']
): Mix {
  const mixes: Array<Partial<Mix>> = Object.entries(MIXES).map(([name, mix]) =>
    mix(new SimRandom(seed).fork(name), cluster, safetyMs, pace)
  )
  return {
    writes: mixes.flatMap(({ writes = [] }) => writes),
    consumers: mixes.flatMap(({ consumers = [] }) => consumers),
    faults: mixes.flatMap(({ faults = [] }) => faults),
    spares: mixes.flatMap(({ spares = [] }) => spares),
    inMemory: mixes.flatMap(({ inMemory = [] }) => inMemory),
    isCalm: mixes.some(({ isCalm }) => isCalm)
  }
}

export interface Mix {
  readonly writes: ReadonlyArray<Omit<WritesPlan, 'id'> & { readonly cluster: string }>
  readonly consumers: readonly ConsumerPlan[]
  readonly faults: readonly Fault[]
  /** Machines of the cluster that join later. */
  readonly spares: readonly string[]
  /** Nodes whose data is in memory only. */
  readonly inMemory: readonly string[]
  /** Whether the seed has only faults that let every message arrive. Stricter checks apply then. */
  readonly isCalm: boolean
}

/* Adds workloads on typed fields to some seeds. */

const FIELD_WORKLOADS: ReadonlyArray<WritesPlan['kind']> = ['counters', 'ownCounter', 'sets',
  'bounds', 'sequenced', 'expiring', 'indexed']

/** In each range of 25,000 seeds, the 5,000 from this offset on have documents. */
export const FIRST_DOCUMENT_SEED = 5001

export interface FieldsMix {
  readonly writes: ReadonlyArray<Omit<WritesPlan, 'id'> & { readonly cluster: string }>
  readonly clusters: readonly ClusterPlan[]
}

export function withFields (seed: number, clusters: readonly ClusterPlan[]): FieldsMix {
  const random = new SimRandom(seed).fork('fields')
  const place = seed % 25_000 - FIRST_DOCUMENT_SEED
  const hasDocuments = place >= 0 && place < 5000
  if (!random.chance(0.4) && !hasDocuments) return { writes: [], clusters }
  const writes = clusters.flatMap(({ name: cluster, nodes, clients, caches }) => {
    const cache = random.pick(Object.keys(caches))
    const hosts = [...nodes, ...nodes, ...clients]
    const chosen = random.some(FIELD_WORKLOADS, 0.5)
    // Few keys make writers conflict. Each kind of workload runs two or three times.
    const loops = (chosen.length === 0 ? [random.pick(FIELD_WORKLOADS)] : chosen).flatMap(kind => {
      const keys = random.pick([1, 3, 8])
      return Array.from(
        { length: random.int(2, 3) },
        () => ({
          kind,
          cluster,
          cache,
          host: random.pick(hosts),
          pauseMs: random.pick([40, 100, 200]),
          keys
        })
      )
    })
    const ofEvents = random.fork(`events ${cluster}`)
    const logs = Array.from({ length: ofEvents.pick([0, 2, 3]) }, () => (
      { kind: 'events' as const, cluster, cache, host: ofEvents.pick(hosts), pauseMs: 60, keys: 2 }
    ))
    const ofEdits = random.fork(`documents ${cluster}`)
    const [kind, keys] = ['documents' as const, ofEdits.pick([1, 3])]
    const editors = Array.from({ length: hasDocuments ? ofEdits.int(2, 3) : 0 }, () => (
      { kind, cluster, cache, host: ofEdits.pick(hosts), pauseMs: ofEdits.pick([40, 150]), keys }
    ))
    return [...loops, ...logs, ...editors, {
      kind: 'reads' as const,
      cluster,
      cache,
      host: random.pick(hosts),
      pauseMs: 100,
      keys: 1
    }]
  })
  return {
    writes,
    clusters: clusters.map(cluster => ({
      ...cluster,
      caches: Object.fromEntries(
        Object.entries(cluster.caches).map((
          [name, shape]
        ) => [name, { ...shape, indexes: INDEXES }])
      )
    }))
  }
}
