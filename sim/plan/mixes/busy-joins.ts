/**
 * A node joins while all machines are busy, so that its fetch takes many time slices. Meanwhile
 * records are deleted and at once incremented again. A node that lacks the delete would count in an
 * epoch that has ended (SPEC E18, R20). Some of these seeds are calm instead: nodes join, and
 * nothing else happens.
 */
import type { ClusterPlan, Fault } from '../plan.js'
import type { SimRandom } from '../../random.js'
import type { Mix } from './mix.js'

const BUSY_JOINERS = ['b1', 'b2']
const JOINS_EVERY_MS = 2000
/** More keys than a run has time for, so that new records are created throughout. */
const MANY_KEYS = 10_000

export function busyJoins (
  random: SimRandom,
  { name, nodes, clients, caches }: ClusterPlan,
  safetyMs: number
): Partial<Mix> {
  if (!random.chance(0.15)) return {}
  const cache = random.pick(Object.keys(caches))
  const lookMs = random.pick([1, 3, 10])
  const busy = [...nodes, ...BUSY_JOINERS].map((machine): Fault => ({
    kind: 'busy',
    atMs: 1000,
    forMs: safetyMs - 1000,
    machine,
    lookMs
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
