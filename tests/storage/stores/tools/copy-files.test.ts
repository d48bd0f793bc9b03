/** A store is written at the worst moment of a copy: behind its pages, and before its log. */
import { randomBytes } from 'node:crypto'
import { appendFileSync, existsSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { limits, type Limits } from '../../../../engine/limits.js'
import { openSqliteStore } from '../../../../storage/stores/sqlite-store.js'
import { copyStoreFiles } from '../../../../storage/stores/sqlite-tools.js'
import { temporaryFolder } from '../temporary-folder.js'
import { EMPTY_BATCH, readAsNode } from './sample-store.js'

function running (t: ExecutionContext, bounds: Partial<Limits> = {}) {
  const folder = temporaryFolder(t)
  const [path, to] = [join(folder, 'store'), join(folder, 'copy')]
  const small = { ...limits, maxWalPages: 12, ...bounds }
  const store = openSqliteStore({ path, limits: small, pace: async chunk => chunk() })
  t.teardown(() => store.close())
  let n = 0
  /** Each third commit has a checkpoint. Both are done when the call returns. */
  const write = (commits: number): void => {
    for (let i = 0; i < commits; i++) {
      const snapshots = [{ shard: n++ % 23, snapshot: randomBytes(8000) }]
      void store.commit({ ...EMPTY_BATCH, snapshots })
    }
  }
  write(10)
  const copy = async (onPass: (pass: number) => void): Promise<number> => {
    let passes = 0
    copyStoreFiles(path, to, small, () => onPass(++passes))
    t.false(existsSync(`${path}-trail`))
    await store.close()
    t.deepEqual(await readAsNode(to), await readAsNode(path))
    return passes
  }
  return { path, store, write, copy }
}

test('a checkpoint within one lap costs a copy no pass (SPEC S22)', async t => {
  const { write, copy } = running(t)
  t.is(await copy(() => write(2)), 1)
})

test('a copy follows its store through many laps, by the changed pages (SPEC S22)', async t => {
  const { path, write, copy } = running(t, { maxWholeCopies: 1 })
  const passes = await copy(pass => {
    t.is(statSync(`${path}-trail`).mode & 0o777, 0o600)
    write([20, 7, 3][pass - 1] ?? 0)
  })
  t.is(passes, 4)
})

test('a copy begins again where a line of the trail is cut (SPEC S22)', async t => {
  const { path, write, copy } = running(t)
  await copy(pass => {
    if (pass > 1) return
    write(6)
    appendFileSync(`${path}-trail`, '[1,2,')
    write(9)
  })
})

test('a copy begins again where the store closes meanwhile (SPEC S22)', async t => {
  const { store, copy } = running(t)
  t.is(await copy(() => void store.close()), 2)
})

test('a copy that never catches up fails (SPEC S22)', async t => {
  for (const bounds of [{ maxCopyPasses: 3 }, { maxTrailBytes: 1 }]) {
    const { path, write, copy } = running(t, bounds)
    await t.throwsAsync(copy(() => write(3)), {
      code: 'STORE',
      message: /faster than it can be copied/
    })
    t.false(existsSync(`${path}-trail`))
  }
})

test('the trail of a killed copy goes at its bound, or at the next start', async t => {
  const { path, store, write } = running(t, { maxTrailBytes: 100 })
  writeFileSync(`${path}-trail`, '')
  write(15)
  t.false(existsSync(`${path}-trail`))
  await store.close()
  writeFileSync(`${path}-trail`, '')
  await readAsNode(path)
  t.false(existsSync(`${path}-trail`))
})
