/**
 * Worlds whose nodes and clients have zones and hosts (SPEC R40, R41). They have their own range of
 * seeds.
 */
import type { Locality } from '../../replication/places/nearness.js'
import type { ClusterPlan, Fault, Plan } from './plan.js'
import { SimRandom } from '../random.js'

/** From here on, nodes spill only in every second seed. */
export const FIRST_ZONED_SEED = 200_001

/** @param isCalm whether the checks of the plan rely on a world with few faults */
export function withZones (plan: Plan, isCalm: boolean): Plan {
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
