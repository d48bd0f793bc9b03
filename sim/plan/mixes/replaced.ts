/**
 * A node is paused, or is cut off and continues alone. Meanwhile a supervisor starts another
 * process under its name on a new machine, whose clock may be wrong. When the first process is
 * back, it must hand over its data and exit (SPEC R17).
 */
import type { ClusterPlan, Fault } from '../plan.js'
import type { SimRandom } from '../../random.js'
import type { Mix } from './mix.js'

export function replaced (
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
