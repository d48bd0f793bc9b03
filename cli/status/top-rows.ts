/**
 * The rows of `millpond top`. A rate is the growth of a counter between two samples of the same
 * incarnation of a node. Without two such samples it is null, never an estimate.
 */
import type { CacheStatus, NodeStatus } from '../../pubsub/requests/status-protocol.js'
import { table } from '../table.js'
import { mib } from './status-residency.js'

export interface TimedNodes {
  readonly nodes: readonly NodeStatus[]
  /** By a monotonic clock. */
  readonly atMs: number
}

export interface TopRow {
  readonly cache: string
  readonly node: string
  readonly isReady: boolean
  readonly records: number
  /** Batches of writes that the node has published. */
  readonly batchesPerSecond: number | null
  /** Gets, writes and deltas. A node without a disk does not count them. */
  readonly usesPerSecond: number | null
  /** Batches that the node knows of, but has not merged yet. */
  readonly lag: number
  readonly unstoredBytes: number
  /** Null for a node without a disk. */
  readonly memoryBytes: number | null
  readonly coldShards: number | null
}

export function topRowsOf (now: TimedNodes, before: TimedNodes | undefined): TopRow[] {
  const seconds = (now.atMs - (before?.atMs ?? 0)) / 1000
  const rate = (growth: number | undefined): number | null =>
    growth === undefined ? null : Math.round(growth / seconds * 10) / 10
  return now.nodes.flatMap(({ node, incarnation, caches }) => {
    const earlier = before?.nodes.find(it => it.node === node && it.incarnation === incarnation)
    return Object.entries(caches).map(([cache, status]): TopRow => {
      const old = earlier?.caches[cache]
      return {
        cache,
        node,
        isReady: status.waitsFor === undefined && status.isStoreFailing !== true,
        records: status.records,
        batchesPerSecond: rate(old && batchesBetween(old, status)),
        usesPerSecond: rate(old && usesBetween(old, status)),
        lag: status.lag,
        unstoredBytes: status.unstoredBytes,
        memoryBytes: status.residency?.bytes ?? null,
        coldShards: status.residency?.cold ?? null
      }
    })
  }).sort((a, b) => a.cache === b.cache ? 0 : a.cache < b.cache ? -1 : 1)
}

/**
 * Counts only placement groups that the node held in both samples, because a group that moves takes
 * its sequence number along.
 */
function batchesBetween (old: CacheStatus, { held }: CacheStatus): number {
  const sequences = new Map(old.held.map(({ group, sequence }) => [group, sequence]))
  return held.reduce(
    (sum, { group, sequence }) => sum + Math.max(0, sequence - (sequences.get(group) ?? sequence)),
    0
  )
}

function usesBetween (
  { residency: old }: CacheStatus,
  { residency: now }: CacheStatus
): number | undefined {
  return old && now && now.hits + now.misses - old.hits - old.misses
}

export function describeTopRows (rows: readonly TopRow[]): string {
  const figure = (n: number | null): string =>
    n === null ? '' : Math.round(n).toLocaleString('en-US')
  return table(
    ['cache', 'node', 'ready', 'records', 'batches/s', 'ops/s', 'lag', 'unstored', 'MiB',
      'on disk'],
    rows.map(row => [
      row.cache,
      row.node,
      row.isReady ? 'yes' : 'NO',
      ...[row.records, row.batchesPerSecond, row.usesPerSecond, row.lag, row.unstoredBytes]
        .map(figure),
      row.memoryBytes === null ? '' : mib(row.memoryBytes),
      figure(row.coldShards)
    ])
  )
}
