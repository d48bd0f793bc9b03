/** A text reads the same in every process, whichever optional packages are installed. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import test from 'ava'
import { temporaryFolder } from '../../storage/stores/temporary-folder.js'
import { scriptOf } from '../../support/script.js'

const TEXT = `\uFEFF${'x'.repeat(100)}`

for (const isDisabled of [true, false]) {
  const addon = isDisabled ? 'disabled' : 'as installed'
  test(`a long text keeps its leading U+FEFF with cbor-extract ${addon}`, async t => {
    const { stdout } = await promisify(execFile)(
      process.execPath,
      [...scriptOf('tests/engine/bytes/text-round-trip.js'), temporaryFolder(t), TEXT],
      { env: { ...process.env, CBOR_NATIVE_ACCELERATION_DISABLED: String(isDisabled) } }
    )
    const fields = { [TEXT]: TEXT, nested: { [TEXT]: [TEXT] }, position: TEXT, tags: [TEXT] }
    const read = { got: fields, scanned: [[TEXT, fields]] }
    t.deepEqual(JSON.parse(stdout), [read, read, read, read])
  })
}
