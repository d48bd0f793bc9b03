/** Usage errors, each as one line that points to the help of the right command. */
import { knownNames } from '../engine/checks/known.js'
import { describe, shortened } from '../engine/checks/plain.js'
import { ConfigError } from '../engine/errors.js'
import type { Command } from './shared-options.js'

/**
 * Rejects unknown subcommands that commander would accept. It answers `help` for an unknown command
 * with the general help, and takes a misspelled subcommand for an argument of the default one.
 * @throws ConfigError
 */
export function assertCommand (program: Command, [first, second]: readonly string[]): void {
  const parent = first === 'help' ? program : subcommandOf(program, first)
  if (parent === undefined || second === undefined || subcommandOf(parent, second) !== undefined) return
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
export function usageErrorOf (program: Command, args: readonly string[], said: string): ConfigError {
  const message = said.replace(/^error: /, '')
    .replace(/^(unknown option '(?:--[^=']*|-.)).*?'(?= |\n|$)/s, "$1'")
    .replaceAll(/\s*\n\s*/g, ' ').replace(/\.$/, '')
  const [, flag] = /^unknown option '(--[^']*)' \(Did you mean \1\?\)$/.exec(message) ?? []
  const line = flag === undefined ? message : `${flag} takes no value`
  const parent = subcommandOf(program, args[0])
  const path = [program, parent, parent && subcommandOf(parent, args[1])].flatMap(it => it?.name() ?? [])
  return new ConfigError(`${line}; see ${path.join(' ')} --help`)
}

function subcommandOf (parent: Command, name: string | undefined): Command | undefined {
  return parent.commands.find(command => command.name() === name)
}
