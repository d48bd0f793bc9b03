/**
 * Events and status as metrics: what a scrape shows, and that every event there can be is counted.
 */
import test from 'ava'
import { createMetricSet } from '../../../node/observe/metrics.js'
import type { MillpondEvent } from '../../../node/events.js'
import { EventTooOldError, StoreError } from '../../../engine/errors.js'
import { limits } from '../../../engine/limits.js'
import { systemPorts } from '../../../node/system.js'
import { samplesOf } from './samples.js'
import type { ConsumerStatus, NodeStatus } from '../../../pubsub/protocol/status.js'
import { DEFAULT_TIMING, NO_MAINTENANCE } from '../../support/statuses.js'

const EVENTS: {
  readonly [type in MillpondEvent['type']]: readonly [
    event: Extract<MillpondEvent, { type: type }>,
    line: string | null
  ]
} = {
  'member-joined': [{ type: 'member-joined', node: 'b', incarnation: 1 },
    'millpond_members_joined_total 1'],
  'member-left': [{ type: 'member-left', node: 'b', incarnation: 1, why: 'silent' },
    'millpond_members_left_total{why="silent"} 1'],
  'timing-differs': [{
    type: 'timing-differs',
    heartbeatMs: 4000,
    failureTimeoutMs: 12_000,
    timings: [{ heartbeatMs: 500, failureTimeoutMs: 3000, nodes: ['a'] }, {
      heartbeatMs: 4000,
      failureTimeoutMs: 12_000,
      nodes: ['b']
    }]
  }, 'millpond_timing_differs_total 1'],
  'timing-agrees': [{ type: 'timing-agrees', heartbeatMs: 500, failureTimeoutMs: 3000 }, null],
  'clock-differs': [{ type: 'clock-differs', aheadMs: -120_000, from: 'the median clock of a, b' },
    'millpond_clock_differs_total 1'],
  'clock-agrees': [{ type: 'clock-agrees', aheadMs: 3, from: 'the median clock of a, b' }, null],
  'name-taken': [{ type: 'name-taken', node: 'a', incarnation: 2 },
    'millpond_conflicts_total{kind="name-taken"} 1'],
  'name-lost': [{ type: 'name-lost', node: 'a', incarnation: 2 },
    'millpond_conflicts_total{kind="name-lost"} 1'],
  'config-conflict': [{ type: 'config-conflict', cache: 'c', node: 'b', detail: 'shards' },
    'millpond_conflicts_total{kind="config-conflict"} 1'],
  'own-incarnation': [{ type: 'own-incarnation', cache: 'c', shard: 1, incarnation: 1 },
    'millpond_conflicts_total{kind="own-incarnation"} 1'],
  'group-phase': [{ type: 'group-phase', cache: 'c', group: 1, phase: 'ready' },
    'millpond_group_phases_total{cache="c",phase="ready"} 1'],
  'gap-repaired': [{ type: 'gap-repaired', cache: 'c', node: 'b', batches: 7 },
    'millpond_gap_repaired_batches_total{cache="c"} 7'],
  'digest-repaired': [{ type: 'digest-repaired', cache: 'c', node: 'b', shards: 3 },
    'millpond_digest_repaired_shards_total{cache="c"} 3'],
  'drain-ended': [{ type: 'drain-ended', cache: 'c', groups: [1] },
    'millpond_drains_ended_total{cache="c"} 1'],
  'data-lost': [{ type: 'data-lost', cache: 'c', groups: [1, 2], nodes: ['b'] },
    'millpond_lost_groups_total{cache="c"} 2'],
  'repair-failed': [{ type: 'repair-failed', cache: 'c', node: 'b', error: new Error('no') },
    'millpond_repair_failures_total{cache="c"} 1'],
  'upkeep-failed': [{ type: 'upkeep-failed', cache: 'c', work: 'expiry', error: new Error('no') },
    'millpond_upkeep_failures_total{cache="c",work="expiry"} 1'],
  'consumer-group-expired': [
    { type: 'consumer-group-expired', cache: 'c', consumerGroup: 'g', groups: 2 },
    'millpond_consumer_group_expiries_total{cache="c"} 1'
  ],
  'update-refused': [{ type: 'update-refused', cache: 'c', shard: 1, reason: 'form', detail: '' },
    'millpond_updates_refused_total{cache="c",reason="form"} 1'],
  'newer-release': [{
    type: 'newer-release',
    cache: 'c',
    shard: 1,
    key: 'k',
    field: 'f',
    code: 9,
    incarnation: 1,
    clock: 0,
    detail: 'upgrade this node',
    updates: 7
  }, 'millpond_updates_refused_total{cache="c",reason="newer-release"} 7'],
  'clock-ahead': [{ type: 'clock-ahead', cache: 'c', shard: 1, stamp: 1 },
    'millpond_clock_ahead_total{cache="c"} 1'],
  'tombstones-collected': [{
    type: 'tombstones-collected',
    cache: 'c',
    shard: 1,
    dropped: 5,
    forced: 2
  }, 'millpond_tombstones_collected_total{cache="c",forced="no"} 3'],
  'operations-compacted': [{ type: 'operations-compacted', cache: 'c', shard: 1 },
    'millpond_operation_summaries_total{cache="c"} 1'],
  'shard-reset': [{ type: 'shard-reset', cache: 'c', shard: 1, dropped: 2 },
    'millpond_shard_resets_total{cache="c"} 1'],
  'shard-large': [{ type: 'shard-large', cache: 'c', shard: 1, records: 200_000 },
    'millpond_shards_large_total{cache="c"} 1'],
  'entries-taken-over': [{ type: 'entries-taken-over', cache: 'c', shard: 1, entries: 7 },
    'millpond_entries_taken_over_total{cache="c"} 7'],
  'region-link': [{ type: 'region-link', cache: 'c', region: 'eu', state: 'silent' },
    'millpond_region_link_changes_total{cache="c",state="silent"} 1'],
  'region-failed': [{ type: 'region-failed', cache: 'c', region: 'eu', error: new Error('x') },
    'millpond_region_failures_total{cache="c"} 1'],
  'era-closed': [{ type: 'era-closed', cache: 'c', shard: 1 },
    'millpond_eras_closed_total{cache="c"} 1'],
  'incarnations-retired': [{ type: 'incarnations-retired', cache: 'c', shard: 1, count: 4 },
    'millpond_incarnations_retired_total{cache="c"} 4'],
  'field-kind-conflict': [{
    type: 'field-kind-conflict',
    cache: 'c',
    shard: 1,
    key: 'k',
    field: 'f'
  }, 'millpond_field_kind_conflicts_total{cache="c"} 1'],
  compacted: [{ type: 'compacted', cache: 'c', shard: 1, live: 1, dropped: 5 },
    'millpond_compacted_entries_total{cache="c"} 5'],
  'shard-spilled': [{ type: 'shard-spilled', cache: 'c', shard: 1, entries: 7, tookMs: 2 },
    'millpond_shard_move_entries_total{cache="c",move="shard-spilled"} 7'],
  'shard-hydrated': [{ type: 'shard-hydrated', cache: 'c', shard: 1, entries: 7, tookMs: 2 },
    'millpond_shard_move_seconds_sum{cache="c",move="shard-hydrated"} 0.002'],
  'cold-work-failed': [{ type: 'cold-work-failed', cache: 'c', error: new Error('x') },
    'millpond_cold_failures_total{cache="c"} 1'],
  'shard-damaged': [{ type: 'shard-damaged', cache: 'c', shard: 1, blobs: 2 },
    'millpond_damaged_blobs_total{cache="c"} 2'],
  'tombstones-damaged': [{ type: 'tombstones-damaged', cache: 'c', shard: 1 },
    'millpond_damaged_blobs_total{cache="c"} 1'],
  'waiting-for-nodes': [{ type: 'waiting-for-nodes', cache: 'c', reason: 'x' }, null],
  'store-damaged': [{ type: 'store-damaged', cache: 'c', groups: [1] }, null],
  'scrub-differs': [
    { type: 'scrub-differs', cache: 'c', shard: 1, verdict: 'no-majority', nodes: ['a', 'b'] },
    'millpond_scrub_differences_total{cache="c",verdict="no-majority"} 1'
  ],
  'scrub-repaired': [
    { type: 'scrub-repaired', cache: 'c', shard: 1, node: 'b', records: 2, isDeliveredAgain: true },
    'millpond_scrub_repairs_total{cache="c"} 1'
  ],
  'message-refused': [{ type: 'message-refused', subject: 's', reason: 'shape' },
    'millpond_messages_refused_total{reason="shape"} 1'],
  'handler-failed': [{ type: 'handler-failed', subject: 's', error: new Error('no') },
    'millpond_handler_failures_total 1'],
  'store-committed': [{ type: 'store-committed', cache: 'c', bytes: 100 },
    'millpond_store_bytes_total{cache="c"} 100'],
  'store-commit-failed': [{
    type: 'store-commit-failed',
    cache: 'c',
    error: new StoreError('full'),
    failures: 1,
    retryMs: 100,
    unstoredBytes: 5
  }, 'millpond_store_failures_total{cache="c"} 1'],
  'store-slow': [{ type: 'store-slow', cache: 'c' },
    'millpond_store_slow_writes_total{cache="c"} 1'],
  'store-recovered': [{ type: 'store-recovered', cache: 'c', failures: 1 }, null],
  connection: [{ type: 'connection', connected: false }, 'millpond_connection_losses_total 1'],
  'connection-problem': [{ type: 'connection-problem', error: new Error('no') },
    'millpond_connection_problems_total 1'],
  'waiting-for-nats': [{ type: 'waiting-for-nats', forMs: 0, reason: 'no' },
    'millpond_connection_problems_total 1'],
  'replicas-changed': [{ type: 'replicas-changed', cache: 'c', replicas: 3, before: 2 }, null],
  'shards-changed': [{ type: 'shards-changed', cache: 'c', shards: 8, before: 4 }, null],
  'cache-created': [{ type: 'cache-created', cache: 'c' }, null],
  'cache-dropped': [{ type: 'cache-dropped', cache: 'c' }, null],
  'store-deleted': [{ type: 'store-deleted', cache: 'c' }, null],
  'place-changed': [{ type: 'place-changed', weight: 2, isDrained: false }, null],
  'subscription-allowed': [{ type: 'subscription-allowed', subject: 's' }, null],
  'hint-dropped': [{ type: 'hint-dropped', cache: 'c', count: 3 },
    'millpond_hints_dropped_total{cache="c"} 3'],
  'confirmation-dropped': [{ type: 'confirmation-dropped', cache: 'c', count: 4 },
    'millpond_confirmations_dropped_total{cache="c"} 4'],
  'consumer-started': [{
    type: 'consumer-started',
    cache: 'c',
    consumerGroup: 'g',
    shards: 4,
    committedShards: 0
  }, 'millpond_consumers_started_total{cache="c"} 1'],
  'consumer-ended': [{ type: 'consumer-ended', cache: 'c', consumerGroup: 'g', why: 'idle' },
    'millpond_consumers_ended_total{cache="c",why="idle"} 1'],
  'consumer-behind': [{
    type: 'consumer-behind',
    cache: 'c',
    consumerGroup: 'g',
    shards: [1, 2],
    unlistedShards: 5,
    forMs: 0
  }, 'millpond_consumer_behind_shards_total{cache="c"} 7'],
  'consumer-unheld': [{
    type: 'consumer-unheld',
    cache: 'c',
    consumerGroup: 'g',
    groups: [1, 2, 3],
    unlistedGroups: 5
  }, 'millpond_consumer_unheld_groups_total{cache="c"} 8'],
  'consumer-held': [{ type: 'consumer-held', cache: 'c', consumerGroup: 'g', forMs: 9 }, null],
  'consumer-retrying': [{
    type: 'consumer-retrying',
    cache: 'c',
    consumerGroup: 'g',
    code: 'TIMEOUT',
    times: 4,
    shards: [1],
    unlistedShards: 0,
    error: new Error('no')
  }, 'millpond_consumer_retries_total{cache="c",code="TIMEOUT"} 4'],
  'consumer-reset': [{
    type: 'consumer-reset',
    cache: 'c',
    consumerGroup: 'g',
    shards: [1, 2],
    unlistedShards: 5,
    why: 'floor'
  }, 'millpond_consumer_reset_shards_total{cache="c",why="floor"} 7'],
  'consumer-assigned': [{
    type: 'consumer-assigned',
    cache: 'c',
    consumerGroup: 'g',
    member: 'm',
    gained: { shards: [1], unlistedShards: 0 },
    lost: { shards: [], unlistedShards: 0 },
    shards: 1
  }, 'millpond_consumer_assignments_total{cache="c"} 1'],
  'handler-threw': [{
    type: 'handler-threw',
    cache: 'c',
    consumerGroup: 'g',
    key: 'k',
    attempt: 1,
    outcome: 'retry',
    error: new Error('no')
  }, 'millpond_change_failures_total{cache="c",outcome="retry"} 1'],
  'commit-fenced': [
    { type: 'commit-fenced', cache: 'c', consumerGroup: 'g', shards: [1], unlistedShards: 0 },
    'millpond_commits_fenced_total{cache="c"} 1'
  ],
  'commit-failed': [{
    type: 'commit-failed',
    cache: 'c',
    consumerGroup: 'g',
    shards: [1],
    unlistedShards: 0,
    error: new Error('no')
  }, 'millpond_commit_failures_total{cache="c"} 1'],
  'write-failed': [{ type: 'write-failed', cache: 'c', key: 'k', error: new Error('no') },
    'millpond_writes_failed_total{cache="c"} 1']
}

const TOO_OLD: typeof EVENTS['write-failed'] = [
  { type: 'write-failed', cache: 'c', key: 'k', error: new EventTooOldError('k', 'f', 0) },
  'millpond_events_too_old_total{cache="c"} 1'
]

for (const [event, line] of [...Object.values(EVENTS), TOO_OLD]) {
  test(`${event === TOO_OLD[0] ? 'an event that is too old' : event.type} is counted`, async t => {
    const metrics = createMetricSet(false)
    metrics.onEvent(event)
    const lines = (await metrics.text()).split('\n')
    if (line === null) t.pass()
    else {
      t.true(
        lines.includes(line),
        lines.filter(other => other.startsWith(line.split(/[{ ]/)[0] ?? '')).join('\n')
      )
    }
  })
}

function status (phase: string): NodeStatus {
  return {
    node: 'a',
    incarnation: 1,
    members: ['a', 'b'],
    caches: {
      c: {
        shards: 4,
        groups: 1,
        replicas: 2,
        records: 10,
        liveEntries: 12,
        deadEntries: 3,
        lag: 2,
        fetchedBytes: 0,
        shardsToFetch: 0,
        transfers: [],
        unstoredBytes: 99,
        held: [{ group: 0, phase, owners: ['a', 'b'], sequence: 5, root: 'x' }],
        consumerGroups: [{ name: 'g', shards: 3 }],
        unlistedConsumerGroups: 2,
        unreadable: [{ shard: 3, key: 'k', field: 'f', code: 9 }],
        unlistedUnreadable: 1,
        lostGroups: [],
        ...NO_MAINTENANCE
      }
    },
    timing: DEFAULT_TIMING,
    consumers: [],
    unlistedConsumers: 0
  }
}

test('current values come from the status of the moment, and an empty phase is 0', async t => {
  const metrics = createMetricSet()
  await metrics.text(status('syncing'))
  const text = await metrics.text(status('ready'))
  for (
    const line of [
      'millpond_members 2',
      'millpond_records{cache="c"} 10',
      'millpond_live_entries{cache="c"} 12',
      'millpond_dead_entries{cache="c"} 3',
      'millpond_replication_lag_batches{cache="c"} 2',
      'millpond_unstored_bytes{cache="c"} 99',
      'millpond_groups{cache="c",phase="ready"} 1',
      'millpond_groups{cache="c",phase="syncing"} 0',
      'millpond_published_batches_total{cache="c"} 5',
      'millpond_consumer_groups{cache="c"} 3',
      'millpond_unreadable_shards{cache="c"} 2'
    ]
  ) t.true(text.split('\n').includes(line), line)
})

test('the stats of a consumer are gauges, over its consumer group (SPEC C13)', async t => {
  const consumer: ConsumerStatus = {
    cache: 'c',
    consumerGroup: 'g',
    phase: 'reading',
    ageMs: 9000,
    shards: 16,
    cursors: 16,
    dirtyShards: 3,
    behindShards: 2,
    groupsWithoutHolder: 4,
    delivered: 70,
    deliveredAgoMs: 1500,
    uncommitted: 20,
    uncommittedShards: 5,
    committedAgoMs: 2500,
    lastError: null
  }
  const consumers: ConsumerStatus[] = [consumer, {
    ...consumer,
    phase: 'starting',
    delivered: 0,
    deliveredAgoMs: null,
    uncommitted: 0,
    uncommittedShards: 1,
    committedAgoMs: null
  }]
  const metrics = createMetricSet()
  const shown = async (of: readonly ConsumerStatus[]) =>
    Object.fromEntries(
      [...(await metrics.text({ consumers: of })).matchAll(
        /^millpond_consumer(\w*)\{cache="c",consumer_group="g"\} (\S+)$/gm
      )].map(([, name = '', value]) => [name, Number(value)])
    )
  t.deepEqual(await shown(consumers), {
    s: 2,
    _starting: 1,
    _dirty_shards: 6,
    _behind_shards: 4,
    _unheld_groups: 4,
    _uncommitted_shards: 6,
    _uncommitted_records: 20,
    _silent_seconds: 9,
    _commit_age_seconds: 2.5
  })
  t.false('_commit_age_seconds' in await shown(consumers.slice(1)), 'it has committed nothing')
})

test('a metric has a meaning, and our prefix unless it is of the process (SPEC H3)', async t => {
  const text = await createMetricSet().text()
  const names = [...text.matchAll(/^# HELP (\S+) ?(.*)$/gm)].map(([, name = '', help]) => {
    t.not(help, '', name)
    return name
  })
  t.deepEqual(
    names.filter(name => !/^(?:millpond_(?!process|nodejs)|process_|nodejs_)/.test(name)),
    []
  )
  t.true(names.includes('process_cpu_seconds_total'))
  for (const [, name = '', type] of text.matchAll(/^# TYPE (\S+) (\S+)$/gm)) {
    t.is(name.endsWith('_total'), type === 'counter', name)
  }
  t.regex(text, /^millpond_build_info\{version="\d+\.\d+\.\d+[^"]*",node_version="[\d.]+"\} 1$/m)
  t.notRegex(await createMetricSet(false).text(), /^(?:process|nodejs)_/m)
})

test('an event counts in a series that began at 0, but for open labels (SPEC H3)', async t => {
  const metrics = createMetricSet(false)
  metrics.metering(systemPorts.clock).of('c')
  const before = samplesOf(await metrics.text({ consumers: [] }))
  for (const [event] of Object.values(EVENTS)) metrics.onEvent(event)
  const added = Object.keys(samplesOf(await metrics.text())).filter(it => before[it] !== 0)
  t.deepEqual(added.filter(series => !/(?:reason|code|consumer_group|version)=/.test(series)), [])
})

test('consumer groups beyond the bound share one series (SPEC H3)', async t => {
  const metrics = createMetricSet(false)
  const meters = metrics.metering(systemPorts.clock).of('c')
  for (let i = 0; i < limits.maxStatusItems + 5; i++) meters.delivered(`g${i}`, [{ version: 0 }])
  const lines = (await metrics.text()).match(/^millpond_consumer_delivered.*/gm) ?? []
  t.is(lines.length, limits.maxStatusItems + 1)
  t.is(lines.at(-1), 'millpond_consumer_delivered_records_total{cache="c",consumer_group=""} 5')
})
