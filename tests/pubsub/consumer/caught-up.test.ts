/** When a first load, or a reading after a reset, is complete. */
import test from 'ava'
import { pause } from '../../../engine/async/timers.js'
import type { ConsumedBatch } from '../../../pubsub/consumer/options.js'
import { startCluster } from '../../support/cluster.js'
import { acceptResets } from '../cursors/reading.js'

const SMALL = { shards: 4, groups: 2, replicas: 1 }

async function untilCaughtUp (batches: AsyncIterable<ConsumedBatch>): Promise<ConsumedBatch[]> {
  const all: ConsumedBatch[] = []
  for await (const batch of batches) {
    acceptResets(batch)
    await batch.commit()
    if (all.push(batch) > 0 && batch.isCaughtUp) break
  }
  return all
}

test('each shard is marked once, behind its last record (SPEC C17)', async t => {
  const cluster = await startCluster(t, ['a'], SMALL)
  const cache = await cluster.client('w')
  for (let i = 0; i < 50; i++) await cluster.time.wait(cache.put(`{${i % 2}}${i}`, { i }))
  const read = () => untilCaughtUp(cache.consume({ group: 'g', batchSize: 7, tellsCaughtUp: true }))
  const assertMarks = (batches: readonly ConsumedBatch[], records: number): void => {
    const marked: number[] = []
    for (const { changes, caughtUp } of batches) {
      t.false(changes.some(({ shard }) => marked.includes(shard)))
      marked.push(...caughtUp)
    }
    t.deepEqual(marked.sort((a, b) => a - b), [0, 1, 2, 3])
    t.is(batches.flatMap(({ changes }) => changes).length, records)
  }
  assertMarks(await cluster.time.wait(read()), 50)
  assertMarks(await cluster.time.wait(read()), 0)
  await cluster.time.wait(cache.forgetGroup('g'))
  assertMarks(await cluster.time.wait(read()), 50)
})

test('a consumer that never commits gets to its end beside deletes (SPEC C11, C17)', async t => {
  const timing = { tombstoneMinAgeMs: 100, collectIntervalMs: 100 }
  const cluster = await startCluster(t, ['a'], { shards: 1, groups: 1, replicas: 1, timing })
  const { time } = cluster
  const cache = cluster.cache('a')
  for (let i = 0; i < 300; i++) await time.wait(cache.put(`k${i}`, { i }))
  const marks: string[] = []
  const keys = new Set<string>()
  await time.wait((async () => {
    for await (const batch of cache.consume({ group: 'g', batchSize: 10 })) {
      if (batch.resets.length > 0) keys.clear()
      for (const { key, deleted } of batch.changes) if (!deleted) keys.add(key)
      marks.push(...batch.resets.map(() => 'reset'), ...batch.caughtUp.map(() => 'caught up'))
      if (batch.isCaughtUp || marks.length > 5) break
      await cache.delete(`gone ${time.nowMs}`)
      await pause(time.ports('program').timers, 100)
    }
  })())
  t.deepEqual(marks, ['caught up'], 'the tombstones wait for its group')
  t.is(keys.size, 300)
})

test('a replica that may lack records marks no shard, until it is in sync (SPEC C17)', async t => {
  const cluster = await startCluster(t, ['a', 'b', 'c'], { shards: 1, groups: 1, replicas: 3 })
  const { time } = cluster
  const cache = await cluster.client('w')
  for (const key of 'xy') await time.wait(cache.put(key, { n: 1 }, { ack: { durable: 3 } }))
  const batches = cache.consume({ group: 'g', batchSize: 1, tellsCaughtUp: true })
  await time.wait(batches.next())
  for (const name of 'abc') cluster.kill(name)
  await cluster.start('a', 'b')
  t.like((await time.wait(batches.next())).value, { changes: [{ key: 'y' }], isCaughtUp: false })
  await cluster.startNode('c')
  t.like((await time.wait(batches.next())).value, { caughtUp: [0], isCaughtUp: true })
  await time.wait(batches.return())
})
