/**
 * Writes that are queued at once share a batch only where a replica may treat them alike: a batch
 * says once for whom it is, how much must have its writes, and how long that may take. Its number
 * lets the replica recognize a copy.
 */
import test, { type ExecutionContext } from 'ava'
import { limits } from '../../../engine/limits.js'
import { answerReserveMs } from '../../../engine/timing.js'
import { Topology } from '../../../engine/topology/topology.js'
import { decodeWrites } from '../../../engine/write/write.js'
import type { WriteConcern } from '../../../replication/deltas/write-concern.js'
import type { WriteBatch } from '../../../replication/writes/write-protocol.js'
import { ClientRequests } from '../../support/client-requests.js'
import { startCluster } from '../../support/cluster.js'

const keysIn = ({ writes, writer }: WriteBatch): string[] =>
  writes === undefined ? [] : decodeWrites(writes, writer, limits).map(({ key }) => key)

async function open (t: ExecutionContext, nodes: readonly string[], replicas: number, groups = 1) {
  const shape = { shards: groups, groups }
  const cluster = await startCluster(t, nodes, { seed: 1, ...shape, replicas })
  const cache = await cluster.client('writer')
  const requests = new ClientRequests(cluster, 'writer')
  /** Without reminders, which carry no writes. */
  const batches = () => requests.of('write').filter(({ writes }) => writes !== undefined)
  return {
    cluster,
    time: cluster.time,
    cache,
    requests,
    batches,
    batchesOf: (key: string) => batches().filter(batch => keysIn(batch).includes(key)),
    replicaOf: (key: string) => cluster.replicas(new Topology(shape).groupOfKey(key))[0]
  }
}

test('writes queued at once arrive with their own write concerns each (SPEC R8)', async t => {
  const { time, cache, batches, batchesOf } = await open(t, ['a', 'b'], 2)
  const concerns: readonly WriteConcern[] = ['in-sync', 'buffered', 'durable', 1, 2, 'majority',
    'all', { durable: 2 }, { durable: 'majority' }, { durable: 'all' }]
  const puts = ['k', 'l'].flatMap(prefix =>
    concerns.map((ack, i) => cache.put(`${prefix}${i}`, { n: 1 }, { ack, timeoutMs: 800 }))
  )
  await time.wait(Promise.all(puts))
  t.is(batches().length, concerns.length, 'writes that are alike share a batch')
  for (const [i, concern] of concerns.entries()) {
    t.deepEqual(batchesOf(`k${i}`).map(batch => batch.concern), [concern])
  }
})

test('writes queued at once have the time that each was given (SPEC K1)', async t => {
  const { time, cache, batchesOf } = await open(t, ['a'], 1)
  const timesMs = [200, 400, 800]
  await time.wait(
    Promise.all(timesMs.map(timeoutMs => cache.put(`k${timeoutMs}`, { n: 1 }, { timeoutMs })))
  )
  for (const timeMs of timesMs) {
    t.deepEqual(
      batchesOf(`k${timeMs}`).map(batch => batch.timeoutMs),
      [timeMs - answerReserveMs(timeMs)]
    )
  }
})

test('writes queued at once go to the replica of each', async t => {
  const { time, cache, batchesOf, replicaOf } = await open(t, ['a', 'b'], 1, 8)
  const keys = Array.from({ length: 20 }, (_, i) => `k${i}`)
  t.is(new Set(keys.map(replicaOf)).size, 2)
  await time.wait(Promise.all(keys.map(key => cache.put(key, { n: 1 }))))
  for (const key of keys) {
    t.deepEqual<unknown, unknown>(batchesOf(key).map(({ receiver }) => receiver), [replicaOf(key)])
  }
})

test('a batch has at most as many operations as it may have writes (SPEC B1, B6)', async t => {
  const { time, cache, batches } = await open(t, ['a'], 1)
  const elements = Array.from({ length: 100 }, (_, i) => i)
  await time.wait(
    Promise.all(Array.from({ length: 30 }, (_, i) => cache.addToSet(`k${i}`, 'tags', elements)))
  )
  t.deepEqual(batches().map(batch => keysIn(batch).length), [10, 10, 10])
})

test('no replica is sent a number twice, though another was asked meanwhile', async t => {
  const { time, cache, batches } = await open(t, ['a', 'b'], 1, 8)
  for (let i = 0; i < 20; i++) await time.wait(cache.put(`k${i}`, { n: 1 }))
  for (const node of ['a', 'b']) {
    const numbers = batches().filter(({ receiver }) => receiver === node).map(it => it.number)
    t.true(numbers.length > 1)
    t.deepEqual(numbers, [...new Set(numbers)].sort((a, b) => a - b))
  }
})

test('a batch tells which ones its writer waits for no more', async t => {
  const { time, cache, requests, batches } = await open(t, ['a'], 1)
  const delaysMs = [500, 200, 900, 900, 900]
  requests.fateOf = request =>
    request.op === 'write'
      ? { delayMs: request.writes === undefined ? Infinity : delaysMs[request.number - 1] ?? 0 }
      : undefined
  const puts: Array<Promise<void>> = []
  for (const [i, pauseMs] of [20, 20, 300, 300, 20].entries()) {
    puts.push(cache.put(`k${i}`, { n: 1 }))
    await time.advance(pauseMs)
  }
  await time.wait(Promise.all(puts))
  t.deepEqual(batches().map(({ number, first, ended }) => [number, first, ended]), [[1, 1, []], [2,
    1, []], [3, 1, []], [4, 1, [2]], [5, 3, []]])
})
