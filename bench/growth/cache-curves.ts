/** The costs of a cache by its shards, records and consumers: one node in memory, by its API. */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { openNode, type Cache } from '../../index.js'
import { keyOf } from '../engine/records.js'
import { heapBytes } from '../measure.js'
import { now } from '../turns/turn-meter.js'
import { SHORT_TURNS, type Costs, type Curve } from './curve.js'
import { warmed, withTurns } from './pauses.js'
import type { MillpondEvent } from '../../node/events.js'
import { MemoryDisk } from '../../storage/stores/memory-store.js'

/** V8 collects what the starts have left, once the process has been quiet for 8 s. */
const SETTLE_MS = 15_000

export const CACHE_CURVES: readonly Curve[] = [{
  name: 'shards of a cache',
  sizes: [64, 30_000],
  measure: manyShards,
  most: { consumerBytes: 2e6, pauseMs: 50 },
  mostRatio: { putUs: 1.5 }
}, {
  name: 'records of a query',
  sizes: [30_000, 100_000, 300_000],
  measure: warmed(largeQuery, 30_000),
  most: SHORT_TURNS
}, {
  name: 'megabytes of a record',
  sizes: [4, 39],
  measure: largeRecord,
  most: { othersInItsBatch: 0, ...SHORT_TURNS }
}, {
  name: 'records around 1,500 deletes',
  sizes: [20_000, 200_000],
  measure: fewDeletes,
  most: { storedOverDeletes: 4, collections: 2 }
}, {
  name: 'idle consumers',
  sizes: [1000, 10_000],
  measure: idleConsumers,
  most: { allBytes: 100e6, cpuPercent: 5 }
}, {
  name: 'busy consumers',
  sizes: [100, 1000],
  measure: busyConsumers,
  most: { pauseMs: 50, putP99Ms: 50 }
}, {
  name: 'consumers that wake at once',
  sizes: [1000, 10_000],
  measure: wokenConsumers,
  most: { pauseMs: 50 },
  mostRatio: { consumerUs: 1.5 }
}]

async function cacheOf (shards: number, indexes: Record<string, 'range'> = {}): Promise<Cache> {
  const caches = { c: { shards, groups: Math.min(shards, 64), replicas: 1, indexes } }
  return (await openNode({ cluster: 'growth', name: 'a', caches })).cache('c')
}

async function fill (cache: Cache, records: number): Promise<void> {
  for (let i = 0; i < records; i++) await cache.put(keyOf(i), { price: i }, { ack: 'buffered' })
  await cache.flush()
}

async function cpuMsOf (work: () => Promise<unknown>): Promise<number> {
  const before = process.cpuUsage()
  await work()
  const { user, system } = process.cpuUsage(before)
  return (user + system) / 1000
}

async function readAll (all: AsyncIterable<unknown>, records: number): Promise<void> {
  let count = 0
  for await (const _ of all) count++
  assert.equal(count, records)
}

/** Resolves once a new consumer has these records, which its group lacked. It goes on waiting. */
async function catchUp (cache: Cache, records: number): Promise<{ next: Promise<unknown> }> {
  const batches = cache.consume({ group: 'g', tellsCaughtUp: true })[Symbol.asyncIterator]()
  let count = 0
  for (let isCaughtUp = false; !isCaughtUp;) {
    const { done, value } = await batches.next()
    assert(done !== true)
    count += value.changes.length
    isCaughtUp = value.isCaughtUp
    await value.commit()
  }
  assert.equal(count, records)
  return { next: batches.next() } // a failure ends the process
}

async function manyShards (shards: number, scale: number): Promise<Costs> {
  const [cache, records] = [await cacheOf(shards), 60_000 / scale]
  await fill(await cacheOf(64), records) // for the compiler
  const costs = await withTurns(async () => ({
    putUs: await cpuMsOf(() => fill(cache, records)) * 1000 / records,
    laterPutUs: await cpuMsOf(() => fill(cache, records)) * 1000 / records,
    scanMs: await cpuMsOf(() => readAll(cache.scan(), records)),
    consumeMs: await cpuMsOf(() => catchUp(cache, records))
  }))
  const before = heapBytes()
  await catchUp(cache, 0)
  return { ...costs, consumerBytes: heapBytes() - before }
}

async function largeQuery (records: number): Promise<Costs> {
  const cache = await cacheOf(1, { price: 'range' })
  await fill(cache, records)
  const query = () => readAll(cache.query({ price: { gte: 0 } }), records)
  return await withTurns(async () => ({ recordUs: await cpuMsOf(query) * 1000 / records }))
}

async function idleConsumers (consumers: number, scale: number): Promise<Costs> {
  const [cache, records] = [await cacheOf(64), 256]
  await fill(cache, records)
  const before = heapBytes()
  for (let i = 0; i < consumers; i++) await catchUp(cache, i === 0 ? records : 0)
  await sleep(SETTLE_MS / scale)
  const fromMs = now()
  const cpuPercent = await cpuMsOf(() => sleep(5000 / scale)) * 100 / (now() - fromMs)
  return { allBytes: heapBytes() - before, cpuPercent }
}

/** Each shard changes, as during a lost connection. */
async function wokenConsumers (consumers: number): Promise<Costs> {
  const [cache, records] = [await cacheOf(64), 256]
  const woken: Array<Promise<void>> = []
  for (let i = 0; i < consumers; i++) woken.push((await catchUp(cache, 0)).next.then(() => {}))
  const wake = () => Promise.all([fill(cache, records), ...woken])
  return await withTurns(async () => ({ consumerUs: await cpuMsOf(wake) * 1000 / consumers }))
}

/** A put is due every 2 ms, and its time counts from then. */
async function busyConsumers (consumers: number, scale: number): Promise<Costs> {
  const cache = await cacheOf(64)
  const served = new Set<number>()
  const consume = async (i: number): Promise<void> => {
    for await (const _ of cache.consume({ group: 'g' })) served.add(i)
  }
  for (let i = 0; i < consumers; i++) void consume(i) // a failure ends the process
  await sleep(2000 / scale)
  return await withTurns(async () => {
    const putsMs: number[] = []
    for (
      let [i, dueMs] = [0, now()];
      i < 2500 / scale || served.size < consumers;
      i++, dueMs += 2
    ) {
      if (dueMs > now()) await sleep(dueMs - now())
      await cache.put(keyOf(i % 256), { price: i }, { ack: 'buffered' })
      putsMs.push(now() - dueMs)
    }
    return { putP99Ms: putsMs.sort((a, b) => b - a)[Math.floor(putsMs.length / 100)] ?? NaN }
  })
}

/** A consumer reads a shard in which one large record lies among small ones. */
async function largeRecord (megabytes: number): Promise<Costs> {
  const cache = await cacheOf(1)
  await fill(cache, 100)
  for (let i = 0; i < megabytes * 20; i++) {
    await cache.put('large', { [i]: 'x'.repeat(50_000) }, { ack: 'buffered' })
  }
  await fill(cache, 50)
  await sleep(1000)
  return await withTurns(async () => {
    let [itsBatches, othersInItsBatch] = [0, 0]
    for await (const { changes } of cache.consume({ group: 'g', stopWhenIdleMs: 0 })) {
      if (!changes.some(({ key }) => key === 'large')) continue
      itsBatches++
      othersInItsBatch += changes.length - 1
    }
    return { itsBatches, othersInItsBatch }
  })
}

/** A node that is alone at the default number of replicas: the bytes that its store is given. */
async function fewDeletes (records: number, scale: number): Promise<Costs> {
  const [store, deletes] = [new MemoryDisk().open(), 1500 / scale]
  const seen = { bytes: 0, dropped: 0 }
  const commit = store.commit.bind(store)
  store.commit = batch => {
    for (const { delta } of batch.deltas) seen.bytes += delta.length
    for (const { block } of batch.blocks) seen.bytes += block.length
    for (const { snapshot } of batch.snapshots) seen.bytes += snapshot.length
    return commit(batch)
  }
  const onEvent = (event: MillpondEvent): void => {
    if (event.type === 'tombstones-collected') seen.dropped += event.dropped
  }
  const timing = { tombstoneMinAgeMs: 1000, collectIntervalMs: 1000 }
  const config = { cluster: 'growth', name: 'a', caches: { c: { shards: 64 } }, timing }
  const cache = (await openNode(config, { openStore: () => store, onEvent })).cache('c')
  await fill(cache, records)
  await sleep(3000 / scale)
  seen.bytes = 0
  for (let i = 0; i < deletes; i++) await cache.delete(keyOf(i), { ack: 'buffered' })
  const agedMs = now() + timing.tombstoneMinAgeMs
  await sleep(500)
  const deletesBytes = seen.bytes
  while (seen.dropped < deletes) await sleep(10)
  const collections = (now() - agedMs) / timing.collectIntervalMs
  await sleep(3000 / scale)
  return { storedOverDeletes: seen.bytes / deletesBytes - 1, collections }
}
