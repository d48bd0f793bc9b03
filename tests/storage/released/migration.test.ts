/** The migration from schema 1 when something is in its way. released.test.ts checks its result. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { limits } from '../../../engine/limits.js'
import { finish } from '../../../engine/time-slices.js'
import { migrateSchema1 } from '../../../storage/stores/sqlite-migration.js'
import { backUpStores, compactStore, inspectStore,
  verifyStore } from '../../../storage/stores/sqlite-tools.js'
import { temporaryFolder } from '../stores/temporary-folder.js'
import { changeBySql } from '../stores/tools/sample-store.js'
import { ReleasedCluster, unpack } from './directories.js'
import { DAY_MS, EVENT_MS, FORGOTTEN_MS, RECORDS, WRITTEN_MS } from './expected.js'

const FILE = 'offers.sqlite'

function filesIn (dataDir: string): Record<string, Buffer> {
  const files = readdirSync(dataDir)
  return Object.fromEntries(files.map(file => [file, readFileSync(join(dataDir, file))]))
}

test('a start with other settings leaves a file of schema 1 unchanged', async t => {
  const dataDir = unpack(t, 'schema-1/stopped')
  const before = filesIn(dataDir)
  await t.throwsAsync(new ReleasedCluster(t).open(dataDir, { cluster: 'other' }), {
    code: 'CONFIG_CONFLICT',
    message: /written with cluster released/
  })
  t.deepEqual(filesIn(dataDir), before)
})

test('a migration without space for its copy says so, and changes nothing', t => {
  const dataDir = unpack(t, 'schema-1/stopped')
  const before = filesIn(dataDir)
  const options = { path: join(dataDir, FILE), limits, maxFileBytes: 40_000 }
  t.throws(() => finish(migrateSchema1({ options, now: WRITTEN_MS * 1000, onStart: () => {} })), {
    code: 'STORE',
    message: /no space for its copy.*Nothing is lost/
  })
  t.deepEqual(filesIn(dataDir), before)
})

test('a migration replaces a leftover copy, and leaves none', async t => {
  const dataDir = unpack(t, 'schema-1/stopped')
  writeFileSync(join(dataDir, `${FILE}-migrating`), 'the first half of a copy')
  const cluster = new ReleasedCluster(t)
  t.deepEqual(await cluster.records(await cluster.open(dataDir)), RECORDS)
  await cluster.close('a')
  t.deepEqual(readdirSync(dataDir).sort(), [FILE, `${FILE}-count`, `${FILE}-roster`])
})

for (
  const [what, sql] of Object.entries({
    snapshot: 'UPDATE snapshots SET checksum = checksum + 1 WHERE shard = 1',
    delta: 'UPDATE deltas SET checksum = checksum + 1 WHERE shard = 1 AND seq = 2',
    'sequence of deltas': 'DELETE FROM deltas WHERE shard = 1 AND seq = 2'
  })
) {
  test(`a damaged ${what} of schema 1 is reported, and costs no other shard`, async t => {
    const dataDir = unpack(t, 'schema-1/stopped')
    changeBySql(join(dataDir, FILE), sql)
    const cluster = new ReleasedCluster(t, { expect: ['shard-damaged'] })
    const node = await cluster.begin(dataDir)
    t.regex(node.status().caches['offers']?.damage ?? '', /the store of a is damaged/)
    cluster.time.setWrong('operator', cluster.ageMs)
    await cluster.time.wait(
      (await cluster.connect('operator', { cluster: 'released' })).forget('a')
    )
    const cache = node.cache('offers')
    const records = await cluster.records(cache)
    for (const [key, fields] of Object.entries(RECORDS)) {
      if (cache.shardOf(key) !== 1) t.deepEqual(records[key], fields)
    }
    t.like(cluster.eventsOf('shard-damaged'), [{ shard: 1 }])
    await cluster.close('a')
    t.true(inspectStore(join(dataDir, FILE), limits).quarantine.count > 0)
  })
}

test('deletes of schema 1 hold after a split and a year', async t => {
  const dataDir = unpack(t, 'schema-1/stopped')
  const cluster = new ReleasedCluster(t)
  await cluster.open(dataDir)
  cluster.time.setWrong('client', cluster.ageMs)
  const client = await cluster.connect('client', { cluster: 'released' })
  await cluster.time.wait(client.split('offers', 8))
  await cluster.time.until(() => {
    const status = cluster.node('a').status().caches['offers']
    return status?.shards === 8 && status.parentsLeft === 0
  }, 'the split')
  await cluster.close('client')
  await cluster.close('a')
  cluster.ageMs = 400 * DAY_MS
  const cache = await cluster.open(dataDir)
  await cluster.time.advance(120_000)
  const put = (key: string, at: number) =>
    cluster.time.wait(cache.put(key, { price: 1 }, { at, ack: 'durable' }))
  await put('purged', EVENT_MS - 1)
  t.is(await cluster.time.wait(cache.get('purged')), undefined)
  await t.throwsAsync(put('{old}-0', FORGOTTEN_MS - 1), { code: 'EVENT_TOO_OLD' })
})

for (const name of ['schema-1/stopped', 'schema-1/killed']) {
  test(`the store commands say how to migrate ${name}, and lose none of it`, async t => {
    const dataDir = unpack(t, name)
    const [path, backups] = [join(dataDir, FILE), temporaryFolder(t)]
    const refusal = { code: 'STORE', message: /it has schema version 1\. Start a node on this/ }
    const before = filesIn(dataDir)
    t.throws(() => inspectStore(path, limits), refusal)
    t.throws(() => verifyStore(path, limits), refusal)
    t.throws(() => backUpStores([path], join(backups, 'first'), limits), refusal)
    t.deepEqual(filesIn(dataDir), before)
    t.deepEqual(readdirSync(backups), [])
    t.throws(() => compactStore(path, limits), refusal)
    const cluster = new ReleasedCluster(t)
    t.deepEqual(await cluster.records(await cluster.open(dataDir)), RECORDS)
  })
}
