/** Gauges. */
import { PHASES } from '../../replication/membership/phase-names.js'
import type { MonitoredGroup } from '../../pubsub/admin/monitor-groups.js'
import type { ConsumerStatus, NodeStatus,
  ResidencyStatus } from '../../pubsub/requests/status-protocol.js'

const OF_GROUP = ['cache', 'consumer_group'] as const
const OF_REGION = ['cache', 'region'] as const

export const GAUGES = {
  millpond_connected: ['1 while this process is connected to NATS', []],
  millpond_ready: ['1 while /readyz is 200', []],
  millpond_build_info: ['always 1; the labels are the versions of Millpond and Node.js', ['version',
    'node_version']],
  millpond_members: ['reachable nodes, including this one if it is a node', []],
  millpond_records: ['records in the shards on this node', ['cache']],
  millpond_live_entries: ['entries in memory whose writes are still in effect', ['cache']],
  millpond_dead_entries: ['overwritten entries that are still in memory', ['cache']],
  millpond_replication_lag_batches: [
    'replication batches of other nodes that are known to exist but not yet merged',
    ['cache']
  ],
  millpond_replicas: ['the configured number of replicas of each placement group', ['cache']],
  millpond_away_nodes: ['unreachable nodes whose data no other node has taken over', ['cache']],
  millpond_store_size_bytes: ['the size of the SQLite file', ['cache']],
  millpond_store_wal_size_bytes: ['the size of the SQLite write-ahead log', ['cache']],
  millpond_store_free_bytes: ['free space on the disk of the SQLite file', ['cache']],
  millpond_shards_to_fetch: ['shards that the running fetches still have to transfer', ['cache']],
  millpond_repair_waiting_groups: ['placement groups that wait for a repair', ['cache']],
  millpond_region_linked: ['1 while changes from the other region are being received', OF_REGION],
  millpond_region_waiting_shards: [
    'shards with changes in the other region that have not arrived here',
    OF_REGION
  ],
  millpond_region_failing_shards: [
    'shards whose last transfer from the other region was not applied',
    OF_REGION
  ],
  millpond_region_unfollowed_groups: [
    'placement groups for which this node does not know what changed in the other region',
    OF_REGION
  ],
  millpond_transfer_bytes: ['bytes received of large shards whose transfer is not finished', [
    'cache'
  ]],
  millpond_unstored_bytes: ['bytes waiting to be written to the store', ['cache']],
  millpond_shards: [
    'shards in memory (resident), only on disk (cold), and cold ones being loaded (hydrating)',
    ['cache', 'state']
  ],
  millpond_memory_bytes: ['the estimated part of the memory budget that the cache uses', ['cache']],
  millpond_memory_budget_bytes: ['the memory for records, beyond which shards go cold', []],
  millpond_memory_pressure: ['1 while writers are slowed or refused for lack of memory', ['cache']],
  millpond_counts_exact: [
    '1 if the counts of records and live entries are exact, 0 if they are upper bounds',
    ['cache']
  ],
  millpond_tail_deltas: [
    'stored deltas that are not compacted yet, and that a restart would have to read',
    ['cache']
  ],
  millpond_groups: ['placement groups with a replica on this node, by phase', ['cache', 'phase']],
  millpond_consumer_groups: [
    'consumer groups with committed cursors on this node',
    ['cache']
  ],
  millpond_unreadable_shards: [
    'shards that cannot catch up until this node is upgraded, because a newer release wrote ' +
    'to them',
    ['cache']
  ],
  millpond_scrub_shards: [
    'shards by the outcome of their last scrub: differing, uncompared or partly-compared',
    ['cache', 'outcome']
  ],
  millpond_consumers: [
    'consumers that run in this process',
    OF_GROUP
  ],
  millpond_consumer_starting: [
    "consumers of this process that are still fetching their group's committed cursors",
    OF_GROUP
  ],
  millpond_consumer_dirty_shards: [
    'shards with changes that consumers of this process have not read yet',
    OF_GROUP
  ],
  millpond_consumer_behind_shards: [
    'shards whose replicas are behind the cursor of a consumer of this process',
    OF_GROUP
  ],
  millpond_consumer_unheld_groups: [
    'placement groups of which a consumer of this process reaches no replica',
    OF_GROUP
  ],
  millpond_consumer_uncommitted_shards: [
    'shards that consumers of this process have read further than they have committed',
    OF_GROUP
  ],
  millpond_consumer_uncommitted_records: [
    'records delivered to consumers of this process and not committed',
    OF_GROUP
  ],
  millpond_consumer_silent_seconds: [
    'the longest time since a consumer of this process got its last batch, or started',
    OF_GROUP
  ],
  millpond_consumer_commit_age_seconds: [
    'the longest time since the last commit of a consumer of this process that has committed',
    OF_GROUP
  ],
  millpond_lag_look_timestamp_seconds: [
    'when this process last measured the lag of consumer groups; 0 before the first time',
    ['cache']
  ],
  millpond_group_lag_keys: ['records that the consumer group has not read yet', OF_GROUP],
  millpond_group_lag_seconds: [
    'the age of the oldest write that the consumer group has not read yet',
    OF_GROUP
  ],
  millpond_group_lag_deletes: [
    'deletes that the consumer group has not read yet, whose tombstones are kept for it',
    OF_GROUP
  ],
  millpond_group_catch_up_seconds: [
    'the estimated time until the consumer group has no lag; +Inf if the lag is not shrinking',
    OF_GROUP
  ],
  millpond_group_members: ['running members of the consumer group', OF_GROUP],
  millpond_group_paused_shards: ['shards in which the consumer group is paused', OF_GROUP]
} as const satisfies Readonly<Record<string, readonly [help: string, labels: readonly string[]]>>
export type GaugeName = keyof typeof GAUGES

/** The result of measuring the lag of a cache's consumer groups. */
export interface LagSample {
  readonly cache: string
  readonly groups: readonly MonitoredGroup[]
  /** The wall time of the last successful sample, or 0 if there was none. */
  readonly atMs: number
}

export interface StoreSize {
  readonly cache: string
  readonly bytes: number
  readonly walBytes: number
  readonly freeBytes: number
}

/**
 * The input of one scrape: a node's status and some extra values. A client has only its consumers.
 */
export type MetricsSnapshot =
  & { readonly consumers: readonly ConsumerStatus[] }
  & { readonly monitored?: readonly LagSample[], readonly stores?: readonly StoreSize[] }
  & { readonly isConnected?: boolean, readonly isReady?: boolean }
  & Partial<Omit<NodeStatus, 'consumers'>>

export type SetGauge = (name: GaugeName, labels: Record<string, string>, value: number) => void

export function setStatus (shown: MetricsSnapshot, set: SetGauge): void {
  const { members, caches = {}, consumers, monitored = [], stores = [] } = shown
  set('millpond_connected', {}, Number(shown.isConnected === true))
  set('millpond_ready', {}, Number(shown.isReady === true))
  for (const { cache, groups, atMs } of monitored) {
    set('millpond_lag_look_timestamp_seconds', { cache }, atMs / 1000)
    for (const group of groups) setGroup(cache, group, set)
  }
  for (const { cache, bytes, walBytes, freeBytes } of stores) {
    set('millpond_store_size_bytes', { cache }, bytes)
    set('millpond_store_wal_size_bytes', { cache }, walBytes)
    set('millpond_store_free_bytes', { cache }, freeBytes)
  }
  if (members !== undefined) set('millpond_members', {}, members.length)
  for (const [cache, of] of Object.entries(caches)) {
    set('millpond_records', { cache }, of.records)
    set('millpond_live_entries', { cache }, of.liveEntries)
    set('millpond_dead_entries', { cache }, of.deadEntries)
    set('millpond_replication_lag_batches', { cache }, of.lag)
    set('millpond_replicas', { cache }, of.replicas)
    set('millpond_away_nodes', { cache }, of.away?.length ?? 0)
    set('millpond_shards_to_fetch', { cache }, of.shardsToFetch)
    set('millpond_repair_waiting_groups', { cache }, of.repair.waitingGroups)
    const transferBytes = of.transfers.reduce((sum, { bytes }) => sum + bytes, 0)
    set('millpond_transfer_bytes', { cache }, transferBytes)
    set('millpond_unstored_bytes', { cache }, of.unstoredBytes)
    set(
      'millpond_consumer_groups',
      { cache },
      of.consumerGroups.length + of.unlistedConsumerGroups
    )
    set(
      'millpond_unreadable_shards',
      { cache },
      of.unreadable.length + of.unlistedUnreadable
    )
    const scrubbed = {
      differing: of.scrub.differingShards,
      uncompared: of.scrub.uncomparedShards,
      'partly-compared': of.scrub.partlyComparedShards
    }
    for (const [outcome, shards = 0] of Object.entries(scrubbed)) {
      set('millpond_scrub_shards', { cache, outcome }, shards)
    }
    for (const { region, state, ...link } of of.regions ?? []) {
      set('millpond_region_linked', { cache, region }, Number(state === 'linked'))
      set('millpond_region_waiting_shards', { cache, region }, link.waitingShards)
      set('millpond_region_failing_shards', { cache, region }, link.failingShards)
      set('millpond_region_unfollowed_groups', { cache, region }, link.unfollowedGroups)
    }
    if (of.residency !== undefined) setResidency(cache, of.residency, set)
    const phases = new Map<string, number>(PHASES.map(phase => [phase, 0]))
    for (const { phase } of of.held) phases.set(phase, (phases.get(phase) ?? 0) + 1)
    for (const [phase, groups] of phases) set('millpond_groups', { cache, phase }, groups)
  }
  for (const { labels, running } of byGroup(consumers)) {
    const sum = (valueOf: (consumer: ConsumerStatus) => number): number =>
      running.reduce((total, consumer) => total + valueOf(consumer), 0)
    const silentMs = running.map(({ ageMs, deliveredAgoMs }) => deliveredAgoMs ?? ageMs)
    set('millpond_consumers', labels, running.length)
    const starting = running.filter(({ phase }) => phase === 'starting').length
    set('millpond_consumer_starting', labels, starting)
    set('millpond_consumer_dirty_shards', labels, sum(({ dirtyShards }) => dirtyShards))
    set('millpond_consumer_behind_shards', labels, sum(({ behindShards }) => behindShards))
    set(
      'millpond_consumer_unheld_groups',
      labels,
      Math.max(...running.map(({ groupsWithoutHolder }) => groupsWithoutHolder))
    )
    set('millpond_consumer_uncommitted_shards', labels, sum(of => of.uncommittedShards))
    set('millpond_consumer_uncommitted_records', labels, sum(({ uncommitted }) => uncommitted))
    set('millpond_consumer_silent_seconds', labels, Math.max(...silentMs) / 1000)
    const committedMs = running.flatMap(({ committedAgoMs }) => committedAgoMs ?? [])
    if (committedMs.length > 0) {
      set('millpond_consumer_commit_age_seconds', labels, Math.max(...committedMs) / 1000)
    }
  }
}

function setGroup (cache: string, group: MonitoredGroup, set: SetGauge): void {
  const { name, lag, members, keysPerSecond, catchUpMs } = group
  const labels = { cache, consumer_group: name }
  set('millpond_group_lag_keys', labels, lag.keys)
  set('millpond_group_lag_seconds', labels, lag.ageMs / 1000)
  set('millpond_group_lag_deletes', labels, lag.deletes)
  set('millpond_group_paused_shards', labels, group.pausedShards)
  if (members) set('millpond_group_members', labels, members.filter(it => !it.isAway).length)
  if (keysPerSecond === null) return
  set('millpond_group_catch_up_seconds', labels, (catchUpMs ?? Infinity) / 1000)
}

function setResidency (cache: string, of: ResidencyStatus, set: SetGauge): void {
  for (const state of ['resident', 'cold', 'hydrating'] as const) {
    set('millpond_shards', { cache, state }, of[state])
  }
  set('millpond_memory_bytes', { cache }, of.bytes)
  set('millpond_memory_budget_bytes', {}, of.budgetBytes)
  set('millpond_memory_pressure', { cache }, Number(of.isPressed))
  set('millpond_counts_exact', { cache }, Number(of.areCountsExact))
  set('millpond_tail_deltas', { cache }, of.tailDeltas)
}

function byGroup (consumers: readonly ConsumerStatus[]) {
  const groups = new Map<
    string,
    { readonly labels: { cache: string, consumer_group: string }, running: ConsumerStatus[] }
  >()
  for (const consumer of consumers) {
    const { cache, consumerGroup } = consumer
    const key = JSON.stringify([cache, consumerGroup])
    const group = groups.get(key) ??
      { labels: { cache, consumer_group: consumerGroup }, running: [] }
    group.running.push(consumer)
    groups.set(key, group)
  }
  return groups.values()
}
