import { mkdtempSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { limits, limitsWith } from '../../../engine/limits.js'
import type { Pacer } from '../../../storage/stores/sqlite-file.js'
import { openSqliteStore } from '../../../storage/stores/sqlite-store.js'
import { batch, readAll } from '../../../verification/testing/support.js'

const delta = new Uint8Array(100_000)
const fewPages = limitsWith({ maxWalPages: 10 })

function createPath (t: ExecutionContext): string {
  const directory = mkdtempSync(join(tmpdir(), 'millpond-pace-'))
  t.teardown(() => rmSync(directory, { recursive: true, force: true }))
  return join(directory, 'prices.db')
}

test('a store makes its checkpoint when its pace lets it, and no sooner (SPEC B6)', async t => {
  const path = createPath(t)
  const hasDelta: boolean[] = []
  const pace: Pacer = async chunk => {
    hasDelta.push(statSync(path).size > delta.length)
    chunk()
    hasDelta.push(statSync(path).size > delta.length)
  }
  const store = openSqliteStore({ path, limits: fewPages, pace })
  t.teardown(() => store.close())
  await store.commit(batch({ deltas: [{ shard: 0, delta: new Uint8Array(1) }] }))
  t.deepEqual(hasDelta, [])
  await store.commit(batch({ deltas: [{ shard: 0, delta }] }))
  t.deepEqual(hasDelta, [false, true])
})

test('a pace that fails does not fail the commit that was stored (SPEC S1)', async t => {
  const pace: Pacer = () => Promise.reject(new Error('no room'))
  const store = openSqliteStore({ path: createPath(t), limits: fewPages, pace })
  t.teardown(() => store.close())
  await store.commit(batch({ deltas: [{ shard: 0, delta }] }))
  t.is(readAll(store)[0]?.deltas.length, 1)
})

test('a pace that is no function is refused by name', t => {
  t.throws(() => openSqliteStore({ path: 'never.db', limits, pace: 10 as never }), {
    instanceOf: TypeError,
    message: /^pace of openSqliteStore must be a function/
  })
})
