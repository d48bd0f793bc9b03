import { MAX_STORM_MINUTES, DEFAULT_STORM_RATE } from '../../chaos/scenarios/storm-size.js'
import { limits } from '../../engine/limits.js'
import { leastRatePerSecond } from '../../engine/timing.js'
import { durability, positiveNumber, wholeNumber } from '../flags.js'
import { coldOption, memoryOption, Option, type Command } from '../shared-options.js'
import type { ChaosFlags } from './chaos.js'
import type { DemoFlags } from './demo.js'
import { withReadFlags } from './files/read-flags.js'

export function withDemoAndChaosCommands (program: Command, end: (status: number) => void): void {
  const demo = program.command('demo').description(
    'run three nodes in this process with a stream of events, a fast and a slow consumer, ' +
      'and print a report'
  )
    .addOption(coldOption())
    .addOption(
      new Option('--watch [port]', 'keep running with a dashboard instead, until Ctrl-C')
        .preset('0').argParser(wholeNumber('--watch', 0, 65_535))
        .conflicts(['cold', 'events', 'slowRate', 'input', 'format', 'key', 'at', 'fields'])
    )
    .option('--events <n>', 'events to generate', wholeNumber('--events', 1, 100_000_000), 200_000)
    .option(
      '--items <n>',
      'distinct records that the events change',
      wholeNumber('--items', 1, 10_000_000),
      5000
    )
    .option(
      '--seed <n>',
      'the same seed gives the same events',
      wholeNumber('--seed', 0, 0xffffffff),
      1
    )
    .option(
      '--slow-rate <n>',
      'changes per second the slow consumer takes',
      positiveNumber('--slow-rate', leastRatePerSecond()),
      2000
    )
    .option(
      '--input <file>',
      'take the rows of this file as the events instead; - is standard input'
    )
  withReadFlags(demo, false)
    .option('--json', 'print the report as one JSON object')
    .action(async (flags: DemoFlags) => {
      const { runDemo } = await import('./demo.js')
      end(await runDemo(flags))
    })

  program.command('chaos').description(
    'run a local cluster of real processes under faults and load, and check its guarantees'
  )
    .option(
      '--minutes <n>',
      'how long to inject random faults (default: 5)',
      positiveNumber('--minutes', 0.1, MAX_STORM_MINUTES)
    )
    .option('--nodes <n>', 'nodes in the cluster (default: 4)', wholeNumber('--nodes', 2, 9))
    .option(
      '--rate <n>',
      `the most writes per second, from 1000 (default: ${DEFAULT_STORM_RATE}; a few hundred for a ` +
        'single fault)',
      wholeNumber('--rate', 1000, 1_000_000)
    )
    .option(
      '--replicas <n>',
      'replicas of each record (default: 3)',
      wholeNumber('--replicas', 2, 9)
    )
    .option(
      '--shards <n>',
      'shards of the cache, as for millpond node',
      wholeNumber('--shards', 1, limits.maxShards)
    )
    .option(
      '--groups <n>',
      'placement groups of the cache, as for millpond node',
      wholeNumber('--groups', 1, limits.maxGroups)
    )
    .option('--durability <mode>', 'sync or async, as for millpond node', durability).addOption(
      memoryOption()
    )
    .option(
      '--scenario <name>',
      'run one scenario from --list instead; a single fault accepts the flags above, except ' +
        '--minutes'
    )
    .option('--secure', 'use TLS, and minimal NATS permissions for each process')
    .option('--list', 'list the scenarios and what each tests')
    .option(
      '--seed <n>',
      'the same seed gives the same faults',
      wholeNumber('--seed', 0, 0xffffffff)
    )
    .option(
      '--report <dir>',
      'write report.html, .svg, .json, .txt and the log of the run to this directory'
    )
    .option('--json', 'print the verdict as one JSON object')
    .action(async (flags: ChaosFlags) => {
      const { runChaos } = await import('./chaos.js')
      end(await runChaos(flags))
    })
}
