/** The commands below `millpond groups`, and their flags. */
import { intervals } from '../../../engine/timing.js'
import type { MonitorFlags } from './monitor.js'
import { beginningOf, groupArgument, milliseconds } from '../../flags.js'
import { jsonAnywayOption, logLevelOption, metricsHostOption, metricsPortOption, withCache,
  type Command } from '../../shared-options.js'
import { runDescribeGroup, runGroups, runPauseGroup, runResetGroup,
  type ResetFlags } from './groups.js'
import type { CacheFlags } from '../../cluster.js'

export function withGroupVerbs (groups: Command, end: (status: number) => void): void {
  const about = (verb: string, description: string): Command =>
    withCache(groups.command(verb).description(description))
      .argument('<group>', 'its name', groupArgument).addOption(jsonAnywayOption())
  groups.description('list, describe, monitor, pause, resume or reset consumer groups')
  withCache(groups.command('list', { isDefault: true }).description('print them as NDJSON'))
    .addOption(jsonAnywayOption())
    .action(async (flags: CacheFlags) => end(await runGroups(flags)))
  about('describe', 'print its members, its lag and the trend of that; exit status 1 for no group')
    .action(async (name: string, flags: CacheFlags) => end(await runDescribeGroup(name, flags)))
  withCache(groups.command('monitor').description('describe all again and again, also as metrics'))
    .option('--every <ms>', 'between two looks', milliseconds('--every', 100), intervals.monitorMs)
    .addOption(metricsHostOption()).addOption(metricsPortOption()).addOption(logLevelOption('warn'))
    .addOption(jsonAnywayOption())
    .action(async (flags: MonitorFlags) => {
      const { runMonitor } = await import('./monitor.js')
      end(await runMonitor(flags))
    })
  about('pause', 'give its consumers nothing more')
    .action(async (name: string, flags: CacheFlags) => end(await runPauseGroup(name, true, flags)))
  about('resume', 'end a pause')
    .action(async (name: string, flags: CacheFlags) => end(await runPauseGroup(name, false, flags)))
  about('reset', 'move it, and print what waits there; stop its consumers first')
    .requiredOption(
      '--to <where>',
      'earliest, latest, or a time such as 2027-01-04T09:00Z',
      beginningOf('--to')
    )
    .option('--preview', 'change nothing')
    .action(async (name: string, flags: ResetFlags) => end(await runResetGroup(name, flags)))
}
