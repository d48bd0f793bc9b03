/**
 * `millpond completion SHELL` prints a script that completes commands, flags and their choices
 * (SPEC I13). Pressing Tab starts no process.
 *
 * All three scripts work alike. They follow the typed words down to a command. After a flag that
 * takes a value they offer its choices, or else files. After a dash they offer flags. Otherwise
 * they offer subcommands, the choices of the argument, or files.
 */
import { EXIT } from '../../failure.js'
import { writeNdjson, writeText } from '../../output.js'
import type { Command } from '../../shared-options.js'
import { commandsOf, type CommandInfo } from './command-tree.js'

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
const wordsOf = ({ below, choices }: CommandInfo): Suggestion[] => [...below, ...plainSuggestions(choices)]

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
