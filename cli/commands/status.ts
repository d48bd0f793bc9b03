/**
 * `millpond status`: the totals of each cache and the status of each node, as tables for people
 * or, with --json, complete.
 *
 * A node that does not answer is named, and the exit status is 1. The others are printed all the
 * same: status is needed most when nodes are silent. It is 1 as well if a store cannot be written,
 * or has damage that no replica can repair, and if a placement group has no in-sync replica.
 */
import { ConfigError } from '../../engine/errors.js'
import { intervals } from '../../engine/timing.js'
import type { MillpondClient } from '../../node/client.js'
import { cachesRunBy } from '../../replication/membership/heartbeat.js'
import { isInSync, type Phase } from '../../replication/membership/phase-names.js'
import { mergeDepartures, totalsOf, type CacheTotals } from '../../pubsub/admin/cluster-totals.js'
import type { DepartedNode } from '../../pubsub/requests/status-protocol.js'
import type { MonitoredGroup } from '../../pubsub/admin/monitor-groups.js'
import { isRetryable } from '../../pubsub/requests/ask/request-client.js'
import { withTrend } from './groups/groups.js'
import { withClient, type ClusterFlags } from '../cluster.js'
import { CommandError, EXIT } from '../failure.js'
import { askMembers, type MembersAnswer } from '../members.js'
import { writeNdjson, writeText } from '../output.js'
import { showLive } from '../terminal/live.js'
import { describeCache } from '../status/status-cache.js'
import { describeConsumers, describeLags } from '../status/status-consumers.js'
import { describeDeparture, describeDrain, describeTiming } from '../status/status-nodes.js'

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
