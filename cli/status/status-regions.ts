/** The part of `millpond status` that tells how the links to other regions are. */
import type { CacheStatus } from '../../pubsub/requests/status-protocol.js'
import { table } from '../table.js'

/** Empty where the cache is not shared. Each node counts from its start. */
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
  const heads = ['node', 'region', 'link', 'groups followed', 'shards waiting', 'failing',
    'entries', 'bytes', 'resets']
  const details = new Set(links.flatMap(({ of }) => of.detail ?? []))
  return `\n${table(heads, rows)}${[...details].map(detail => `${detail}\n`).join('')}`
}
