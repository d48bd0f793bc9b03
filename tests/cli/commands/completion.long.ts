/** The scripts of `millpond completion`, in the shells that they are for, with a press of Tab. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { temporaryFolder } from '../../storage/stores/temporary-folder.js'
import { output } from '../../support/millpond-process.js'
import { installed, openTerminal } from '../terminal/tmux.js'

const SHELLS = {
  bash: { flags: ['--norc'], setUp: '' },
  zsh: { flags: ['-f'], setUp: 'autoload compinit; compinit -u -D; ' },
  fish: { flags: ['--no-config', '-C', 'set fish_autosuggestion_enabled 0'], setUp: '' }
}
const COMPLETED = [
  ['que', 'query'],
  ['store ver', 'store verify'],
  ['get k --vers', 'get k --versions'],
  ['groups reset g --pre', 'groups reset g --preview'],
  ['watch --from ear', 'watch --from earliest'],
  ['put k --if-forgotten ta', 'put k --if-forgotten take'],
  ['completion zs', 'completion zsh'],
  ['ingest pri', 'ingest prices.csv'],
  ['demo --input pri', 'demo --input prices.csv']
] as const

for (const [shell, { flags, setUp }] of Object.entries(SHELLS)) {
  test.serial(`${shell} completes commands, flags, choices and files (SPEC I13)`, async t => {
    const home = temporaryFolder(t)
    const printed = await output(t, ['completion', shell, '--json'])
    writeFileSync(join(home, 'script'), (JSON.parse(printed) as { script: string }).script)
    writeFileSync(join(home, 'prices.csv'), '')
    writeFileSync(join(home, 'millpond'), '', { mode: 0o755 }) // fish completes known commands only
    const terminal = openTerminal(t, ['-c', home, 'env', `HOME=${home}`, 'HISTFILE=',
      `PATH=${home}:${process.env['PATH']}`, installed(shell), ...flags])
    terminal.press(`${setUp}source ./script; echo load''ed`, 'Enter')
    await terminal.shows(/^loaded$/m)
    for (const [typed, whole] of COMPLETED) {
      terminal.press('C-u', `millpond ${typed}`, 'Tab', '@')
      await terminal.shows(new RegExp(`millpond ${whole} @`))
    }
    t.pass()
  })
}
