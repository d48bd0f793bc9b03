/**
 * `millpond status` and `millpond top`: the totals of each cache and the status of each node, as
 * tables or, with --json, in full.
 *
 * A node that does not answer is named, and the others are still printed, because the status is
 * needed most when nodes are down. `status` then exits with 1. It also does so if a store cannot be
 * written, if it has damage that no replica can repair, or if a placement group has no in-sync
 * replica.
 */
import { groupedBy } from '../../engine/base/collections.js'
import { ConfigError } from '../../engine/errors.js'
import { intervals } from '../../engine/timing.js'
import type { MillpondClient } from '../../node/client.js'
import type { MonitoredGroup } from '../../pubsub/admin/consumer-groups.js'
import { isRetryable } from '../../pubsub/client/request-client.js'
import { groupsThatDiffer, mergeDepartures, totalsOf, type CacheStatus, type CacheTotals,
  type ConsumerStatus, type DepartedNode, type NodeStatus,
  type ResidencyStatus } from '../../pubsub/protocol/status.js'
import { cachesRunBy } from '../../replication/membership/heartbeat.js'
import { isInSync, type Phase } from '../../replication/membership/phases.js'
import { spreadOf, type Locality } from '../../replication/membership/placement.js'
import { askMembers, withClient, type ClusterFlags, type MembersAnswer } from '../client.js'
import { CommandError, EXIT } from '../failure.js'
import { table, writeNdjson, writeText } from '../output.js'
import { showLive } from '../terminal.js'
import { withTrend } from './groups.js'

/** The consumers that run in the processes of nodes. */
function describeConsumers (
  nodes: ReadonlyArray<{
    readonly node: string,
    readonly consumers: readonly ConsumerStatus[],
    readonly unlistedConsumers: number
  }>
): string {
  const rows = nodes.flatMap(({ node, consumers }) =>
    consumers.map(consumer => [
      node,
      consumer.cache,
      consumer.consumerGroup,
      consumer.phase,
      age(consumer.ageMs),
      String(consumer.dirtyShards),
      String(consumer.behindShards),
      String(consumer.groupsWithoutHolder),
      String(consumer.delivered),
      String(consumer.uncommitted),
      ago(consumer.deliveredAgoMs),
      ago(consumer.committedAgoMs),
      consumer.lastError === null
        ? '-'
        : `${consumer.lastError.code} ${age(consumer.lastError.agoMs)} ago`
    ])
  )
  const unlisted = nodes.map(({ node, unlistedConsumers }) =>
    describeUnlisted(unlistedConsumers, `on ${node}, of all caches`)
  ).join('')
  if (rows.length === 0) {
    return unlisted === '' ? '' : `consumers that run inside nodes\n${unlisted}`
  }
  return [
    'consumers that run inside nodes\n',
    table(
      ['node', 'cache', 'consumer group', 'phase', 'uptime', 'unread shards', 'replicas behind',
        'unavailable placement groups', 'delivered', 'uncommitted', 'last delivery', 'last commit',
        'last error'],
      rows
    ),
    unlisted
  ].join('')
}

/** Lists the consumer groups with committed cursors, and their number of shards on each node. */
function describeConsumerGroups (
  nodes: ReadonlyArray<{ readonly node: string, readonly status: CacheStatus }>
): string {
  const byName = new Map<string, string[]>()
  for (const { node, status } of nodes) {
    for (const { name, shards } of status.consumerGroups) {
      byName.set(name, [...byName.get(name) ?? [], `${node} ${shards}`])
    }
  }
  if (byName.size === 0) return ''
  return [
    '\n',
    table(
      ['consumer group', 'shards with a commit, on each node'],
      [...byName].sort(([a], [b]) => a < b ? -1 : 1).map(([name, held]) => [name, held.join(', ')])
    ),
    ...nodes.map(({ node, status }) =>
      describeUnlisted(status.unlistedConsumerGroups, `on ${node}`)
    )
  ].join('')
}

/** @param byCache the consumer groups of each cache */
function describeLags (byCache: Record<string, readonly MonitoredGroup[]>): string {
  const rows = Object.entries(byCache).flatMap(([cache, groups]) =>
    groups.map(({ name, members, pausedShards, lag, keysPerSecond, catchUpMs }) => [
      cache,
      name,
      String(members?.filter(({ isAway }) => !isAway).length ?? '?'),
      String(pausedShards),
      String(lag.keys),
      age(lag.ageMs),
      keysPerSecond?.toFixed(0) ?? '?',
      catchUpMs === null ? '-' : age(catchUpMs),
      String(lag.deletes)
    ])
  )
  const heads = ['cache', 'consumer group', 'members', 'paused shards', 'unread records', 'oldest',
    'growth/s', 'caught up in', 'unread deletes']
  return rows.length === 0 ? '' : table(heads, rows)
}

function describeUnlisted (count: number, where: string): string {
  return count === 0 ? '' : `and ${count} more ${where}\n`
}

function ago (ms: number | null): string {
  return ms === null ? 'never' : `${age(ms)} ago`
}

function age (ms: number): string {
  const seconds = Math.floor(ms / 1000)
  if (seconds < 120) return `${seconds} s`
  return seconds < 7200 ? `${Math.floor(seconds / 60)} min` : `${Math.floor(seconds / 3600)} h`
}

/**
 * Describes the links to other regions, or nothing if the cache is not shared. Each node counts
 * from its own start.
 */
function describeRegions (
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

/**
 * Empty if no node is catching up. Every join and restart ends with repairs, so their totals and
 * causes would make a healthy cluster look troubled. `--json` and the metrics have them.
 */
function describeRepairs (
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

const mib = (bytes: number): string => (bytes / 2 ** 20).toFixed(1)

function describeMoves ({ shards, tookMs }: ResidencyStatus['spilled']): string {
  return shards === 0 ? '0' : `${shards} (${(tookMs / shards).toFixed(1)} ms each)`
}

/**
 * Describes which shards are in memory, or nothing if no node has a disk. Each node counts from its
 * own start.
 */
function describeResidency (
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

interface PlacedStatus extends Locality {
  readonly node: string
  readonly status: Pick<CacheStatus, 'replicas'> & {
    readonly held: ReadonlyArray<{ readonly group: number, readonly phase: string }>
  }
}

/** Describes the zones and hosts of a cache (SPEC R40), or nothing if no node has either. */
function describeSpread (nodes: readonly PlacedStatus[]): string {
  const copies = nodes.flatMap(({ node, status }) =>
    status.held.filter(({ phase }) => isInSync(phase as Phase))
      .map(({ group }) => ({ node, group }))
  )
  const spread = spreadOf(
    nodes.map(({ node, zone, host }) => ({ id: node, zone, host })),
    [...groupedBy(copies, ({ group }) => group).values()].map(all => all.map(({ node }) => node)),
    nodes[0]?.status.replicas ?? 1
  )
  if (spread === undefined) return ''
  return [`its nodes are in ${spread.summary}`, ...spread.warnings].map(line => `${line}\n`).join(
    ''
  )
}

/* The part of `millpond status` about one cache: its totals, then each of its nodes. */

interface Replica extends Locality {
  readonly node: string
  readonly members: readonly string[]
  readonly status: CacheStatus
}

function describeCache (cache: string, nodes: readonly Replica[]): string {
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

function describeTotals (totals: CacheTotals): string {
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
function describeWaitsAndScrub (
  node: string,
  { waitsFor, lostGroups, scrub }: CacheStatus
): string[] {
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

function describeDeparture ({ node, state, agoMs }: DepartedNode): string {
  if (state === 'unknown') return `${node} was unreachable a moment ago\n`
  return state === 'down'
    ? `${node} is down: its heartbeats stopped ${age(agoMs)} ago\n`
    : `${node} was stopped ${age(agoMs)} ago\n`
}

/** Empty unless the node is drained. */
function describeDrain ({ node, isDrained, caches }: NodeStatus): string {
  if (isDrained !== true) return ''
  const left = Object.values(caches).reduce((sum, { held }) => sum + held.length, 0)
  return left === 0
    ? `${node} is drained and holds no data\n`
    : `${node} is draining: ${left} placement groups left\n`
}

/** Empty if the node uses the timing that it was configured with. */
function describeTiming ({ node, timing }: NodeStatus): string {
  const { heartbeatMs, failureTimeoutMs, configured } = timing
  const isOwn = heartbeatMs === configured.heartbeatMs &&
    failureTimeoutMs === configured.failureTimeoutMs
  return isOwn
    ? ''
    : `${node} uses the heartbeat settings of slower nodes: heartbeat ${heartbeatMs} ms, ` +
      `failure timeout ${failureTimeoutMs} ms (its own are ${configured.heartbeatMs} ms ` +
      `and ${configured.failureTimeoutMs} ms)\n`
}

export interface StatusFlags extends ClusterFlags {
  readonly cache?: string
  readonly json?: boolean
  readonly lag?: boolean
  /** Milliseconds between two updates. */
  readonly watch?: number
  readonly count?: number
}

export interface ClusterStatus extends MembersAnswer {
  readonly cluster: string
  /** By cache, over the nodes that answer. */
  readonly totals?: Record<string, CacheTotals>
  /** Nodes that have left the cluster. */
  readonly departed?: readonly DepartedNode[]
  /** By cache. Present only with --lag. */
  readonly consumerGroups?: Record<string, MonitoredGroup[]>
  readonly lagProblems?: readonly string[]
}

export async function runStatus (flags: StatusFlags): Promise<number> {
  if (flags.watch !== undefined) return await watchStatus(flags, flags.watch)
  if (flags.count !== undefined) {
    throw new ConfigError(`--count ${flags.count} applies only to --watch; give that too`)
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

/** Unresponsive nodes are shown, and do not end the command. */
async function watchStatus (flags: StatusFlags, everyMs: number): Promise<number> {
  await withClient(flags, client =>
    showLive(async () => {
      const facts = await askStatus(client, flags, true)
      const problems = statusProblems(facts).map(problem => `${problem}\n`)
      return { facts, text: [describeStatus(facts), ...problems].join('') }
    }, { ...flags, everyMs }))
  return EXIT.ok
}

export function statusProblems (status: ClusterStatus): string[] {
  const { nodes, unanswered, lagProblems = [] } = status
  const silent = unanswered.map(({ node }) => node).join(', ')
  const failing = nodes.flatMap(({ node, caches }) =>
    Object.keys(caches).filter(cache => caches[cache]?.isStoreFailing === true)
      .map(cache => `${node} cannot write its store of ${cache}. Check its log, and do not stop it`)
  )
  failing.push(...new Set(
    nodes.flatMap(({ caches }) => Object.values(caches).flatMap(({ damage }) => damage ?? []))
  ))
  failing.push(...unreachableCaches(status), ...unavailableGroups(status))
  if (silent !== '') return [`no answer from ${silent}`, ...failing, ...lagProblems]
  return nodes.length === 0 ? ['no node is reachable'] : [...failing, ...lagProblems]
}

/** A member that does not answer may hold any of the data. */
function hasSilentMember ({ nodes, unanswered }: ClusterStatus): boolean {
  return unanswered.some(({ node }) => nodes.some(({ members }) => members.includes(node)))
}

/** Returns a message for each running cache in which some keys cannot be read. */
function unavailableGroups (status: ClusterStatus): string[] {
  if (hasSilentMember(status)) return []
  return cachesRunBy(status.nodes).flatMap(cache => {
    const replicas = status.nodes.flatMap(({ caches }) => caches[cache] ?? [])
    const inSync = replicas.flatMap(({ held }) => held).filter(it => isInSync(it.phase as Phase))
    const groups = replicas[0]?.groups ?? 0
    const count = groups - new Set(inSync.map(({ group }) => group)).size
    return count > 0
      ? `${count} of ${groups} placement groups of ${cache} have no in-sync replica, so reads of ` +
        'their keys fail'
      : []
  })
}

/** Returns a message for each cache whose nodes have all left. */
function unreachableCaches (status: ClusterStatus): string[] {
  if (hasSilentMember(status)) return []
  const { nodes, departed = [] } = status
  const running = cachesRunBy(nodes)
  return cachesRunBy(departed).filter(cache => !running.includes(cache)).map(cache => {
    const names = departed.filter(({ caches }) => cache in caches).map(({ node }) => node)
    return `cache ${cache} is unreachable: start ${names.join(', ')}`
  })
}

/**
 * @param isLive whether the status is polled repeatedly, in which case nodes recount their records
 *   less often
 */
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
      if (!isRetryable(error)) throw error
      lagProblems.push(`the lag in ${name} is unknown: ${error.message}`)
    }
  }
  const shown = nodes.map(node => ({
    ...node,
    caches: pick(node.caches, cache),
    consumers: node.consumers.filter(consumer => consumer.cache === (cache ?? consumer.cache))
  }))
  const totals = cachesRunBy(shown)
    .map(name => [name, totalsOf(shown.flatMap(({ caches }) => caches[name] ?? []))] as const)
  const present = new Set([...nodes, ...unanswered].map(({ node }) => node))
  return {
    cluster,
    totals: Object.fromEntries(totals),
    ...lag && { consumerGroups, lagProblems },
    nodes: shown,
    departed: mergeDepartures(nodes, present).map(it => ({
      ...it,
      caches: pick(it.caches, cache)
    })),
    unanswered: [...unanswered, ...awayFrom({ nodes, unanswered }, cache)]
  }
}

/** Finds nodes that have left the membership, but whose replicas have not all been replaced. */
function awayFrom (
  { nodes, unanswered }: MembersAnswer,
  cache?: string
): MembersAnswer['unanswered'] {
  const away = new Set(
    nodes.flatMap(({ caches }) => Object.values(pick(caches, cache)))
      .flatMap(it => it.away ?? [])
  )
  for (const { node } of [...nodes, ...unanswered]) away.delete(node)
  return [...away].map(node => ({
    node,
    problem: 'it is down, and other nodes have not replaced all its replicas. Start it. Only if ' +
      'its disk is permanently lost, give up its data with millpond forget'
  }))
}

/** @param cache undefined keeps all */
function pick<T> (caches: Record<string, T>, cache: string | undefined): Record<string, T> {
  if (cache === undefined) return caches
  const found = caches[cache]
  return found === undefined ? {} : { [cache]: found }
}

export function describeStatus (all: ClusterStatus): string {
  const { cluster, nodes, unanswered, departed = [], consumerGroups = {} } = all
  const names = cachesRunBy(nodes)
  const parts = [`cluster ${cluster}: ${nodes.map(({ node }) => node).join(', ')}\n`]
  for (const { node, problem } of unanswered) parts.push(`${node} does not answer: ${problem}\n`)
  parts.push(
    departed.filter(({ node }) => !unanswered.some(it => it.node === node))
      .map(describeDeparture).join(''),
    unreachableCaches(all).map(line => `${line}\n`).join(''),
    nodes.map(describeTiming).join(''),
    nodes.map(describeDrain).join('')
  )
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

/*
 * The rows of `millpond top`. A rate is the growth of a counter between two samples of the same
 * incarnation of a node. Without two such samples it is null, never an estimate.
 */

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

function describeTopRows (rows: readonly TopRow[]): string {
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

/*
 * `millpond top` shows a line with rates for each node of each cache, refreshed in place (SPEC
 * I10).
 */

export interface TopFlags extends Omit<StatusFlags, 'watch'> {
  readonly every: number
}

export async function runTop (flags: TopFlags): Promise<number> {
  let before: TimedNodes | undefined
  await withClient(flags, client =>
    showLive(async () => {
      // Take the time first: an unresponsive node or a lag measurement delays the end of a refresh.
      const atMs = performance.now()
      const status = await askStatus(client, flags, true)
      const { cluster, nodes, totals = {}, consumerGroups } = status
      const [rows, problems] = [topRowsOf({ nodes, atMs }, before), statusProblems(status)]
      before = { nodes, atMs }
      const heads = [`cluster ${cluster}: ${nodes.length} of its nodes answer`, ...problems]
      const sums = Object.entries(totals).map(([cache, of]) =>
        `cache ${cache}: ${describeTotals(of)}`
      )
      return {
        facts: { cluster, totals, rows, problems, ...consumerGroups && { consumerGroups } },
        text: [`${heads.join('\n')}\n${sums.join('')}`, describeTopRows(rows),
          describeLags(consumerGroups ?? {})]
          .filter(part => part !== '').join('\n')
      }
    }, { ...flags, everyMs: flags.every }))
  return EXIT.ok
}
