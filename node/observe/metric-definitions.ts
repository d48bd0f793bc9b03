/**
 * Every metric with its help text and labels, and the source of its value. Counters come from
 * events, gauges from a status, and histograms from measured durations.
 */
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import type { CacheMeters, Meter, Metering } from '../../engine/base/meters.js'
import { MillpondError } from '../../engine/errors.js'
import type { Clock } from '../../engine/ports.js'
import type { MonitoredGroup } from '../../pubsub/admin/consumer-groups.js'
import type { ConsumerStatus, NodeStatus, ResidencyStatus } from '../../pubsub/protocol/status.js'
import { PHASES } from '../../replication/membership/phases.js'
import type { MillpondEvent } from '../events.js'

export const COUNTERS = {
  millpond_members_joined_total: ['times another node joined the cluster', []],
  millpond_members_left_total: [
    'times another node left: goodbye (clean stop), silent (heartbeats stopped) or replaced',
    ['why']
  ],
  millpond_conflicts_total: [
    'conflicts between nodes: name-taken, name-lost, config-conflict or own-incarnation',
    ['kind']
  ],
  millpond_timing_differs_total: ['times the nodes were found to have different heartbeat settings',
    []],
  millpond_clock_differs_total: [
    "times the wall clock of this process was found to differ from the cluster's time",
    []
  ],
  millpond_group_phases_total: ['times a placement group on this node entered a phase', ['cache',
    'phase']],
  millpond_gap_repairs_total: ['times missed replication batches were fetched from another node', [
    'cache'
  ]],
  millpond_gap_repaired_batches_total: ['missed replication batches that were fetched', ['cache']],
  millpond_digest_repairs_total: [
    'repairs of replicas that differed although no batch was known to be missing',
    ['cache']
  ],
  millpond_digest_repaired_shards_total: [
    'shards repaired because replicas differed although no batch was known to be missing',
    [
      'cache'
    ]
  ],
  millpond_repair_failures_total: [
    'repairs, fetches and handovers that failed and will be retried',
    ['cache']
  ],
  millpond_drains_ended_total: [
    'times this node stopped before other nodes had taken over all its data',
    ['cache']
  ],
  millpond_lost_groups_total: [
    'placement groups that went on without a node that had their data',
    ['cache']
  ],
  millpond_upkeep_failures_total: [
    'background tasks that failed and will be retried, by task',
    ['cache', 'work']
  ],
  millpond_shard_moves_total: ['shards evicted to disk (spilled) or loaded into memory (hydrated)',
    ['cache', 'move']],
  millpond_shard_move_entries_total: ['live entries in the shards that were evicted or loaded', [
    'cache',
    'move'
  ]],
  millpond_cold_failures_total: [
    'seconds in which reading, loading or evicting a shard on disk failed',
    [
      'cache'
    ]
  ],
  millpond_updates_refused_total: ['updates from other nodes or from disk that were refused', [
    'cache',
    'reason'
  ]],
  millpond_clock_ahead_total: ['merged updates whose timestamps were too far in the future', [
    'cache'
  ]],
  millpond_compactions_total: [
    'times overwritten entries were removed from the log of a shard in memory',
    ['cache']
  ],
  millpond_field_kind_conflicts_total: [
    'writes discarded because they used a field as a different kind',
    [
      'cache'
    ]
  ],
  millpond_tombstones_collected_total: [
    'purged tombstones; forced means before all replicas and consumer groups had seen them',
    ['cache', 'forced']
  ],
  millpond_operation_summaries_total: [
    'summaries that replaced operations on counters, maxima and minima',
    ['cache']
  ],
  millpond_shard_resets_total: [
    'full resyncs of a shard because this replica had missed purged tombstones',
    ['cache']
  ],
  millpond_shards_large_total: ['times a shard was found to have more records than recommended', [
    'cache'
  ]],
  millpond_entries_taken_over_total: [
    'entries of ended node processes that were rewritten to keep cursors short',
    ['cache']
  ],
  millpond_eras_closed_total: [
    'times that a shard merged its list of ended node processes into one',
    ['cache']
  ],
  millpond_incarnations_retired_total: ['ended node processes that cursors no longer have to name',
    [
      'cache'
    ]],
  millpond_compacted_entries_total: [
    'overwritten entries removed from the logs of shards in memory',
    ['cache']
  ],
  millpond_damaged_blobs_total: ['damaged blobs found in the store and quarantined', ['cache']],
  millpond_scrub_differences_total: [
    'differences that the scrub found, by verdict: outvoted, peer-outvoted, no-majority or ' +
    'store',
    ['cache', 'verdict']
  ],
  millpond_scrub_repairs_total: ['times the scrub repaired a shard on this node', ['cache']],
  millpond_scrub_comparisons_total: ['shard comparisons that the scrub completed', ['cache']],
  millpond_messages_refused_total: [
    'messages dropped because they were damaged, malformed or from another release',
    ['reason']
  ],
  millpond_handler_failures_total: ['messages dropped because of a bug in Millpond', []],
  millpond_store_commits_total: ['commits to the store', ['cache']],
  millpond_store_bytes_total: ['bytes committed to the store', ['cache']],
  millpond_store_failures_total: ['commits to the store that failed and will be retried', [
    'cache'
  ]],
  millpond_store_slow_writes_total: ['writes to the store that took over a second', ['cache']],
  millpond_writes_failed_total: [
    'writes of this process that failed after the call had returned its promise',
    ['cache']
  ],
  millpond_events_too_old_total: ['writes of this process that failed with EVENT_TOO_OLD', [
    'cache'
  ]],
  millpond_hints_dropped_total: [
    'change notifications dropped because the send buffer was full; heartbeats make up for them',
    ['cache']
  ],
  millpond_confirmations_dropped_total: [
    'write acknowledgments dropped because the send buffer was full; heartbeats make up for ' +
    'them',
    ['cache']
  ],
  millpond_consumer_group_expiries_total: ['idle consumer groups that expired on this node', [
    'cache'
  ]],
  millpond_consumers_started_total: ['consumers of this process that started reading', ['cache']],
  millpond_consumers_ended_total: [
    'consumers of this process that ended: stopped, idle, stalled, closed or error',
    ['cache', 'why']
  ],
  millpond_consumer_behind_shards_total: [
    'times a consumer of this process found all replicas of a shard behind its cursor',
    ['cache']
  ],
  millpond_consumer_unheld_groups_total: [
    'times a consumer of this process found no reachable replica of a placement group',
    ['cache']
  ],
  millpond_consumer_retries_total: [
    'errors after which a consumer of this process retried, by code',
    ['cache', 'code']
  ],
  millpond_consumer_reset_shards_total: [
    'times a consumer of this process restarted a shard: floor (unread tombstones were ' +
    'purged), patience (all replicas stayed behind its cursor for too long) or group ' +
    '(another consumer of its group had restarted it)',
    ['cache', 'why']
  ],
  millpond_consumer_assignments_total: [
    'times the shard assignment of a consumer of this process changed',
    ['cache']
  ],
  millpond_change_failures_total: [
    'handler calls of handle() that threw, by outcome: retry, dead-letter or stop',
    ['cache', 'outcome']
  ],
  millpond_commits_fenced_total: [
    'commits made after a consumer of this process had lost some of the shards',
    ['cache']
  ],
  millpond_commit_failures_total: [
    'commits of consumers of this process that failed',
    ['cache']
  ],
  millpond_fetched_bytes_total: ['bytes fetched from other nodes for joins and repairs', ['cache']],
  millpond_repair_rounds_total: ['anti-entropy repair rounds that this node started', ['cache']],
  millpond_repair_bytes_total: ['bytes transferred by repair rounds, by part', ['cache', 'part']],
  millpond_repair_bound_bytes_total: [
    'the theoretical minimum of bytes for the repairs that were made',
    ['cache']
  ],
  millpond_repaired_shards_total: ['shards that were repaired, by cause', ['cache', 'cause']],
  millpond_repair_wait_seconds_total: ['time that repair requests waited for the repair rate limit',
    [
      'cache'
    ]],
  millpond_repair_urgent_bytes_total: ['urgent repair bytes that bypassed the rate limit', [
    'cache'
  ]],
  millpond_region_failures_total: ['requests to other regions that failed', ['cache']],
  millpond_region_link_changes_total: ['times the link to another region entered a state', ['cache',
    'state']],
  millpond_region_bytes_total: ['bytes received from another region', ['cache', 'region']],
  millpond_region_entries_total: ['new entries received from another region', ['cache', 'region']],
  millpond_region_resets_total: ['full resyncs of a shard from another region', ['cache',
    'region']],
  millpond_published_batches_total: ['replication batches that this node published', ['cache']],
  millpond_shard_uses_total: [
    'gets, writes and replicated deltas that found their shard in memory (hit) or not (miss)',
    ['cache', 'outcome']
  ],
  millpond_consumer_delivered_records_total: ['records delivered to consumers of this process', [
    'cache',
    'consumer_group'
  ]],
  millpond_connection_losses_total: ['times the connection to NATS was lost', []],
  millpond_connection_problems_total: [
    'problems that the NATS connection reported, such as a denied permission',
    []
  ]
} as const satisfies Readonly<Record<string, readonly [help: string, labels: readonly string[]]>>
export type CounterName = keyof typeof COUNTERS

/** Adds to a counter. @param by default 1 */
export type Count = (name: CounterName, labels?: Record<string, string>, by?: number) => void

export function countEvent (event: MillpondEvent, count: Count): void {
  switch (event.type) {
    case 'member-joined':
      return count('millpond_members_joined_total')
    case 'member-left':
      return count('millpond_members_left_total', { why: event.why })
    case 'name-taken':
    case 'name-lost':
    case 'config-conflict':
    case 'own-incarnation':
      return count('millpond_conflicts_total', { kind: event.type })
    case 'timing-differs':
      return count('millpond_timing_differs_total')
    case 'clock-differs':
      return count('millpond_clock_differs_total')
    case 'timing-agrees':
    case 'clock-agrees':
      return
    case 'group-phase':
      return count('millpond_group_phases_total', { cache: event.cache, phase: event.phase })
    case 'gap-repaired':
      count('millpond_gap_repairs_total', { cache: event.cache })
      return count('millpond_gap_repaired_batches_total', { cache: event.cache }, event.batches)
    case 'digest-repaired':
      count('millpond_digest_repairs_total', { cache: event.cache })
      return count('millpond_digest_repaired_shards_total', { cache: event.cache }, event.shards)
    case 'drain-ended':
      return count('millpond_drains_ended_total', { cache: event.cache })
    case 'data-lost':
      return count('millpond_lost_groups_total', { cache: event.cache }, event.groups.length)
    case 'repair-failed':
      return count('millpond_repair_failures_total', { cache: event.cache })
    case 'region-failed':
      return count('millpond_region_failures_total', { cache: event.cache })
    case 'region-link':
      return count('millpond_region_link_changes_total', { cache: event.cache, state: event.state })
    case 'upkeep-failed':
      return count('millpond_upkeep_failures_total', { cache: event.cache, work: event.work })
    case 'consumer-group-expired':
      return count('millpond_consumer_group_expiries_total', { cache: event.cache })
    case 'update-refused':
      return count('millpond_updates_refused_total', { cache: event.cache, reason: event.reason })
    case 'newer-release':
      return count(
        'millpond_updates_refused_total',
        { cache: event.cache, reason: event.type },
        event.updates
      )
    case 'clock-ahead':
      return count('millpond_clock_ahead_total', { cache: event.cache })
    case 'tombstones-collected':
      count(
        'millpond_tombstones_collected_total',
        { cache: event.cache, forced: 'no' },
        event.dropped - event.forced
      )
      return count(
        'millpond_tombstones_collected_total',
        { cache: event.cache, forced: 'yes' },
        event.forced
      )
    case 'operations-compacted':
      return count('millpond_operation_summaries_total', { cache: event.cache })
    case 'shard-reset':
      return count('millpond_shard_resets_total', { cache: event.cache })
    case 'shard-large':
      return count('millpond_shards_large_total', { cache: event.cache })
    case 'entries-taken-over':
      return count('millpond_entries_taken_over_total', { cache: event.cache }, event.entries)
    case 'era-closed':
      return count('millpond_eras_closed_total', { cache: event.cache })
    case 'incarnations-retired':
      return count('millpond_incarnations_retired_total', { cache: event.cache }, event.count)
    case 'field-kind-conflict':
      return count('millpond_field_kind_conflicts_total', { cache: event.cache })
    case 'compacted':
      count('millpond_compactions_total', { cache: event.cache })
      return count('millpond_compacted_entries_total', { cache: event.cache }, event.dropped)
    case 'shard-spilled':
    case 'shard-hydrated':
      count('millpond_shard_moves_total', { cache: event.cache, move: event.type })
      return count(
        'millpond_shard_move_entries_total',
        { cache: event.cache, move: event.type },
        event.entries
      )
    case 'cold-work-failed':
      return count('millpond_cold_failures_total', { cache: event.cache })
    case 'shard-damaged':
      return count('millpond_damaged_blobs_total', { cache: event.cache }, event.blobs)
    case 'tombstones-damaged':
      return count('millpond_damaged_blobs_total', { cache: event.cache })
    case 'scrub-differs':
      return count(
        'millpond_scrub_differences_total',
        { cache: event.cache, verdict: event.verdict }
      )
    case 'scrub-repaired':
      return count('millpond_scrub_repairs_total', { cache: event.cache })
    case 'message-refused':
      return count('millpond_messages_refused_total', { reason: event.reason })
    case 'handler-failed':
      return count('millpond_handler_failures_total')
    case 'store-committed':
      count('millpond_store_commits_total', { cache: event.cache })
      return count('millpond_store_bytes_total', { cache: event.cache }, event.bytes)
    case 'store-commit-failed':
      return count('millpond_store_failures_total', { cache: event.cache })
    case 'store-slow':
      return count('millpond_store_slow_writes_total', { cache: event.cache })
    case 'store-recovered':
      return
    case 'write-failed':
      if (event.error instanceof MillpondError && event.error.code === 'EVENT_TOO_OLD') {
        count('millpond_events_too_old_total', { cache: event.cache })
      }
      return count('millpond_writes_failed_total', { cache: event.cache })
    case 'hint-dropped':
      return count('millpond_hints_dropped_total', { cache: event.cache }, event.count)
    case 'confirmation-dropped':
      return count('millpond_confirmations_dropped_total', { cache: event.cache }, event.count)
    case 'consumer-started':
      return count('millpond_consumers_started_total', { cache: event.cache })
    case 'consumer-ended':
      return count('millpond_consumers_ended_total', { cache: event.cache, why: event.why })
    case 'consumer-behind':
      return count(
        'millpond_consumer_behind_shards_total',
        { cache: event.cache },
        event.shards.length + event.unlistedShards
      )
    case 'consumer-unheld':
      return count(
        'millpond_consumer_unheld_groups_total',
        { cache: event.cache },
        event.groups.length + event.unlistedGroups
      )
    case 'consumer-held':
      return
    case 'consumer-retrying':
      return count(
        'millpond_consumer_retries_total',
        { cache: event.cache, code: event.code },
        event.times
      )
    case 'consumer-reset':
      return count(
        'millpond_consumer_reset_shards_total',
        { cache: event.cache, why: event.why },
        event.shards.length + event.unlistedShards
      )
    case 'consumer-assigned':
      return count('millpond_consumer_assignments_total', { cache: event.cache })
    case 'handler-threw':
      return count('millpond_change_failures_total', { cache: event.cache, outcome: event.outcome })
    case 'commit-fenced':
      return count('millpond_commits_fenced_total', { cache: event.cache })
    case 'commit-failed':
      return count('millpond_commit_failures_total', { cache: event.cache })
    case 'connection':
      return event.connected ? undefined : count('millpond_connection_losses_total')
    case 'connection-problem':
    case 'waiting-for-nats':
      return count('millpond_connection_problems_total')
    case 'cache-created':
    case 'cache-dropped':
    case 'store-deleted':
    case 'place-changed':
    case 'replicas-changed':
    case 'shards-changed':
    case 'store-damaged':
    case 'subscription-allowed':
    case 'waiting-for-nodes':
      return
  }
}

/* Gauges. */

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

/*
 * Histograms of durations, in seconds. They do not use prom-client, whose `observe` validates and
 * hashes its labels on every call, which is too slow for a put.
 *
 * Invariants:
 * - An observation finds its bucket and adds to two numbers. It allocates nothing.
 * - A series exists, with zeros, as soon as its cache is known.
 */

/** Upper bounds in milliseconds, from a read from memory to beyond the timeout of a call. */
const WORK_MS = [0.01, 0.05, 0.25, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 10_000]
/** A consumer may be a day behind. */
const AGE_MS = [1, 2.5, 5, 10, 25, 50, 100, 250, 1000, 2500, 10_000, 60_000, 600_000, 3_600_000,
  86_400_000]

export const HISTOGRAMS = {
  millpond_put_duration_seconds: [
    'duration of writes of any kind in this process, until they are acknowledged or fail',
    WORK_MS
  ],
  millpond_get_duration_seconds: ['duration of reads by key in this process', WORK_MS],
  millpond_poll_duration_seconds: ['duration of the polls of consumers of this process', WORK_MS],
  millpond_cursor_commit_duration_seconds: ['duration of the commits of consumers of this process',
    WORK_MS],
  millpond_answer_duration_seconds: [
    'time that this node takes to answer a request or a batch of writes',
    WORK_MS
  ],
  millpond_flush_duration_seconds: ['time taken to log and publish buffered writes', WORK_MS],
  millpond_store_commit_duration_seconds: ['duration of commits to the store', WORK_MS],
  millpond_shard_move_seconds: ['time taken to evict a shard to disk or to load it into memory',
    WORK_MS],
  millpond_replication_delay_seconds: [
    "time from the newest write in another node's delta until it is merged here, by both " +
    'wall clocks',
    AGE_MS
  ],
  millpond_delivery_age_seconds: [
    'the age of a record when it is delivered to a consumer of this process, counted from ' +
    'its event time if it has one, otherwise from its write',
    AGE_MS
  ]
} as const satisfies Readonly<Record<string, readonly [help: string, boundsMs: readonly number[]]>>
export type HistogramName = keyof typeof HISTOGRAMS

const ANSWERED = ['write', 'get', 'poll'] as const
export const SHARD_MOVES = ['shard-spilled', 'shard-hydrated'] as const

class Buckets {
  readonly #boundsMs: Float64Array
  /** The last bucket counts everything above the highest bound. */
  readonly #counts: Float64Array
  #sumMs = 0

  constructor (boundsMs: readonly number[]) {
    this.#boundsMs = Float64Array.from([...boundsMs, Infinity])
    this.#counts = new Float64Array(this.#boundsMs.length)
  }

  add (givenMs: number): void {
    const tookMs = givenMs > 0 ? givenMs : 0
    let at = 0
    while (tookMs > (this.#boundsMs[at] as number)) at++
    this.#counts[at] = (this.#counts[at] as number) + 1
    this.#sumMs += tookMs
  }

  /** Adds the count of each bucket to `sums`. */
  addTo (sums: Float64Array): void {
    for (let at = 0; at < sums.length; at++) {
      sums[at] = (sums[at] as number) + (this.#counts[at] as number)
    }
  }

  *lines (name: string, labels: string): Generator<string> {
    let count = 0
    for (const [at, boundMs] of this.#boundsMs.entries()) {
      count += this.#counts[at] as number
      const bound = boundMs === Infinity ? '+Inf' : boundMs / 1000
      yield `${name}_bucket{${labels},le="${bound}"} ${count}`
    }
    yield `${name}_sum{${labels}} ${this.#sumMs / 1000}`
    yield `${name}_count{${labels}} ${count}`
  }
}

class BucketMeter implements Meter {
  readonly #series: Buckets
  readonly #clock: Clock

  constructor (series: Buckets, clock: Clock) {
    this.#series = series
    this.#clock = clock
  }

  begin (): number {
    return this.#clock.monotonicMs()
  }

  end (begunMs: number): void {
    this.#series.add(this.#clock.monotonicMs() - begunMs)
  }

  async until<T> (begunMs: number, work: Promise<T>): Promise<T> {
    try {
      return await work
    } finally {
      this.end(begunMs)
    }
  }

  add (tookMs: number): void {
    this.#series.add(tookMs)
  }
}

export interface MeteringListener {
  readonly onCache: (cache: string) => void
  readonly onDelivered: (cache: string, consumerGroup: string, records: number) => void
}

export class Histograms {
  readonly #series = new Map<HistogramName, Map<string, Buckets>>()
  /** Those of the current node or client, by cache. */
  #meters = new Map<string, CacheMeters>()

  /** Removes the series of a cache. */
  forget (cache: string): void {
    this.#meters.delete(cache)
    for (const all of this.#series.values()) {
      for (const labels of all.keys()) if (labels.includes(`cache="${cache}"`)) all.delete(labels)
    }
  }

  /** @param labels their values are cache names or fixed words, so they need no escaping */
  of (name: HistogramName, labels: Readonly<Record<string, string>>): Buckets {
    const key = Object.entries(labels).map(([label, value]) => `${label}="${value}"`).join()
    const all = this.#series.get(name) ?? new Map<string, Buckets>()
    const series = all.get(key) ?? new Buckets(HISTOGRAMS[name][1])
    this.#series.set(name, all.set(key, series))
    return series
  }

  /**
   * The count of each bucket, summed over all series of a name. The last one is the overflow
   * bucket.
   * @param only selects a single series by its formatted labels
   */
  counts (name: HistogramName, only?: string): Float64Array {
    const sums = new Float64Array(HISTOGRAMS[name][1].length + 1)
    for (const [labels, series] of this.#series.get(name) ?? []) {
      if (labels === (only ?? labels)) series.addTo(sums)
    }
    return sums
  }

  /** The meters of one node or client, which use its clock. */
  metering (clock: Clock, { onCache, onDelivered }: MeteringListener): Metering {
    const meter = (name: HistogramName, labels: Record<string, string>): Meter =>
      new BucketMeter(this.of(name, labels), clock)
    const answering = (
      request: string
    ): [unknown, Meter] => [request, meter('millpond_answer_duration_seconds', { request })]
    const answers = new Map(ANSWERED.map(answering))
    const [, other] = answering('other')
    const caches = this.#meters = new Map<string, CacheMeters>()
    const make = (cache: string): CacheMeters => {
      const delays = this.of('millpond_replication_delay_seconds', { cache })
      const ages = this.of('millpond_delivery_age_seconds', { cache })
      for (const move of SHARD_MOVES) this.of('millpond_shard_move_seconds', { cache, move })
      onCache(cache)
      const meters: CacheMeters = {
        put: meter('millpond_put_duration_seconds', { cache }),
        get: meter('millpond_get_duration_seconds', { cache }),
        poll: meter('millpond_poll_duration_seconds', { cache }),
        flush: meter('millpond_flush_duration_seconds', { cache }),
        storeCommit: meter('millpond_store_commit_duration_seconds', { cache }),
        cursorCommit: meter('millpond_cursor_commit_duration_seconds', { cache }),
        replicated: stamp => delays.add(clock.wallMs() - stamp / VERSION_UNITS_PER_MS),
        delivered (consumerGroup, changes) {
          const nowMs = clock.wallMs()
          for (const { version } of changes) ages.add(nowMs - version / VERSION_UNITS_PER_MS)
          onDelivered(cache, consumerGroup, changes.length)
        }
      }
      caches.set(cache, meters)
      return meters
    }
    return {
      of: cache => caches.get(cache) ?? make(cache),
      answering: request => answers.get((request as { op?: unknown } | null)?.op) ?? other
    }
  }

  /** In Prometheus' text format. */
  text (): string {
    return Object.entries(HISTOGRAMS).flatMap(([name, [help]]) => [
      `\n# HELP ${name} ${help}`,
      `# TYPE ${name} histogram`,
      ...[...this.#series.get(name as HistogramName) ?? []]
        .flatMap(([labels, series]) => [...series.lines(name, labels)])
    ]).join('\n') + '\n'
  }
}
