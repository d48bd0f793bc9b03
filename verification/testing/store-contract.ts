/**
 * The contract suite for every Store. The memory adapter and the SQLite adapter both run it.
 *
 * The suite does not cover these cases, so each adapter must test them itself:
 * - a batch is stored completely or not at all if the process is killed or the power fails
 * - checksums, and `damaged` for blobs that fail theirs
 * - a full disk
 */
import assert from 'node:assert/strict'
import { StoreError } from '../../engine/errors.js'
import { blobsIn, type ColdReads, type Store, type StoreBatch } from '../../storage/store.js'
import { batch, bytesOf, readAll, type DeclareTest } from './support.js'

/* The part of the contract that is about blocks. */

type DeclareStoreTest = (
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

function blockContract (contract: DeclareStoreTest): void {
  contract(
    'blocks become visible with the commit of their snapshot, and not before',
    async store => {
      await store.commit(batch({ blocks: blocksFrom(0, 1, 2, 3), snapshots: SNAPSHOTS }))
      await store.commit(
        batch({ blocks: blocksFrom(0, 4), deltas: [{ shard: 1, delta: bytesOf(9) }] })
      )
      await assertBlocks(store, 1, 2, 3)
      assert.deepEqual(readAll(store)[0]?.deltas, [bytesOf(9)])
      await store.commit(batch({ blocks: blocksFrom(1, 5), snapshots: SNAPSHOTS }))
      await assertBlocks(store, 4, 5)
      assert.equal(await store.readBlock(2, 0), undefined)
    }
  )

  contract('a block replaces all pending blocks from its index on', async store => {
    await store.commit(batch({ blocks: blocksFrom(0, 1, 2, 3) }))
    await store.commit(
      batch({ blocks: [...blocksFrom(0, 4, 5, 6), ...blocksFrom(1, 7)], snapshots: SNAPSHOTS })
    )
    await assertBlocks(store, 4, 7)
  })

  contract('the last commit of a snapshot may be repeated', async store => {
    await store.commit(batch({ blocks: blocksFrom(0, 1, 2) }))
    for (let i = 0; i < 2; i++) {
      await store.commit(batch({ blocks: blocksFrom(2, 3), snapshots: SNAPSHOTS }))
    }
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

/*
 * The part of the contract that is about `cold`. These tests pass trivially for a store without it.
 * Each adapter tests damage itself.
 */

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

function coldContract (declare: DeclareStoreTest): void {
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

/** Where data outlives a Store: a directory, a file, a MemoryDisk. */
export interface StorePlace {
  /**
   * Opens the store whose data is here. The suite closes every store that it opens.
   * @throws StoreError while another store has this place open. Its message must contain "open",
   *   and the errors of a closed store must contain "closed", because the suite checks for these
   *   words
   */
  open(): Store
  /** Removes the place once its test is over. Default: nothing is removed. */
  remove?(): void | Promise<void>
}

export interface StoreContractOptions {
  readonly test: DeclareTest
  /** A prefix for each test title, which tells several stores apart in one report. */
  readonly name: string
  /** Creates an empty place. Called once per test. */
  readonly createPlace: () => StorePlace | Promise<StorePlace>
}

/** The contents of an empty shard, without its number. */
const EMPTY = { snapshot: null, blocks: [], deltas: [], cursors: [], damaged: 0 }

/**
 * Declares about 20 tests of a Store: what it keeps, in which order and for how long, and which
 * errors it throws. Each takes well under a second and a few megabytes.
 */
export function storeContract ({ test, name, createPlace }: StoreContractOptions): void {
  function contract (
    title: string,
    run: (store: Store, place: StorePlace) => Promise<void>
  ): void {
    test(`${name}: ${title}`, async () => {
      const place = await createPlace()
      try {
        const store = place.open()
        try {
          await run(store, place)
        } finally {
          await store.close()
        }
      } finally {
        await place.remove?.()
      }
    })
  }

  blockContract(contract)
  coldContract(contract)

  contract('a new store has no shards and no settings', async store => {
    assert.deepEqual(readAll(store), [])
    assert.equal(store.getMeta('shardCount'), undefined)
  })

  contract('a setting reads back as it was last set', async store => {
    store.setMeta('shardCount', '256')
    store.setMeta('name', 'prices \u{1f4c8}')
    store.setMeta('shardCount', '512')
    assert.equal(store.getMeta('shardCount'), '512')
    assert.equal(store.getMeta('name'), 'prices \u{1f4c8}')
  })

  contract('deltas read back in the order they were committed', async store => {
    await store.commit(
      batch({ deltas: [{ shard: 3, delta: bytesOf(1) }, { shard: 3, delta: bytesOf(2, 2) }] })
    )
    await store.commit(batch({ deltas: [{ shard: 3, delta: bytesOf(3) }] }))
    assert.deepEqual(readAll(store), [{
      ...EMPTY,
      shard: 3,
      deltas: [bytesOf(1), bytesOf(2, 2), bytesOf(3)]
    }])
  })

  contract(
    'a snapshot replaces what the shard had, and later deltas follow it',
    async store => {
      await store.commit(batch({ deltas: [{ shard: 0, delta: bytesOf(1) }] }))
      await store.commit(batch({ snapshots: [{ shard: 0, snapshot: bytesOf(10) }] }))
      await store.commit(batch({ deltas: [{ shard: 0, delta: bytesOf(2) }] }))
      assert.deepEqual(readAll(store), [{
        ...EMPTY,
        shard: 0,
        snapshot: bytesOf(10),
        deltas: [bytesOf(2)]
      }])
      await store.commit(batch({ snapshots: [{ shard: 0, snapshot: bytesOf(11) }] }))
      assert.deepEqual(readAll(store), [{ ...EMPTY, shard: 0, snapshot: bytesOf(11) }])
    }
  )

  contract('a snapshot replaces the deltas of its own batch as well', async store => {
    await store.commit(batch({
      deltas: [{ shard: 0, delta: bytesOf(1) }, { shard: 1, delta: bytesOf(2) }],
      snapshots: [{ shard: 0, snapshot: bytesOf(10) }]
    }))
    assert.deepEqual(readAll(store), [{ ...EMPTY, shard: 0, snapshot: bytesOf(10) }, {
      ...EMPTY,
      shard: 1,
      deltas: [bytesOf(2)]
    }])
  })

  contract('the last of two snapshots of a shard in one batch counts', async store => {
    await store.commit(
      batch({ snapshots: [{ shard: 0, snapshot: bytesOf(1) }, { shard: 0, snapshot: bytesOf(2) }] })
    )
    assert.deepEqual(readAll(store), [{ ...EMPTY, shard: 0, snapshot: bytesOf(2) }])
  })

  contract(
    'a cursor replaces the one the consumer group had on the shard, and a snapshot leaves ' +
      'cursors alone',
    async store => {
      await store.commit(batch({
        cursors: [
          { shard: 1, consumerGroup: 'etl', cursor: bytesOf(1) },
          { shard: 1, consumerGroup: 'audit', cursor: bytesOf(2) },
          { shard: 2, consumerGroup: 'etl', cursor: bytesOf(3) }
        ]
      }))
      await store.commit(batch({
        cursors: [{ shard: 1, consumerGroup: 'etl', cursor: bytesOf(4) }],
        snapshots: [{ shard: 1, snapshot: bytesOf(9) }]
      }))
      const [first, second] = readAll(store)
      assert.deepEqual(
        Object.fromEntries(
          first?.cursors.map(({ consumerGroup, cursor }) => [consumerGroup, cursor]) ?? []
        ),
        { etl: bytesOf(4), audit: bytesOf(2) }
      )
      assert.deepEqual(second, {
        ...EMPTY,
        shard: 2,
        cursors: [{ consumerGroup: 'etl', cursor: bytesOf(3) }]
      })
    }
  )

  contract('a cursor that is deleted does not come back, and the others stay', async store => {
    await store.commit(batch({
      cursors: [
        { shard: 1, consumerGroup: 'etl', cursor: bytesOf(1) },
        { shard: 1, consumerGroup: 'audit', cursor: bytesOf(2) }
      ]
    }))
    await store.commit(batch({ cursors: [{ shard: 1, consumerGroup: 'etl', cursor: null }] }))
    assert.deepEqual(readAll(store), [{
      ...EMPTY,
      shard: 1,
      cursors: [{ consumerGroup: 'audit', cursor: bytesOf(2) }]
    }])
  })

  contract('a dropped shard is removed with all its data', async store => {
    await store.commit(batch({
      deltas: [{ shard: 1, delta: bytesOf(1) }, { shard: 2, delta: bytesOf(2) }],
      cursors: [{ shard: 1, consumerGroup: 'etl', cursor: bytesOf(3) }]
    }))
    await store.commit(batch({ snapshots: [{ shard: 1, snapshot: bytesOf(4) }] }))
    await store.commit(batch({ drops: [1, 77] }))
    assert.deepEqual(readAll(store), [{ ...EMPTY, shard: 2, deltas: [bytesOf(2)] }])
  })

  contract('drops come before everything else in their batch', async store => {
    await store.commit(
      batch({
        snapshots: [{ shard: 1, snapshot: bytesOf(1) }],
        cursors: [{ shard: 1, consumerGroup: 'old', cursor: bytesOf(2) }]
      })
    )
    await store.commit(batch({
      drops: [1],
      deltas: [{ shard: 1, delta: bytesOf(3) }],
      cursors: [{ shard: 1, consumerGroup: 'new', cursor: bytesOf(4) }]
    }))
    assert.deepEqual(readAll(store), [{
      ...EMPTY,
      shard: 1,
      deltas: [bytesOf(3)],
      cursors: [{ consumerGroup: 'new', cursor: bytesOf(4) }]
    }])
  })

  contract('shards come in ascending numeric order, whatever they hold', async store => {
    await store.commit(batch({
      deltas: [{ shard: 1000, delta: bytesOf(1) }, { shard: 9, delta: bytesOf(1) }],
      snapshots: [{ shard: 65_535, snapshot: bytesOf(1) }, { shard: 0, snapshot: bytesOf(1) }],
      cursors: [{ shard: 10, consumerGroup: 'etl', cursor: bytesOf(1) }]
    }))
    assert.deepEqual(readAll(store).map(({ shard }) => shard), [0, 9, 10, 1000, 65_535])
  })

  contract('a reader may stop early, and commit after that', async store => {
    await store.commit(
      batch({ deltas: [{ shard: 1, delta: bytesOf(1) }, { shard: 2, delta: bytesOf(2) }] })
    )
    for (const stored of store.shards()) {
      if (stored === null) continue
      assert.equal(stored.shard, 1)
      break
    }
    await store.commit(batch({ drops: [1] }))
    assert.deepEqual(readAll(store).map(({ shard }) => shard), [2])
  })

  contract('empty blobs and large ones read back', async store => {
    const large = new Uint8Array(3_000_000).map((_, at) => (at * 31) % 251)
    await store.commit(
      batch({ snapshots: [{ shard: 0, snapshot: bytesOf() }, { shard: 1, snapshot: large }] })
    )
    await store.commit(
      batch({
        deltas: [{ shard: 0, delta: bytesOf() }, { shard: 1, delta: large }],
        cursors: [{ shard: 0, consumerGroup: '', cursor: bytesOf() }]
      })
    )
    const [first, second] = readAll(store)
    assert.deepEqual(first, {
      shard: 0,
      snapshot: bytesOf(),
      blocks: [],
      deltas: [bytesOf()],
      cursors: [{ consumerGroup: '', cursor: bytesOf() }],
      damaged: 0
    })
    assert.equal(Buffer.from(large).equals(second?.snapshot ?? bytesOf()), true)
    assert.equal(Buffer.from(large).equals(second?.deltas[0] ?? bytesOf()), true)
  })

  contract(
    'no caller can change stored bytes through a buffer, and blobs come out as plain Uint8Arrays',
    async store => {
      const shared = Buffer.from([1, 2, 3])
      await store.commit(
        batch({
          deltas: [{ shard: 0, delta: shared }],
          snapshots: [{ shard: 1, snapshot: shared.subarray(1) }],
          cursors: [{ shard: 0, consumerGroup: 'etl', cursor: shared }]
        })
      )
      shared.fill(9)
      for (const { snapshot, deltas, cursors } of readAll(store)) {
        for (const blob of [snapshot, ...deltas, cursors[0]?.cursor]) {
          blob?.fill(8)
        }
      }
      assert.deepEqual(readAll(store), [
        {
          ...EMPTY,
          shard: 0,
          deltas: [bytesOf(1, 2, 3)],
          cursors: [{ consumerGroup: 'etl', cursor: bytesOf(1, 2, 3) }]
        },
        { ...EMPTY, shard: 1, snapshot: bytesOf(2, 3) }
      ])
      assert.equal(readAll(store)[0]?.deltas[0]?.constructor, Uint8Array)
    }
  )

  contract(
    'batches take effect in the order of the calls, even if no caller waits in between',
    async store => {
      const numbers = Array.from({ length: 50 }, (_, at) => at)
      await Promise.all(
        numbers.map(n => store.commit(batch({ deltas: [{ shard: 0, delta: bytesOf(n) }] })))
      )
      assert.deepEqual(readAll(store)[0]?.deltas.map(([n]) => n), numbers)
    }
  )

  contract('a closed store can be opened again and has everything', async (store, place) => {
    store.setMeta('shardCount', '8')
    await store.commit(batch({ snapshots: [{ shard: 5, snapshot: bytesOf(1) }] }))
    await store.commit(
      batch({
        deltas: [{ shard: 5, delta: bytesOf(2) }],
        cursors: [{ shard: 5, consumerGroup: 'etl', cursor: bytesOf(3) }]
      })
    )
    await store.close()
    const again = place.open()
    assert.equal(again.getMeta('shardCount'), '8')
    await again.commit(batch({ deltas: [{ shard: 5, delta: bytesOf(4) }] }))
    assert.deepEqual(readAll(again), [{
      shard: 5,
      snapshot: bytesOf(1),
      blocks: [],
      deltas: [bytesOf(2), bytesOf(4)],
      cursors: [{ consumerGroup: 'etl', cursor: bytesOf(3) }],
      damaged: 0
    }])
    await again.close()
  })

  contract('only one store at a time can have the same data open', async (store, place) => {
    assert.throws(() => place.open(), refusedBecause(/open/))
    await store.close()
    await place.open().close()
  })

  contract(
    'a closed store refuses everything with a StoreError, and closing it again does nothing',
    async store => {
      await store.commit(batch({ deltas: [{ shard: 0, delta: bytesOf(1) }] }))
      const reader = store.shards()
      await store.close()
      await store.close()
      assert.throws(() => store.getMeta('x'), refusedBecause(/closed/))
      assert.throws(() => store.setMeta('x', '1'), refusedBecause(/closed/))
      assert.throws(() => [...reader], refusedBecause(/closed/))
      await assert.rejects(store.readBlock(0, 0), refusedBecause(/closed/))
      await assert.rejects(store.commit(batch({})), refusedBecause(/closed/))
    }
  )
}

/** Checks for assert.throws and assert.rejects: a StoreError whose message gives this reason. */
function refusedBecause (reason: RegExp): (error: unknown) => true {
  return error => {
    assert.ok(error instanceof StoreError, `a StoreError was expected, not ${String(error)}`)
    assert.match(error.message, reason)
    return true
  }
}
