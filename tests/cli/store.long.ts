/** `millpond store` as a process, beside a node in this one. */
import { readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { openNode } from '../../node/open-node.js'
import { temporaryFolder } from '../storage/stores/temporary-folder.js'
import { changeBySql, sampleStore } from '../storage/stores/tools/sample-store.js'
import { millpond, output } from '../support/millpond-process.js'

test('a node starts from a backup that was made under load (SPEC S1, S21, S22)', async t => {
  const [dataDir, to] = [temporaryFolder(t), join(temporaryFolder(t), 'backups', 'first')]
  const config = { cluster: 'c', name: 'a', caches: { offers: {}, idle: {} } }
  const node = await openNode({ ...config, dataDir })
  t.teardown(() => node.close())
  const keys = Array.from({ length: 200 }, (_, i) => `k${i}`)
  const load = { rounds: 0, goesOn: true }
  const write = async (): Promise<void> => {
    const record = { round: load.rounds + 1, text: 'x'.repeat(2000) }
    await Promise.all(keys.map(key => node.cache('offers').put(key, record, { ack: 'durable' })))
    load.rounds++
  }
  await write()
  const writing = (async () => {
    while (load.goesOn) await write()
  })()
  t.is(await output(t, ['store', 'verify', dataDir]), 'idle: intact\noffers: intact\n')
  const confirmed = load.rounds
  const report = await output(t, ['store', 'backup', dataDir, '--to', to, '--json'])
  load.goesOn = false
  await writing
  t.like(JSON.parse(report), { caches: [{ cache: 'idle' }, { cache: 'offers', damaged: 0 }] })
  const compact = await millpond(t, ['store', 'compact', dataDir])
  t.is(compact.status, 2)
  t.regex(compact.stderr, /^millpond: cannot compact .*Stop its node first\n$/)
  await node.close()

  const modes = ['..', '.', ...readdirSync(to)].map(name => statSync(join(to, name)).mode & 0o777)
  t.deepEqual(modes, [0o700, 0o700, 0o600, 0o600, 0o600, 0o600, 0o600, 0o600])
  const restored = await openNode({ ...config, dataDir: to })
  t.teardown(() => restored.close())
  await restored.whenReady()
  const records = await Promise.all(keys.map(key => restored.cache('offers').get(key)))
  const rounds = records.map(record => Number(record?.round))
  t.true(Math.min(...rounds) >= confirmed)
  t.true(Math.max(...rounds) - Math.min(...rounds) <= 1, 'all records are of one moment')
})

test('damage is status 1, and no backup is written over (SPEC S22)', async t => {
  const [dataDir, to] = [temporaryFolder(t), join(temporaryFolder(t), 'first')]
  changeBySql(await sampleStore(dataDir), 'DELETE FROM blocks WHERE id = 1')
  const backup = await millpond(t, ['store', 'backup', dataDir, '--to', to])
  t.is(backup.status, 1)
  t.regex(backup.stdout, /^offers: damaged, .*\n {2}snapshots: block 0 of shard 0 is missing\n$/)
  const again = await millpond(t, ['store', 'backup', dataDir, '--to', to])
  t.is(again.status, 2)
  t.regex(again.stderr, /already exists/)
  t.regex(await output(t, ['store', 'inspect', to]), /\n {2}log of shard 1 +3 +300\n/)
})
