/** Real files that are damaged where a start does not look, and one of the last release. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { waitFor, batch, bytesOf, readAll } from '../../../verification/testing/support.js'
import type { Fields } from '../../../engine/base/values.js'
import type { MillpondNode } from '../../../node/lifecycle/local-node.js'
import { createNetwork } from '../../../node/system.js'
import { digest64 } from '../../../engine/base/hash.js'
import { limits, limitsWith } from '../../../engine/limits.js'
import { openNode } from '../../../node/open-node.js'
import { openSqliteStore } from '../../../storage/stores/sqlite-store.js'
import { temporaryFolder } from '../stores/temporary-folder.js'
import { randomBytes } from 'node:crypto'
import { EMPTY_METADATA, metadataAfter,
  type ColdMetadata } from '../../../engine/cold/shard-metadata.js'
import { DeltaLogHoles } from '../../../storage/spilling/startup.js'
import { finish } from '../../../engine/time-slices.js'
import { firstLeafOf, openBare, overflowPagesOf } from '../stores/drivers/bare-file.js'

const KEYS = Array.from({ length: 400 }, (_, i) => `k${i}`)
const RECORDS = KEYS.map(key => ({ text: digest64(Buffer.from(key)) }))

async function stoppedPair (t: ExecutionContext) {
  const [folder, network] = [temporaryFolder(t), createNetwork()]
  const events: string[] = []
  const start = () =>
    Promise.all(['a', 'b'].map(async name => {
      const node = await openNode({
        cluster: 'c',
        name,
        dataDir: join(folder, name),
        expectNodes: 2,
        memoryBudgetBytes: 1024,
        timing: { joinWaitMs: 50, settleMs: 50, drainTimeoutMs: 0 },
        caches: { c: { shards: 4, groups: 1 } }
      }, {
        network,
        limits: limitsWith({ maxCheckedStoreBytes: 1 }),
        onEvent: event => void events.push(`${name} ${'phase' in event ? event.phase : event.type}`)
      })
      t.teardown(() => node.close())
      await node.whenReady({ timeoutMs: 30_000 })
      return node
    })) as Promise<[MillpondNode, MillpondNode]>
  const nodes = await start()
  await nodes[0].cache('c').putMany(KEYS.map((key, i) => [key, RECORDS[i] as Fields]), {
    ack: 'all'
  })
  await waitFor(
    () => nodes.every(node => node.status().caches['c']?.residency?.cold === 4),
    'spills'
  )
  // If `a` outlived `b`, it might have writes that `b` lacks, and `b` could not repair it.
  for (const node of nodes) await node.close()
  return { path: join(folder, 'a', 'c.sqlite'), start, events }
}

function inFile<T> (path: string, work: (db: ReturnType<typeof openBare>) => T): T {
  const db = openBare(path)
  try {
    return work(db)
  } finally {
    db.close()
  }
}

const DAMAGES: Record<string, (path: string) => unknown> = {
  'a rotten block': path =>
    inFile(path, db => db.exec('UPDATE blocks SET checksum = 1 WHERE shard = 2')),
  'a missing block': path => inFile(path, db => db.exec('DELETE FROM blocks WHERE shard = 2')),
  'a rotten snapshot': path =>
    inFile(path, db => db.exec("UPDATE snapshots SET data = x'00' WHERE shard = 2")),
  'a zeroed page': path => {
    const at = firstLeafOf(path, 'blocks')
    writeFileSync(path, readFileSync(path).fill(0, at, at + 4096))
  }
}

for (const [name, damage] of Object.entries(DAMAGES)) {
  test(`${name} is reported, misleads no reader, and is fetched again (SPEC S20)`, async t => {
    const { path, start, events } = await stoppedPair(t)
    damage(path)
    events.length = 0
    const [a, b] = await start()
    const read = () => a.cache('c').getMany(KEYS, { timeoutMs: 30_000 })
    t.deepEqual(await read(), RECORDS)
    t.true(events.slice(events.indexOf('a shard-damaged')).includes('a syncing'), events.join())
    await a.whenReady({ timeoutMs: 30_000 })
    await a.cache('c').put('new', { n: 1 }, { ack: { durable: 2 } })
    await b.close()
    t.deepEqual(await read(), RECORDS)
  })
}

test('a file of schema version 9 is migrated by its first commit (SPEC S23)', async t => {
  const { path } = await stoppedPair(t)
  inFile(path, db => db.exec('DROP TABLE notes; PRAGMA user_version = 9'))
  for (const version of [9, 11]) {
    const store = openSqliteStore({ path, limits })
    t.is(await store.cold?.hotSet(), undefined)
    t.is(readAll(store).length, 4)
    if (version === 11) await store.commit(batch({}))
    await store.close()
    t.is(inFile(path, db => db.pragma('user_version', { simple: true })), version)
  }
})

test('blocks that an earlier run left dead go after a cold start (SPEC S3, S19)', async t => {
  const path = join(temporaryFolder(t), 'c.sqlite')
  const blocks = Array.from({ length: 200 }, (_, shard) => ({ shard, index: 0, block: bytesOf(1) }))
  const first = openSqliteStore({ path, limits })
  await first.commit(
    batch({ blocks, snapshots: [50, 150].map(shard => ({ shard, snapshot: bytesOf(1) })) })
  )
  await first.close()
  const store = openSqliteStore({ path, limits })
  for (let page = 0; await store.cold?.rows(page) !== null; page++);
  for (let i = 0; i < 5; i++) await store.commit(batch({}))
  await store.close()
  t.deepEqual(inFile(path, db => db.prepare('SELECT shard FROM blocks').pluck().all()), [50, 150])
})

test('a salvage finds damage that no read has met (SPEC S11, S20)', async t => {
  const { path, start, events } = await stoppedPair(t)
  DAMAGES['a rotten block']?.(path)
  const [a] = await start()
  t.false(events.includes('a shard-damaged'))
  await a.salvage()
  t.true(events.includes('a shard-damaged'))
})

test('a page that goes bad after SQLite has cached it is repaired (SPEC S20)', async t => {
  const path = join(temporaryFolder(t), 'c.sqlite')
  const block = new Uint8Array(randomBytes(60_000))
  const first = openSqliteStore({ path, limits })
  await first.commit(
    batch({
      blocks: [{ shard: 1, index: 0, block }],
      snapshots: [{ shard: 1, snapshot: bytesOf(1) }]
    })
  )
  await first.close()
  const at = overflowPagesOf(path)[3] as number
  const store = openSqliteStore({ path, limits })
  t.teardown(() => store.close())
  writeFileSync(path, readFileSync(path).fill(0, at, at + 4096), { flag: 'r+' })
  t.like(await store.cold?.mend('all'), [{ shard: 1 }])
  await t.notThrowsAsync(store.commit(batch({ drops: [1] })))
})

test('the quarantine keeps all damage of one run, and later deltas (SPEC S20)', async t => {
  const path = join(temporaryFolder(t), 'c.sqlite')
  const deltasOf = (byte: number) => [0, 1, 2].map(shard => ({ shard, delta: bytesOf(byte) }))
  const snapshots = [0, 1].map(shard => ({ shard, snapshot: bytesOf(1) }))
  const first = openSqliteStore({ path, limits })
  await first.commit(
    batch({ snapshots, blocks: [0, 1].map(shard => ({ shard, index: 0, block: bytesOf(1) })) })
  )
  await first.commit(batch({ deltas: [...deltasOf(5), ...deltasOf(6)] }))
  await first.close()
  inFile(path, db => db.exec('UPDATE blocks SET checksum = 1'))
  const store = openSqliteStore({ path, limits: { ...limits, maxQuarantinedBlobs: 1 } })
  t.teardown(() => store.close())
  for (const shard of [0, 1]) await store.cold?.mend(shard)
  for (const parts of [{ deltas: deltasOf(7) }, { snapshots }, { deltas: deltasOf(8) }]) {
    await store.commit(batch(parts))
  }
  const kept = (await store.quarantined?.(0))?.blobs.flatMap(blob =>
    blob.kind === 'delta' ? `${blob.shard}:${blob.bytes.join()}` : []
  )
  t.deepEqual(kept, ['0:5', '0:6', '1:5', '1:6', '0:7', '1:7'])
})

test('a start tells a delta log with a hole from one that is out of order (SPEC S19, S20)', t => {
  const holes = new DeltaLogHoles()
  for (const [shard, clocks] of [[0, 1, 2], [2, 0, 1], [1, 2], [3, 0, 1]].entries()) {
    let row: ColdMetadata = EMPTY_METADATA
    for (const clock of clocks) {
      const runs = [{ incarnation: 7, clock, length: 1, entries: null }]
      holes.note(shard, row, runs)
      row = metadataAfter(row, runs, limits)
    }
  }
  const found: number[] = []
  finish(holes.finding(limits, shard => found.push(shard)))
  t.deepEqual(found, [2, 3])
})
