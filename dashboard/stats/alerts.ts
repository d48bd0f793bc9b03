/**
 * Derives the alerts of the dashboard. They follow the Prometheus alert rules but have no waiting
 * times, because a viewer wants to know at once (SPEC W7). Each cause gives one alert with one
 * action, and its effects are details of that alert. The runbook in docs/monitoring.md gives the
 * same advice.
 */
import type { MillpondEvent } from '../../node/events.js'
import type { Health } from '../../node/observe/metrics.js'
import type { AbsentNode, Alert, CacheView, ClusterView, PresentNode,
  Severity } from './cluster-view.js'
import type { HistoryPoint } from './collectors.js'
import { capitalized, counted, isDrainBlocked, listOfNames, named, DASHBOARD_SETTLE_MS,
  DASHBOARD_RECENT_MS, type NodeEvent } from './event-log.js'

/*
 * One alert covers all missing nodes: which they are, what that means for the data of each cache,
 * and what to do (SPEC W7).
 *
 * A node cannot distinguish a dead peer from a partitioned one, and `millpond forget` on a running
 * peer would give up data needlessly. So it is never the recommended action, and is mentioned only
 * as a last resort.
 */

/** The absent nodes that are worth an alert. A node that handed over its data is not. */
function missingNodesOf ({ absent, caches }: ClusterView): AbsentNode[] {
  const down = absent.filter(({ state }) => state === 'down')
  const stopped = absent.filter(({ state }) => state === 'stopped')
  const latestFirst = stopped.toSorted((a, b) => (b.sinceMs ?? 0) - (a.sinceMs ?? 0))
  const missed = new Set(caches.flatMap(({ name, state, nodes, replicas }) => {
    const ran = latestFirst.filter(it => it.caches.includes(name))
    const isExplained = state === 'unknown' || down.some(it => it.caches.includes(name))
    // Only the last ones to stop have left a gap. Earlier ones were replaced, as in a deploy.
    const gaps = isExplained ? 0 : replicas - nodes.length
    return ran.filter((it, n) => n < gaps || (it.neededFor.includes(name) && state !== 'ok'))
  }))
  return [...down, ...stopped.filter(node => missed.has(node))]
}

/**
 * Whether missing nodes are the reason for the replicas that a cache lacks. One that was replaced
 * is not, unless too few nodes are left.
 */
function explains (missing: readonly AbsentNode[], cache: CacheView): boolean {
  const lacksNodes = cache.unavailable === 0 && cache.nodes.length < cache.replicas
  return missing.some(it => (lacksNodes ? it.caches : it.neededFor).includes(cache.name))
}

/** @param missing at least one */
export function missingNodesAlert (view: ClusterView, missing: readonly AbsentNode[]): Alert {
  const affected = view.caches.filter(({ name }) => missing.some(it => it.caches.includes(name)))
  const unreachable = affected.filter(({ state }) => state === 'unreachable').map(it => it.name)
  const outages = affected.filter(it =>
    it.state !== 'unknown' && it.unavailable > 0 && explains(missing, it)
  )
  const cause = causeOf(view, missing)
  const title = unreachable.length === 0 || unreachable.length < outages.length
    ? cause
    : `${named('cache', unreachable)} ${
      unreachable.length === 1 ? 'is' : 'are'
    } unreachable: ${cause}`
  const needed = missing.filter(it => outages.some(({ name }) => it.neededFor.includes(name)))
  const lastResort = lastResortOf(outages, needed)
  return {
    severity: outages.length > 0 ? 'critical' : 'warning',
    title: capitalized(title),
    details: [
      ...affected.flatMap(cache => [...effectOn(cache, missing), ...diskRiskOf(cache, view)]),
      ...outages.length > 0 ? [] : unreplicatedWritesOf(missing)
    ],
    action: actionOf(missing),
    ...lastResort !== undefined && { lastResort },
    rule: 'MillpondNodeAway'
  }
}

function causeOf ({ nodes }: ClusterView, missing: readonly AbsentNode[]): string {
  const [down, stopped] = ['down', 'stopped']
    .map(state => missing.filter(it => it.state === state).map(it => it.name)) as [
      string[],
      string[]
    ]
  const isOrAre = down.length === 1 ? 'is' : 'are'
  const doubt = nodes.length === 1 && down.length > 1 ? ', or cut off from this node' : ''
  return [
    ...down.length === 0 ? [] : [`${named('node', down)} ${isOrAre} down${doubt}`],
    ...stopped.length === 0
      ? []
      : [`${named('node', stopped)} ${stopped.length === 1 ? 'was' : 'were'} stopped`]
  ].join(', and ')
}

function effectOn (cache: CacheView, missing: readonly AbsentNode[]): string[] {
  const { name, state, groups, replicas, nodes, unavailable, underReplicated } = cache
  if (state === 'unknown') return [`The state of cache ${name} is not known yet.`]
  if (state === 'ok') return [`Cache ${name} has all its replicas on other nodes.`]
  if (!explains(missing, cache)) return [`Other nodes had already taken over its part of ${name}.`]
  const needed = missing.filter(it => it.neededFor.includes(name))
  const names = listOfNames(needed.map(it => it.name))
  const whereabouts = needed.every(it => it.hasDisk)
    ? `The data is still on the ${needed.length === 1 ? 'disk' : 'disks'} of ${names}.`
    : `The data was in the memory of ${names} only, and is lost if no such process still runs.`
  if (state === 'unreachable') {
    return [`No node runs ${name}, so its reads and writes fail. ${whereabouts}`]
  }
  const some = (count: number): string =>
    `${count} of ${counted(groups, 'placement group')} of ${name} ${count === 1 ? 'has' : 'have'}`
  const outlook = nodes.length < replicas
    ? 'Too few nodes are left to restore the replicas. New writes have only ' +
      `${nodes.length} ${nodes.length === 1 ? 'copy' : 'copies'}.`
    : 'The other nodes are restoring the replicas.'
  return [
    unavailable > 0 &&
    `${some(unavailable)} no reachable replica, so reads of those keys fail. ${whereabouts}`,
    underReplicated > 0 &&
    `${some(underReplicated)} fewer than ${replicas} replicas, so their data is at risk if ` +
      `another node fails. Their reads and writes go on. ${outlook}`
  ].filter(text => text !== false)
}

/** A replica counts as in sync although its disk fails. */
function diskRiskOf ({ name }: CacheView, { nodes }: ClusterView): string[] {
  const failing = nodes.filter(it => it.failingStores.includes(name)).map(it => it.name)
  return failing.length === 0 ? [] : [
    `The latest writes to ${name} are at risk if another node fails, because ` +
    `${named('node', failing)} cannot write to disk.`
  ]
}

/** A partitioned node keeps accepting writes, and no node on this side can know of them. */
function unreplicatedWritesOf (missing: readonly AbsentNode[]): string[] {
  const down = missing.filter(({ state }) => state === 'down')
  if (down.length === 0) return []
  const [has, its, disk] = down.length === 1 ? ['has', 'its', 'disk'] : ['have', 'their', 'disks']
  const place = down.every(it => it.hasDisk) ? `on ${its} ${disk}` : `in ${its} memory`
  return [
    `Any writes that only ${listOfNames(down.map(it => it.name))} ${has} accepted, as in a ` +
    `network partition, are only ${place}.`
  ]
}

function actionOf (missing: readonly AbsentNode[]): string {
  const start = `Start ${named('node', missing.map(it => it.name))} again.`
  if (missing.every(({ state }) => state === 'stopped')) return start
  const [they, their] = missing.length === 1 ? ['it is', 'its'] : ['they are', 'their']
  return `${start} If ${they} running, check ${their} connection to NATS and the links between ` +
    'the NATS servers.'
}

function lastResortOf (
  outages: readonly CacheView[],
  needed: readonly AbsentNode[]
): string | undefined {
  if (outages.length === 0) return undefined
  const names = needed.map(it => it.name)
  if (outages.every(({ state }) => state === 'unreachable')) {
    return `If you removed the cache on purpose, ${forgetCommand(names)} takes it off this page.`
  }
  return needed.some(({ hasDisk }) => hasDisk) ? forgetAdvice(names) : undefined
}

function forgetCommand (nodes: readonly string[]): string {
  return `\`millpond forget ${nodes.length === 1 ? nodes[0] : '<node>'}\``
}

/** The last resort for data that waits for the disks of these nodes. */
function forgetAdvice (nodes: readonly string[]): string {
  return 'The cluster waits for as long as it takes. Only if a disk is gone for good, run ' +
    `${forgetCommand(nodes)}: data that no other node has is then lost.`
}

export interface Evidence extends ClusterView {
  /** Wall time, like all times here. */
  readonly atMs: number
  /** `health`, `events` and `history` describe this node only. */
  readonly health: Health
  readonly events: readonly NodeEvent[]
  readonly history: readonly HistoryPoint[]
  /** The caches that went on without a store within the last hour. */
  readonly lossy: ReadonlySet<string>
  /** When a failure of a node, a disk or NATS was last seen. */
  readonly disruptedMs: number
}

/** Keyed by the rule names of docs/monitoring/alerts.yml. */
export const ADVICE = {
  MillpondDown: ['warning', 'Check that it runs, and read the end of its log.'],
  MillpondDisconnected: ['critical',
    'Check the NATS servers, the network and the permissions. The log of this node has the ' +
    'reason. Do not restart the node: it reconnects by itself.'],
  MillpondNotReady: ['warning', 'Wait until that is done, and stop no node meanwhile.'],
  MillpondTooFewNodes: ['warning', 'Start or add a node that runs this cache.'],
  MillpondDataLost: ['critical',
    'Start the missing nodes if their disks still exist, and their data is merged back. ' +
    'Otherwise restore a backup, or write the data again from its source.'],
  MillpondStoreDamaged: ['critical',
    'Check the disk. The node repairs the damage from another replica. If there is none, restore ' +
    'a backup, or accept the loss by starting the node with `--salvage`.'],
  MillpondReplicasDiffer: ['critical',
    'Find the shard and the nodes in the log line `scrub-differs`. Compare their records, and ' +
    'start the wrong node with an empty directory.'],
  MillpondSilentDamage: ['warning',
    'Check the memory and disk of this machine, and replace it if this happens again.'],
  MillpondStoreFailing: ['critical',
    'Free space on its disk, or find another cause in its log. Do not stop the node: it retries ' +
    'by itself.'],
  MillpondStoreSlow: ['warning',
    'Look for other users of the disk, such as a backup, or move the node to a faster disk.'],
  MillpondMemoryPressure: ['warning', 'Raise its `--memory-mib`, or add a node.'],
  MillpondReplicationSlow: ['warning',
    'Compare the clocks of writers and nodes. If they agree, check the load of this node, and ' +
    'look for slow consumers in the log of nats-server.'],
  MillpondRepairsFailing: ['warning', 'Check that node, and the NATS permissions of both nodes.'],
  MillpondConflict: ['warning',
    'Give each node its own name and data directory, and all nodes the same shards, groups and ' +
    'replicas.'],
  MillpondClockDiffers: ['warning', 'Repair the time service of this machine.'],
  MillpondUpgradeNeeded: ['warning', 'Upgrade that node.'],
  MillpondWritesFailing: ['warning', 'Find the error in the log line `write-failed`.'],
  MillpondGroupBehind: ['warning',
    'Start its consumers, or add more. Remove a group that you do not need with ' +
    '`millpond forget-group`.'],
  MillpondLagUnknown: ['warning', 'Run `millpond status --lag` to see the error.']
} as const satisfies Record<string, readonly [Severity, action: string]>
type Rule = keyof typeof ADVICE

/** The thresholds of the alert rules. */
const BEHIND_MS = 900_000
const LATE_MS = 2500
/**
 * This many seconds in a row must be late, so that one compaction of old entries raises no alert.
 */
const LATE_POINTS = 10

/** Events of this node that are an alert for an hour, whatever else has happened. */
const LASTING_EVENTS: Partial<Record<MillpondEvent['type'], Rule>> = {
  'shard-damaged': 'MillpondStoreDamaged',
  'tombstones-damaged': 'MillpondStoreDamaged',
  'scrub-repaired': 'MillpondSilentDamage',
  'name-taken': 'MillpondConflict',
  'own-incarnation': 'MillpondConflict',
  'config-conflict': 'MillpondConflict',
  'clock-differs': 'MillpondClockDiffers'
}

/** Events that are an alert for a minute, unless a failure that was seen explains them. */
const PASSING_EVENTS: Partial<Record<MillpondEvent['type'], Rule>> = {
  'cold-work-failed': 'MillpondStoreDamaged',
  'store-slow': 'MillpondStoreSlow',
  'repair-failed': 'MillpondRepairsFailing',
  'write-failed': 'MillpondWritesFailing',
  'connection-problem': 'MillpondDisconnected'
}

function alertOf (rule: Rule, title: string, ...details: string[]): Alert {
  const [severity, action] = ADVICE[rule]
  return { severity, title, details, action, rule }
}

/** The critical ones first. */
export function alertsOf (evidence: Evidence): Alert[] {
  const all = evidence.isCutOff ? cutOffAlerts(evidence) : [...connectedAlerts(evidence)]
  return all.sort((a, b) => a.severity.localeCompare(b.severity))
}

/** A node without NATS cannot know the state of the others, so it raises no alert about them. */
function cutOffAlerts ({ nodes, absent }: Evidence): Alert[] {
  const unknown = absent.filter(({ state }) => state === 'unknown').map(({ name }) => name)
  const details = unknown.length === 0 ? [] : [
    `The state of ${named('node', unknown)} is unknown, and so are the totals of the cluster. ` +
    'Other nodes may be running well.'
  ]
  return [
    alertOf('MillpondDisconnected', 'This node has no connection to NATS', ...details),
    ...nodes.flatMap(resourceAlerts)
  ]
}

function* connectedAlerts (evidence: Evidence): Generator<Alert> {
  const { health, nodes, caches, lossy } = evidence
  const missing = missingNodesOf(evidence)
  if (missing.length > 0) yield missingNodesAlert(evidence, missing)
  const damage = new Set(nodes.flatMap(it => replicasOf(it).flatMap(([, of]) => of.damage ?? [])))
  if (!health.isHealthy && damage.size === 0) {
    yield alertOf('MillpondDisconnected', 'This node cannot work', `${health.reason}.`)
  }
  for (const name of lossy) {
    yield alertOf(
      'MillpondDataLost',
      `Cache ${name} may have lost data`,
      'Some placement groups went on without a node that had held them.'
    )
  }
  for (const cache of caches) {
    yield* replicaAlerts(cache, nodes, explains(missing, cache))
    yield* groupAlerts(cache, evidence)
  }
  for (const node of nodes) {
    yield* resourceAlerts(node)
    yield* nodeAlerts(node)
    if (missing.length === 0 && isDrainBlocked(node)) yield drainAlert(node)
  }
  yield* eventAlerts(evidence, damage.size > 0)
}

const replicasOf = ({ status }: PresentNode) => Object.entries(status.value ?? {})

/** @param isExplained whether missing nodes explain missing replicas */
function* replicaAlerts (
  cache: CacheView,
  nodes: readonly PresentNode[],
  isExplained: boolean
): Generator<Alert> {
  const { name, state, groups, replicas, unavailable, underReplicated, nodes: running } = cache
  const stats = nodes.flatMap(({ status }) => status.value?.[name] ?? [])
  const damage = stats.find(it => it.damage !== undefined)?.damage
  const some = (count: number): string => `${count} of ${counted(groups, 'placement group')}`
  if (damage !== undefined) {
    yield alertOf('MillpondStoreDamaged', `Cache ${name} is damaged`, `${capitalized(damage)}.`)
  }
  if (isExplained || damage !== undefined || state === 'ok' || state === 'unknown') return
  if (unavailable > 0) {
    yield unavailableAlert(cache, nodes)
  } else if (running.length < replicas) {
    yield alertOf(
      'MillpondTooFewNodes',
      `Cache ${name} has ${counted(running.length, 'node')} for ${replicas} replicas`,
      'Reads and writes go on with fewer replicas, so another failure puts data at risk.'
    )
  } else {
    yield alertOf(
      'MillpondNotReady',
      `Cache ${name} is restoring replicas`,
      `${
        some(underReplicated)
      } have fewer than ${replicas} in-sync replicas. Reads and writes go on.`
    )
  }
}

/** For placement groups that have no in-sync replica, although no node that they need is down. */
function unavailableAlert (cache: CacheView, nodes: readonly PresentNode[]): Alert {
  const { name, groups, unavailable } = cache
  const notReady = `${unavailable} of ${counted(groups, 'placement group')} of ${name} ` +
    `${unavailable === 1 ? 'is' : 'are'} not ready`
  const common = { severity: 'critical', rule: 'MillpondNotReady' } as const
  const effect = 'Reads of those keys fail, and consumers wait.'
  const restarted = nodes.filter(it => it.missingStores.includes(name)).map(it => it.name).sort()
  if (restarted.length > 0) {
    const [its, directory] = restarted.length === 1
      ? ['its', 'directory']
      : ['their', 'directories']
    return {
      ...common,
      title: `${capitalized(named('node', restarted))} started without ${its} data of ${name}`,
      details: [`${notReady}. ${effect}`],
      action: `Restart ${named('node', restarted)} with the cache ${name}, on ${its} previous ` +
        `data ${directory}.`,
      lastResort: forgetAdvice(restarted)
    }
  }
  const [reason] = nodes.flatMap(({ status }) => status.value?.[name]?.waitsFor ?? [])
  return {
    ...common,
    title: notReady,
    details: [effect, ...reason === undefined ? [] : [`Node ${reason}.`]],
    action: 'If this lasts, run `millpond status` to see what each node is waiting for. Stop no ' +
      'other node meanwhile.'
  }
}

/** Eviction needs the disk, so a disk that fails explains a lack of memory. */
function resourceAlerts ({ name, failingStores, isMemoryPressed }: PresentNode): Alert[] {
  if (failingStores.length > 0) {
    return [alertOf(
      'MillpondStoreFailing',
      `Node ${name} cannot write to its disk`,
      `It has the latest writes to ${listOfNames(failingStores)} in memory only. Writes go on ` +
        'where another in-sync replica can store them, and fail where none can.'
    )]
  }
  if (!isMemoryPressed) return []
  return [alertOf(
    'MillpondMemoryPressure',
    `Node ${name} is short of memory`,
    'It slows writers down, or refuses writes, until it has evicted shards to its disk.'
  )]
}

function* nodeAlerts (node: PresentNode): Generator<Alert> {
  const { name, state, status: { failure }, failingStores } = node
  if (failure !== undefined && state !== 'stopping') {
    const detail = `The request for its status failed (${failure}), so the totals leave it out.`
    const alert = alertOf('MillpondDown', `Node ${name} does not answer`, detail)
    const permit = 'Give this node the NATS permissions of `millpond permissions --role node`.'
    yield failure === 'PERMISSION_DENIED' ? { ...alert, action: permit } : alert
  }
  for (const [cache, { isSplitStuck, scrub, unreadableShards }] of replicasOf(node)) {
    if (isSplitStuck && failingStores.length === 0) yield stuckAlert(name, cache)
    if (scrub.differingShards > 0) {
      yield alertOf(
        'MillpondReplicasDiffer',
        `Replicas of ${cache} differ`,
        `Node ${name} found different records in ${counted(scrub.differingShards, 'shard')}.`
      )
    }
    if (unreadableShards > 0) {
      yield alertOf(
        'MillpondUpgradeNeeded',
        `Node ${name} cannot read what a newer release wrote to ${cache}`,
        `It stays behind in ${counted(unreadableShards, 'shard')}.`
      )
    }
  }
}

function stuckAlert (node: string, cache: string): Alert {
  return {
    severity: 'warning',
    title: `The split or merge of ${cache} is stuck on node ${node}`,
    details: ['The node cannot replace an old shard. It keeps trying.'],
    action: 'Run `millpond status` to see the error. If it is a lack of memory, restart node ' +
      `${node} with a higher \`--memory-mib\`.`
  }
}

function drainAlert ({ name }: PresentNode): Alert {
  return {
    severity: 'warning',
    title: `The drain of node ${name} cannot finish`,
    details: ['Too few other nodes are up to take all its replicas.'],
    action: `Add a node, or end the drain with \`millpond drain ${name} --undo\`.`
  }
}

/** Whether something that failed at this time is explained by a failure that was seen. */
const isAftermath = (atMs: number, { disruptedMs }: Evidence): boolean =>
  atMs < disruptedMs + DASHBOARD_SETTLE_MS

function* groupAlerts ({ name, consumers }: CacheView, evidence: Evidence): Generator<Alert> {
  const { value, failure, ageMs = 0 } = consumers ?? {}
  if (failure !== undefined && !isAftermath(evidence.atMs - ageMs, evidence)) {
    const title = `The lag of the consumer groups of ${name} is unknown (${failure})`
    yield alertOf('MillpondLagUnknown', title)
  }
  for (const { name: group, lag, pausedShards } of value?.groups ?? []) {
    if (lag.ageMs <= BEHIND_MS || pausedShards > 0) continue
    yield alertOf(
      'MillpondGroupBehind',
      `Consumer group ${group} is ${Math.floor(lag.ageMs / 60_000)} minutes behind in ${name}`,
      `It has ${counted(lag.keys, 'key')} to read.`
    )
  }
}

/** How long a loss, damage or a conflict is shown. The alert rules use the same time. */
const DASHBOARD_LASTING_MS = 3_600_000

function* eventAlerts (evidence: Evidence, hasDamageAlert: boolean): Generator<Alert> {
  const { atMs, events, history } = evidence
  const byRule = new Map<Rule, string>()
  for (const { type, text, lastMs } of events) {
    const isRecent = atMs - lastMs < DASHBOARD_RECENT_MS && !isAftermath(lastMs, evidence)
    const rule = (atMs - lastMs < DASHBOARD_LASTING_MS ? LASTING_EVENTS[type] : undefined) ??
      (isRecent ? PASSING_EVENTS[type] : undefined)
    if (rule !== undefined) byRule.set(rule, text)
  }
  if (hasDamageAlert) byRule.delete('MillpondStoreDamaged')
  for (const [rule, text] of byRule) yield alertOf(rule, text)
  const late = history.slice(-LATE_POINTS).filter(({ replication: [p50Ms] }) =>
    (p50Ms ?? 0) > LATE_MS
  )
  if (late.length === LATE_POINTS && !isAftermath(atMs, evidence)) {
    yield alertOf('MillpondReplicationSlow', 'Writes of other nodes reach this node seconds late')
  }
}

/*
 * Tracks the caches that recently continued without a store. A status reports a loss for as long as
 * its node runs, and gives no time for it. So a loss counts from when it was first shown to a
 * viewer, and an operator does not miss one that happened while the page was closed.
 */

interface Loss {
  readonly cache: string
  readonly groups: number
  readonly seenMs: number
}

export class DataLosses {
  /** By the incarnation of the node that reports them. */
  #losses = new Map<number, readonly Loss[]>()

  /** @returns the caches with a recent loss */
  update (nodes: readonly PresentNode[], nowMs: number): Set<string> {
    this.#losses = new Map(nodes.map(node => [node.incarnation, this.#lossesOf(node, nowMs)]))
    const recent = [...this.#losses.values()].flat()
      .filter(({ seenMs }) => nowMs - seenMs < DASHBOARD_LASTING_MS)
    return new Set(recent.map(({ cache }) => cache))
  }

  #lossesOf ({ incarnation, status }: PresentNode, nowMs: number): readonly Loss[] {
    const known = this.#losses.get(incarnation) ?? []
    if (status.value === undefined) return known
    return Object.entries(status.value).filter(([, it]) => it.lostGroups > 0)
      .map(([cache, { lostGroups: groups }]) =>
        known.find(it => it.cache === cache && it.groups === groups) ??
          { cache, groups, seenMs: nowMs }
      )
  }
}
