/** Mistakes in the arguments, each as one line that points to the help of its own command. */
import { knownNames } from '../engine/checks/known.js'
import { describe, shortened } from '../engine/checks/plain.js'
import { ConfigError } from '../engine/errors.js'
import type { Command } from './shared-options.js'

/**
 * For `help` of a command that is none, commander prints its own help. It takes a misspelled verb
 * for an argument of the default verb. @throws ConfigError
 */
export function assertCommand (program: Command, [first, second]: readonly string[]): void {
  const parent = first === 'help' ? program : below(program, first)
  if (parent === undefined || second === undefined || below(parent, second) !== undefined) return
  const names = parent.commands.map(command => command.name())
  const known = knownNames(second, names)
  if (parent === program) {
    throw new ConfigError(
      `help ${describe(second)}: there is no such command; ${known}; see millpond --help`
    )
  }
  if (names.length === 0 || second === 'help' || second.startsWith('-')) return
  throw new ConfigError(
    `unknown command '${shortened(second)}'; ${known}; see millpond ${parent.name()} --help`
  )
}

/** @param said by commander. The value of an unknown flag is left out: it may be a secret */
export function objectionOf (program: Command, args: readonly string[], said: string): ConfigError {
  const message = said.replace(/^error: /, '')
    .replace(/^(unknown option '(?:--[^=']*|-.)).*?'(?= |\n|$)/s, "$1'")
    .replaceAll(/\s*\n\s*/g, ' ').replace(/\.$/, '')
  const [, flag] = /^unknown option '(--[^']*)' \(Did you mean \1\?\)$/.exec(message) ?? []
  const line = flag === undefined ? message : `${flag} takes no value`
  const parent = below(program, args[0])
  const path = [program, parent, parent && below(parent, args[1])].flatMap(it => it?.name() ?? [])
  return new ConfigError(`${line}; see ${path.join(' ')} --help`)
}

function below (parent: Command, name: string | undefined): Command | undefined {
  return parent.commands.find(command => command.name() === name)
}
