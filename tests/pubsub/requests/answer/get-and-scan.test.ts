/** Pages of a scan, as a node answers them. */
import test, { type ExecutionContext } from 'ava'
import { limitsWith } from '../../../../engine/limits.js'
import { Topology } from '../../../../engine/topology/topology.js'
import { decodeRecords } from '../../../../pubsub/protocol/codecs.js'
import type { ReadReply, RequestBody } from '../../../../pubsub/protocol/requests.js'
import { requesterOf } from '../../../support/client-requests.js'
import { CACHE, startCluster } from '../../../support/cluster.js'

const limits = limitsWith({ maxQueryCandidates: 10 })

/** A node that was given `keys`, and has deleted some of them since. */
async function open (
  t: ExecutionContext,
  keys: readonly string[],
  deleted: readonly string[],
  options: { readonly shards: number, readonly limits: typeof limits }
) {
  const cluster = await startCluster(t, ['a'], { ...options, groups: 1, replicas: 1 })
  const [{ time }, cache] = [cluster, cluster.cache('a')]
  await time.wait(cache.putMany(keys.map(key => [key, { key }])))
  await time.wait(Promise.all(deleted.map(key => cache.delete(key))))
  const ask = requesterOf(cluster, 'a')
  const shape = { shards: options.shards, groups: 1 }
  return (parts: Partial<RequestBody<'scan'>>) =>
    time.wait(ask('scan', { cache: CACHE, shape, shard: 0, after: null, limit: 100, ...parts }))
}

test('a large shard is scanned in short pages, past any number of deletes (SPEC B6)', async t => {
  const keys = Array.from({ length: 100 }, (_, i) => `k${100 + i}`)
  const scan = await open(t, keys.toReversed(), keys.slice(20, 55), { shards: 1, limits })
  const found: string[] = []
  let after: string | null = null
  do {
    const page: ReadReply<'scan'> = await scan({ after })
    const records = decodeRecords(page.records, 10, limits)
    t.true(records.length > 0, 'no page is empty')
    found.push(...records.map(({ key }) => key))
    after = page.next
  } while (after !== null)
  t.deepEqual(found, [...keys.slice(0, 20), ...keys.slice(55)])
})

test('a page of deleted records says where to go on (SPEC B12)', async t => {
  const deleted = ['a', 'b', 'c', 'd', 'e']
  const few = limitsWith({ maxKeysPerPage: 2 })
  const scan = await open(t, [...deleted, 'f'], deleted, { shards: 1, limits: few })
  t.like(await scan({ waitMs: 1000 }), { more: true, next: 'b' })
})

test('one page has the records of many small shards (SPEC B9)', async t => {
  const scan = await open(t, ['a', 'b', 'c', 'd', 'e'], [], { shards: 100, limits })
  const following = Array.from({ length: 99 }, (_, i) => i + 1)
  const { records, ...rest } = await scan({ following })
  t.is(decodeRecords(records, 10, limits).length, 5)
  t.deepEqual(rest, { more: false, followed: 99, next: null })
})

for (const shards of [9, 1500]) {
  test(`a scan of ${shards} shards has each record once, in order (SPEC B9)`, async t => {
    const shape = { shards, groups: 2 }
    const cluster = await startCluster(t, ['a'], { ...shape, replicas: 1 })
    const client = await cluster.client('reader')
    const keys = Array.from({ length: 1500 }, (_, i) => `k${1000 + i}`)
    await cluster.time.wait(Promise.all(keys.map(key => client.put(key, { key }))))
    const found: string[] = []
    await cluster.time.wait((async () => {
      for await (const { key } of client.scan()) found.push(key)
    })())
    const topology = new Topology(shape)
    const placeOf = (key: string) => topology.groupOfKey(key) * shards + topology.shardOf(key)
    t.deepEqual(found, keys.sort((a, b) => placeOf(a) - placeOf(b)))
  })
}
