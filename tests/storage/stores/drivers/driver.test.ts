/**
 * The duties of a driver, where the two differ by themselves. tests/package/installed.long.ts runs
 * this file, and all tests of the store, on node:sqlite.
 */
import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { type SqlConnection, sqliteDriver,
  sqliteDriverName } from '../../../../storage/stores/sqlite-driver.js'
import { temporaryFolder } from '../temporary-folder.js'
import { openBare } from './bare-file.js'

// ava does not take the errors of better-sqlite3 for errors

const EXPECTED = process.env['EXPECTED_DRIVER'] ?? 'better-sqlite3'

function withTable (t: ExecutionContext): SqlConnection {
  const db = openBare(':memory:')
  t.teardown(() => void db.close())
  db.exec('CREATE TABLE t (id INTEGER PRIMARY KEY, data BLOB NOT NULL) STRICT')
  return db
}

test(`the driver is ${EXPECTED} (SPEC U1)`, t => {
  t.is<string, string>(sqliteDriverName(), EXPECTED)
})

test('empty bytes are a blob, and a huge integer is a number, also for a function', t => {
  const db = withTable(t)
  db.prepare('INSERT INTO t VALUES (9223372036854775807, ?)').run(
    new Uint8Array(new ArrayBuffer(0))
  )
  t.deepEqual(db.prepare('SELECT * FROM t').all(), [{ id: 2 ** 63, data: Buffer.alloc(0) }])
  db.function('kind', { deterministic: true }, (value: unknown) => typeof value)
  t.deepEqual(db.prepare('SELECT kind(id), id FROM t').raw().get(), ['number', 2 ** 63])
})

test('a transaction that fails is taken back, and within another one only that part', t => {
  const db = withTable(t)
  const add = db.transaction((...ids: number[]) => {
    for (const id of ids) db.prepare("INSERT INTO t VALUES (?, x'')").run(id)
  })
  assert.throws(() => add(1, 1), { message: /UNIQUE/ })
  db.transaction(() => {
    add(2)
    assert.throws(() => add(3, 2), { message: /UNIQUE/ })
    add(4)
  }).exclusive()
  t.deepEqual(db.prepare('SELECT id FROM t').pluck().all(), [2, 4])
})

test('a statement works again after a loop that has failed, or was left', t => {
  const db = withTable(t)
  db.exec("INSERT INTO t VALUES (1, x''), (2, x'')")
  const sizes = db.prepare<[number]>('SELECT ABS(CAST(? AS INTEGER)) FROM t').pluck()
  assert.throws(() => [...sizes.iterate(-(2 ** 63))], { code: 'SQLITE_ERROR' })
  t.is(sizes.get(-1), 1)
  const [first] = sizes.iterate(-2)
  t.is(first, 2)
  t.notThrows(() => db.exec('DROP TABLE t'))
})

test('a file that must exist is not made, and a locked one is busy', t => {
  const path = join(temporaryFolder(t), 'file')
  assert.throws(() => sqliteDriver().connect(path, { mustExist: true }), {
    code: 'SQLITE_CANTOPEN'
  })
  t.false(existsSync(path))
  const [first, second] = [openBare(path), openBare(path)]
  first.exec('BEGIN EXCLUSIVE')
  assert.throws(() => second.exec('BEGIN EXCLUSIVE'), { code: 'SQLITE_BUSY' })
  for (const db of [first, second, second]) db.close()
  t.false(second.open)
})
