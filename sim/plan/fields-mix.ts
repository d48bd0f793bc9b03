/** Adds workloads on typed fields to some seeds. */
import type { ClusterPlan } from './plan.js'
import { SimRandom } from '../random.js'
import { INDEXES } from '../workloads/fields/dated.js'
import type { WritesPlan } from '../workloads/writes.js'

const FIELD_WORKLOADS: ReadonlyArray<WritesPlan['kind']> = ['counters', 'ownCounter', 'sets', 'bounds',
  'sequenced', 'expiring', 'indexed']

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
