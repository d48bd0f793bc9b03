/**
 * The commands that set up a project or a shell: `init` and `completion`.
 *
 * `millpond init [DIR]` writes a starter project (SPEC I14). Existing files are kept and the others
 * are written, because the directory often has a package.json from installing Millpond.
 */
import { rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { errorCodeOf, messageOf } from '../../engine/base/thrown.js'
import { describe } from '../../engine/checks/arguments.js'
import { ConfigError } from '../../engine/errors.js'
import { makeFolder } from '../../storage/stores/files.js'
import { EXIT } from '../failure.js'
import type { Command, Option } from '../options.js'
import { writeNdjson, writeText } from '../output.js'
import { PROJECT_FILES } from './project-files.js'

export async function runInit (
  directory: string,
  { json = false }: { readonly json?: boolean }
): Promise<number> {
  const [written, kept] = [[] as string[], [] as string[]]
  try {
    makeFolder(directory)
    for (const [name, text] of Object.entries(PROJECT_FILES)) {
      if (await create(join(directory, name), text)) written.push(name)
      else kept.push(name)
    }
  } catch (error) {
    throw new ConfigError(
      `directory ${describe(directory)}: ${messageOf(error)}; give a writable directory with ` +
        'free space',
      error
    )
  }
  const lines = [
    ...written.map(name => `wrote ${join(directory, name)}`),
    ...kept.map(name => `kept ${join(directory, name)}, which already exists`),
    '',
    `Next${directory === '.' ? '' : `, in ${directory}`}:`,
    '  npm install <the tarball of millpond>   if it is not installed yet',
    '  node start.mjs                          needs no server; README.md has the next steps'
  ]
  await (json ? writeNdjson([{ directory, written, kept }]) : writeText(`${lines.join('\n')}\n`))
  return EXIT.ok
}

/** Returns false if the name is taken, even by a dangling link. */
async function create (path: string, text: string): Promise<boolean> {
  try {
    await writeFile(path, text, { flag: 'wx' })
    return true
  } catch (error) {
    if (errorCodeOf(error) === 'EEXIST') return false
    await rm(path, { force: true }).catch(() => {}) // the next run would keep a partial file
    throw error
  }
}

/*
 * The commands and their flags as plain data. Completion is generated from it and tests walk it, so
 * there is no second list of commands that could go stale.
 */

export interface FlagInfo {
  /** Includes the dashes. */
  readonly name: string
  readonly description: string
  /** Whether a value has to follow. */
  readonly takesValue: boolean
  /** Empty if any value is allowed. */
  readonly choices: readonly string[]
}

interface CommandInfo {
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

/*
 * `millpond completion SHELL` prints a script that completes commands, flags and their choices
 * (SPEC I13). Pressing Tab starts no process.
 *
 * All three scripts work alike. They follow the typed words down to a command. After a flag that
 * takes a value they offer its choices, or else files. After a dash they offer flags. Otherwise
 * they offer subcommands, the choices of the argument, or files.
 */

type Commands = readonly CommandInfo[]
type Suggestion = Pick<CommandInfo, 'name' | 'description'>

const SCRIPTS = { bash: bashScript, zsh: zshScript, fish: fishScript }
export type ShellName = keyof typeof SCRIPTS
export const SHELLS = Object.keys(SCRIPTS) as ShellName[]

export async function runCompletion (
  program: Command,
  shell: ShellName,
  { json = false }: { readonly json?: boolean }
): Promise<number> {
  const script = SCRIPTS[shell](commandsOf(program))
  await (json ? writeNdjson([{ shell, script }]) : writeText(script))
  return EXIT.ok
}

const quoted = (text: string): string => `'${text.replaceAll("'", String.raw`'\''`)}'`
const fishQuoted = (text: string): string => `'${text.replaceAll(/['\\]/g, String.raw`\$&`)}'`
const plainSuggestions = (names: readonly string[]): Suggestion[] =>
  names.map(name => ({ name, description: '' }))
const wordsOf = (
  { below, choices }: CommandInfo
): Suggestion[] => [...below, ...plainSuggestions(choices)]

/**
 * The part that bash and zsh share: it sets `offers` from `typed`, `previous` and `current`.
 * @param spelled formats a suggestion for the shell
 */
function findSuggestions (commands: Commands, spelled: (offer: Suggestion) => string): string {
  const arm = (pattern: string, offers: readonly Suggestion[]): string =>
    `    ${pattern}) offers=(${offers.map(offer => quoted(spelled(offer))).join(' ')}) ;;\n`
  const values = commands.flatMap(({ path, flags }) =>
    flags.filter(({ takesValue }) => takesValue)
      .map(({ name, choices }) => arm(`${quoted(`${path}:${name}:`)}*`, plainSuggestions(choices)))
  )
  const others = commands.flatMap(command => [
    arm(`${quoted(`${command.path}:`)}*:-`, command.flags),
    arm(`${quoted(`${command.path}:`)}*`, wordsOf(command))
  ])
  return `  local at=millpond word
  local -a offers
  for word in "\${typed[@]}"; do
    case "$at $word" in
      ${commands.map(({ path }) => quoted(path)).join('|')}) at="$at $word" ;;
    esac
  done
  case "$at:$previous:\${current:0:1}" in
${[...values, ...others].join('')}  esac`
}

function bashScript (commands: Commands): string {
  return `# In ~/.bashrc: source <(millpond completion bash)
_millpond() {
  local current=\${COMP_WORDS[COMP_CWORD]} previous=\${COMP_WORDS[COMP_CWORD-1]}
  local -a typed=("\${COMP_WORDS[@]:1:COMP_CWORD-1}")
${findSuggestions(commands, ({ name }) => name)}
  COMPREPLY=($(compgen -W "\${offers[*]}" -- "$current"))
}
complete -o default -F _millpond millpond
`
}

function zshScript (commands: Commands): string {
  const spelled = ({ name, description }: Suggestion): string =>
    description === '' ? name : `${name}:${description}`
  return `# In ~/.zshrc, after compinit: source <(millpond completion zsh)
_millpond() {
  local current=$words[CURRENT] previous=$words[CURRENT-1]
  local -a typed=("\${(@)words[2,CURRENT-1]}")
${findSuggestions(commands, spelled)}
  if (( $#offers )); then _describe millpond offers; else _files; fi
}
compdef _millpond millpond
`
}

function fishScript (commands: Commands): string {
  const lines = commands.flatMap(command => {
    const start = `complete -c millpond -n "__millpond_is ${fishQuoted(command.path)}"`
    return [
      ...wordsOf(command).map(({ name, description }) =>
        `${start} -f -a ${name} -d ${fishQuoted(description)}`
      ),
      ...command.flags.map(({ name, description, takesValue, choices }) => {
        const value = choices.length > 0 ? ` -x -a ${fishQuoted(choices.join(' '))}` : ' -r'
        const flag = name.startsWith('--') ? `-l ${name.slice(2)}` : `-s ${name.slice(1)}`
        return `${start} ${flag}${takesValue ? value : ''} -d ${fishQuoted(description)}`
      })
    ]
  })
  return `# In ~/.config/fish/config.fish: millpond completion fish | source
function __millpond_is
  set -l at millpond
  for word in (commandline -opc)[2..]
    if contains -- "$at $word" ${commands.map(({ path }) => fishQuoted(path)).join(' ')}
      set at "$at $word"
    end
  end
  test "$at" = "$argv[1]"
end
complete -c millpond -e
${lines.join('\n')}
`
}
