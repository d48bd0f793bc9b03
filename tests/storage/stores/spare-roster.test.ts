/** The roster finds room on a full disk, or is known to be lost. */
import { readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { SmallDisk } from '../../../verification/chaos/cluster-disks.js'
import { StoreError } from '../../../engine/errors.js'
import { limits } from '../../../engine/limits.js'
import type { Store } from '../../../storage/store.js'
import { openSqliteStore } from '../../../storage/stores/sqlite-store.js'
import { batch } from '../../../verification/testing/support.js'

test.serial('a full disk keeps the roster, and nothing else (SPEC R22)', async t => {
  const disk = await SmallDisk.make(t, 3)
  const path = join(disk.folder, 'a.db')
  let store = openSqliteStore({ path, limits })
  const again = async (): Promise<Store> => {
    await store.close().catch(() => {}) // it has no room for what is in its log
    return openSqliteStore({ path, limits })
  }
  store.setMeta('roster', 'before')
  await disk.fill(process.pid)
  for (const length of [3000, 1, 2000]) {
    const roster = 'x'.repeat(length)
    store.setMeta('roster', roster)
    const delta = new Uint8Array(4096) // a smaller one may fit into the last block of the log
    await t.throwsAsync(store.commit(batch({ deltas: [{ shard: 1, delta }] })), {
      instanceOf: StoreError
    })
    t.is(store.getMeta('roster'), roster)
    store = await again()
    t.is(store.getMeta('roster'), roster)
  }
  await disk.empty(process.pid)
  store.setMeta('roster', 'after')
  store = await again()
  t.is(store.getMeta('roster'), 'after')
  await store.close()
  const spare = readFileSync(`${path}-roster`)
  t.is(spare.length, limits.spareDiskBytes)
  t.deepEqual(spare.subarray(0, 8), Buffer.alloc(8), 'the database has it')
})

test.serial('a roster for which there was no room is known to be lost (SPEC R22)', async t => {
  const disk = await SmallDisk.make(t, 3)
  const path = join(disk.folder, 'a.db')
  let store = openSqliteStore({ path, limits })
  store.setMeta('roster', 'before')
  rmSync(`${path}-roster`)
  await disk.fill(process.pid)
  t.throws(() => store.setMeta('roster', 'x'.repeat(5000)), { instanceOf: StoreError })
  await store.close().catch(() => {})
  await disk.empty(process.pid)
  store = openSqliteStore({ path, limits })
  t.is(store.getMeta('roster'), '')
  store.setMeta('roster', 'after')
  await store.close()
  store = openSqliteStore({ path, limits })
  t.is(store.getMeta('roster'), 'after')
  await store.close()
})
