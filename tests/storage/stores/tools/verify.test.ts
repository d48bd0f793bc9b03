import { cpSync, readFileSync, renameSync, statSync, truncateSync, writeFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import test from 'ava'
import { limits } from '../../../../engine/limits.js'
import { SCHEMA_VERSION } from '../../../../storage/stores/sqlite-schema.js'
import { openSqliteStore } from '../../../../storage/stores/sqlite-store.js'
import { compactStore, inspectStore, verifyStore } from '../../../../storage/stores/sqlite-tools.js'
import { temporaryFolder } from '../temporary-folder.js'
import { changeBySql, EMPTY_BATCH, filesBeside, readAsNode, sampleStore } from './sample-store.js'

/** Swaps the first two rows in the one page of a table, counted in the order of the schema. */
const disorder = (table: number) => (path: string): void => {
  const bytes = readFileSync(path)
  bytes.subarray(table * 4096 + 8, table * 4096 + 12).swap32().swap16()
  writeFileSync(path, bytes)
}
const zero = (page: number) => (path: string): void =>
  writeFileSync(path, readFileSync(path).fill(0, page * 4096, (page + 1) * 4096))

const DAMAGE: Array<[what: string, how: string | ((path: string) => void), finding: RegExp]> = [
  ['a changed setting', "UPDATE meta SET value = 'x'", /"cache" is damaged/],
  ['a changed column', 'ALTER TABLE quarantine RENAME seq TO sep',
    /quarantine has an unexpected definition/],
  ['a changed snapshot', "UPDATE snapshots SET data = x'00' WHERE shard = 0",
    /snapshots: the snapshot of/],
  ['a changed drop', 'UPDATE snapshots SET row_checksum = 1 WHERE shard = 2', /shard 2 is damaged/],
  ['a missing snapshot', 'DELETE FROM snapshots WHERE shard = 0',
    /shard 0 has a missing or duplicate delta/],
  ['a changed block', "UPDATE blocks SET data = x'00' WHERE id = 2", /block 1 of shard 0 is dam/],
  ['a missing block', 'DELETE FROM blocks WHERE id = 1', /block 0 of shard 0 is missing/],
  ['a changed delta', "UPDATE commits SET data = x'00' WHERE id = 2", /delta 2 of shard 1/],
  ['a changed place', 'UPDATE commits SET places = ZEROBLOB(28) WHERE id = 5', /commit 5/],
  ['a missing commit', 'DELETE FROM commits WHERE id = 2',
    /shard 1 has a missing or duplicate delta/],
  ['a commit in the place of another',
    'REPLACE INTO commits SELECT 2, places, data FROM commits WHERE id = 1',
    /shard 1 has a missing or duplicate delta/],
  ['a changed cursor', "UPDATE cursors SET data = x'00'", /"a" in shard 0/],
  ['disorder among commits', disorder(4), /out of order/],
  ['disorder among cursors', disorder(5), /not in PRIMARY KEY order/],
  ['a page of zeroes', zero(3), /^pages: /],
  ['a first page of zeroes', zero(0), /not a database/],
  ['a cut within a page', path => truncateSync(path, statSync(path).size - 1),
    /in the middle of a page/],
  ['a cut of pages', path => truncateSync(path, 8192), /malformed/],
  ['a log without its file', path => renameSync(path, `${path}-wal`), /missing or empty/],
  ['a lost roster', path => writeFileSync(`${path}-roster`, 'no checksum'),
    /-roster file .* is damaged/]
]
for (const [what, how, finding] of DAMAGE) {
  test(`verify finds ${what}, compact refuses it, and no byte changes (SPEC S22)`, async t => {
    const path = await sampleStore(temporaryFolder(t))
    if (typeof how === 'string') changeBySql(path, how)
    else how(path)
    const before = filesBeside(path)
    t.regex(verifyStore(path, limits).findings.join('\n'), finding)
    t.true(compactStore(path, limits).damaged > 0)
    t.deepEqual(filesBeside(path), before)
  })
}

test('damage counts until a node has set it aside (SPEC S22)', async t => {
  const path = await sampleStore(temporaryFolder(t))
  changeBySql(path, "UPDATE commits SET data = x'00' WHERE id = 2")
  zero(2)(path)
  t.is(verifyStore(path, { ...limits, maxStoreReportItems: 1 }).findings.length, 1)
  await openSqliteStore({ path, limits }).close()
  t.regex(verifyStore(path, limits).findings.join(), /was rebuilt/)
  await readAsNode(path)
  const { quarantine } = inspectStore(path, limits)
  t.true(quarantine.count > 0)
  t.deepEqual(compactStore(path, limits).findings, [])
  t.deepEqual(inspectStore(path, limits).quarantine, quarantine)
})

test('a table that a node has put in order is sound (SPEC S22)', async t => {
  const path = await sampleStore(temporaryFolder(t))
  disorder(4)(path)
  await readAsNode(path)
  t.deepEqual(verifyStore(path, limits).findings, [])
})

test('the log of a killed node is read, and stays as it is (SPEC S22)', async t => {
  const first = await sampleStore(temporaryFolder(t))
  const path = join(temporaryFolder(t), basename(first))
  const store = openSqliteStore({ path: first, limits })
  await store.commit({ ...EMPTY_BATCH, deltas: [{ shard: 9, delta: new Uint8Array(500) }] })
  cpSync(dirname(first), dirname(path), { recursive: true })
  await store.close()
  const before = filesBeside(path)
  t.is(verifyStore(path, limits).damaged, 0)
  t.like(inspectStore(path, limits), {
    schemaVersion: SCHEMA_VERSION,
    fileBytes: statSync(path).size,
    walBytes: statSync(`${path}-wal`).size,
    snapshots: { count: 1 },
    blocks: { count: 2 },
    tails: { count: 5, bytes: 900 },
    cursors: { count: 2, bytes: 2 },
    longestTails: [{ shard: 9 }, { shard: 1, count: 3, bytes: 300 }, { shard: 0 }]
  })
  t.deepEqual(filesBeside(path), before)
})

test('files of other versions and programs are refused (SPEC S22)', async t => {
  const path = await sampleStore(temporaryFolder(t))
  const others = ['user_version = 8', `user_version = ${SCHEMA_VERSION + 1}`, 'application_id = 1']
  for (const pragma of others) {
    changeBySql(path, `PRAGMA ${pragma}`)
    const message = pragma.startsWith('user') ? /has schema version/ : /another program/
    t.throws(() => verifyStore(path, limits), { code: 'STORE', message })
  }
})
