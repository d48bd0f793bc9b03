import type { CacheStatus } from '../../pubsub/requests/status-protocol.js'
import { table } from '../table.js'

/**
 * Empty if no node is catching up. Every join and restart ends with repairs, so their totals and
 * causes would make a healthy cluster look troubled. `--json` and the metrics have them.
 */
export function describeRepairs (
  nodes: ReadonlyArray<{ readonly node: string, readonly status: CacheStatus }>
): string {
  const rows = nodes.filter(({ status }) => status.repair.waitingGroups + status.shardsToFetch > 0)
    .map(({ node, status: { repair, shardsToFetch } }) => {
      const [last] = repair.recent
      return [
        node,
        String(repair.waitingGroups),
        String(shardsToFetch),
        last === undefined ? '-' : `${new Date(last.atMs).toISOString()} from ${last.peer}`
      ]
    })
  const heads = ['node', 'placement groups to sync', 'shards being fetched', 'last repair']
  return rows.length === 0 ? '' : `\n${table(heads, rows)}`
}
