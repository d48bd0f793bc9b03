/** The costs of a cache by its shards, records and consumers: one node in memory, by its API. */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { openNode, type Cache } from '../../index.js'
import { keyOf } from '../engine/records.js'
import { heapBytes } from '../measure.js'
import { lengthMs, now, TurnMeter } from '../turns/turn-meter.js'
import type { Costs, Curve } from './curve.js'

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
  measure: largeQuery,
  most: { pauseMs: 10 }
}, {
  name: 'idle consumers',
  sizes: [1000, 10_000],
  measure: idleConsumers,
  most: { allBytes: 100e6, cpuPercent: 5 }
}]

async function cacheOf (shards: number, indexes: Record<string, 'range'> = {}): Promise<Cache> {
  const caches = { c: { shards, groups: Math.min(shards, 64), replicas: 1, indexes } }
  return (await openNode({ cluster: 'growth', name: 'a', caches })).cache('c')
}

async function fill (cache: Cache, records: number): Promise<void> {
  for (let i = 0; i < records; i++) await cache.put(keyOf(i), { price: i })
  await cache.flush()
}

async function cpuMsOf (work: () => Promise<unknown>): Promise<number> {
  const before = process.cpuUsage()
  await work()
  const { user, system } = process.cpuUsage(before)
  return (user + system) / 1000
}

/** Adds the longest turn of the event loop, without its wait for a processor. */
async function withPause (measure: () => Promise<Costs>): Promise<Costs> {
  const [meter, fromMs] = [new TurnMeter(1), now()]
  const costs = await measure()
  const toMs = now()
  await sleep(10)
  const turnsMs = meter.turnsIn({ fromMs, toMs }).map(turn => lengthMs(turn) - turn.queuedMs)
  return { ...costs, pauseMs: Math.max(0, ...turnsMs) }
}

async function readAll (all: AsyncIterable<unknown>, records: number): Promise<void> {
  let count = 0
  for await (const _ of all) count++
  assert.equal(count, records)
}

/** Resolves once a new consumer has these records, which its group lacked. It goes on waiting. */
async function catchUp (cache: Cache, records: number): Promise<void> {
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
  void batches.next() // a failure ends the process
}

async function manyShards (shards: number, scale: number): Promise<Costs> {
  const [cache, records] = [await cacheOf(shards), 60_000 / scale]
  await fill(await cacheOf(64), records) // for the compiler
  const costs = await withPause(async () => ({
    putUs: await cpuMsOf(() => fill(cache, records)) * 1000 / records,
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
  return await withPause(async () => ({ recordUs: await cpuMsOf(query) * 1000 / records }))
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
