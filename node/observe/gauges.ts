/** A status as gauges: every name with its meaning and labels, and where its value stands. */
import { PHASES } from '../../replication/membership/phase-names.js'
import type { MonitoredGroup } from '../../pubsub/admin/monitor-groups.js'
import type { ConsumerStatus, NodeStatus,
  ResidencyStatus } from '../../pubsub/requests/status-protocol.js'

const OF_GROUP = ['cache', 'consumer_group'] as const
const OF_REGION = ['cache', 'region'] as const

export const GAUGES = {
  millpond_connected: ['1 while this process is connected to NATS', []],
  millpond_ready: ['1 while /readyz is 200', []],
  millpond_build_info: ['1; its labels are the versions of Millpond and Node.js', ['version',
    'node_version']],
  millpond_members: ['nodes in view; a node counts itself', []],
  millpond_records: ['records that exist, over the shards held here', ['cache']],
  millpond_live_entries: ['entries in memory that records consist of', ['cache']],
  millpond_dead_entries: ['superseded entries still in memory', ['cache']],
  millpond_replication_lag_batches: ['batches of peers heard of and not merged yet', ['cache']],
  millpond_replicas: ['how many nodes should hold each placement group', ['cache']],
  millpond_away_nodes: ['nodes that are not heard, and whose stores none has replaced', ['cache']],
  millpond_store_size_bytes: ['the size of the SQLite file', ['cache']],
  millpond_store_wal_size_bytes: ['the size of its write-ahead log', ['cache']],
  millpond_store_free_bytes: ['the room that is left on the disk of that file', ['cache']],
  millpond_shards_to_fetch: ['shards that the fetches under way have yet to get', ['cache']],
  millpond_repair_waiting_groups: ['placement groups that wait for a repair', ['cache']],
  millpond_region_linked: ['1 while the offers of another region are followed', OF_REGION],
  millpond_region_waiting_shards: ['shards with changes there that are not here', OF_REGION],
  millpond_region_failing_shards: ['those of them whose last diff was not taken', OF_REGION],
  millpond_region_unfollowed_groups: ['forwarded groups whose changes are not known', OF_REGION],
  millpond_transfer_bytes: ['bytes that have come of shards which are not whole yet', ['cache']],
  millpond_unstored_bytes: ['bytes waiting to be stored', ['cache']],
  millpond_shards: ['shards that are resident or cold; some cold ones are hydrating', ['cache',
    'state']],
  millpond_memory_bytes: ['about what a cache takes of the memory budget', ['cache']],
  millpond_memory_budget_bytes: ['memoryBudgetBytes', []],
  millpond_memory_pressure: ['1 while writers are slowed or refused for lack of memory', ['cache']],
  millpond_counts_exact: ['0 while records and live entries are upper bounds', ['cache']],
  millpond_tail_deltas: ['deltas that no snapshot has, and that a start would read', ['cache']],
  millpond_groups: ['placement groups held here, by phase', ['cache', 'phase']],
  millpond_consumer_groups: [
    'consumer groups that have committed cursors in shards held here',
    ['cache']
  ],
  millpond_unreadable_shards: [
    'shards that stay behind until this node is upgraded: a newer release wrote to them',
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
    'consumers of this process that look for the cursors their group has committed',
    OF_GROUP
  ],
  millpond_consumer_dirty_shards: [
    'shards with changes that a consumer of this process has still to read',
    OF_GROUP
  ],
  millpond_consumer_behind_shards: [
    'shards of which replicas have seen less than a consumer of this process',
    OF_GROUP
  ],
  millpond_consumer_unheld_groups: [
    'placement groups that no node in view holds, as a consumer of this process sees it',
    OF_GROUP
  ],
  millpond_consumer_uncommitted_shards: [
    'shards that consumers of this process have read further than they have committed',
    OF_GROUP
  ],
  millpond_consumer_uncommitted_records: [
    'records given to consumers of this process and not committed',
    OF_GROUP
  ],
  millpond_consumer_silent_seconds: [
    'seconds since a consumer of this process was given something, or began: the longest of them',
    OF_GROUP
  ],
  millpond_consumer_commit_age_seconds: [
    'seconds since a consumer of this process that has committed did so last: the longest of them',
    OF_GROUP
  ],
  millpond_lag_look_timestamp_seconds: [
    'when this process last counted the lag of consumer groups; 0 before the first time',
    ['cache']
  ],
  millpond_group_lag_keys: ['records that wait for a monitored consumer group', OF_GROUP],
  millpond_group_lag_seconds: ['the age of the oldest write among them', OF_GROUP],
  millpond_group_lag_deletes: ['the deleted ones, whose tombstones it holds back', OF_GROUP],
  millpond_group_catch_up_seconds: ['by the trend; +Inf where the lag does not shrink', OF_GROUP],
  millpond_group_members: ['its members that are not away', OF_GROUP],
  millpond_group_paused_shards: ['shards in which it is paused', OF_GROUP]
} as const satisfies Readonly<Record<string, readonly [help: string, labels: readonly string[]]>>
export type GaugeName = keyof typeof GAUGES

/** The outcome of a look at the consumer groups of a cache. */
export interface LookedLag {
  readonly cache: string
  readonly groups: readonly MonitoredGroup[]
  /** Of the last look that did not fail, by the wall clock; 0 where there was none. */
  readonly atMs: number
}

export interface StoreSize {
  readonly cache: string
  readonly bytes: number
  readonly walBytes: number
  readonly freeBytes: number
}

/** A node's status, and what is known beside it. A client has no more of it than its consumers. */
export type Shown =
  & { readonly consumers: readonly ConsumerStatus[] }
  & { readonly monitored?: readonly LookedLag[], readonly stores?: readonly StoreSize[] }
  & { readonly isConnected?: boolean, readonly isReady?: boolean }
  & Partial<Omit<NodeStatus, 'consumers'>>

export type SetGauge = (name: GaugeName, labels: Record<string, string>, value: number) => void

export function setStatus (shown: Shown, set: SetGauge): void {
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
    const sum = (figure: (consumer: ConsumerStatus) => number): number =>
      running.reduce((total, consumer) => total + figure(consumer), 0)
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
