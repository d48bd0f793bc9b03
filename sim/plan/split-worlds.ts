/**
 * Worlds in which the shards are doubled once or twice, in addition to all other faults (SPEC R60
 * to R67). Some splits are requested from a node that is cut off, or that dies soon after. In the
 * later seeds the shards are also halved again, and a node may miss several changes.
 */
import { SimRandom } from '../random.js'
import type { ClusterPlan, Fault, Plan } from './plan.js'
import { Generations } from '../../engine/topology/generations.js'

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
export function withSplits (plan: Plan, isCalm: boolean): Plan {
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
