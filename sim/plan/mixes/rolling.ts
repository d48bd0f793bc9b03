/**
 * Rolling restarts of nodes that keep their data in memory only. Each node is closed gracefully,
 * and the next one only when the restarted node is ready (SPEC R23, R24). Writes with all concerns
 * continue, and none is lost, although no store outlives its process.
 */
import type { ClusterPlan, Fault } from '../plan.js'
import type { SimRandom } from '../../random.js'
import type { WriteConcern } from '../../../replication/deltas/write-concern.js'
import type { Mix } from './mix.js'

const LEVELS: readonly WriteConcern[] = ['buffered', 'in-sync', 'majority', 'all']

export function rolling (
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
export function withoutMemoryLoss (faults: readonly Fault[], inMemory: readonly string[]): readonly Fault[] {
  if (inMemory.length === 0) return faults
  const crash = faults.find(({ kind }) => kind === 'crash')
  return faults.filter(fault =>
    fault === crash ||
    !(['crash-all', 'crash-at-ack', 'twin'].includes(fault.kind) ||
      (fault.kind === 'crash' && inMemory.includes(fault.machine)))
  )
}
