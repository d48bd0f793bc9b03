/** What macOS and Windows need for a flush to reach the disk. Both are imitated here. */
import fs, { readFileSync, writeFileSync } from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { join } from 'node:path'
import test from 'ava'
import { limits } from '../../../../engine/limits.js'
import { connectTo, openSqliteFile } from '../../../../storage/stores/sqlite-file.js'
import { openSqliteStore } from '../../../../storage/stores/sqlite-store.js'
import { backUpStores } from '../../../../storage/stores/sqlite-tools.js'
import { firstLeafOf } from '../drivers/bare-file.js'
import { temporaryFolder } from '../temporary-folder.js'
import { sampleStore } from '../tools/sample-store.js'

/**
 * Runs synchronous work, so no other test sees the patches. On 'win32' a flush fails as it does
 * there, unless its handle may write.
 * @returns the paths that were flushed
 */
function flushesOn (platform: 'win32' | 'linux', work: () => void): string[] {
  const { openSync, fsyncSync, fdatasyncSync } = fs
  const actual = process.platform
  const handles = new Map<number, { path: string, isReadOnly: boolean }>()
  const flushed: string[] = []
  const flush = (handle: number): void => {
    const { path = '', isReadOnly = false } = handles.get(handle) ?? {}
    if (platform === 'win32' && isReadOnly) {
      throw Object.assign(new Error('EPERM: operation not permitted, fsync'), { code: 'EPERM' })
    }
    flushed.push(path)
  }
  const open: typeof openSync = (path, flags, mode) => {
    const handle = openSync(path, flags, mode)
    handles.set(handle, { path: String(path), isReadOnly: flags === 'r' })
    return handle
  }
  const use = (name: string, calls: Partial<typeof fs>): void => {
    Object.defineProperty(process, 'platform', { value: name })
    Object.assign(fs, calls)
    syncBuiltinESMExports()
  }
  use(platform, { openSync: open, fsyncSync: flush, fdatasyncSync: flush })
  try {
    work()
  } finally {
    use(actual, { openSync, fsyncSync, fdatasyncSync })
  }
  return flushed
}

for (const platform of ['win32', 'linux'] as const) {
  test(`a backup on ${platform} flushes what that system can flush`, async t => {
    const [path, parent] = [await sampleStore(temporaryFolder(t)), temporaryFolder(t)]
    const flushed = flushesOn(platform, () => backUpStores([path], join(parent, 'backup'), limits))
    t.true(flushed.some(each => each.endsWith('.sqlite')))
    t.is(flushed.includes(parent), platform === 'linux')
    t.is(flushed.some(each => /backup\.partial-\w+$/.test(each)), platform === 'linux')
  })

  test(`a rebuild on ${platform} flushes the directory only if it can`, async t => {
    const folder = temporaryFolder(t)
    const path = await sampleStore(folder)
    const at = firstLeafOf(path, 'blocks')
    writeFileSync(path, readFileSync(path).fill(0, at, at + 4096))
    const flushed = flushesOn(platform, () => {
      const store = openSqliteStore({ path, limits })
      t.teardown(() => store.close())
    })
    t.true(fs.existsSync(`${path}-damaged-1`))
    t.is(flushed.includes(folder), platform === 'linux')
  })
}

test('every connection asks macOS to flush the cache of the drive too', t => {
  const path = join(temporaryFolder(t), 'c.sqlite')
  const connections = [
    () => openSqliteFile({ path, limits, durability: 'sync' }).db,
    () => openSqliteFile({ path, limits, durability: 'async' }).db,
    () => connectTo(path)
  ]
  for (const connect of connections) {
    const db = connect()
    const flags = ['fullfsync', 'checkpoint_fullfsync'].map(name =>
      db.pragma(name, { simple: true })
    )
    db.close()
    t.deepEqual(flags, [1, 1])
  }
})
