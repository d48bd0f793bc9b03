/** The part of `millpond status` about one cache: its totals, then each of its nodes. */
import { totalsOf, type CacheTotals } from '../../pubsub/admin/cluster-totals.js'
import { groupsThatDiffer, type CacheStatus } from '../../pubsub/requests/status-protocol.js'
import type { Locality } from '../../replication/places/nearness.js'
import { table } from '../table.js'
import { describeConsumerGroups } from './status-consumers.js'
import { describeRegions } from './status-regions.js'
import { describeRepairs } from './status-repairs.js'
import { describeResidency } from './status-residency.js'
import { describeSpread } from './status-spread.js'

interface Replica extends Locality {
  readonly node: string
  readonly members: readonly string[]
  readonly status: CacheStatus
}

export function describeCache (cache: string, nodes: readonly Replica[]): string {
  const first = nodes[0]?.status
  const rows = nodes.map(({ node, members, status }) => [
    node,
    String(members.length),
    `${status.residency?.areCountsExact === false ? 'at most ' : ''}${status.records}`,
    String(status.writesPerSecond),
    String(status.readsPerSecond),
    String(status.held.length),
    String(status.held.filter(({ phase }) => phase !== 'ready').length),
    String(status.lag),
    String(status.unstoredBytes)
  ])
  const placements = new Map<string, number>()
  for (const owners of ownersOf(nodes).values()) {
    placements.set(owners, (placements.get(owners) ?? 0) + 1)
  }
  return [
    `cache ${cache}: ${first?.shards} shards in ${first?.groups} placement groups, ` +
    `${first?.replicas} replicas; ${describeConsistency(nodes)}\n`,
    ...describeWarnings(nodes),
    `total: ${describeTotals(totalsOf(nodes.map(({ status }) => status)))}`,
    describeSpread(nodes),
    table(
      ['node', 'nodes seen', 'records', 'writes/s', 'reads/s', 'placement groups', 'not ready',
        'lag', 'bytes not on disk'],
      rows
    ),
    '\n',
    table(
      ['replicas on', 'placement groups'],
      [...placements].sort(([a], [b]) => a < b ? -1 : 1).map((
        [owners, groups]
      ) => [owners, String(groups)])
    ),
    describeResidency(nodes),
    describeRepairs(nodes),
    describeRegions(nodes),
    ...nodes.flatMap(({ node, status }) => describeWaitsAndScrub(node, status)),
    ...nodes.flatMap(({ node, status }) => describeResharding(node, status)),
    ...nodes.flatMap(({ node, status }) => describeFetches(node, status)),
    ...nodes.flatMap(({ node, status }) => describeUnreadable(node, status)),
    describeConsumerGroups(nodes)
  ].join('')
}

export function describeTotals (totals: CacheTotals): string {
  const { records, isUpperBound, uncountedGroups, writesPerSecond, readsPerSecond } = totals
  const missing = uncountedGroups === 0
    ? ''
    : ` (not counting ${uncountedGroups} placement groups that have no in-sync replica)`
  return `${isUpperBound ? 'at most ' : ''}${records} records${missing}, ` +
    `${writesPerSecond} writes/s, ${readsPerSecond} reads/s, ` +
    `replication lag ${totals.replicationLag} batches\n`
}

/** The shards that a node has yet to split or merge. */
function describeResharding (node: string, status: CacheStatus): string[] {
  const { history = '', parentsLeft = 0, parentsKeptFor } = status
  if (parentsLeft === 0) return []
  const doing = history.endsWith('m') ? 'merging' : 'splitting'
  const stuck = parentsKeptFor === undefined ? '' : `, and is stuck: ${parentsKeptFor}`
  return [`${node} is ${doing} shards, with ${parentsLeft} left${stuck}\n`]
}

/** Replicas may be identical and ready, and still be too few or lack records. */
function describeWarnings (nodes: readonly Replica[]): string[] {
  const { length } = nodes
  const lost = new Set(nodes.flatMap(({ status }) => status.lostGroups)).size
  return [
    ...length < (nodes[0]?.status.replicas ?? 0)
      ? [
        `too few nodes: ${
          nodes[0]?.status.replicas
        } replicas need as many, and ${length} answered\n`
      ]
      : [],
    ...lost > 0 ?
      [`data may be lost: ${lost} placement groups went on without a node that had their ` +
        'data\n'] :
      []
  ]
}

/**
 * Lines about the stores that a node waits for or has given up, and about the findings of its
 * scrub.
 */
function describeWaitsAndScrub (node: string, { waitsFor, lostGroups, scrub }: CacheStatus): string[] {
  return [
    ...waitsFor === undefined ? [] : [`${node} is not ready: ${waitsFor}\n`],
    ...scrub.differingShards === 0
      ? []
      : [`the scrub of ${node} found that replicas differ in shards ` +
        `${scrub.differing.join(', ')}\n`],
    ...scrub.uncomparedShards === 0
      ? []
      : [`the scrub of ${node} could not compare ${scrub.uncomparedShards} shards with all ` +
        'their replicas, and will try again\n'],
    ...lostGroups.length === 0
      ? []
      : [`${node} went on without nodes that had data of placement groups ` +
        `${lostGroups.join(', ')}\n`]
  ]
}

/**
 * Lines about the catch-up of a node that is not ready, and about any node's transfers of large
 * shards.
 */
function describeFetches (node: string, status: CacheStatus): string[] {
  const { waitsFor, fetchedBytes, shardsToFetch, transfers } = status
  const lines = transfers.map(({ shard, node: from, bytes, percent }) =>
    `${node} has fetched ${bytes} bytes of shard ${shard} from ${from}, about ${percent} % ` +
    'of its entries\n'
  )
  return waitsFor === undefined || shardsToFetch === 0
    ? lines
    : [`${node} has fetched ${fetchedBytes} bytes, and is still fetching ${shardsToFetch} ` +
      'shards\n', ...lines]
}

/** A line for each shard that waits for an upgrade of its node. */
function describeUnreadable (
  node: string,
  { unreadable: shards, unlistedUnreadable }: CacheStatus
): string[] {
  const lines = shards.map(({ shard, key, field, code }) =>
    `${node} has to be upgraded for shard ${shard}: a newer release wrote ${
      field === undefined ? '' : `field ${JSON.stringify(field)} of kind ${code} in `
    }record ${JSON.stringify(key)}\n`
  )
  if (unlistedUnreadable > 0) {
    lines.push(`${node} has to be upgraded for ${unlistedUnreadable} more shards\n`)
  }
  return lines.length === 0 ? [] : ['\n', ...lines]
}

/** The owners of each placement group, as its replicas see them. */
function ownersOf (nodes: readonly Replica[]): Map<number, string> {
  return new Map(
    nodes.flatMap(({ status }) =>
      status.held.map((
        { group, owners }
      ): [number, string] => [group, owners.toSorted().join(', ')])
    )
  )
}

function describeConsistency (nodes: readonly Replica[]): string {
  const { length } = groupsThatDiffer(nodes.map(({ status }) => status))
  const waiting = nodes.filter(({ status }) => status.waitsFor !== undefined).length
  if (length > 0) return `replicas differ in ${length} placement groups`
  // Replicas that all lack the same data are identical too.
  return waiting > 0
    ? `${waiting} of ${nodes.length} nodes are not ready`
    : 'replicas are identical'
}
