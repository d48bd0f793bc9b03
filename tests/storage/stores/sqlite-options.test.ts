import { mkdtempSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { limits } from '../../../engine/limits.js'
import type { Pacer } from '../../../storage/stores/sqlite-options.js'
import { openSqliteStore } from '../../../storage/stores/sqlite-store.js'
import { batch } from '../../../testing/store-batches.js'

test('a store makes its checkpoint when its pace lets it, and no sooner (SPEC B6)', async t => {
  const directory = mkdtempSync(join(tmpdir(), 'millpond-pace-'))
  t.teardown(() => rmSync(directory, { recursive: true, force: true }))
  const path = join(directory, 'prices.db')
  const delta = new Uint8Array(100_000)
  const hasDelta: boolean[] = []
  const pace: Pacer = async piece => {
    hasDelta.push(statSync(path).size > delta.length)
    piece()
    hasDelta.push(statSync(path).size > delta.length)
  }
  const store = openSqliteStore({ path, limits: { ...limits, maxWalPages: 10 }, pace })
  t.teardown(() => store.close())
  await store.commit(batch({ deltas: [{ shard: 0, delta: new Uint8Array(1) }] }))
  t.deepEqual(hasDelta, [])
  await store.commit(batch({ deltas: [{ shard: 0, delta }] }))
  t.deepEqual(hasDelta, [false, true])
})

test('a pace that is no function is refused by name', t => {
  t.throws(() => openSqliteStore({ path: 'never.db', limits, pace: 10 as never }), {
    instanceOf: TypeError,
    message: /^pace of openSqliteStore must be a function/
  })
})
