/**
 * The commands and their flags as plain data. Completion is generated from it and tests walk it, so
 * there is no second list of commands that could go stale.
 */
import type { Command, Option } from '../../shared-options.js'

export interface FlagInfo {
  /** Includes the dashes. */
  readonly name: string
  readonly description: string
  /** Whether a value has to follow. */
  readonly takesValue: boolean
  /** Empty if any value is allowed. */
  readonly choices: readonly string[]
}

export interface CommandInfo {
  /** The words that call it, such as `millpond store verify`. */
  readonly path: string
  readonly name: string
  readonly description: string
  readonly flags: readonly FlagInfo[]
  /** The allowed values of the first argument; empty if any value is allowed. */
  readonly choices: readonly string[]
  readonly below: readonly CommandInfo[]
}

/** Lists the command and all its subcommands, parents first. */
export function commandsOf (program: Command): CommandInfo[] {
  const all = (facts: CommandInfo): CommandInfo[] => [facts, ...facts.below.flatMap(all)]
  return all(infoOf(program, program.name()))
}

function infoOf (command: Command, path: string): CommandInfo {
  const help = command.createHelp()
  return {
    path,
    name: command.name(),
    description: command.description(),
    flags: help.visibleOptions(command).map(option => ({
      name: option.long ?? option.short ?? '',
      description: option.description,
      takesValue: option.required,
      choices: choicesOf(option)
    })),
    choices: choicesOf(command.registeredArguments[0] ?? {}),
    below: command.commands.map(below => infoOf(below, `${path} ${below.name()}`))
  }
}

/** The choices come from commander, or from `oneOf` in cli/flags.ts. */
function choicesOf ({ argChoices, parseArg }: Pick<Option, 'argChoices' | 'parseArg'>): string[] {
  return argChoices ?? (parseArg && 'choices' in parseArg ? parseArg.choices as string[] : [])
}
