/**
 * Judges the figures of a node much as the alert rules do, but without their waiting times: a
 * person who looks wants to know now (SPEC W7). Events are of this node; a status may be of any.
 */
import { intervals } from '../../engine/timing.js'
import type { MillpondEvent } from '../../node/events.js'
import { ADVICE } from './advice.js'
import type { ViewedNode } from './cluster-view.js'
import type { JournalRow } from './journal.js'
import type { ClusterFigures, Trouble, ViewedCache } from './overview.js'
import type { RatePoint } from './rate-history.js'

type Suspicion = readonly [alert: keyof typeof ADVICE, text: string]

/** The thresholds of the alert rules. */
const BEHIND_MS = 900_000
const LATE_MS = 2500
/** So many points in a row have to be late: one takeover of old entries is not. */
const LATE_POINTS = 10

const { dashboardRecentMs: RECENT, dashboardLastingMs: LASTING } = intervals
const OF_EVENTS: {
  readonly [type in MillpondEvent['type']]?: readonly [forMs: number, ...Suspicion]
} = {
  'data-lost': [LASTING, 'MillpondDataLost', 'goes on without a store that had data'],
  'shard-damaged': [LASTING, 'MillpondStoreDamaged', 'found damage in its store'],
  'cold-work-failed': [RECENT, 'MillpondStoreDamaged', 'cannot read or move a cold shard'],
  'scrub-repaired': [LASTING, 'MillpondSilentDamage', 'had wrong contents, and has mended them'],
  'store-slow': [RECENT, 'MillpondStoreSlow', 'waits for its disk for over a second'],
  'repair-failed': [RECENT, 'MillpondRepairsFailing', 'could not repair'],
  'write-failed': [RECENT, 'MillpondWritesFailing', 'has writes that fail'],
  'connection-problem': [RECENT, 'MillpondDisconnected', 'is refused something by NATS'],
  'name-taken': [LASTING, 'MillpondConflict', 'met another process with its name'],
  'own-incarnation': [LASTING, 'MillpondConflict', 'met another process with its id'],
  'config-conflict': [LASTING, 'MillpondConflict', 'met a node with other settings'],
  'clock-differs': [LASTING, 'MillpondClockDiffers', 'had a clock that differs from the others']
}

export function troublesOf (figures: ClusterFigures, points: readonly RatePoint[]): Trouble[] {
  const all = [...suspicions(figures, points)].map(([alert, text]): Trouble => {
    const [severity, advice] = ADVICE[alert]
    return { severity, alert, text, advice }
  })
  return all.sort((a, b) => a.severity.localeCompare(b.severity))
}

function* suspicions (figures: ClusterFigures, points: readonly RatePoint[]): Generator<Suspicion> {
  const { node, health, nodes, caches, events } = figures
  const own = Object.values(nodes.find(it => it.name === node)?.status?.value ?? {})
  if (!health.isHealthy) {
    yield ['MillpondDisconnected', `node ${node} cannot work: ${health.reason}`]
  } else if (!health.isReady && !own.some(it => it.isStoreFailing)) { // that has its own advice
    yield ['MillpondNotReady', `node ${node} is not ready: ${health.reason}`]
  }
  for (const row of events) yield* ofEvents(node, row)
  for (const each of nodes) {
    if (health.isHealthy || each.name === node) yield* ofNode(each, each.name === node)
  }
  if (!health.isHealthy) return // it would blame the nodes that it cannot hear
  yield* ofCluster(figures)
  for (const cache of caches) yield* ofGroups(cache)
  const last = points.slice(-LATE_POINTS)
  if (last.filter(({ replication: [, p50Ms] }) => (p50Ms ?? 0) > LATE_MS).length === LATE_POINTS) {
    yield ['MillpondReplicationSlow', `writes of other nodes reach node ${node} seconds late`]
  }
}

function* ofCluster (figures: ClusterFigures): Generator<Suspicion> {
  const { node: self, nodes, gone, missed, losses } = figures
  const caches = [...figures.caches, ...figures.otherCaches]
  if (nodes.length === 1 && missed.length > 1) {
    yield ['MillpondNodeAway',
      `node ${self} is connected to NATS, and hears none of the others: see whether they run. If ` +
      'they do, forget none: its NATS server may be cut off from theirs']
  }
  // A node that others have replaced is no trouble any more.
  for (const name of caches.some(it => it.unheld + it.short > 0) ? gone : missed) {
    yield ['MillpondNodeAway', `node ${name} is not heard any more`]
  }
  for (const { node, cache } of losses) {
    yield ['MillpondDataLost', `node ${node} goes on without a store that had data of ${cache}`]
  }
  for (const { name, groups, replicas, unheld, short } of caches) {
    const some = (count: number): string => `${count} of ${groups} placement groups of ${name} have`
    if (unheld > 0) yield ['MillpondConsumerUnheld', `${some(unheld)} no ready node`]
    if (short > 0) {
      yield ['MillpondTooFewNodes', `${some(short)} fewer than ${replicas} ready copies`]
    }
  }
}

function* ofNode ({ name, status }: ViewedNode, isSelf: boolean): Generator<Suspicion> {
  if (status?.failure !== undefined) {
    yield ['MillpondDown', `node ${name} does not tell its status: ${status.failure}`]
  }
  for (const [cache, of] of Object.entries(status?.value ?? {})) {
    if (of.waitsFor !== undefined && !isSelf) {
      yield ['MillpondNotReady', `node ${name} is not ready: ${of.waitsFor}`]
    }
    if (of.isStoreFailing === true) {
      yield ['MillpondStoreFailing', `node ${name} cannot write its store of ${cache}`]
    }
    if (of.residency?.isPressed === true) {
      yield ['MillpondMemoryPressure', `node ${name} slows writers of ${cache} for lack of memory`]
    }
    if (of.differingShards > 0) {
      yield ['MillpondReplicasDiffer',
        `node ${name} finds other contents in replicas of ${of.differingShards} shards of ${cache}`]
    }
    if (of.unreadableShards > 0) {
      yield ['MillpondUpgradeNeeded',
        `node ${name} cannot read what a newer release wrote to ${cache}`]
    }
  }
}

function* ofGroups ({ name, consumers }: ViewedCache): Generator<Suspicion> {
  if (consumers?.failure !== undefined) {
    yield ['MillpondLagUnknown',
      `the lag of the groups of ${name} is unknown: ${consumers.failure}`]
  }
  for (const { name: group, lag, pausedShards } of consumers?.value?.groups ?? []) {
    if (lag.ageMs <= BEHIND_MS || pausedShards > 0) continue
    const minutes = Math.floor(lag.ageMs / 60_000)
    yield ['MillpondGroupBehind', `${group} is ${minutes} minutes behind in ${name}`]
  }
}

function* ofEvents (node: string, { type, ageMs, facts }: JournalRow): Generator<Suspicion> {
  const rule = OF_EVENTS[type]
  if (rule === undefined || ageMs > rule[0]) return
  const named = ['cache', 'node', 'nodes', 'shard', 'error'].filter(name => name in facts)
    .map(name => `${name} ${facts[name]}`)
  yield [rule[1], `node ${node} ${rule[2]}${named.length === 0 ? '' : ` (${named.join(', ')})`}`]
}
