/** One after the other: the umask is that of the process. */
import { chmodSync, readdirSync, statSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { limits } from '../../../../engine/limits.js'
import { openSqliteStore } from '../../../../storage/stores/sqlite-store.js'
import { temporaryFolder } from '../temporary-folder.js'
import { execInFile } from '../drivers/bare-file.js'

const modeOf = (...path: string[]): string => (statSync(join(...path)).mode & 0o777).toString(8)
const modesIn = (folder: string): string[] =>
  readdirSync(folder).sort().map(name => `${name} ${modeOf(folder, name)}`)

for (const umask of [0, 0o277]) {
  test.serial(`a store is private under the umask ${umask.toString(8)} (SPEC S21)`, async t => {
    const above = join(temporaryFolder(t), 'above')
    const before = process.umask(umask)
    t.teardown(() => void process.umask(before))
    const folder = join(above, 'data')
    const path = join(folder, 's')
    const store = openSqliteStore({ path, limits })
    t.deepEqual([modeOf(above), modeOf(folder)], ['700', '700'])
    t.deepEqual(modesIn(folder), ['s 600', 's-roster 600', 's-wal 600'])
    await store.close()
    truncateSync(path, statSync(path).size - 1)
    await openSqliteStore({ path, limits }).close()
    t.deepEqual(modesIn(folder), ['s 600', 's-damaged-1 600', 's-roster 600'])
  })
}

test.serial('a start tightens the files of its store, and nothing else (SPEC S21)', async t => {
  const folder = temporaryFolder(t)
  const path = join(folder, 's')
  await openSqliteStore({ path, limits }).close()
  for (const end of ['-damaged-7', '-shm', '.txt']) writeFileSync(path + end, '')
  execInFile(join(folder, 'other'), 'CREATE TABLE t (a)')
  for (const name of ['.', ...readdirSync(folder)]) chmodSync(join(folder, name), 0o755)
  const store = openSqliteStore({ path, limits })
  t.throws(() => openSqliteStore({ path: join(folder, 'other'), limits }))
  t.is(modeOf(folder), '755')
  t.deepEqual(modesIn(folder), ['other 755', 's 600', 's-damaged-7 600', 's-roster 600',
    's-shm 600', 's-wal 600', 's.txt 755'])
  await store.close()
})
