/** The scrub reads what no call reads: the store of a resident shard, and cold shards. */
import test, { type ExecutionContext } from 'ava'
import { limitsWith } from '../../../engine/limits.js'
import type { Store } from '../../../storage/store.js'
import { flipping, replace, Scrubbed, THREE } from './scrubbed.js'

const KIB = 1024
const COLD = { timing: { shardIdleMs: 30 } }
const OVERSIZE = {
  ...COLD,
  records: 400,
  limits: limitsWith({ minGuestBytes: 4 * KIB, maxBlockBytes: 2 * KIB }),
  config: { memoryBudgetBytes: 32 * KIB }
}

async function untilCold (cluster: Scrubbed): Promise<void> {
  const names = [...cluster.nodes.keys()]
  await cluster.time.until(() => names.every(it => cluster.shards(it).isSpilled(0)), 'spills')
  cluster.events.length = 0
}

test('a wrong value under a valid checksum in the store is overwritten (SPEC R39)', async t => {
  const cluster = await Scrubbed.open(t, ['a', 'b'])
  await cluster.damage('b', found => {
    flipping('k7')(found)
    cluster.shards('b').compactions.now(found)
    flipping('k7')(found)
  })
  await cluster.round()
  t.deepEqual(cluster.alarms, ['b store b'])
  t.like(cluster.eventsOf('scrub-repaired'), [{ node: 'b', records: 0 }])
  cluster.kill('b')
  await cluster.startNode('b', { timing: { scrubPeriodMs: 0 } })
  t.deepEqual(await cluster.recordAt('b', 'k7'), { n: 14 })
})

test('a cold shard is compared on disk, and loaded only for its repair (SPEC R39)', async t => {
  const cluster = await Scrubbed.open(t, THREE, COLD)
  await untilCold(cluster)
  await cluster.round()
  t.deepEqual(cluster.eventsOf('shard-hydrated'), [])
  t.is(cluster.scrubOf('a')?.uncomparedShards, 0)
  await cluster.damage('c', flipping('k7'), true)
  await cluster.round()
  t.true(cluster.alarms.includes('c outvoted c'))
  await untilCold(cluster)
  t.deepEqual(await cluster.recordAt('c', 'k7'), { n: 14 })
})

test('an oversize shard is compared and repaired without a hydration (SPEC R39)', async t => {
  const cluster = await Scrubbed.open(t, THREE, OVERSIZE)
  const { scrub } = cluster.insides.get('c')?.replicas.get('prices')?.replicator.maintenance ??
    t.fail()
  scrub.isPaused = true
  await cluster.damage('c', found => {
    flipping('k7')(found)
    replace(found, 'k300', [])
  }, true)
  await untilCold(cluster)
  t.true(cluster.shards('c').isOversize(0))
  scrub.isPaused = false
  await cluster.round()
  t.like(cluster.eventsOf('scrub-repaired'), [{ records: 2, isDeliveredAgain: false }])
  t.deepEqual(cluster.eventsOf('shard-hydrated'), [])
  t.deepEqual(await cluster.recordAt('c', 'k7'), { n: 14 })
  t.deepEqual(await cluster.recordAt('c', 'k300'), { n: 600 })
})

/** Starts b again, on a store whose blocks fail their checksums once `rot` was called. */
async function rotting (t: ExecutionContext, options: object) {
  const cluster = await Scrubbed.open(t, ['a', 'b'], { ...options, expect: ['shard-damaged'] })
  let isRotten = false
  cluster.onStore = (store: Store) => {
    const { cold = t.fail(), readBlock } = { ...store, readBlock: store.readBlock.bind(store) }
    const deltaLog = cold.tail.bind(cold)
    cold.tail = async shard => {
      const found = await deltaLog(shard)
      return found && { ...found, onlyBlock: undefined }
    }
    store.readBlock = async (shard, index) => isRotten ? undefined : await readBlock(shard, index)
    cold.mend = async shard => {
      if (!isRotten || shard !== 0) return []
      isRotten = false
      await store.commit({ drops: [0], deltas: [], blocks: [], snapshots: [], cursors: [] })
      return [{ shard, blobs: 1 }]
    }
    return store
  }
  await cluster.close('b')
  await cluster.start('b')
  await cluster.untilSettled()
  await cluster.damage('b', () => {}, true)
  return { cluster, rot: () => isRotten = true }
}

for (const [where, options] of Object.entries({ resident: {}, cold: COLD })) {
  test(`a damaged block of a ${where} shard is found with no read of it (SPEC R39)`, async t => {
    const { cluster, rot } = await rotting(t, options)
    if (where === 'cold') await untilCold(cluster)
    rot()
    await cluster.round()
    t.like(cluster.eventsOf('shard-damaged'), [{ shard: 0, blobs: 1 }])
    await cluster.untilSettled()
    await cluster.time.wait(cluster.shards('b').context.persister.synced())
    cluster.kill('a')
    cluster.kill('b')
    await cluster.start('b')
    t.deepEqual(await cluster.recordAt('b', 'k7'), { n: 14 })
    t.deepEqual(cluster.alarms, [])
  })
}
