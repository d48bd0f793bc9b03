/** Dead blocks of small shards wait for a sweep. */
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { limits } from '../../../../engine/limits.js'
import { openSqliteStore } from '../../../../storage/stores/sqlite-store.js'
import { batch } from '../../../../verification/testing/support.js'
import { temporaryFolder } from '../temporary-folder.js'
import { openBare } from '../drivers/bare-file.js'

const SHARDS = 100

/** A store in which each shard is one block of so many bytes. */
async function filled (t: ExecutionContext, bytes: number, maxFileBytes = 2 ** 30) {
  const path = join(temporaryFolder(t), 'c.sqlite')
  const store = openSqliteStore({ path, limits, maxFileBytes })
  const compact = (shard: number): Promise<void> =>
    store.commit(batch({
      blocks: [{ shard, index: 0, block: randomBytes(bytes) }],
      snapshots: [{ shard, snapshot: Uint8Array.of(1) }]
    }))
  for (let shard = 0; shard < SHARDS; shard++) await compact(shard)
  const closeAndCount = async (): Promise<unknown> => {
    await store.commit(batch({}))
    await store.close()
    const db = openBare(path)
    t.teardown(() => void db.close())
    return db.prepare('SELECT COUNT(*) FROM blocks').pluck().get()
  }
  return { compact, closeAndCount }
}

test('small dead blocks go once they are as many as the shards (SPEC S3)', async t => {
  const { compact, closeAndCount } = await filled(t, 500)
  for (let i = 0; i < SHARDS * 3 + 7; i++) await compact(i % 3)
  t.is(await closeAndCount(), SHARDS + 7)
})

test('a large dead block waits for no sweep (SPEC S3)', async t => {
  const { compact, closeAndCount } = await filled(t, 5000)
  for (let i = 0; i < 7; i++) await compact(0)
  t.is(await closeAndCount(), SHARDS)
})

test('a full file is swept at once (SPEC S3)', async t => {
  const { compact, closeAndCount } = await filled(t, 1900, SHARDS * 2600)
  for (let i = 0; i < SHARDS * 2; i++) await t.notThrowsAsync(compact(i % SHARDS))
  await closeAndCount()
})
