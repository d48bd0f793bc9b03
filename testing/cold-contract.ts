/**
 * The part of the contract that is about `cold`. These tests pass trivially for a store without it.
 * Each adapter tests damage itself.
 */
import assert from 'node:assert/strict'
import { batch, bytesOf } from './store-batches.js'
import { blobsIn, type ColdReads } from '../storage/cold-reads.js'
import type { DeclareStoreTest } from './block-contract.js'
import type { Store } from '../storage/store.js'

const deltaOf = (shard: number, byte: number) => ({ shard, delta: bytesOf(byte) })
const COMPACTED = {
  blocks: [{ shard: 1, index: 0, block: bytesOf(8) }],
  snapshots: [{ shard: 1, snapshot: bytesOf(9) }]
}

async function deltaLogOf (cold: ColdReads, shard: number): Promise<unknown[]> {
  const deltaLog = await cold.tail(shard)
  assert.ok(deltaLog !== undefined)
  assert.deepEqual(deltaLog.onlyBlock ?? bytesOf(8), bytesOf(8))
  return [deltaLog.snapshot?.[0], ...Array.from(blobsIn(deltaLog.deltas), ({ blob }) => blob[0])]
}

async function rowsOf (cold: ColdReads): Promise<string[]> {
  const found: string[] = []
  for (let number = 0, page; (page = await cold.rows(number)) !== null; number++) {
    assert.ok(page.kind !== 'damaged')
    if (page.kind === 'cursors') found.push(...page.shards.map(shard => `cursors ${shard}`))
    else {
      for (const { shard, blob } of blobsIn(page.blobs)) {
        found.push(`${page.kind} ${shard} ${blob.join()}`)
      }
    }
  }
  return found
}

export function coldContract (declare: DeclareStoreTest): void {
  const contract = (
    title: string,
    run: (store: Store, cold: ColdReads, open: () => Store) => Promise<void>
  ): void =>
    declare(`with cold reads: ${title}`, async (store, place) => {
      if (store.cold !== undefined) await run(store, store.cold, () => place.open())
    })

  contract('tail returns the deltas after the snapshot, in order', async (store, cold) => {
    assert.deepEqual(await deltaLogOf(cold, 1), [undefined])
    await store.commit(batch({ deltas: [deltaOf(1, 1), deltaOf(2, 2), deltaOf(1, 3)] }))
    assert.deepEqual(await deltaLogOf(cold, 1), [undefined, 1, 3])
    await store.commit(batch(COMPACTED))
    for (const byte of [5, 4]) await store.commit(batch({ deltas: [deltaOf(1, byte)] }))
    assert.deepEqual(await cold.mend(1), [])
    assert.deepEqual(await deltaLogOf(cold, 1), [9, 5, 4])
    await store.commit(batch({ drops: [1], deltas: [deltaOf(1, 6)] }))
    assert.deepEqual(
      [await deltaLogOf(cold, 1), await deltaLogOf(cold, 2)],
      [[undefined, 6], [undefined, 2]]
    )
  })

  contract(
    'startup needs only rows, and later commits continue from them',
    async (store, _, open) => {
      await store.commit(batch({ deltas: [deltaOf(1, 1), deltaOf(0, 2), deltaOf(4, 7)] }))
      await store.commit(
        batch({
          ...COMPACTED,
          drops: [4],
          cursors: [{ shard: 3, consumerGroup: 'g', cursor: bytesOf(1) }]
        })
      )
      await store.commit(
        batch({ deltas: [deltaOf(1, 3)], blocks: [{ shard: 2, index: 0, block: bytesOf(7) }] })
      )
      await store.close()
      const again = open()
      const cold = again.cold as ColdReads
      const rows = await rowsOf(cold)
      assert.ok(rows.indexOf('snapshots 1 9') < rows.findIndex(row => row.startsWith('deltas')))
      assert.deepEqual(rows.sort(), ['cursors 3', 'deltas 0 2', 'deltas 1 3', 'snapshots 1 9'])
      assert.ok(await cold.bytes() > 0)
      for (const byte of [4, 5]) {
        await again.commit(
          batch({
            deltas: [deltaOf(1, byte)],
            blocks: [{ shard: 5, index: 0, block: bytesOf(byte) }]
          })
        )
      }
      assert.deepEqual(await deltaLogOf(cold, 1), [9, 3, 4, 5])
      assert.deepEqual(await again.readBlock(1, 0), bytesOf(8))
    }
  )

  contract('cursors returns whole shards', async (store, cold) => {
    const cursors = Array.from(
      { length: 1500 },
      (_, i) => ({ shard: i % 3, consumerGroup: `g${i}`, cursor: bytesOf(i % 256) })
    )
    await store.commit(batch({ cursors }))
    const found = new Map<string, unknown>()
    for (let left = [2, 7, 0]; left.length > 0;) {
      const page = await cold.cursors(left)
      assert.ok(page !== undefined && page.shards > 0 && page.damaged.length === 0)
      for (const row of page.cursors) found.set(row.consumerGroup, row)
      left = left.slice(page.shards)
    }
    assert.deepEqual(
      found,
      new Map(cursors.filter(({ shard }) => shard !== 1).map(row => [row.consumerGroup, row]))
    )
  })

  contract('the hot set survives a close, and calls fail after it', async (store, cold, open) => {
    assert.equal(await cold.hotSet(), undefined)
    for (const byte of [1, 2]) await cold.saveHotSet(bytesOf(byte))
    await store.close()
    await assert.rejects(cold.tail(1), { code: 'STORE', message: /closed/ })
    assert.deepEqual(await open().cold?.hotSet(), bytesOf(2))
  })
}
