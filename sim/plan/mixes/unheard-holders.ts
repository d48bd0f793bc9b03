/**
 * Nodes join, and their fetch is interrupted because every replica pauses for a while. Clients try
 * each replica of a record in turn, so their operations reach the new node, which may lack the
 * record. It must reject them (SPEC R18). Whatever it accepts counts as guaranteed, because the new
 * nodes hand over before they leave.
 */
import type { ClusterPlan, Fault } from '../plan.js'
import type { SimRandom } from '../../random.js'
import type { Mix } from './mix.js'

const INTERRUPTED_JOINERS = ['u1', 'u2', 'u3']

export function interruptedJoins (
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
