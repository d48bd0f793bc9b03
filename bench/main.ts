/**
 * `npm run bench -- [suite] [--json] [--quick]`: measures, prints, and ends with status 1 when a
 * target is missed.
 */
import { constants } from 'node:os'
import { Argument, Command, Option } from 'commander'
import { messageOf } from '../engine/base/thrown.js'
import { apiTable, runApi } from './api/api.js'
import { bridgeTable, runBridge } from './bridge/bridge.js'
import { callsTable, runCalls } from './calls/calls.js'
import { dashboardTable, runDashboard } from './dashboard/dashboard-cost.js'
import { documentsTable, runDocuments } from './documents/documents.js'
import { runEngine } from './engine/engine.js'
import { engineTable } from './engine/engine-table.js'
import { flinkTable, runFlink } from './flink/flink.js'
import { formTable, runForm } from './form/form.js'
import { growthTable, runGrowth } from './growth/growth.js'
import { heartbeatsTable, runHeartbeats } from './heartbeats/heartbeats.js'
import { metricsTable, runMetrics } from './metrics/metrics.js'
import { placementTable, runPlacement } from './placement/placement.js'
import { regionsTable, runRegions } from './regions/regions.js'
import { repairTable, runRepair } from './repair/repair.js'
import { runScale, scaleTable } from './scale/scale.js'
import { runSizing, sizingTable } from './sizing/sizing.js'
import { runStorage, storageTable } from './storage/storage.js'
import { runTurns, turnsTable } from './turns/turns.js'
import { runVersions, versionsTable } from './versions/versions.js'
import { runVersus, versusTable } from './versus/versus.js'
import { WORKLOADS } from './versus/workloads.js'
import { runSplitBench, splitTable } from './split/split.js'

interface Options {
  readonly json: boolean
  readonly quick: boolean
  readonly base: string
  readonly only: string
  readonly records?: string
  readonly rate?: string
  readonly memoryMib?: string
  readonly minutes?: string
  readonly profile?: string
  readonly shards: string
  readonly runs: string
  readonly workload: keyof typeof WORKLOADS
}
interface Measured {
  readonly report: { readonly pass: boolean }
  readonly text: string
}

const SUITES: { readonly [name: string]: (options: Options) => Promise<Measured> } = {
  api: async ({ quick }) => {
    const report = await runApi(quick)
    return { report, text: apiTable(report) }
  },
  bridge: async ({ quick }) => {
    const report = await runBridge(quick)
    return { report, text: bridgeTable(report) }
  },
  calls: async ({ quick, only, records }) => {
    const report = await runCalls(quick, only, records === undefined ? undefined : Number(records))
    return { report, text: callsTable(report) }
  },
  dashboard: async ({ quick }) => {
    const report = await runDashboard(quick)
    return { report, text: dashboardTable(report) }
  },
  documents: async ({ quick }) => {
    const report = await runDocuments(quick)
    return { report, text: documentsTable(report) }
  },
  engine: async ({ quick }) => {
    const report = await runEngine(quick)
    return { report, text: engineTable(report) }
  },
  flink: async ({ quick }) => {
    const report = await runFlink(quick)
    return { report, text: flinkTable(report) }
  },
  form: async ({ quick }) => {
    const report = await runForm(quick)
    return { report, text: formTable(report) }
  },
  growth: async ({ quick, only }) => {
    const report = await runGrowth(quick, only)
    return { report, text: growthTable(report) }
  },
  heartbeats: async ({ quick }) => {
    const report = await runHeartbeats(quick)
    return { report, text: heartbeatsTable(report) }
  },
  metrics: async ({ quick }) => {
    const report = await runMetrics(quick)
    return { report, text: metricsTable(report) }
  },
  placement: ({ quick }) => {
    const report = runPlacement(quick)
    return Promise.resolve({ report, text: placementTable(report) })
  },
  regions: async ({ quick, only }) => {
    const report = await runRegions(quick, only)
    return { report, text: regionsTable(report) }
  },
  repair: async ({ quick, only }) => {
    const report = await runRepair(quick, only)
    return { report, text: repairTable(report) }
  },
  scale: async ({ quick, only, profile, ...given }) => {
    const [records, memoryMib, minutes] = [given.records, given.memoryMib, given.minutes]
      .map(it => it === undefined ? it : Number(it))
    // A signal would end the process without its exit handlers, which remove the data.
    for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
      process.on(signal, () => process.exit(128 + constants.signals[signal]))
    }
    const options = { quick, only, profile, records, memoryMib, minutes }
    const report = await runScale(options, console.error).catch((refusal: unknown) => {
      console.error(messageOf(refusal))
      return process.exit(2)
    })
    return { report, text: scaleTable(report) }
  },
  sizing: async ({ quick, only }) => {
    const report = await runSizing(quick, only)
    return { report, text: sizingTable(report) }
  },
  split: async ({ quick, records, rate }) => {
    const [count, perSecond] = [records, rate].map(it => it === undefined ? it : Number(it))
    const report = await runSplitBench(quick, count, perSecond)
    return { report, text: splitTable(report) }
  },
  storage: async ({ quick, only }) => {
    const report = await runStorage(quick, only)
    return { report, text: storageTable(report) }
  },
  turns: async ({ quick, records }) => {
    const report = await runTurns(quick, records === undefined ? undefined : Number(records))
    return { report, text: turnsTable(report) }
  },
  versions: async ({ quick, base, only }) => {
    const report = await runVersions(quick, base, only)
    return { report, text: versionsTable(report) }
  },
  versus: async ({ records, shards, runs, ...options }) => {
    const report = await runVersus({
      ...options,
      records: records === undefined ? undefined : Number(records),
      shards: Number(shards),
      runs: Number(runs)
    })
    return { report, text: versusTable(report) }
  }
}

await new Command('bench')
  .description('Measures Millpond beside what a user would pick instead, in one run.')
  .addArgument(
    new Argument('[suite]', 'what to measure').choices(Object.keys(SUITES)).default('versus')
  )
  .option('--json', 'print one JSON object instead of tables', false)
  .option(
    '--quick',
    'a small run that shows that the benchmark works; its speeds mean nothing',
    false
  )
  .option('--base <commit>', 'the commit that `versions` holds this tree against', 'HEAD')
  .option(
    '--only <text>',
    'measure only what has this text in its name (`versions`, `storage`, `calls`, `growth`, ' +
      '`repair`, `regions`, `scale`, `sizing`, `versus`)',
    ''
  )
  .option(
    '--records <number>',
    'the records of `turns` (default: 200000), `calls`, `split` and `versus` (1000000), and ' +
      '`scale` (50000000 in memory, 100000000 cold)'
  )
  .option('--shards <number>', 'the shards of `versus`', '64')
  .option('--runs <number>', 'how often `versus` measures each system', '3')
  .addOption(
    new Option('--workload <name>', 'the records of `versus`').choices(Object.keys(WORKLOADS))
      .default('orders')
  )
  .option('--rate <number>', 'the writes per second of `split` (default: 20000)')
  .option(
    '--memory-mib <number>',
    'the budget of the cold part of `scale` (default: 4096 for each 100000000 records)'
  )
  .option(
    '--minutes <number>',
    'the time limit for each load, full read and fetch of `scale` (default: 2, and 1 more for ' +
      'each million records)'
  )
  .option('--profile <folder>', 'where `scale` writes a CPU profile of each node for each phase')
  .action(async (suite: string, options: Options) => {
    const { report, text } = await (SUITES[suite] as (options: Options) => Promise<Measured>)(
      options
    )
    console.log(options.json ? JSON.stringify(report, null, 2) : text)
    if (!report.pass) process.exitCode = 1
  })
  .parseAsync()
