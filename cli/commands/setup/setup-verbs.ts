import { limits } from '../../../engine/limits.js'
import { defaultSettings } from '../../../node/config.js'
import { oneOf, positiveNumber, roundCount, wholeNumber } from '../../flags.js'
import type { Command } from '../../shared-options.js'
import { runCompletion, SHELLS, type ShellName } from './completion.js'
import { runInit } from './init.js'
import { runSize, type SizeFlags } from './size.js'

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
