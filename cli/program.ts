/**
 * The commands and their flags. commander reads the arguments and writes the help, and each of its
 * objections becomes one line and exit status 2.
 * Commands with many modules of their own are loaded when they run: a node that starts again
 * should not wait for the chaos suite to be compiled.
 */
import { MOST_MINUTES, USUAL_RATE } from '../chaos/scenarios/storm-size.js'
import { knownNames } from '../engine/checks/known.js'
import { describe } from '../engine/checks/plain.js'
import { ConfigError } from '../engine/errors.js'
import { limits } from '../engine/limits.js'
import { readVersion } from '../node/observe/version.js'
import type { ChaosFlags } from './commands/chaos.js'
import type { ConsumeFlags } from './commands/consume.js'
import type { DemoFlags } from './commands/demo.js'
import { runDump, type DumpFlags } from './commands/files/dump.js'
import { runExport, type ExportFlags } from './commands/files/export.js'
import { runForget } from './commands/forget.js'
import { runForgetGroup } from './commands/groups/forget-group.js'
import { runGet } from './commands/records/get.js'
import { withGroupVerbs } from './commands/groups/group-verbs.js'
import { runImport, type ImportFlags } from './commands/files/import.js'
import type { IngestFlags } from './commands/files/ingest.js'
import { runStatus, type StatusFlags } from './commands/status.js'
import { withStoreVerbs } from './commands/store/store-verbs.js'
import { withSettingsCommands } from './settings/commands.js'
import type { CacheFlags, ClusterFlags } from './cluster.js'
import { EXIT } from './failure.js'
import { leastRatePerSecond } from '../engine/timing.js'
import { beginningOf, durability, groupArgument, keyArgument, memberName, positiveNumber,
  storeArgument, wholeNumber, writeConcern } from './flags.js'
import { atOption, Command, CommanderError, fieldsOption, formatOption, ifForgottenOption,
  keyOption, logLevelOption, metricsPortOption, withCache, withCluster, coldOption, memoryOption,
  metricsHostOption } from './shared-options.js'

/**
 * Runs the command the arguments name. @returns the exit status @throws what failureOf knows how to
 * tell
 */
export async function run (args: readonly string[]): Promise<number> {
  let status: number = EXIT.ok
  const program = createProgram(ended => {
    status = ended
  })
  if (args.length === 0) {
    process.stderr.write(program.helpInformation())
    return EXIT.unusable
  }
  assertCommand(program, args)
  try {
    await program.parseAsync(args, { from: 'user' })
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error
    if (error.exitCode === 0) return EXIT.ok
    const message = error.message.replace(/^error: /, '').replaceAll(/\s*\n\s*/g, ' ')
    throw new ConfigError(
      `${message.replace(/\.$/, '')}; see millpond ${commandOf(program, args)}--help`
    )
  }
  return status
}

function createProgram (end: (status: number) => void): Command {
  const program = new Command('millpond')
    .description('A bounded, mergeable buffer between streaming pipelines.')
    .version(readVersion(), '--version', 'print the version')
    .exitOverride()
    .configureOutput({ outputError: () => {} })
    .showSuggestionAfterError()

  program.command('demo').description(
    'three nodes in this process, a stream of events, a fast and a slow consumer, and a report'
  )
    .addOption(coldOption())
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
    .addOption(formatOption()).addOption(keyOption()).addOption(atOption()).addOption(
      fieldsOption()
    )
    .option('--json', 'print the report as one JSON object')
    .action(async (flags: DemoFlags) => {
      const { runDemo } = await import('./commands/demo.js')
      end(await runDemo(flags))
    })

  withSettingsCommands(program, end, async flags => {
    const { runNode } = await import('./commands/node.js')
    return await runNode(flags)
  })

  withCache(
    program.command('ingest').description('write the rows of a CSV or NDJSON file, plain or gzip')
      .argument('<file>', 'the file; - is standard input')
  )
    .addOption(formatOption()).addOption(keyOption().makeOptionMandatory()).addOption(atOption())
    .addOption(fieldsOption())
    .option(
      '--ack <concern>',
      'who must hold a row before it counts as written: buffered, durable, majority, all or a ' +
        'number; durable:2 for the stores of two (default: most of the replicas that are there)',
      writeConcern
    )
    .addOption(ifForgottenOption())
    .option('--strict', 'stop at the first row that cannot be used, with exit status 1')
    .action(async (file: string, flags: IngestFlags) => {
      const { runIngest } = await import('./commands/files/ingest.js')
      end(await runIngest(file, flags))
    })

  withCache(
    program.command('consume').description('print changes as NDJSON, from where the group was')
  )
    .requiredOption(
      '--group <group>',
      'the consumer group whose position is kept; lines that a pipe has taken count as read'
    )
    .option(
      '--from <where>',
      'where a new group begins: earliest (default), latest, or a time such as 2027-01-04T09:00Z',
      beginningOf('--from')
    )
    .option(
      '--member [name]',
      'share the shards with the other members, perhaps by a static name',
      memberName
    )
    .option('--prefix <text>', 'only keys that begin so')
    .option(
      '--rate <n>',
      'changes per second at most (default: no limit)',
      positiveNumber('--rate', leastRatePerSecond())
    )
    .option(
      '--until-idle <ms>',
      'end when nothing new came for so long (default: never)',
      wholeNumber('--until-idle', 1)
    )
    .addOption(metricsHostOption()).addOption(metricsPortOption()).addOption(logLevelOption('warn'))
    .action(async (flags: ConsumeFlags) => {
      const { runConsume } = await import('./commands/consume.js')
      end(await runConsume(flags))
    })

  withCache(
    program.command('get').description(
      'print a record as JSON; exit status 1 when there is none, 2 when no node could say'
    )
      .argument('<key>', 'the key of the record', keyArgument)
  )
    .action(async (key: string, flags: CacheFlags) => end(await runGet(key, flags)))

  withCache(program.command('dump').description('print all records as NDJSON, sorted by key'))
    .option('--node <id>', 'the replica of this node, and only what it holds')
    .action(async (flags: DumpFlags) => end(await runDump(flags)))

  withCache(
    program.command('export').description('write all records with their kinds, times and deletes')
      .argument('[file]', 'a new file, gzip where it ends with .gz; - is standard output', '-')
  )
    .option('--after <key>', 'go on behind this key', keyArgument)
    .option('--cursors [group...]', 'with the positions of these consumer groups, or of all')
    .action(async (file: string, flags: ExportFlags) => end(await runExport(file, flags)))

  withCache(
    program.command('import').description('merge an export into a cache of any name and size')
      .argument('<file>', 'the file, plain or gzip; - is standard input')
  )
    .option('--after <key>', 'go on behind this key', keyArgument)
    .option(
      '--stores <n>',
      'replicas that must have stored a record (default: most of those that are there)',
      wholeNumber('--stores', 1, limits.maxReplicas)
    )
    .addOption(ifForgottenOption())
    .action(async (file: string, flags: ImportFlags) => end(await runImport(file, flags)))

  withGroupVerbs(program.command('groups'), end)

  withCluster(
    program.command('forget')
      .description('a store will not come back: begin without it, and lose what it alone had')
      .argument('<store>', 'its id, or the name of its node', storeArgument)
  )
    .action(async (store: string, flags: ClusterFlags) => end(await runForget(store, flags)))

  withCache(
    program.command('forget-group')
      .description('a consumer group is not needed any more: remove its committed cursors')
      .argument('<group>', 'its name, as status prints it', groupArgument)
  )
    .action(async (group: string, flags: CacheFlags) => end(await runForgetGroup(group, flags)))

  withCluster(
    program.command('status').description(
      'print nodes, placement, lag, records and sequences; exit status 1 when a node is silent'
    )
  )
    .option('--cache <name>', 'only this cache (default: all)')
    .option('--lag', 'with the lag of each consumer group: it walks through all that waits, twice')
    .option('--json', 'print all there is as one JSON object')
    .action(async (flags: StatusFlags) => end(await runStatus(flags)))

  withStoreVerbs(program.command('store'), end)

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
    .option('--secure', 'with TLS, and the least permissions for each process; no cable is pulled')
    .option('--list', 'print the scenarios, and what each shows')
    .option(
      '--seed <n>',
      'the same seed draws the same faults',
      wholeNumber('--seed', 0, 0xffffffff)
    )
    .option('--report <dir>', 'write report.html, .svg, .json, .txt and the log of the run there')
    .option('--json', 'print the verdict as one JSON object')
    .action(async (flags: ChaosFlags) => {
      const { runChaos } = await import('./commands/chaos.js')
      end(await runChaos(flags))
    })
  return program
}

/** Of a command that is none commander prints its help, as if that had been asked for. */
function assertCommand (program: Command, [first, second]: readonly string[]): void {
  if (first !== 'help' || second === undefined) return
  const commands = program.commands.map(command => command.name())
  if (commands.includes(second)) return
  throw new ConfigError(
    `help ${describe(second)}: there is no such command; ${knownNames(second, commands)}; see ` +
      'millpond --help'
  )
}

/** The command the arguments begin with, for pointing at its help. */
function commandOf (program: Command, args: readonly string[]): string {
  const found = program.commands.find(command => command.name() === args[0])
  return found === undefined ? '' : `${found.name()} `
}
