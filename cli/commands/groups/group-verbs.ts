import { intervals } from '../../../engine/timing.js'
import type { MonitorFlags } from './monitor.js'
import { startPosition, groupArgument, milliseconds } from '../../flags.js'
import { jsonAnywayOption, logLevelOption, metricsHostOption, metricsPortOption, withCache,
  type Command } from '../../shared-options.js'
import { runDescribeGroup, runGroups, runPauseGroup, runResetGroup,
  type ResetFlags } from './groups.js'
import type { CacheFlags } from '../../cluster.js'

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
