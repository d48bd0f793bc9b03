/** The requests of a query, where replicas are slow or wrong, or have very many shards. */
import test, { type ExecutionContext } from 'ava'
import { limitsWith } from '../../../../engine/limits.js'
import { encodeChanges } from '../../../../pubsub/protocol/codecs.js'
import { ClientRequests, LOST } from '../../../support/client-requests.js'
import { CACHE, Cluster } from '../../../support/cluster.js'

const MOST_SHARDS = 8
const limits = limitsWith({
  maxItemsPerRequest: MOST_SHARDS,
  maxKeysPerGet: MOST_SHARDS,
  maxShardsPerCollection: MOST_SHARDS,
  maxCursorsPerCommit: MOST_SHARDS
})

/** A client of one node, whose records all match the query. */
async function open (t: ExecutionContext, shards: number, groups: number, records: number) {
  const cluster = new Cluster(t, { groups, replicas: 1, limits })
  const { time } = cluster
  const caches = { [CACHE]: { shards, groups, replicas: 1, indexes: { n: 'range' } } } as const
  await cluster.startNode('a', { caches })
  await cluster.untilSettled()
  const keys = Array.from({ length: records }, (_, i) => `k${i}`).sort()
  await time.wait(Promise.all(keys.map(key => cluster.cache('a').put(key, { n: 1 }))))
  const cache = await cluster.client('reader')
  const query = async (): Promise<string[]> => {
    const found = await time.wait(Array.fromAsync(cache.query({ n: 1 }, { timeoutMs: 3000 })))
    return found.map(({ key }) => key).sort()
  }
  return { time, keys, requests: new ClientRequests(cluster, 'reader'), query }
}

test('a replica that leads a query back is not followed for ever', async t => {
  const { requests, query } = await open(t, 4, 1, 0)
  const reply = { records: encodeChanges([]), next: { shard: 0, after: null }, looked: 0 }
  requests.fateOf = () => ({ reply, delayMs: 100 })
  await t.throwsAsync(query(), {
    code: 'ENVELOPE_REFUSED',
    message: /a position before the requested one/
  })
})

test('a group of more shards than one request may name is asked in parts (SPEC B1)', async t => {
  const { keys, requests, query } = await open(t, MOST_SHARDS * 2 + 3, 2, 200)
  t.deepEqual(await query(), keys)
  t.is(Math.max(...requests.of('find').map(({ shards }) => shards.length)), MOST_SHARDS)
})

test('the time of a page is one time, over however many placement groups (SPEC K5)', async t => {
  const { time, requests, query } = await open(t, 4, 4, 0)
  const beganMs = time.nowMs
  requests.fateOf = () => requests.of('find').length === 1 ? { delayMs: 1000 } : LOST
  await t.throwsAsync(query(), { code: 'TIMEOUT' })
  t.true(time.nowMs - beganMs < 3100, `it took ${time.nowMs - beganMs} ms`)
})

test('a query that looks long for little ends its page in time, and goes on (SPEC C9)', async t => {
  const { keys, requests, query } = await open(t, 4, 4, 2)
  requests.fateOf = () => ({ delayMs: 1600 })
  t.deepEqual(await query(), keys)
})
