/**
 * Worlds in which nodes have memory for only a few shards, or for none. They have their own range
 * of seeds, because the other seeds are known to find certain bugs and must not change.
 */
import type { ClusterPlan, Plan } from './plan.js'
import { SimRandom } from '../random.js'
import { FIRST_ZONED_SEED } from './zoned-worlds.js'

export const FIRST_COLD_SEED = 100_001

const KIB = 1024
const COLD_DISK_FAULTS = ['slow-disk', 'full-disk', 'unreadable-disk', 'rotting-disk'] as const

/** @param isCalm whether the checks of the plan rely on a world with few faults */
export function withSpilling (plan: Plan, isCalm: boolean): Plan {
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
