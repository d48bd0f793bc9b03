/** The flags that several commands have. commander is imported here and nowhere else. */
import { Option, type Command } from 'commander'
import { IF_FORGOTTEN } from '../node/cache/dating.js'
import type { LogLevel } from '../node/observe/logger.js'
import { logLevel, milliseconds, wholeNumber, positiveNumber, zoneName } from './flags.js'
import { limits } from '../engine/limits.js'
import { intervals } from '../engine/timing.js'
import { clusterFlagsOf, observationOf, clientSettingsOf } from './settings/command-settings.js'
import { Settings, DEFAULT_SETTINGS, DEFAULT_CACHE, type GivenFlags } from './settings/sources.js'

export { Command, CommanderError, Option } from 'commander'

/** Adds the flags for the cluster's address and the login. A context saves these. */
export function withConnection (command: Command): Command {
  return command.optionsGroup('Connection (also from a file, a context or MILLPOND_ variables):')
    .option('--cluster <name>', `name of the cluster (default: ${DEFAULT_SETTINGS.cluster})`)
    .option('--nats <url>', `NATS servers, comma-separated (default: ${DEFAULT_SETTINGS.nats.servers})`)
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
    const values = { ...clusterFlagsOf(clientSettingsOf(settings)), ...observationOf(clientSettingsOf(settings)) }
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
