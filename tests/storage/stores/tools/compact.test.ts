import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import test from 'ava'
import { limits } from '../../../../engine/limits.js'
import { bytesOfLog } from '../../../../storage/stores/sqlite-file.js'
import { openSqliteStore } from '../../../../storage/stores/sqlite-store.js'
import { compactStore, inspectStore } from '../../../../storage/stores/sqlite-tools.js'
import { temporaryFolder } from '../temporary-folder.js'
import { changeBySql, EMPTY_BATCH, readAsNode, sampleStore } from './sample-store.js'
import { openBare } from '../drivers/bare-file.js'

const PROGRAM = [...process.execArgv,
  fileURLToPath(import.meta.url.replace('compact.test', 'compact-once'))]
const withPrlimit = spawnSync('prlimit', ['--version']).status === 0 ? test.serial : test.skip

test('compact leaves only the live rows, and the store goes on from them (SPEC S22)', async t => {
  const path = await sampleStore(temporaryFolder(t), 100_000)
  const before = await readAsNode(path)
  t.like(inspectStore(path, limits), { deadBlocks: { count: 1 }, deadDeltas: { count: 7 } })
  const { bytesBefore, bytesAfter } = compactStore(path, limits)
  t.true(bytesBefore > 1_400_000 && bytesAfter < 660_000, `${bytesBefore} to ${bytesAfter}`)
  const none = { count: 0, bytes: 0 }
  t.like(inspectStore(path, limits), { deadBlocks: none, deadDeltas: none, freePages: none })
  t.deepEqual(await readAsNode(path), before)
  const store = openSqliteStore({ path, limits })
  const deltas = [0, 1, 2].map(shard => ({ shard, delta: Uint8Array.of(9) }))
  await store.commit({ ...EMPTY_BATCH, deltas })
  t.deepEqual([...store.shards()].flatMap(stored => stored?.deltas.length ?? []), [2, 4, 1])
  await store.close()
})

test('compact keeps the schema version, and tables that it does not know (SPEC S22)', async t => {
  const path = await sampleStore(temporaryFolder(t))
  changeBySql(path, 'CREATE TABLE later AS SELECT 7 AS n; PRAGMA user_version = 9')
  t.is(compactStore(path, limits).damaged, 0)
  t.is(inspectStore(path, limits).schemaVersion, 9)
  const db = openBare(path)
  t.deepEqual(db.prepare('SELECT n FROM later').all(), [{ n: 7 }])
  db.close()
})

test.serial('a kill during compact loses nothing (SPEC S22)', async t => {
  const path = await sampleStore(temporaryFolder(t), 2_000_000)
  const before = await readAsNode(path)
  // Among the deltas, and in the VACUUM.
  for (const logBytes of [1_000_000, 8_000_000]) {
    const child = spawn(process.execPath, [...PROGRAM, path], { stdio: 'inherit' })
    const ended = once(child, 'exit')
    while (child.exitCode === null && bytesOfLog(path) < logBytes) await sleep(1)
    child.kill('SIGKILL')
    t.not((await ended)[0], 1)
    t.deepEqual(await readAsNode(path), before)
  }
})

withPrlimit('a compact that runs out of room loses nothing, and says so (SPEC S22)', async t => {
  const path = await sampleStore(temporaryFolder(t), 2_000_000)
  const before = await readAsNode(path)
  const { stderr } = spawnSync('prlimit', ['--fsize=3000000', process.execPath, ...PROGRAM, path])
  t.regex(String(stderr), /cannot compact the store .*Nothing is lost. Free or add disk space/)
  t.is(compactStore(path, limits).damaged, 0)
  t.deepEqual(await readAsNode(path), before)
})
