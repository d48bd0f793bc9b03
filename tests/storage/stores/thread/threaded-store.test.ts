/** A SQLite store on the store thread: the contract, and what can get lost on the way there. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { StoreError } from '../../../../engine/errors.js'
import { limits } from '../../../../engine/limits.js'
import type { Store } from '../../../../storage/store.js'
import { ROWS_PER_STEP } from '../../../../storage/stores/sqlite-schema.js'
import { packedBatch, unpackedBatch,
  type ThreadedStoreOptions } from '../../../../storage/stores/thread-messages.js'
import { sharedStoreThread, ThreadedStore } from '../../../../storage/stores/threaded-store.js'
import { batch, bytesOf, readAll } from '../../../../verification/testing/support.js'
import { storeContract } from '../../../../verification/testing/store-contract.js'
import { underAva } from '../../../contracts/under-ava.js'
import { temporaryFolder } from '../temporary-folder.js'
import { execInFile } from '../drivers/bare-file.js'

let thread: Awaited<ReturnType<typeof sharedStoreThread>>
test.before(async () => {
  thread = await sharedStoreThread()
})

function open (path: string, options: Partial<ThreadedStoreOptions> = {}): Store {
  const store = new ThreadedStore(thread, { path, limits, ...options })
  thread.resultNow(store.opening)
  return store
}

const pathFor = (t: ExecutionContext): string => join(temporaryFolder(t), 'prices.db')

storeContract({
  test: underAva(test),
  name: 'sqlite on a thread',
  createPlace: () => {
    const folder = mkdtempSync(join(tmpdir(), 'millpond-store-'))
    return {
      open: () => open(join(folder, 'prices.db')),
      remove: () => rmSync(folder, { recursive: true, force: true })
    }
  }
})

test('an error keeps its advice, its facts and the code of its cause (SPEC S8)', async t => {
  const path = pathFor(t)
  writeFileSync(path, 'no database, and long enough to be taken for one'.repeat(100))
  const refused = t.throws(() => open(path), { instanceOf: StoreError, message: /not a SQLite/ })
  t.like(refused, { changed: 'no', retryable: false, cause: { code: 'SQLITE_NOTADB' } })
  const store = open(pathFor(t), { maxFileBytes: 200_000 })
  t.teardown(() => store.close())
  const large = batch({ deltas: [{ shard: 0, delta: new Uint8Array(1_000_000) }] })
  const full = await t.throwsAsync(store.commit(large), { instanceOf: StoreError })
  t.like(full, { retryable: true, cause: { code: 'SQLITE_FULL' } })
  await store.commit(batch({ deltas: [{ shard: 0, delta: bytesOf(1) }] }))
  t.deepEqual(readAll(store)[0]?.deltas, [bytesOf(1)])
})

test('commits that nobody awaits are stored in order, before a close (SPEC S1, S8)', async t => {
  const path = pathFor(t)
  const store = open(path, { limits: { ...limits, maxWalPages: 3 } })
  const deltas = Array.from({ length: 50 }, (_, i) => bytesOf(i))
  const commits = deltas.map((delta, i) => {
    if (i % 10 === 9) store.setMeta('last', String(i))
    return store.commit(batch({ deltas: [{ shard: 0, delta }] }))
  })
  const closing = store.close()
  await store.close()
  const again = open(path)
  t.teardown(() => again.close())
  t.deepEqual([readAll(again)[0]?.deltas, again.getMeta('last')], [deltas, '49'])
  await Promise.all([closing, ...commits])
})

test('a store that is closed at any step of a read lets go of its file (SPEC S6)', async t => {
  const path = pathFor(t)
  const first = open(path)
  const shards = Array.from({ length: ROWS_PER_STEP * 3 }, (_, shard) => shard)
  await first.commit(batch({ snapshots: shards.map(shard => ({ shard, snapshot: bytesOf(1) })) }))
  await first.close()
  for (let steps = 1; steps < 12; steps++) {
    const store = open(path)
    const reader = store.shards()[Symbol.iterator]()
    for (let i = 0; i < steps; i++) reader.next()
    await store.close()
    t.throws(() => [...{ [Symbol.iterator]: () => reader }], { message: /it is closed/ })
  }
})

test('damage that one reader stops short of is reported to the next (SPEC S2, S8)', async t => {
  const path = pathFor(t)
  const first = open(path)
  const snapshots = [0, 1, 2].map(shard => ({ shard, snapshot: bytesOf(shard) }))
  await first.commit(batch({ snapshots }))
  await first.close()
  execInFile(path, "UPDATE snapshots SET data = x'ff' WHERE shard = 1")
  const store = open(path)
  t.teardown(() => store.close())
  for (const stored of store.shards()) if (stored !== null) break
  t.deepEqual(readAll(store).map(({ damaged }) => damaged), [0, 1, 0])
})

test('a blob that is a view travels without the bytes around it', t => {
  const all = Uint8Array.from({ length: 1000 }, (_, i) => i)
  const given = batch({
    deltas: [{ shard: 0, delta: all.subarray(1, 3) }],
    snapshots: [{ shard: 1, snapshot: all.subarray(5, 6) }],
    cursors: [all.subarray(7, 8), null].map(cursor => ({ shard: 2, consumerGroup: 'g', cursor })),
    drops: [3]
  })
  const packed = packedBatch(given)
  t.deepEqual(unpackedBatch(structuredClone(packed)), given)
  t.deepEqual(new Uint8Array(packed.buffer), bytesOf(1, 2, 7, 5))
})
