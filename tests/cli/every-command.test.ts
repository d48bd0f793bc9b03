// Every command of the command line is run by a test of what it does and by one of what it refuses.
// Each takes --json, and has its exit status in its help.
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { commandsOf } from '../../cli/commands/setup.js'
import { EXIT } from '../../cli/failure.js'
import { createProgram } from '../../cli/program.js'
import type { Command } from '../../cli/options.js'

const read = (...path: string[]): string => readFileSync(join(import.meta.dirname, ...path), 'utf8')
const REFUSALS = 'refusals.long.ts'
const commands = createProgram(() => {}).commands.map(command => command.name())

/** Those that stand first in no list of arguments. */
function notRun (names: readonly string[], source: string): string[] {
  return names.filter(name => !new RegExp(`\\[\\s*'${name}'`).test(source))
}

test('a command that no test runs is found', t => {
  t.deepEqual(notRun(['get', 'grow'], `run(['get', 'grow'])`), ['grow'])
  t.true(commands.length >= 7 && commands.includes('node'))
})

test('every command is run by a test of what it does', t => {
  const files = readdirSync(import.meta.dirname, { recursive: true, encoding: 'utf8' })
    .filter(name => /\.(?:test|long)\.ts$/.test(name) && name !== REFUSALS)
  t.deepEqual(notRun(commands, files.map(name => read(name)).join()), [])
})

test('every command is run by a test of what it refuses', t => {
  t.deepEqual(notRun(commands, read(REFUSALS)), [])
})

function withoutJson (program: Command): string[] {
  return commandsOf(program)
    .filter(({ below, flags }) => below.length === 0 && !flags.some(it => it.name === '--json'))
    .map(({ path }) => path)
}

test('every command takes --json, and one that does not is found (SPEC I12)', t => {
  const program = createProgram(() => {})
  program.commands.find(command => command.name() === 'store')?.command('grow')
  t.deepEqual(withoutJson(program), ['millpond store grow'])
})

test('each help and the document have each exit status (SPEC I12)', t => {
  const all = (command: Command): Command[] => [command, ...command.commands.flatMap(all)]
  const helps = all(createProgram(() => {})).map(command => {
    let text = ''
    command.configureOutput({ writeOut: part => void (text += part) }).outputHelp()
    return text
  })
  for (const status of Object.values(EXIT)) {
    for (const help of helps) t.regex(help, new RegExp(`\nExit status:.*\n  ${status} +\\w`, 's'))
    t.true(read('../../docs/command-line.md').includes(`\n| ${status} | `), `status ${status}`)
  }
})

test('the document names every command', t => {
  const text = read('../../docs/command-line.md')
  t.deepEqual(commands.filter(name => !new RegExp(`^\\| [^|]*\`${name}[ \`]`, 'm').test(text)), [])
})
