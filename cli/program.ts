/**
 * Assembles and runs the `millpond` command. commander parses the arguments and prints the help.
 * Each usage error becomes one line and exit status 2.
 *
 * Commands that need many modules of their own are imported only when they run, so that a
 * restarting node does not wait for the chaos suite to be compiled.
 */
import { readVersion } from '../node/observe/metrics.js'
import type { BridgeFlags } from './commands/bridge.js'
import { withCacheCommands, withIndexCommands } from './commands/catalog.js'
import type { ConsumeFlags } from './commands/consume.js'
import { withFileCommands, withGroupCommands, withStatusCommands, withAdminCommands,
  withRecordCommands, withSetupCommands, withStoreCommands,
  withDemoAndChaosCommands } from './commands/definitions.js'
import { runForget } from './commands/admin.js'
import { runForgetGroup } from './commands/groups.js'
import type { ServeFlags } from './commands/serve.js'
import { withSettingsCommands } from './commands/settings.js'
import type { CacheFlags, ClusterFlags } from './client.js'
import { EXIT, EXIT_HELP } from './failure.js'
import { leastRatePerSecond } from '../engine/timing.js'
import { startPosition, groupArgument, memberName, milliseconds, positiveNumber, storeArgument,
  wholeNumber } from './flags.js'
import { Command, CommanderError, jsonAnywayOption, logLevelOption, metricsPortOption, withCache,
  withCluster, metricsHostOption, assertCommand, usageErrorOf, minIntervalOption,
  skipUnchangedOption } from './options.js'

/**
 * Runs the command that the arguments name.
 * @returns the exit status
 * @throws errors that failureOf turns into a message and a status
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
    throw usageErrorOf(program, args, error.message)
  }
  return status
}

/** @param end takes the exit status of the command that has run */
export function createProgram (end: (status: number) => void): Command {
  const program = new Command('millpond')
    .description('A bounded, mergeable buffer between streaming pipelines.')
    .version(readVersion(), '--version', 'print the version')
    .exitOverride()
    .configureOutput({ outputError: () => {} })
    .showSuggestionAfterError()
    .addHelpText('afterAll', EXIT_HELP)

  withSettingsCommands(program, end, async flags => {
    const { runMachine } = await import('./commands/supervisor.js')
    return await runMachine(flags)
  })

  withRecordCommands(program, end)

  withCache(
    program.command('consume').description(
      "print a consumer group's changes as NDJSON, starting at its committed position"
    )
  )
    .requiredOption('--group <group>', 'the consumer group, under which the position is stored')
    .option(
      '--exec <command>',
      'run this shell command for each batch, with the lines on its standard input, and commit ' +
        'the batch if it exits with 0'
    )
    .option(
      '--commit',
      'commit lines as soon as they are written to a pipe, even if its reader never reads ' +
        'them'
    )
    .option('--no-commit', 'commit nothing')
    .option(
      '--from <where>',
      'where a new group starts: earliest (default), latest, or a time such as ' +
        '2027-01-04T09:00Z',
      startPosition('--from')
    )
    .option(
      '--member [name]',
      'a static member name, so that its shards are reserved while it restarts',
      memberName
    )
    .option('--prefix <text>', 'only keys with this prefix')
    .option(
      '--rate <n>',
      'the most changes per second (default: no limit)',
      positiveNumber('--rate', leastRatePerSecond())
    )
    .addOption(skipUnchangedOption()).addOption(minIntervalOption())
    .option(
      '--until-idle <ms>',
      'exit when no change has arrived for this long; with status 1 if changes may be ' +
        'unread, as after 30 s of an outage (default: never)',
      milliseconds('--until-idle', 1)
    )
    .addOption(metricsHostOption()).addOption(metricsPortOption()).addOption(logLevelOption('warn'))
    .addOption(jsonAnywayOption())
    .action(async (flags: ConsumeFlags) => {
      const { runConsume } = await import('./commands/consume.js')
      end(await runConsume(flags))
    })

  withCluster(
    program.command('bridge')
      .description('feed a cache from Kafka or NATS, or send its changes there or to PostgreSQL')
      .argument('<file>', 'the configuration of the bridge, in JSON')
  )
    .option('--check', 'print the checked configuration, and connect to nothing')
    .addOption(metricsHostOption()).addOption(metricsPortOption()).addOption(logLevelOption('info'))
    .addOption(jsonAnywayOption())
    .action(async (file: string, flags: BridgeFlags) => {
      const { runBridge } = await import('./commands/bridge.js')
      end(await runBridge(file, flags))
    })

  withCluster(
    program.command('serve').description('serve the JSON API over HTTP, until SIGINT or SIGTERM')
  )
    .option('--port <port>', '0 takes any free port', wholeNumber('--port', 0, 65_535), 8420)
    .option('--listen <address>', 'any but a loopback address needs --token-file', '127.0.0.1')
    .option('--token-file <file>', 'a file with the bearer token that each request must have')
    .option('--hosts <names>', 'host names under which it may be called, comma-separated')
    .option('--json', 'print the address as one JSON object')
    .action(async (flags: ServeFlags) => {
      const { runServe } = await import('./commands/serve.js')
      end(await runServe(flags))
    })

  withFileCommands(program, end)
  withStatusCommands(program, end)
  withGroupCommands(program.command('groups'), end)

  withCluster(
    program.command('forget')
      .description(
        'stop waiting for a lost node, or accept the damage on a running one; data that only it ' +
          'had is lost'
      )
      .argument('<store>', 'the id of its store, or the name of the node', storeArgument)
  )
    .addOption(jsonAnywayOption())
    .action(async (store: string, flags: ClusterFlags) => end(await runForget(store, flags)))

  withCache(
    program.command('forget-group')
      .description('remove a consumer group and its committed cursors')
      .argument('<group>', 'the name of the group, as millpond status prints it', groupArgument)
  )
    .addOption(jsonAnywayOption())
    .action(async (group: string, flags: CacheFlags) => end(await runForgetGroup(group, flags)))

  withAdminCommands(program, end)
  withCacheCommands(program.command('cache'))
  withIndexCommands(program.command('index'))
  withStoreCommands(program.command('store'), end)
  withSetupCommands(program, end)
  withDemoAndChaosCommands(program, end)
  return program
}
