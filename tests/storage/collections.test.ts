import test from 'ava'
import { encodeHorizon, NO_HORIZON } from '../../engine/tombstones/horizon.js'
import { limitsWith } from '../../engine/limits.js'
import { finish } from '../../engine/time-slices.js'
import { MemoryDisk } from '../../storage/stores/memory-store.js'
import { loadAll, openShardSet } from '../support/open-shard-set.js'

const FEW_PER_STEP = limitsWith({ maxItemsPerStep: 4 })

/** One shard, of which the first records are deleted. All of that is stored. */
async function withDeletes (records: number, deletes: number) {
  const disk = new MemoryDisk()
  const settings = { shards: 1, groups: 1, limits: FEW_PER_STEP }
  const a = openShardSet(1, { ...settings, store: disk.open() })
  const store = async (): Promise<void> => {
    do {
      a.shards.flush()
      await a.time.wait(a.persister.synced())
    } while (a.shards.isCompacting)
  }
  for (let i = 0; i < records; i++) a.put(`k${i}`, { text: 'x'.repeat(100) })
  // This stores a snapshot, so the deletes start no compaction.
  a.shards.reset(0, a.shards.open(0).encode(), NO_HORIZON)
  await store()
  for (let i = 0; i < deletes; i++) a.put(`k${i}`, null)
  await store()
  const restarted = async () => {
    await a.close()
    const next = openShardSet(2, { ...settings, store: disk.open() })
    loadAll(next.shards, next.store)
    return next.shards.open(0)
  }
  const options = { stable: new Map(a.shards.known(0)), before: Infinity, forcedBefore: 0 }
  return { a, store, restarted, options }
}

test('few deletes among many records are stored in few bytes (SPEC S13)', async t => {
  const { a, options } = await withDeletes(2000, 15)
  t.is(a.shards.collect(0, options), 15)
  a.shards.flush()
  t.true(a.persister.unstoredBytes > 0 && a.persister.unstoredBytes < 15 * 20)
})

test('many deletes free their bytes in the store (SPEC S13)', async t => {
  const { a, store, options } = await withDeletes(2000, 1500)
  const before = a.persister.bytesOf(0)
  a.shards.collect(0, options)
  await store()
  t.true(a.persister.bytesOf(0) < before / 2)
})

test('a restart after any step finds the shard as it was (SPEC S13)', async t => {
  const left = new Set<number>()
  for (let count = 0; count < 12; count++) {
    const { a, restarted, options } = await withDeletes(100, 12)
    const steps = a.shards.collecting(0, options)
    for (let i = 0; i < count; i++) steps.next()
    const [was, is] = [a.shards.open(0), await restarted()]
    t.deepEqual(
      [is.encode(), encodeHorizon(is.horizon)],
      [was.encode(), encodeHorizon(was.horizon)]
    )
    left.add(is.liveEntries)
  }
  t.deepEqual([...left], [100, 96, 92, 88])
})

test('a collection spares writes and deletes that come between its steps (SPEC B10)', async t => {
  const { a, options } = await withDeletes(12, 12)
  const steps = a.shards.collecting(0, options)
  while (a.shards.open(0).liveEntries === 12) steps.next()
  a.put('k10', { v: 1 })
  a.put('k11', null)
  t.is(finish(steps), 11, 'a put leaves the tombstone below it')
  t.deepEqual([...a.shards.open(0).index.keys()], ['k10', 'k11'])
})

test('a collection ends when its shard is dropped', async t => {
  const { a, restarted, options } = await withDeletes(12, 12)
  const steps = a.shards.collecting(0, options)
  steps.next()
  a.shards.drop(0)
  finish(steps)
  t.deepEqual([a.persister.bytesOf(0), (await restarted()).known.size], [0, 0])
})
