import { table } from '../table.js'
import type { CacheStatus, ResidencyStatus } from '../../pubsub/requests/status-protocol.js'

export const mib = (bytes: number): string => (bytes / 2 ** 20).toFixed(1)

function describeMoves ({ shards, tookMs }: ResidencyStatus['spilled']): string {
  return shards === 0 ? '0' : `${shards} (${(tookMs / shards).toFixed(1)} ms each)`
}

/**
 * Describes which shards are in memory, or nothing if no node has a disk. Each node counts from its
 * own start.
 */
export function describeResidency (
  nodes: ReadonlyArray<{ readonly node: string, readonly status: CacheStatus }>
): string {
  const rows = nodes.flatMap(({ node, status: { residency: of } }) =>
    of === undefined ? [] : [[
      node,
      ...[of.resident, of.cold, of.hydrating].map(String),
      `${mib(of.bytes)} of ${mib(of.budgetBytes)}${of.isPressed ? ', writers wait' : ''}`,
      of.hits + of.misses === 0 ? '-' : `${(100 * of.hits / (of.hits + of.misses)).toFixed(1)} %`,
      describeMoves(of.spilled),
      describeMoves(of.hydrated)
    ]]
  )
  const heads = ['node', 'shards in memory', 'only on disk', 'loading', 'memory MiB', 'hit rate',
    'evicted', 'loaded']
  const unread = nodes.filter(({ status }) => (status.residency?.unreadCursorGroups ?? 0) > 0).map((
    { node }
  ) => `${node} is still loading committed cursors, so some consumer groups may not be listed\n`)
  return rows.length === 0 ? '' : `\n${table(heads, rows)}${unread.join('')}`
}
