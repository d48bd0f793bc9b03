/**
 * Finds what is wrong, much as the alert rules do, but without their waiting times: a person who
 * looks wants to know now (SPEC W7). Each cause gives one alert with one action, and its effects
 * are details of that alert. The runbook in docs/monitoring.md has the same advice.
 */
import { intervals } from '../../engine/timing.js'
import type { MillpondEvent } from '../../node/events.js'
import type { Health } from '../../node/observe/health.js'
import type { NodeEvent } from './event-log.js'
import type { HistoryPoint } from './history.js'
import { explains, forgetAdvice, missingNodesAlert, missingNodesOf } from './missing-nodes.js'
import { isDrainBlocked } from './operations.js'
import type { Alert, CacheView, ClusterView, PresentNode, Severity } from './overview.js'
import { capitalized, counted, listOfNames, named } from './wording.js'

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
  atMs < disruptedMs + intervals.dashboardSettleMs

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

function* eventAlerts (evidence: Evidence, hasDamageAlert: boolean): Generator<Alert> {
  const { atMs, events, history } = evidence
  const byRule = new Map<Rule, string>()
  for (const { type, text, lastMs } of events) {
    const isRecent = atMs - lastMs < intervals.dashboardRecentMs && !isAftermath(lastMs, evidence)
    const rule =
      (atMs - lastMs < intervals.dashboardLastingMs ? LASTING_EVENTS[type] : undefined) ??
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
