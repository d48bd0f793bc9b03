/** Prometheus' own tool judges the names of the metrics, the board's queries, and each alert. */
import { execFileSync, spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import test, { type ExecutionContext } from 'ava'
import { createMetrics, openNode } from '../../../index.js'
import { temporaryFolder } from '../../storage/stores/temporary-folder.js'
import { checkout } from '../../support/checkout.js'
import { alerts, ALERTS_FILE, boardQueries } from './samples.js'

const program =
  execFileSync(process.execPath, [join(checkout, 'scripts/ensure-server.mjs'), 'promtool'], {
    encoding: 'utf8'
  }).trim().split('\n').at(-1) ?? ''

function passes (t: ExecutionContext, args: readonly string[], input = ''): void {
  const { status, stdout, stderr } = spawnSync(program, args, { input, encoding: 'utf8' })
  t.is(status, 0, stdout + stderr)
}

/** JSON is YAML too. */
function fileOf (t: ExecutionContext, content: object): string {
  const path = join(temporaryFolder(t), 'given.yml')
  writeFileSync(path, JSON.stringify(content))
  return path
}

test('the metrics of a node follow the conventions of Prometheus (SPEC H3)', async t => {
  const metrics = createMetrics()
  const config = { cluster: 'test', dataDir: temporaryFolder(t), caches: { c: { shards: 2 } } }
  const node = await openNode(config, { metrics })
  t.teardown(() => node.close())
  passes(t, ['check', 'metrics'], await metrics.text())
})

test('the alert rules and the queries of the board are valid (SPEC H7)', t => {
  const rules = boardQueries.map((query, i) => ({
    record: `panel_${i}`,
    expr: query.replaceAll('$__rate_interval', '1m')
  }))
  passes(t, ['check', 'rules', ALERTS_FILE, fileOf(t, { groups: [{ name: 'board', rules }] })])
})

/** A value for each minute of two hours. */
const [ZERO, ONE, GROWS, ONCE] = ['0+0x120', '1+0x120', '0+60x120', '0+0x90 1+0x29']
type Course = readonly [series: string, well: string, ill?: string]
const slow = (
  name: string
): Course[] => [[`${name}_bucket{le="0.25"}`, GROWS, ZERO], [`${name}_bucket{le="10"}`, GROWS], [
  `${name}_bucket{le="+Inf"}`,
  GROWS
]]

const COURSES: Readonly<Record<string, readonly Course[]>> = {
  MillpondDown: [['up', ONE, ZERO]],
  MillpondDisconnected: [['millpond_connected', ONE, ZERO]],
  MillpondNotReady: [['millpond_ready', ONE, ZERO]],
  MillpondNodeAway: [['millpond_away_nodes{cache="c"}', ZERO, ONE]],
  MillpondTooFewNodes: [['millpond_replicas{cache="c"}', '2+0x120'], ['millpond_members', '2+0x120',
    ONE]],
  MillpondDataLost: [['millpond_lost_groups_total', ZERO, ONCE]],
  // A start finds damage before the first scrape.
  MillpondStoreDamaged: [['millpond_damaged_blobs_total', ONE, '_x90 1+0x30']],
  MillpondReplicasDiffer: [['millpond_scrub_shards{outcome="differing"}', ZERO, ONE]],
  MillpondSilentDamage: [['millpond_scrub_repairs_total', ZERO, ONCE]],
  MillpondStoreFailing: [['millpond_store_failures_total', ONCE, GROWS]],
  MillpondStoreSlow: slow('millpond_store_commit_duration_seconds'),
  MillpondDiskFillsUp: [['millpond_store_free_bytes', '90000-10x120', '2000-10x120']],
  MillpondMemoryPressure: [['millpond_memory_pressure', ZERO, ONE]],
  MillpondEventLoopSlow: [['nodejs_eventloop_lag_max_seconds', '0.01+0x120', ONE], [
    'millpond_build_info{version="1"}',
    ONE
  ]],
  MillpondReplicationSlow: slow('millpond_replication_delay_seconds'),
  MillpondRepairsFailing: [['millpond_repair_failures_total', ONCE, GROWS]],
  MillpondConflict: [['millpond_conflicts_total{kind="name-taken"}', ZERO, ONCE]],
  MillpondClockDiffers: [['millpond_clock_differs_total', ZERO, ONCE]],
  MillpondUpgradeNeeded: [['millpond_unreadable_shards', ZERO, ONE]],
  MillpondWritesFailing: [['millpond_writes_failed_total', ONCE, GROWS]],
  MillpondConsumerUnheld: [['millpond_consumer_unheld_groups', ZERO], [
    'millpond_consumer_behind_shards',
    ZERO,
    ONE
  ]],
  MillpondConsumerStuck: [['millpond_consumer_uncommitted_records', ZERO, ONE], [
    'millpond_consumer_silent_seconds',
    GROWS
  ]],
  MillpondGroupBehind: [['millpond_group_lag_seconds', GROWS], ['millpond_group_paused_shards', ONE,
    ZERO]],
  MillpondLagUnknown: [['millpond_lag_look_timestamp_seconds', GROWS, ZERO]]
}

test('each alert fires alone for its fault, and none while all is well (SPEC H7)', t => {
  t.deepEqual(Object.keys(COURSES), [...alerts.keys()])
  const tests = [undefined, ...alerts.keys()].map(firing => ({
    interval: '1m',
    input_series: Object.entries(COURSES).flatMap(([alert, courses]) =>
      courses.map(([series, well, ill = well]) => ({
        series: series.replace(/\{|$/, '{job="millpond",instance="a",').replace(/,$/, '}'),
        values: alert === firing ? ill : well
      }))
    ),
    promql_expr_test: [{
      expr: 'count by (alertname) (ALERTS{alertstate="firing"})',
      eval_time: '2h',
      exp_samples: firing === undefined ? [] : [{ labels: `{alertname="${firing}"}`, value: 1 }]
    }]
  }))
  passes(t, ['test', 'rules', fileOf(t, { rule_files: [ALERTS_FILE], tests })])
})

test.serial('MillpondEventLoopSlow fires for one long stall in every other scrape', async t => {
  const metrics = createMetrics()
  // Time for 200 prompt samples, so that the stall lies above the 99th percentile.
  await sleep(2500)
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1500)
  await sleep(50)
  const scraped = (await metrics.text()).matchAll(/^(nodejs_eventloop\w+) (.+)$/gm)
  const series = [...scraped].map(([, name = '', value = '']) => ({
    series: `${name}{job="millpond",instance="a"}`,
    values: `${value} 0.01 `.repeat(60).trim()
  }))
  const tests = [{
    interval: '15s',
    input_series: [...series, {
      series: 'millpond_build_info{job="millpond",instance="a"}',
      values: '1+0x120'
    }],
    promql_expr_test: [{
      expr: 'count(ALERTS{alertname="MillpondEventLoopSlow",alertstate="firing"})',
      eval_time: '25m',
      exp_samples: [{ labels: '{}', value: 1 }]
    }]
  }]
  passes(t, ['test', 'rules', fileOf(t, { rule_files: [ALERTS_FILE], tests })])
})
