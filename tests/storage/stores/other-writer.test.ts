/** A program copies the files of its own store, and so gives their lock up. */
import { spawnSync } from 'node:child_process'
import { closeSync, cpSync, openSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import test from 'ava'
import { limits } from '../../../engine/limits.js'
import { settingIn } from '../../../storage/stores/sqlite-file.js'
import { openSqliteStore } from '../../../storage/stores/sqlite-store.js'
import { temporaryFolder } from './temporary-folder.js'

const PROGRAM = fileURLToPath(import.meta.url.replace('other-writer.test', 'open-once'))
const onLinux = process.platform === 'linux' ? test : test.skip

function openElsewhere (folder: string): string {
  const args = [...process.execArgv, PROGRAM, join(folder, 'store')]
  return spawnSync(process.execPath, args, { encoding: 'utf8' }).stdout
}

onLinux('a store that its process has copied stays closed to others (SPEC S1)', async t => {
  const [folder, copy] = [temporaryFolder(t), temporaryFolder(t)]
  const store = openSqliteStore({ path: join(folder, 'store'), limits })
  store.setMeta('id', 'first')
  cpSync(folder, copy, { recursive: true })
  t.regex(openElsewhere(folder), /^(?:.*another process has it open.*\n){2}$/)
  store.setMeta('id', 'second')
  const reading = openSync(join(copy, 'store-wal'), 'r')
  t.is(openElsewhere(copy), 'opened\nopened\n', 'a reader, or a log of that name, is no writer')
  closeSync(reading)
  await store.close()
})

test('a file that is a symbolic link is refused: its log would lie elsewhere (SPEC S1)', t => {
  const path = join(temporaryFolder(t), 'store')
  symlinkSync(join(temporaryFolder(t), 'elsewhere'), path)
  const refusal = { code: 'STORE', message: /is a symbolic link/ }
  t.throws(() => openSqliteStore({ path, limits }), refusal)
  t.throws(() => settingIn(path, 'id'), refusal)
})
