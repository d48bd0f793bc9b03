/** The stores of a node, and of the caches that it runs without. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { limits } from '../../../engine/limits.js'
import { intervals } from '../../../engine/timing.js'
import { turnsOf } from '../../../engine/turns.js'
import { checkNodeConfig } from '../../../node/config.js'
import { openStore, shelvedCaches } from '../../../node/replica/open-store.js'
import { systemPorts } from '../../../node/system-ports.js'
import { openSqliteStore } from '../../../storage/stores/sqlite-store.js'

test('a store that another process has open is not taken for none (SPEC R22)', async t => {
  const dataDir = await mkdtemp(join(tmpdir(), 'millpond-shelved-'))
  t.teardown(() => rm(dataDir, { recursive: true, force: true }))
  const shelved = () =>
    shelvedCaches({ dataDir, caches: { run: { shards: 1, replicas: 1 } } }, limits)
  const stores = ['run', 'old'].map(cache => {
    const store = openSqliteStore({ path: join(dataDir, `${cache}.sqlite`), limits })
    store.setMeta('store', `disk of ${cache}`)
    return store
  })
  await writeFile(join(dataDir, 'other.sqlite'), 'of another program')
  t.is(shelved(), undefined, 'it cannot be known')
  await Promise.all(stores.map(store => store.close()))
  t.deepEqual(shelved(), [['old', 'disk of old']])
})

test('the checkpoint of a commit goes ahead of the requests that wait (SPEC B6, S7)', async t => {
  const dataDir = await mkdtemp(join(tmpdir(), 'millpond-upkeep-'))
  t.teardown(() => rm(dataDir, { recursive: true, force: true }))
  let nowMs = 0
  const ports = { ...systemPorts, clock: { wallMs: () => nowMs, monotonicMs: () => nowMs } }
  const shape = { shards: 1, groups: 1, replicas: 1 }
  const { store } = await openStore(
    checkNodeConfig({ cluster: 'c', name: 'a', caches: { c: shape }, dataDir }, limits),
    'c',
    shape,
    { limits: { ...limits, maxWalPages: 1 }, ports }
  )
  t.teardown(() => store.close())
  let served = 0
  const requests = Array.from({ length: 20 }, () =>
    turnsOf(ports).run(() => {
      nowMs += intervals.turnBudgetMs
      served++
    }))
  const deltas = [{ shard: 0, delta: new Uint8Array(8) }]
  await store.commit({ deltas, snapshots: [], cursors: [], drops: [] })
  t.true(served <= 2, `${served} requests came first`)
  await Promise.all(requests)
})
