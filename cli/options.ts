/**
 * The wrapper around commander, which is imported here and nowhere else: the flags that several
 * commands share, and the messages for usage errors.
 */
import { Option, type Command } from 'commander'
import { COLUMN_TYPES, EMPTY_CELLS, FORMATS } from '../connectors/files/row-types.js'
import { describe, knownNames, shortened } from '../engine/checks/arguments.js'
import { ConfigError } from '../engine/errors.js'
import { limits } from '../engine/limits.js'
import { intervals } from '../engine/timing.js'
import { IF_FORGOTTEN } from '../node/cache/write-arguments.js'
import type { LogLevel } from '../node/observe/logger.js'
import { MAX_KEY_INTERVAL_MS } from '../pubsub/consumer/options.js'
import { clientSettingsOf, clusterFlagsOf, observationOf } from './command-settings.js'
import { list, logLevel, milliseconds, names, oneOf, positiveNumber, wholeNumber,
  zoneName } from './flags.js'
import { DEFAULT_CACHE, DEFAULT_SETTINGS, Settings, type GivenFlags } from './settings.js'

export { Command, CommanderError, Option } from 'commander'

export function skipUnchangedOption (): Option {
  return new Option(
    '--skip-unchanged [fields]',
    'leave out a change if these fields, or all, are as they were last printed'
  ).argParser(list('--skip-unchanged', 'price,stock'))
}

export function minIntervalOption (): Option {
  return new Option(
    '--min-interval <ms>',
    'print a key at most once in this time; its last state always comes (default: 0)'
  ).argParser(milliseconds('--min-interval', 0, MAX_KEY_INTERVAL_MS))
}

/** Adds the flags for the cluster's address and the login. A context saves these. */
export function withConnection (command: Command): Command {
  return command.optionsGroup('Connection (also from a file, a context or MILLPOND_ variables):')
    .option('--cluster <name>', `name of the cluster (default: ${DEFAULT_SETTINGS.cluster})`)
    .option(
      '--nats <url>',
      `NATS servers, comma-separated (default: ${DEFAULT_SETTINGS.nats.servers})`
    )
    .option(
      '--name <id>',
      'the name of this process, as in its NATS permissions; for a node, unique and the same ' +
        'across restarts (default: the last name in --data, or random)'
    )
    .option(
      '--zone <zone>',
      'the zone of this process; replicas are spread over zones, and nearby ones are preferred',
      zoneName
    )
    .option(
      '--host <host>',
      'the name of this machine, used like --zone; it is not a listen address'
    )
    .option('--nats-user <user>', 'the NATS user name, used with a password')
    .option(
      '--nats-pass <password>',
      'the password; other users can see flags, so prefer MILLPOND_NATS_PASS'
    )
    .option(
      '--nats-pass-file <file>',
      'a file with the password; all login files are read again for each connection'
    )
    .option(
      '--nats-token <token>',
      'the token; other users can see flags, so prefer MILLPOND_NATS_TOKEN'
    )
    .option('--nats-token-file <file>', 'a file with the token')
    .option('--nats-nkey <file>', 'a file with an nkey seed')
    .option('--nats-creds <file>', 'a file with a user JWT and its seed')
    .option('--tls-ca <file>', 'the certificate authority to trust; requires TLS, as tls:// does')
    .option('--tls-cert <file>', 'a client certificate')
    .option('--tls-key <file>', 'the key of the client certificate')
    .option('--tls-first', 'start TLS before the greeting, for a server with handshake_first')
}

export function withSources (command: Command): Command {
  return withConnection(command)
    .option(
      '--config <file>',
      'the configuration file (default: millpond.config.json, .js, .mjs or .ts in this ' +
        'directory)'
    )
    .option('--context <name>', 'use a saved context instead of a file; see millpond context')
    .optionsGroup('Options:')
}

/** Returns the flags that the user typed, without defaults. */
export function typedFlags (command: Command): GivenFlags {
  return Object.fromEntries(
    Object.entries(command.opts()).filter(([name]) => command.getOptionValueSource(name) === 'cli')
  )
}

/** Passes ClusterFlags to the action, resolved from all sources of settings. */
export function withCluster (command: Command, hasCache = false): Command {
  return withSources(command).hook('preAction', async () => {
    const settings = await Settings.of(typedFlags(command))
    const values = {
      ...clusterFlagsOf(clientSettingsOf(settings)),
      ...observationOf(clientSettingsOf(settings))
    }
    for (const [name, value] of Object.entries(values)) command.setOptionValue(name, value)
    if (hasCache) command.setOptionValue('cache', settings.cache)
  })
}

export function withCache (command: Command): Command {
  return withCluster(command, true).addOption(cacheOption())
}

export const cacheOption = (): Option =>
  new Option(
    '--cache <name>',
    `name of the cache (default: the only configured one, or else "${DEFAULT_CACHE}")`
  )
export const metricsPortOption = (): Option =>
  new Option(
    '--metrics-port <port>',
    'serve /metrics, /livez, /healthz and /readyz; 0 takes any free port'
  ).argParser(wholeNumber('--metrics-port', 0, 65_535))
export const metricsHostOption = (): Option =>
  new Option(
    '--metrics-host <host>',
    'the address of --metrics-port; 0.0.0.0 for all (default: 127.0.0.1)'
  )
export const lagEveryOption = (): Option =>
  new Option(
    '--lag-every <ms>',
    'the shortest pause between two measurements of consumer group lag for /metrics; 0 for ' +
      `none (default: ${intervals.monitorMs})`
  ).argParser(milliseconds('--lag-every', 0))
export const logLevelOption = (usual: LogLevel): Option =>
  new Option(
    '--log-level <level>',
    'silent, error, warn, info, debug or trace; the log goes to standard error'
  ).argParser(logLevel).default(usual)
export const ifForgottenOption = (): Option =>
  new Option(
    '--if-forgotten <what>',
    'what to do with an event that fails with EVENT_TOO_OLD, because its effect cannot be told'
  )
    .choices(IF_FORGOTTEN).default('refuse')

export function memoryOption (): Option {
  return new Option(
    '--memory-mib <n>',
    'the memory budget of a node with a disk; shards beyond it are evicted to disk (default: ' +
      'half of the memory available to the process)'
  )
    .argParser(positiveNumber('--memory-mib', 0.001, 2 ** 30))
}

export function coldOption (): Option {
  return new Option(
    '--cold [shards]',
    'instead, run one node with memory for a tenth of its data, kill it and restart it'
  )
    .preset('30000').argParser(wholeNumber('--cold', 100, limits.maxShards))
    .conflicts(['events', 'items', 'seed', 'slowRate', 'input', 'format', 'key', 'at', 'fields'])
}

/** A script may give --json to any command (SPEC I12). */
export const jsonAnywayOption = (): Option =>
  new Option('--json', 'has no effect, because the output is always JSON')

/* Usage errors, each as one line that points to the help of the right command. */

/**
 * Rejects unknown subcommands that commander would accept. It answers `help` for an unknown command
 * with the general help, and takes a misspelled subcommand for an argument of the default one.
 * @throws ConfigError
 */
export function assertCommand (program: Command, [first, second]: readonly string[]): void {
  const parent = first === 'help' ? program : subcommandOf(program, first)
  if (parent === undefined || second === undefined || subcommandOf(parent, second) !== undefined) {
    return
  }
  const commandNames = parent.commands.map(command => command.name())
  const known = knownNames(second, commandNames)
  if (parent === program) {
    throw new ConfigError(
      `help ${describe(second)}: there is no such command; ${known}; see millpond --help`
    )
  }
  if (commandNames.length === 0 || second === 'help' || second.startsWith('-')) return
  throw new ConfigError(
    `unknown command '${shortened(second)}'; ${known}; see millpond ${parent.name()} --help`
  )
}

/**
 * @param said commander's message. The value of an unknown flag is removed, because it may be a
 *   secret
 */
export function usageErrorOf (
  program: Command,
  args: readonly string[],
  said: string
): ConfigError {
  const message = said.replace(/^error: /, '')
    .replace(/^(unknown option '(?:--[^=']*|-.)).*?'(?= |\n|$)/s, "$1'")
    .replaceAll(/\s*\n\s*/g, ' ').replace(/\.$/, '')
  const [, flag] = /^unknown option '(--[^']*)' \(Did you mean \1\?\)$/.exec(message) ?? []
  const line = flag === undefined ? message : `${flag} takes no value`
  const parent = subcommandOf(program, args[0])
  const path = [program, parent, parent && subcommandOf(parent, args[1])].flatMap(it =>
    it?.name() ?? []
  )
  return new ConfigError(`${line}; see ${path.join(' ')} --help`)
}

function subcommandOf (parent: Command, name: string | undefined): Command | undefined {
  return parent.commands.find(command => command.name() === name)
}

/* The flags that say how a file is read. Each has the name of an option of FileSource. */

export function withReadFlags (command: Command, needsKey: boolean): Command {
  const key = new Option('--key <field>', 'the column that holds the key')
  return command.addOption(key.makeOptionMandatory(needsKey))
    .option(
      '--at <field>',
      'the column that holds the event time (ISO 8601, or Unix time in s, ms, µs or ns); of ' +
        'two writes, the later event wins'
    )
    .option(
      '--at-format <format>',
      "the format of event times: a pattern such as 'd/M/yyyy H:mm', or excel, unix or " +
        'unix-ms'
    )
    .option(
      '--at-zone <zone>',
      'the time zone of times that have none, such as Europe/Berlin (default: UTC)'
    )
    .option(
      '--fields <a,b,c>',
      'the columns to take as fields (default: all but the key)',
      names
    )
    .option(
      '--types <a=type,b=type>',
      `the types of columns: ${COLUMN_TYPES.join(', ')}`,
      columnTypes
    )
    .option(
      '--format <format>',
      'csv or ndjson (default: from the name of the file)',
      oneOf('--format', FORMATS)
    )
    .option(
      '--encoding <name>',
      'the text encoding, such as windows-1252 or utf-16le (default: utf-8)'
    )
    .option(
      '--delimiter <text>',
      'the delimiter of a CSV (default: comma, semicolon or tab, detected from the header)',
      text => text === 'tab' || text === '\\t' ? '\t' : text
    )
    .option(
      '--header-line <n>',
      'the line of the CSV header, if a title precedes it',
      wholeNumber('--header-line', 1)
    )
    .option(
      '--decimal <mark>',
      'the decimal mark of a CSV: . or , (declared numbers may then have thousands separators)',
      oneOf('--decimal', ['.', ','])
    )
    .option(
      '--missing <a,b>',
      'values that count as an empty cell, such as NA',
      missingValues
    )
    .option(
      '--empty-cells <what>',
      'what an empty cell does: skip leaves the field unchanged, null and text set it to ' +
        "null or '' (default: skip)",
      oneOf('--empty-cells', EMPTY_CELLS)
    )
}

/** The flag may be repeated, because each error message suggests it for a single value. */
function missingValues (text: string, earlier: readonly string[] = []): string[] {
  return [...earlier, ...list('--missing', 'NA,n/a')(text)]
}

/** The flag may be repeated, because each error message suggests it for a single column. */
function columnTypes (text: string, earlier: object = {}): object {
  const entries = list('--types', 'zip=string,price=number')(text).map(item => {
    const [, column, type = ''] = /^(.+)=(\w+)$/.exec(item) ?? []
    if (column !== undefined) return [column, oneOf('--types', COLUMN_TYPES)(type)] as const
    throw new ConfigError(`--types ${describe(item)}: give column=type, such as zip=string`)
  })
  return { ...earlier, ...Object.fromEntries(entries) }
}
