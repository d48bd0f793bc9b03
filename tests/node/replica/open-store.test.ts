/** The stores of a node, and of the caches that it runs without. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { limits } from '../../../engine/limits.js'
import { offlineCaches } from '../../../node/replica/open-store.js'
import { openSqliteStore } from '../../../storage/stores/sqlite-store.js'

test('a store that another process has open is not taken for none (SPEC R22)', async t => {
  const dataDir = await mkdtemp(join(tmpdir(), 'millpond-shelved-'))
  t.teardown(() => rm(dataDir, { recursive: true, force: true }))
  const offline = () =>
    offlineCaches({ dataDir, caches: { run: { shards: 1, replicas: 1 } } }, limits)
  const stores = ['run', 'old'].map(cache => {
    const store = openSqliteStore({ path: join(dataDir, `${cache}.sqlite`), limits })
    store.setMeta('store', `disk of ${cache}`)
    return store
  })
  await writeFile(join(dataDir, 'other.sqlite'), 'of another program')
  t.is(offline(), undefined, 'it cannot be known')
  await Promise.all(stores.map(store => store.close()))
  t.deepEqual(offline(), [['old', 'disk of old']])
})
