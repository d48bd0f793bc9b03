/** The part of `millpond status` that tells what anti-entropy has cost, and has repaired. */
import type { CacheStatus } from '../../pubsub/requests/status-protocol.js'
import { table } from '../table.js'

/** Empty where no node has had a round, or waits for one. Each counts from its start. */
export function describeRepairs (
  nodes: ReadonlyArray<{ readonly node: string, readonly status: CacheStatus }>
): string {
  const rows = nodes.flatMap(({ node, status: { repair: of, shardsToFetch } }) => {
    if (of.rounds + of.waitingGroups + shardsToFetch === 0) return []
    const causes = Object.entries(of.repairedShards).filter(([, shards]) => shards > 0)
    const [last] = of.recent
    return [[
      node,
      ...[of.rounds, Object.values(of.bytes).reduce((a, b) => a + b, 0), of.boundBytes].map(String),
      `${of.waitingGroups} groups, ${shardsToFetch} shards asked for`,
      causes.map(([cause, shards]) => `${shards} ${cause}`).join(', ') || '-',
      last === undefined ? '-' : `${new Date(last.atMs).toISOString()} from ${last.peer}`
    ]]
  })
  const heads = ['node', 'rounds', 'bytes', 'bound', 'backlog', 'shards repaired', 'last']
  return rows.length === 0 ? '' : `\n${table(heads, rows)}`
}
