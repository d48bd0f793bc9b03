/** Cluster-wide totals from the status of each node, for the dashboard and `millpond status`. */
import { isInSync, type Phase } from '../../replication/membership/phase-names.js'
import type { CacheStatus, DepartedNode, NodeStatus } from '../requests/status-protocol.js'

export interface CacheTotals {
  /** Each record counts once, however many replicas it has. */
  readonly records: number
  /** True if cold shards make `records` an upper bound. */
  readonly isUpperBound: boolean
  /** Placement groups that `records` leaves out, because no in-sync replica has counted them. */
  readonly uncountedGroups: number
  readonly writesPerSecond: number
  readonly readsPerSecond: number
  /** Batches of writes that replicas know to exist but have not merged yet. */
  readonly replicationLag: number
}

/** @param statuses the status of one cache on at least one node */
export function totalsOf (statuses: readonly CacheStatus[]): CacheTotals {
  const counts = new Map<number, { readonly records: number, readonly isExact: boolean }>()
  for (const { held, residency } of statuses) {
    const isExact = residency?.areCountsExact !== false
    for (const { group, phase, records } of held) {
      if (records === undefined || !isInSync(phase as Phase)) continue
      const best = counts.get(group)
      // Of two upper bounds, the lower one is nearer to the truth.
      if (best === undefined || (!best.isExact && (isExact || records < best.records))) {
        counts.set(group, { records, isExact })
      }
    }
  }
  const sum = (of: (status: CacheStatus) => number): number =>
    Math.round(statuses.reduce((total, status) => total + of(status), 0) * 10) / 10
  return {
    records: counts.values().reduce((total, { records }) => total + records, 0),
    isUpperBound: counts.values().some(({ isExact }) => !isExact),
    uncountedGroups: Math.max(0, (statuses[0]?.groups ?? 0) - counts.size),
    writesPerSecond: sum(it => it.writesPerSecond),
    readsPerSecond: sum(it => it.readsPerSecond),
    replicationLag: sum(it => it.lag)
  }
}

const CERTAINTY = { unknown: 0, down: 1, stopped: 2 }

/**
 * Merges the reports of several nodes about nodes that have left. For each name, the latest
 * departure counts. If reports of the same departure differ, the most certain one wins: a node that
 * received the goodbye knows more than one that did not.
 * @param present the nodes that the caller can reach; reports of their departure are ignored
 * @returns the departed nodes, sorted by name
 */
export function mergeDepartures (
  reports: ReadonlyArray<Pick<NodeStatus, 'departed'>>,
  present: ReadonlySet<string>
): DepartedNode[] {
  const merged = new Map<string, DepartedNode>()
  for (const report of reports.flatMap(({ departed = [] }) => departed)) {
    const known = merged.get(report.node)
    const isBetter = known === undefined || (known.incarnation === report.incarnation
      ? CERTAINTY[report.state] > CERTAINTY[known.state]
      : report.agoMs < known.agoMs)
    if (isBetter && !present.has(report.node)) merged.set(report.node, report)
  }
  return [...merged.values()].sort((a, b) => a.node < b.node ? -1 : 1)
}
