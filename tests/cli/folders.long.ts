/** Each command that makes a directory, in a place where none can be made. */
import { existsSync } from 'node:fs'
import test from 'ava'
import { waitFor } from '../../verification/testing/support.js'
import { temporaryFolder } from '../storage/stores/temporary-folder.js'
import { sampleStore } from '../storage/stores/tools/sample-store.js'
import { startMillpond } from '../support/millpond-process.js'

/** Linux answers ENOENT there, although the directory above exists. */
const PLACE = '/proc/millpond/x'

const COMMANDS: Record<string, (store: string) => string[]> = {
  init: () => ['init', PLACE],
  node: () => ['node', '--data', PLACE],
  context: () => ['context', 'add', 'prod'],
  backup: store => ['store', 'backup', store, '--to', PLACE],
  chaos: () => ['chaos', '--scenario', 'node-killed', '--report', PLACE]
}

for (const [name, argsOf] of Object.entries(COMMANDS)) {
  const onLinux = existsSync('/proc/self') ? test.serial : test.serial.skip
  onLinux(`${name} names a directory that cannot be made, and ends`, async t => {
    t.timeout(120_000)
    const store = temporaryFolder(t)
    await sampleStore(store)
    const command = startMillpond(t, argsOf(store), [], ['env', `XDG_CONFIG_HOME=${PLACE}`])
    await waitFor(() => command.stderr.includes('/proc/millpond'), 'the refusal', 60_000)
    t.like(await command.ended, { status: 2, stdout: '' })
  })
}
