/**
 * `millpond status`: what every node says of itself, as a table for people or, with --json,
 * complete.
 *
 * A node that does not answer is named, and the exit status is 1. The others are printed all the
 * same: status is needed most when nodes are silent. It is 1 as well if a store cannot be written,
 * or has damage that no replica can repair.
 */
import { ConfigError } from '../../engine/errors.js'
import { intervals } from '../../engine/timing.js'
import type { MillpondClient } from '../../node/client.js'
import { cachesRunBy } from '../../replication/membership/heartbeat.js'
import type { Whereabouts } from '../../replication/places/nearness.js'
import { groupsThatDiffer, type CacheStatus,
  type NodeStatus } from '../../pubsub/requests/status-protocol.js'
import type { MonitoredGroup } from '../../pubsub/admin/monitor-groups.js'
import { mayBeAnswered } from '../../pubsub/requests/ask/request-client.js'
import { withTrend } from './groups/groups.js'
import { withClient, type ClusterFlags } from '../cluster.js'
import { CommandError, EXIT } from '../failure.js'
import { askMembers, type MembersAnswer } from '../members.js'
import { writeNdjson, writeText } from '../output.js'
import { table } from '../table.js'
import { showLive } from '../terminal/live.js'
import { describeConsumerGroups, describeConsumers,
  describeLags } from '../status/status-consumers.js'
import { describeRegions } from '../status/status-regions.js'
import { describeRepairs } from '../status/status-repairs.js'
import { describeResidency } from '../status/status-residency.js'
import { describeSpread } from '../status/status-spread.js'

export interface StatusFlags extends ClusterFlags {
  readonly cache?: string
  readonly json?: boolean
  readonly lag?: boolean
  /** Milliseconds between two looks. */
  readonly watch?: number
  readonly count?: number
}

export interface ClusterStatus extends MembersAnswer {
  readonly cluster: string
  /** By cache. Only with --lag. */
  readonly consumerGroups?: Record<string, MonitoredGroup[]>
  readonly lagProblems?: readonly string[]
}

export async function runStatus (flags: StatusFlags): Promise<number> {
  if (flags.watch !== undefined) return await watchStatus(flags, flags.watch)
  if (flags.count !== undefined) {
    throw new ConfigError(`--count ${flags.count}: it counts the looks of --watch; give that too`)
  }
  const status = await withClient(flags, client => askStatus(client, flags, false))
  if (flags.json === true) {
    await writeNdjson([status])
  } else {
    await writeText(describeStatus(status))
  }
  const problems = statusProblems(status)
  if (problems.length === 0) return EXIT.ok
  throw new CommandError(EXIT.no, problems.join('; '))
}

/** Silent nodes are a part of the view, and end nothing. */
async function watchStatus (flags: StatusFlags, everyMs: number): Promise<number> {
  await withClient(flags, client =>
    showLive(async () => {
      const facts = await askStatus(client, flags, true)
      const problems = statusProblems(facts).map(problem => `${problem}\n`)
      return { facts, text: [describeStatus(facts), ...problems].join('') }
    }, { ...flags, everyMs }))
  return EXIT.ok
}

export function statusProblems ({ nodes, unanswered, lagProblems = [] }: ClusterStatus): string[] {
  const silent = unanswered.map(({ node }) => node).join(', ')
  const failing = nodes.flatMap(({ node, caches }) =>
    Object.keys(caches).filter(cache => caches[cache]?.isStoreFailing === true)
      .map(cache => `${node} cannot write its store of ${cache}: see its log, and do not stop it`)
  )
  failing.push(...new Set(
    nodes.flatMap(({ caches }) => Object.values(caches).flatMap(({ damage }) => damage ?? []))
  ))
  if (silent !== '') return [`no answer from ${silent}`, ...failing, ...lagProblems]
  return nodes.length === 0 ? ['no node is heard'] : [...failing, ...lagProblems]
}

/** @param isLive whether it is asked again and again: the nodes then count their records seldom */
export async function askStatus (
  client: MillpondClient,
  { cluster, cache, lag = false }: StatusFlags,
  isLive: boolean
): Promise<ClusterStatus> {
  const { nodes, unanswered, denial } = await askMembers(
    client,
    isLive ? { maxCountAgeMs: intervals.liveCountAgeMs } : undefined
  )
  if (denial !== undefined && nodes.length === 0) throw denial
  const consumerGroups: Record<string, MonitoredGroup[]> = {}
  const lagProblems: string[] = []
  for (const name of lag ? cachesRunBy(nodes) : []) {
    if (name !== (cache ?? name)) continue
    try {
      consumerGroups[name] = await withTrend(client.cache(name))
    } catch (error) {
      if (!mayBeAnswered(error)) throw error
      lagProblems.push(`the lag in ${name} is not known: ${error.message}`)
    }
  }
  return {
    cluster,
    ...lag && { consumerGroups, lagProblems },
    nodes: cache === undefined
      ? nodes
      : nodes.map(node => ({
        ...node,
        caches: pick(node.caches, cache),
        consumers: node.consumers.filter(consumer => consumer.cache === cache)
      })),
    unanswered: [...unanswered, ...awayFrom({ nodes, unanswered }, cache)]
  }
}

/** Nodes that have left the view, and that others still miss. */
function awayFrom (
  { nodes, unanswered }: MembersAnswer,
  cache?: string
): MembersAnswer['unanswered'] {
  const away = new Set(
    nodes.flatMap(({ caches }) => Object.values(cache === undefined ? caches : pick(caches, cache)))
      .flatMap(it => it.away ?? [])
  )
  for (const { node } of [...nodes, ...unanswered]) away.delete(node)
  const problem = 'it is away, and not replaced yet; millpond forget gives it up'
  return [...away].map(node => ({ node, problem }))
}

function pick (caches: NodeStatus['caches'], cache: string): NodeStatus['caches'] {
  const found = caches[cache]
  return found === undefined ? {} : { [cache]: found }
}

export function describeStatus (all: ClusterStatus): string {
  const { cluster, nodes, unanswered, consumerGroups = {} } = all
  const names = cachesRunBy(nodes)
  const parts = [`cluster ${cluster}: ${nodes.map(({ node }) => node).join(', ')}\n`]
  for (const { node, problem } of unanswered) parts.push(`${node} does not answer: ${problem}\n`)
  parts.push(nodes.map(describeTiming).join(''), nodes.map(describeDrain).join(''))
  for (const name of names) {
    parts.push(describeCache(
      name,
      nodes.flatMap(({ node, members, zone, host, caches }) =>
        caches[name] === undefined ? [] : [{ node, members, zone, host, status: caches[name] }]
      )
    ))
  }
  parts.push(describeConsumers(nodes), describeLags(consumerGroups))
  return parts.filter(part => part !== '').join('\n')
}

function describeDrain ({ node, isDrained }: NodeStatus): string {
  return isDrained === true ? `${node} is drained: it takes only what no other node can\n` : ''
}

/** A line where a node does not go by its own timing; nothing where it does. */
function describeTiming ({ node, timing }: NodeStatus): string {
  const { heartbeatMs, failureTimeoutMs, configured } = timing
  const isOwn = heartbeatMs === configured.heartbeatMs &&
    failureTimeoutMs === configured.failureTimeoutMs
  return isOwn
    ? ''
    : `${node} goes by slower nodes: heartbeat ${heartbeatMs} ms, failure timeout ` +
      `${failureTimeoutMs} ms; its own timing is ${configured.heartbeatMs} ms, ` +
      `${configured.failureTimeoutMs} ms\n`
}

interface Held extends Whereabouts {
  readonly node: string
  readonly members: readonly string[]
  readonly status: CacheStatus
}

function describeCache (cache: string, nodes: readonly Held[]): string {
  const first = nodes[0]?.status
  const rows = nodes.map(({ node, members, status }) => [
    node,
    String(members.length),
    `${status.residency?.areCountsExact === false ? 'at most ' : ''}${status.records}`,
    String(status.held.length),
    String(status.held.filter(({ phase }) => phase !== 'ready').length),
    String(status.lag),
    String(status.held.reduce((sum, { sequence }) => sum + sequence, 0)),
    String(status.unstoredBytes)
  ])
  const placements = new Map<string, number>()
  for (const owners of ownersOf(nodes).values()) {
    placements.set(owners, (placements.get(owners) ?? 0) + 1)
  }
  return [
    `cache ${cache}: ${first?.shards} shards in ${first?.groups} groups, ` +
    `${first?.replicas} replicas; ${differing(nodes)}\n`,
    ...warnings(nodes),
    describeSpread(nodes),
    table(
      ['node', 'sees', 'records', 'groups', 'not ready', 'lag', 'published', 'unstored bytes'],
      rows
    ),
    '\n',
    table(
      ['owners', 'groups'],
      [...placements].sort(([a], [b]) => a < b ? -1 : 1).map((
        [owners, groups]
      ) => [owners, String(groups)])
    ),
    describeResidency(nodes),
    describeRepairs(nodes),
    describeRegions(nodes),
    ...nodes.flatMap(({ node, status }) => proof(node, status)),
    ...nodes.flatMap(({ node, status }) => fetches(node, status)),
    ...nodes.flatMap(({ node, status }) => unreadable(node, status)),
    describeConsumerGroups(nodes)
  ].join('')
}

/** Replicas may be identical and ready, and still be too few or lack records. */
function warnings (nodes: readonly Held[]): string[] {
  const { length } = nodes
  const lost = new Set(nodes.flatMap(({ status }) => status.lostGroups)).size
  return [
    ...length < (nodes[0]?.status.replicas ?? 0)
      ? [`fewer nodes than replicas run it: ${length}\n`]
      : [],
    ...lost > 0 ? [`data may be lost: ${lost} groups went on without a store that held them\n`] : []
  ]
}

/** The stores that a node waits for or went on without, and the doubts of its scrub. */
function proof (node: string, { waitsFor, lostGroups, scrub }: CacheStatus): string[] {
  return [
    ...waitsFor === undefined ? [] : [`${node} is not ready: ${waitsFor}\n`],
    ...scrub.differingShards === 0
      ? []
      : [`the scrub of ${node} has found other contents in replicas of shards ` +
        `${scrub.differing.join(', ')}\n`],
    ...scrub.uncomparedShards === 0
      ? []
      : [`the scrub of ${node} could not compare ${scrub.uncomparedShards} shards with all their ` +
        'replicas, and tries again\n'],
    ...lostGroups.length === 0
      ? []
      : [`${node} went on without stores that had held placement groups ${lostGroups.join(', ')}\n`]
  ]
}

/** How far the fetches of a node are that is not ready, and the large shards of any node. */
function fetches (node: string, status: CacheStatus): string[] {
  const { waitsFor, fetchedBytes, shardsToFetch, transfers } = status
  const lines = transfers.map(({ shard, node: from, bytes, percent }) =>
    `${node} has ${bytes} bytes of shard ${shard} from ${from}, about ${percent} % of its entries\n`
  )
  return waitsFor === undefined || shardsToFetch === 0
    ? lines
    : [`${node} has fetched ${fetchedBytes} bytes, and asks for ${shardsToFetch} shards\n`,
      ...lines]
}

/** A line for each shard that waits for an upgrade of its node. */
function unreadable (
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

/** Per group the owners, as its holders see them. */
function ownersOf (nodes: readonly Held[]): Map<number, string> {
  return new Map(
    nodes.flatMap(({ status }) =>
      status.held.map(({ group, owners }): [number, string] => [group, owners.join(', ')])
    )
  )
}

function differing (nodes: readonly Held[]): string {
  const { length } = groupsThatDiffer(nodes.map(({ status }) => status))
  const waiting = nodes.filter(({ status }) => status.waitsFor !== undefined).length
  if (length > 0) return `replicas differ in ${length} groups`
  // Replicas that all lack the same are identical, too.
  return waiting > 0
    ? `${waiting} of ${nodes.length} nodes are not ready`
    : 'replicas are identical'
}
