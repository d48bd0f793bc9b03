import type { CacheStatus } from '../../pubsub/requests/status-protocol.js'
import { table } from '../table.js'

/**
 * Describes the links to other regions, or nothing if the cache is not shared. Each node counts
 * from its own start.
 */
export function describeRegions (
  nodes: ReadonlyArray<{ readonly node: string, readonly status: CacheStatus }>
): string {
  const links = nodes.flatMap(({ node, status }) =>
    (status.regions ?? []).map(of => ({ node, of }))
  )
  if (links.length === 0) return ''
  const rows = links.map((
    { node, of }
  ) => [node, of.region, of.state,
    `${of.forwardedGroups - of.unfollowedGroups} of ${of.forwardedGroups}`,
    ...[of.waitingShards, of.failingShards, of.entries, of.bytes, of.resets].map(String)]
  )
  const heads = ['node', 'region', 'link', 'placement groups followed', 'shards waiting', 'failing',
    'entries', 'bytes', 'full resyncs']
  const details = new Set(links.flatMap(({ of }) => of.detail ?? []))
  // Such a node has no row, and no other node counts the placement groups that it would forward.
  const lacking = [...new Set(links.map(({ of }) => of.region))].flatMap(region =>
    nodes.filter(({ status }) => status.regions?.some(of => of.region === region) !== true)
      .map(({ node }) =>
        `${node} has no link to region ${region}, so some placement groups are not ` +
        'replicated. Give all nodes the same --regions and --region-caches'
      )
  )
  return `\n${table(heads, rows)}${[...details, ...lacking].map(line => `${line}\n`).join('')}`
}
