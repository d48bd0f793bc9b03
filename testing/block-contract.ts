/** The part of the contract that is about blocks. */
import assert from 'node:assert/strict'
import type { Store, StoreBatch } from '../storage/store.js'
import { batch, bytesOf, readAll } from './store-batches.js'

export type DeclareStoreTest = (
  title: string,
  run: (store: Store, place: { open(): Store }) => Promise<void>
) => void

const SNAPSHOTS = [{ shard: 1, snapshot: bytesOf(0) }]

/** Creates one-byte blocks for shard 1, starting at an index. */
function blocksFrom (index: number, ...bytes: number[]): StoreBatch['blocks'] {
  return bytes.map((byte, i) => ({ shard: 1, index: index + i, block: bytesOf(byte) }))
}

async function assertBlocks (store: Store, ...bytes: number[]): Promise<void> {
  const blocks = bytes.map(byte => bytesOf(byte))
  assert.deepEqual(readAll(store).find(({ shard }) => shard === 1)?.blocks ?? [], blocks)
  for (let index = 0; index <= blocks.length; index++) {
    assert.deepEqual(await store.readBlock(1, index), blocks[index])
    if (store.readBlockSync !== undefined) {
      assert.deepEqual(store.readBlockSync(1, index), blocks[index])
    }
  }
}

export function blockContract (contract: DeclareStoreTest): void {
  contract(
    'blocks become visible with the commit of their snapshot, and not before',
    async store => {
      await store.commit(batch({ blocks: blocksFrom(0, 1, 2, 3), snapshots: SNAPSHOTS }))
      await store.commit(batch({ blocks: blocksFrom(0, 4), deltas: [{ shard: 1, delta: bytesOf(9) }] }))
      await assertBlocks(store, 1, 2, 3)
      assert.deepEqual(readAll(store)[0]?.deltas, [bytesOf(9)])
      await store.commit(batch({ blocks: blocksFrom(1, 5), snapshots: SNAPSHOTS }))
      await assertBlocks(store, 4, 5)
      assert.equal(await store.readBlock(2, 0), undefined)
    }
  )

  contract('a block replaces all pending blocks from its index on', async store => {
    await store.commit(batch({ blocks: blocksFrom(0, 1, 2, 3) }))
    await store.commit(batch({ blocks: [...blocksFrom(0, 4, 5, 6), ...blocksFrom(1, 7)], snapshots: SNAPSHOTS }))
    await assertBlocks(store, 4, 7)
  })

  contract('the last commit of a snapshot may be repeated', async store => {
    await store.commit(batch({ blocks: blocksFrom(0, 1, 2) }))
    for (let i = 0; i < 2; i++) await store.commit(batch({ blocks: blocksFrom(2, 3), snapshots: SNAPSHOTS }))
    await assertBlocks(store, 1, 2, 3)
  })

  contract('a dropped shard has no blocks', async store => {
    await store.commit(batch({ blocks: blocksFrom(0, 1, 2), snapshots: SNAPSHOTS }))
    await store.commit(batch({ drops: [1], blocks: blocksFrom(0, 3) }))
    await assertBlocks(store)
  })

  contract('a store that is closed between blocks keeps the old ones', async (store, place) => {
    await store.commit(batch({ blocks: blocksFrom(0, 1, 2), snapshots: SNAPSHOTS }))
    await store.commit(batch({ blocks: blocksFrom(0, 3, 4, 5) }))
    await store.close()
    const again = place.open()
    try {
      await assertBlocks(again, 1, 2)
      await again.commit(batch({ blocks: blocksFrom(0, 6), snapshots: SNAPSHOTS }))
      await assertBlocks(again, 6)
    } finally {
      await again.close()
    }
  })

  contract('no caller can change a block through a buffer', async store => {
    const block = Buffer.of(1)
    await store.commit(batch({ blocks: [{ shard: 1, index: 0, block }], snapshots: SNAPSHOTS }))
    for (const each of [block, await store.readBlock(1, 0), readAll(store)[0]?.blocks[0]]) {
      each?.fill(9)
    }
    await assertBlocks(store, 1)
  })

  contract('many blocks read back in their order, empty and large ones too', async store => {
    const blocks = Array.from(
      { length: 300 },
      (_, index) => ({ shard: 1, index, block: new Uint8Array(index * index / 4).fill(index) })
    )
    await store.commit(batch({ blocks, snapshots: SNAPSHOTS }))
    assert.deepEqual(readAll(store)[0]?.blocks, blocks.map(({ block }) => block))
  })
}
