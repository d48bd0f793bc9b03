/** The commands that set up a project or a shell, and their flags. They need no cluster. */
import { oneOf } from '../../flags.js'
import type { Command } from '../../shared-options.js'
import { runCompletion, SHELLS, type ShellName } from './completion.js'
import { runInit } from './init.js'

export function withSetupVerbs (program: Command, end: (status: number) => void): void {
  program.command('init').description('write a starting project; no file is overwritten')
    .argument('[dir]', 'its directory, made if missing', '.')
    .option('--json', 'print the files that were written and kept as one JSON object')
    .action(async (dir: string, flags: { json?: boolean }) => end(await runInit(dir, flags)))

  program.command('completion').description('print a script that completes commands and flags')
    .argument('<shell>', SHELLS.join(', '), oneOf('shell', SHELLS))
    .option('--json', 'print the shell and its script as one JSON object')
    .action(async (shell: ShellName, flags: { json?: boolean }) =>
      end(await runCompletion(program, shell, flags))
    )
}
