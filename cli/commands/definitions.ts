/**
 * The arguments, flags and help texts of most commands, by family. Their actions call into the
 * other files of this folder.
 *
 * Every run of `millpond` loads this file. Commands with heavy dependencies must therefore be
 * loaded with `import()`, and only their types may be imported at the top.
 */
import { describe } from '../../engine/checks/arguments.js'
import { ConfigError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import { intervals, leastRatePerSecond } from '../../engine/timing.js'
import { defaultSettings } from '../../node/config.js'
import { DEFAULT_STORM_RATE,
  MAX_STORM_MINUTES } from '../../verification/chaos/scenarios-storm-size.js'
import { withClient, type CacheFlags, type ClusterFlags } from '../client.js'
import { EXIT } from '../failure.js'
import { durability, eventTime, groupArgument, keyArgument, milliseconds, names, nodeArgument,
  oneOf, positiveNumber, roundCount, startPosition, wholeNumber, writeConcern } from '../flags.js'
import { coldOption, ifForgottenOption, jsonAnywayOption, logLevelOption, memoryOption,
  metricsHostOption, metricsPortOption, Option, typedFlags, withCache, withCluster, withReadFlags,
  minIntervalOption, skipUnchangedOption, type Command } from '../options.js'
import { writeNdjson } from '../output.js'
import { placeAt, runDrain, runPurge, runReplicas, runResharding, LIVE_VIEW_MS, type DrainFlags,
  type PurgeFlags, type ReplicasFlags, type ShardsFlags } from './admin.js'
import type { ChaosFlags } from './chaos.js'
import type { DemoFlags } from './demo.js'
import { runDump, runExport, runImport, type DumpFlags, type ExportFlags,
  type ImportFlags } from './export-import.js'
import { runDescribeGroup, runGroups, runPauseGroup, runResetGroup,
  type ResetFlags } from './groups.js'
import type { IngestFlags } from './ingest.js'
import type { MonitorFlags } from './monitor.js'
import { runDelete, runGet, runPut, runQuery, runWatch, type DeleteFlags, type GetFlags,
  type PutFlags, type QueryFlags, type WatchFlags } from './records.js'
import { runCompletion, runInit, SHELLS, type ShellName } from './setup.js'
import { runSize, type SizeFlags } from './size.js'
import { runStatus, runTop, type StatusFlags, type TopFlags } from './status.js'
import type { StoreFlags, StoreVerb } from './store.js'

export function withRecordCommands (program: Command, end: (status: number) => void): void {
  const verb = (name: string, description: string): Command =>
    withCache(program.command(name).description(description)).addOption(jsonAnywayOption())
  const writing = (name: string, description: string): Command =>
    verb(name, description).argument('<key>', 'the key of the record', keyArgument)
      .option(
        '--at <time>',
        'the event time, such as 2027-01-04T09:00Z or a Unix time; the later event wins ' +
          '(default: now)',
        eventTime('--at')
      )
      .option(
        '--ack <concern>',
        'which replicas must store the write before the command ends: in-sync, majority, all, a ' +
          'number, durable, durable:2 or buffered (default: in-sync)',
        writeConcern
      )
      .addOption(ifForgottenOption())

  verb(
    'get',
    'print a record as JSON; exit status 1 if it does not exist, 2 if no node could answer'
  )
    .argument('<key>', 'the key of the record', keyArgument)
    .option('--versions', 'print each field with its kind, version, time and expiry')
    .action(async (key: string, flags: GetFlags) => end(await runGet(key, flags)))

  writing('put', 'set fields of a record, and leave its other fields unchanged')
    .argument(
      '<fields...>',
      'name=value, where the value is JSON or else text; or a JSON object; - reads one from ' +
        'standard input'
    )
    .option('--replace', 'remove the other fields')
    .option(
      '--ttl <ms>',
      'time to live of the fields, counted from their event time (default: no expiry)',
      milliseconds('--ttl', 1)
    )
    .action(async (key: string, terms: string[], flags: PutFlags) =>
      end(await runPut(key, terms, flags))
    )

  writing('delete', 'remove a record, or some of its fields')
    .option('--fields <a,b,c>', 'only these fields (default: the record)', names)
    .action(async (key: string, flags: DeleteFlags) => end(await runDelete(key, flags)))

  verb('query', 'print the records that meet conditions on indexed fields, as NDJSON')
    .argument(
      '<conditions...>',
      "such as country=France 'price<2' 'tags contains new', or one JSON object"
    )
    .option('--limit <n>', 'the most records to print (default: all)', wholeNumber('--limit', 1))
    .action(async (terms: string[], flags: QueryFlags) => end(await runQuery(terms, flags)))

  verb('watch', 'print changes as NDJSON, without a consumer group')
    .argument('[key]', 'only this record (default: all)', keyArgument)
    .option('--prefix <text>', 'only keys with this prefix')
    .option(
      '--from <where>',
      'latest: changes from now on; earliest: all existing records first',
      oneOf('--from', ['earliest', 'latest']),
      'latest'
    )
    .option(
      '--count <n>',
      'exit after this many changes (default: never)',
      wholeNumber('--count', 1)
    )
    .addOption(skipUnchangedOption()).addOption(minIntervalOption())
    .action(async (key: string | undefined, flags: WatchFlags) => end(await runWatch(key, flags)))
}

export function withFileCommands (program: Command, end: (status: number) => void): void {
  const ingest = program.command('ingest')
    .description('write the rows of a CSV or NDJSON file (plain or gzip) into a cache')
    .argument('<file>', 'the file; - is standard input')
  withReadFlags(withCache(ingest), true)
    .option(
      '--ack <concern>',
      'which replicas must store a row before it counts as written: in-sync, majority, all, a ' +
        'number, durable, durable:2 or buffered (default: in-sync)',
      writeConcern
    )
    .addOption(ifForgottenOption())
    .option('--strict', 'stop at the first row that cannot be used, with exit status 1')
    .addOption(jsonAnywayOption())
    .action(async (file: string, flags: IngestFlags) => {
      const { runIngest } = await import('./ingest.js')
      end(await runIngest(file, flags))
    })

  withCache(program.command('dump').description('print all records as NDJSON, sorted by key'))
    .option('--node <id>', "read only this node's replicas")
    .addOption(jsonAnywayOption())
    .action(async (flags: DumpFlags) => end(await runDump(flags)))

  withCache(
    program.command('export').description(
      'export all records with their field kinds, timestamps and deletes'
    )
      .argument('[file]', 'a new file, gzipped if it ends with .gz; - is standard output', '-')
  )
    .option('--after <key>', 'resume an export after this key', keyArgument)
    .option(
      '--cursors [group...]',
      'include the positions of these consumer groups, or of all; put the file name before ' +
        'this flag'
    )
    .addOption(jsonAnywayOption())
    .action(async (file: string, flags: ExportFlags) => end(await runExport(file, flags)))

  withCache(
    program.command('import').description(
      'merge an export into a cache of any name and number of shards'
    )
      .argument('<file>', 'the file, plain or gzip; - is standard input')
  )
    .option('--after <key>', 'resume after this key, which must be in the file', keyArgument)
    .option(
      '--stores <n>',
      'replicas that must have stored a record (default: all that are in sync)',
      wholeNumber('--stores', 1, limits.maxReplicas)
    )
    .addOption(ifForgottenOption())
    .addOption(jsonAnywayOption())
    .action(async (file: string, flags: ImportFlags) => end(await runImport(file, flags)))
}

const pause = (flag: string) => milliseconds(flag, 100, 3_600_000)

export function withStatusCommands (program: Command, end: (status: number) => void): void {
  const verb = (name: string, description: string): Command =>
    withCluster(program.command(name).description(description))
      .option('--cache <name>', 'only this cache (default: all)')
      .option(
        '--lag',
        'include the lag of each consumer group; this goes through all unread records twice'
      )
  verb(
    'status',
    'print the totals, nodes and placement of each cache; exit status 1 if a node or store fails'
  )
    .addOption(
      new Option('--watch [ms]', 'refresh with this pause, until q or Ctrl-C')
        .preset(String(LIVE_VIEW_MS)).argParser(pause('--watch'))
    )
    .option('--count <n>', 'with --watch: exit after this many updates', wholeNumber('--count', 1))
    .option('--json', 'print the full status as one JSON object; with --watch, one for each update')
    .action(async (flags: StatusFlags) => end(await runStatus(flags)))

  verb('top', 'show a live view of nodes, records, rates and memory, until q or Ctrl-C')
    .option(
      '--every <ms>',
      'the pause between two updates, 100 to 3600000',
      pause('--every'),
      LIVE_VIEW_MS
    )
    .option(
      '--count <n>',
      'exit after this many updates (default: never)',
      wholeNumber('--count', 1)
    )
    .option('--json', 'print one JSON object for each update')
    .action(async (flags: TopFlags) => end(await runTop(flags)))
}

export function withGroupCommands (groups: Command, end: (status: number) => void): void {
  const about = (verb: string, description: string): Command =>
    withCache(groups.command(verb).description(description))
      .argument('<group>', 'the name of the consumer group', groupArgument).addOption(
        jsonAnywayOption()
      )
  groups.description('list, describe, monitor, pause, resume or reset consumer groups')
  withCache(
    groups.command('list', { isDefault: true }).description('list the consumer groups as NDJSON')
  )
    .addOption(jsonAnywayOption())
    .action(async (flags: CacheFlags) => end(await runGroups(flags)))
  about(
    'describe',
    "print a group's members, lag and lag trend; exit status 1 if there is no such group"
  )
    .action(async (name: string, flags: CacheFlags) => end(await runDescribeGroup(name, flags)))
  withCache(
    groups.command('monitor').description(
      'describe all groups repeatedly, and optionally serve that as metrics'
    )
  )
    .option(
      '--every <ms>',
      'the pause between two updates',
      milliseconds('--every', 100),
      intervals.monitorMs
    )
    .addOption(metricsHostOption()).addOption(metricsPortOption()).addOption(logLevelOption('warn'))
    .addOption(jsonAnywayOption())
    .action(async (flags: MonitorFlags) => {
      const { runMonitor } = await import('./monitor.js')
      end(await runMonitor(flags))
    })
  about('pause', "stop deliveries to a group's consumers")
    .action(async (name: string, flags: CacheFlags) => end(await runPauseGroup(name, true, flags)))
  about('resume', 'resume a paused group')
    .action(async (name: string, flags: CacheFlags) => end(await runPauseGroup(name, false, flags)))
  about('reset', 'move a group to another position and print its new lag; stop its consumers first')
    .requiredOption(
      '--to <where>',
      'earliest, latest, or a time such as 2027-01-04T09:00Z',
      startPosition('--to')
    )
    .option('--preview', 'only print the lag that would result')
    .action(async (name: string, flags: ResetFlags) => end(await runResetGroup(name, flags)))
}

interface PlaceFlags extends ClusterFlags {
  readonly toWeight?: number
  readonly toZone?: string
  readonly toHost?: string
}

export function withAdminCommands (program: Command, end: (status: number) => void): void {
  const verb = (name: string, description: string): Command =>
    withCluster(
      program.command(name).description(description).argument(
        '<node>',
        'the name of the node',
        nodeArgument
      )
    ).addOption(jsonAnywayOption())

  verb('place', 'print the weight, zone and host of a node, or change them')
    .option(
      '--to-weight <n>',
      'its share of the data relative to other nodes, 0.001 to 1000; a change moves data',
      positiveNumber('--to-weight', 1 / limits.maxWeight, limits.maxWeight)
    )
    .option('--to-zone <zone>', "its new zone; '' for none")
    .option('--to-host <host>', "its new host; '' for none")
    .action(async (node: string, flags: PlaceFlags, command: Command) => {
      // Otherwise these flags would be accepted and succeed without changing the node.
      const own = ['zone', 'host'].find(name => name in typedFlags(command))
      if (own !== undefined) {
        throw new ConfigError(
          `--${own} applies to this command's own process. To change the node, give ` +
            `--to-${own}`
        )
      }
      end(await runPlace(node, flags))
    })

  verb('drain', 'move all data off a running node, and wait until it has none')
    .option('--undo', 'let the node take its share of the data again, without waiting')
    .action(async (node: string, flags: DrainFlags) => end(await runDrain(node, flags)))

  withCache(
    program.command('replicas')
      .description('change the number of replicas of a running cache, and wait until it has them')
      .argument(
        '<n>',
        `the new number of replicas, 1 to ${limits.maxReplicas}`,
        wholeNumber('replicas', 1, limits.maxReplicas)
      )
  ).addOption(jsonAnywayOption())
    .action(async (count: number, flags: ReplicasFlags) => end(await runReplicas(count, flags)))

  withCache(
    program.command('purge')
      .description('remove deleted keys and values from the files of all nodes, and wait for that')
  ).option('--force', 'reset consumer groups that have not read the deletes, instead of waiting')
    .addOption(jsonAnywayOption())
    .action(async (flags: PurgeFlags) => end(await runPurge(flags)))

  const changes = [
    ['split', 'double the shards of a running cache', 2],
    ['merge', 'halve the shards of a running cache that was split', 1]
  ] as const
  for (const [how, what, least] of changes) {
    withCluster(
      program.command(how).description(`${what}, and wait until that is done`)
        .argument('<cache>', 'the name of the cache')
    ).option(
      '--to <n>',
      'required: the new number of shards, so that repeating the command changes nothing',
      wholeNumber('--to', least, limits.maxShards)
    ).addOption(jsonAnywayOption()).action(async (cache: string, flags: ShardsFlags) =>
      end(await runResharding(how, cache, flags))
    )
  }
}

async function runPlace (node: string, flags: PlaceFlags): Promise<number> {
  const orNone = (name?: string) => name === '' ? null : name
  const change = { weight: flags.toWeight, zone: orNone(flags.toZone), host: orNone(flags.toHost) }
  await writeNdjson([await withClient(flags, client => placeAt(client, node, change))])
  return EXIT.ok
}

export function withStoreCommands (store: Command, end: (status: number) => void): void {
  const verb = (name: StoreVerb, description: string): Command =>
    store.command(name).description(description)
      .argument('<dir>', 'the data directory of a node')
      .option('--cache <name>', 'only this cache (default: all)')
      .option('--json', 'print the report as one JSON object')
      .action(async (dir: string, flags: StoreFlags) => {
        const { runStore } = await import('./store.js')
        end(await runStore(name, dir, flags))
      })
  verb(
    'inspect',
    'print what takes the space in each store, and the shards with the most uncompacted ' +
      'writes'
  )
  verb(
    'verify',
    'check pages, checksums and logs without changing anything; exit status 1 on damage'
  )
  verb('compact', 'return unused space to the file system; stop the node first')
  verb('backup', 'make a consistent copy that a node can start from; the node may keep running')
    .requiredOption('--to <target>', 'a directory that does not exist yet')
  // Without this, commander answers a missing command with its whole help.
  store.description('inspect, verify, compact or back up the files of a node')
    .allowExcessArguments().action(() => {
      throw new ConfigError(
        `store ${describe(store.args[0] ?? '')}: give inspect, verify, compact or backup; see ` +
          'millpond store --help'
      )
    })
}

export function withSetupCommands (program: Command, end: (status: number) => void): void {
  program.command('init').description('create a starter project; no file is overwritten')
    .argument('[dir]', "the project's directory, created if missing", '.')
    .option('--json', 'print the files that were written and kept as one JSON object')
    .action(async (dir: string, flags: { json?: boolean }) => end(await runInit(dir, flags)))

  withSizeFlags(program.command('size').description('estimate how many nodes a cache needs'))
    .action(async (flags: SizeFlags) => end(await runSize(flags)))

  program.command('completion').description('print a script that completes commands and flags')
    .argument('<shell>', SHELLS.join(', '), oneOf('shell', SHELLS))
    .option('--json', 'print the shell and its script as one JSON object')
    .action(async (shell: ShellName, flags: { json?: boolean }) =>
      end(await runCompletion(program, shell, flags))
    )
}

/** In GiB or Mbit/s. No machine has more, and far larger values would break the computed shares. */
const MAX_MACHINE_SIZE = 1_000_000

function withSizeFlags (command: Command): Command {
  const whole = (flag: string, text: string, least: number, most: number, usual?: number) =>
    command.option(`${flag} <n>`, text, wholeNumber(flag, least, most), usual)
  const positive = (flag: string, text: string, usual: number, most = MAX_MACHINE_SIZE) =>
    command.option(`${flag} <n>`, text, positiveNumber(flag, 0.001, most), usual)
  command.requiredOption('--records <n>', 'live records, such as 100M', roundCount('--records', 1))
  whole(
    '--record-bytes',
    'bytes of the key and values of one record',
    1,
    limits.maxRecordBytes,
    200
  )
  whole('--indexes', 'number of indexed fields', 0, limits.maxIndexes, 0)
  whole('--replicas', 'replicas of each record', 1, limits.maxReplicas, defaultSettings.replicas)
  whole('--regions', 'clusters that share the cache', 1, limits.maxRegions + 1, 1)
  command.option(
    '--writes <n>',
    'writes per second in all regions together, such as 20k',
    roundCount('--writes', 0),
    0
  )
  command.option(
    '--increments <n>',
    'increments with an id or a position per second, beside the writes',
    roundCount('--increments', 0, false),
    0
  )
  positive('--replay-window-days', 'how long these are remembered', 7, 366)
  command.option('--gets <n>', 'gets per second in each region', roundCount('--gets', 0), 0)
  whole(
    '--consumer-groups',
    'consumer groups in each region that read every write',
    0,
    limits.maxConsumerGroups,
    1
  )
  positive(
    '--resident-percent',
    'percent of the records kept in memory; the rest is only on disk',
    100,
    100
  )
  positive('--ram-gib', 'memory for each node', 8)
  positive('--disk-gib', 'disk for each node', 100)
  positive('--network-mbit', 'Mbit/s for each node, in and out together', 1000)
  whole('--shards', 'shards of an existing cache (default: suggest a number)', 1, limits.maxShards)
  whole(
    '--groups',
    'placement groups of an existing cache (default: suggest a number)',
    1,
    limits.maxGroups
  )
  return command.option('--json', 'print the answer as one JSON object')
}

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
      `the most writes per second, from 1000 (default: ${DEFAULT_STORM_RATE}; a few hundred ` +
        'for a single fault)',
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
