/** Events as counters: every name with its meaning and labels, and which event counts where. */
import { MillpondError } from '../../engine/errors.js'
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
    case 'place-changed':
    case 'replicas-changed':
    case 'shards-changed':
    case 'store-damaged':
    case 'subscription-allowed':
    case 'waiting-for-nodes':
      return
  }
}
