/**
 * The commands that start a cluster of their own, `demo` and `chaos`, and their flags. Their work
 * is loaded when one runs.
 */
import { MOST_MINUTES, USUAL_RATE } from '../../chaos/scenarios/storm-size.js'
import { limits } from '../../engine/limits.js'
import { leastRatePerSecond } from '../../engine/timing.js'
import { durability, positiveNumber, wholeNumber } from '../flags.js'
import { coldOption, memoryOption, Option, type Command } from '../shared-options.js'
import type { ChaosFlags } from './chaos.js'
import type { DemoFlags } from './demo.js'
import { withReadFlags } from './files/read-flags.js'

export function withTrialVerbs (program: Command, end: (status: number) => void): void {
  const demo = program.command('demo').description(
    'three nodes in this process, a stream of events, a fast and a slow consumer, and a report'
  )
    .addOption(coldOption())
    .addOption(
      new Option('--watch [port]', 'instead: it runs on behind the dashboard, until Ctrl-C')
        .preset('0').argParser(wholeNumber('--watch', 0, 65_535))
        .conflicts(['cold', 'events', 'slowRate', 'input', 'format', 'key', 'at', 'fields'])
    )
    .option('--events <n>', 'events to generate', wholeNumber('--events', 1, 100_000_000), 200_000)
    .option(
      '--items <n>',
      'different items to generate them for',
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
    'a cluster of real processes on this machine, under faults and a load, and a verdict'
  )
    .option(
      '--minutes <n>',
      'how long faults of all kinds go on (default: 5)',
      positiveNumber('--minutes', 0.1, MOST_MINUTES)
    )
    .option('--nodes <n>', 'nodes of that cluster (default: 4)', wholeNumber('--nodes', 2, 9))
    .option(
      '--rate <n>',
      `writes per second at most, from 1000 (default: ${USUAL_RATE}; hundreds for one fault)`,
      wholeNumber('--rate', 1000, 1_000_000)
    )
    .option('--replicas <n>', 'of each record (default: 3)', wholeNumber('--replicas', 2, 9))
    .option('--shards <n>', 'as for a node', wholeNumber('--shards', 1, limits.maxShards))
    .option('--groups <n>', 'as for a node', wholeNumber('--groups', 1, limits.maxGroups))
    .option('--durability <mode>', 'as for a node', durability).addOption(memoryOption())
    .option(
      '--scenario <name>',
      'one scenario of --list instead; a single fault takes the flags above, but for --minutes'
    )
    .option('--secure', 'with TLS, and the least permissions for each process')
    .option('--list', 'print the scenarios, and what each shows')
    .option(
      '--seed <n>',
      'the same seed draws the same faults',
      wholeNumber('--seed', 0, 0xffffffff)
    )
    .option('--report <dir>', 'write report.html, .svg, .json, .txt and the log of the run there')
    .option('--json', 'print the verdict as one JSON object')
    .action(async (flags: ChaosFlags) => {
      const { runChaos } = await import('./chaos.js')
      end(await runChaos(flags))
    })
}
