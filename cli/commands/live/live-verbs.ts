import { intervals } from '../../../engine/timing.js'
import { milliseconds, wholeNumber } from '../../flags.js'
import { Option, withCluster, type Command } from '../../shared-options.js'
import { runStatus, type StatusFlags } from '../status.js'
import { runTop, type TopFlags } from './top.js'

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
        .preset(String(intervals.liveViewMs)).argParser(pause('--watch'))
    )
    .option('--count <n>', 'with --watch: exit after this many updates', wholeNumber('--count', 1))
    .option('--json', 'print the full status as one JSON object; with --watch, one for each update')
    .action(async (flags: StatusFlags) => end(await runStatus(flags)))

  verb('top', 'show a live view of nodes, records, rates and memory, until q or Ctrl-C')
    .option(
      '--every <ms>',
      'the pause between two updates, 100 to 3600000',
      pause('--every'),
      intervals.liveViewMs
    )
    .option(
      '--count <n>',
      'exit after this many updates (default: never)',
      wholeNumber('--count', 1)
    )
    .option('--json', 'print one JSON object for each update')
    .action(async (flags: TopFlags) => end(await runTop(flags)))
}
