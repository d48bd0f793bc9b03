/** The flags that several commands have. commander is imported here and nowhere else. */
import { Option, type Command } from 'commander'
import { IF_FORGOTTEN } from '../node/cache/dating.js'
import type { LogLevel } from '../node/observe/logger.js'
import { format, logLevel, names, wholeNumber, positiveNumber } from './flags.js'
import { limits } from '../engine/limits.js'

export { Command, CommanderError } from 'commander'

export function withCluster (command: Command): Command {
  return command
    .option('--cluster <name>', 'name of the cluster', 'millpond')
    .option(
      '--nats <url>',
      'NATS server, or several with commas between them',
      'nats://127.0.0.1:4222'
    )
    .addOption(new Option('--nats-user <user>', 'login').env('MILLPOND_NATS_USER'))
    .addOption(
      new Option('--nats-pass <password>', 'better given in the environment').env(
        'MILLPOND_NATS_PASS'
      )
    )
    .addOption(
      new Option('--nats-token <token>', 'better given in the environment').env(
        'MILLPOND_NATS_TOKEN'
      )
    )
}

export function withCache (command: Command): Command {
  return withCluster(command).option('--cache <name>', 'name of the cache', 'default')
}

export const metricsPortOption = (): Option =>
  new Option(
    '--metrics-port <port>',
    'serve /metrics, /healthz and /readyz on 127.0.0.1; 0 takes any free port'
  ).argParser(wholeNumber('--metrics-port', 0, 65_535))
export const logLevelOption = (usual: LogLevel): Option =>
  new Option(
    '--log-level <level>',
    'silent, error, warn, info, debug or trace; the log goes to standard error'
  ).argParser(logLevel).default(usual)
export const formatOption = (): Option =>
  new Option('--format <format>', 'csv or ndjson (default: from the name of the file)').argParser(
    format
  )
export const keyOption = (): Option => new Option('--key <field>', 'the column that holds the key')
export const atOption = (): Option =>
  new Option(
    '--at <field>',
    'the column that holds the event time (ISO 8601, or since 1970 in s, ms, µs or ns, by its ' +
      'size); of two writes the later event wins'
  )
export const ifForgottenOption = (): Option =>
  new Option('--if-forgotten <what>', 'for rows that may be older than a forgotten delete')
    .choices(IF_FORGOTTEN).default('refuse')
export const fieldsOption = (): Option =>
  new Option('--fields <a,b,c>', 'the columns to take as fields (default: all but the key)')
    .argParser(names)

export function memoryOption (): Option {
  return new Option(
    '--memory-mib <n>',
    'memory for the shards of a node with a disk; the others are cold (default: half of what the ' +
      'process may have)'
  )
    .argParser(positiveNumber('--memory-mib', 0.001, 2 ** 30))
}

export function coldOption (): Option {
  return new Option(
    '--cold [shards]',
    'instead: one node with memory for a tenth, a kill, a restart'
  )
    .preset('30000').argParser(wholeNumber('--cold', 100, limits.maxShards))
    .conflicts(['events', 'items', 'seed', 'slowRate', 'input', 'format', 'key', 'at', 'fields'])
}
