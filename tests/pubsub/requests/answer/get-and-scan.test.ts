/** Pages of a scan, as a node answers them. */
import test from 'ava'
import { limitsWith } from '../../../../engine/limits.js'
import { Topology } from '../../../../engine/topology/topology.js'
import { scanShard } from '../../../../pubsub/server/reads.js'
import { decodeRecords } from '../../../../pubsub/protocol/codecs.js'
import type { ReadReply } from '../../../../pubsub/protocol/requests.js'
import type { Replicator } from '../../../../replication/replicator.js'
import { startCluster } from '../../../support/cluster.js'
import { openShardSet } from '../../../support/open-shard-set.js'
import type { KeyOrder } from '../../../../engine/query/key-order.js'
import { finish } from '../../../../engine/time-slices.js'
import { withoutWaiting } from '../../../support/cold-shard.js'

const cache = 'prices'
const limits = limitsWith({ maxQueryCandidates: 10 })

function replicaOf (shards: Replicator['shards']): Replicator {
  const held = { has: () => true, phase: () => 'ready' }
  return { cache, shards, topology: shards.topology, held } as unknown as Replicator
}

test('a large shard is scanned in short pages, past any number of deletes (SPEC B6)', t => {
  const { shards, put } = openShardSet(1, { shards: 1, groups: 1 })
  const keys = Array.from({ length: 100 }, (_, i) => `k${100 + i}`)
  for (const key of [...keys].reverse()) put(key, { key })
  for (const key of keys.slice(20, 55)) put(key, null)
  const replicator = replicaOf(shards)
  const found: string[] = []
  let after: string | null = null
  do {
    const page: ReadReply<'scan'> = withoutWaiting(scanShard)(
      replicator,
      { cache, shape: shards.topology.shape, shard: 0, after, limit: 100 },
      limits
    )
    const records = decodeRecords(page.records, 10, limits)
    t.true(records.length > 0, 'no page is empty')
    found.push(...records.map(({ key }) => key))
    after = page.next
  } while (after !== null)
  t.deepEqual(found, [...keys.slice(0, 20), ...keys.slice(55)])
})

test('a page of deleted records says where to go on (SPEC B12)', t => {
  const few = limitsWith({ maxKeysPerPage: 2 })
  const { shards, put } = openShardSet(1, { shards: 1, groups: 1, limits: few })
  for (const key of 'abcdef') put(key, key === 'f' ? { key } : null)
  finish((shards.open(0).keyOrder() as KeyOrder).filling())
  const asked = { cache, shape: shards.topology.shape, shard: 0, after: null, limit: 100 }
  t.like(withoutWaiting(scanShard)(replicaOf(shards), { ...asked, waitMs: 0 }, few), {
    more: true,
    next: 'b'
  })
})

test('one page has the records of many small shards (SPEC B9)', t => {
  const { shards, put } = openShardSet(1, { shards: 100, groups: 1 })
  for (const key of 'abcde') put(key, { key })
  const following = shards.topology.shardsOf(0).slice(1)
  const asked = {
    cache,
    shape: shards.topology.shape,
    shard: 0,
    after: null,
    limit: 100,
    following
  }
  const { records, ...rest } = withoutWaiting(scanShard)(replicaOf(shards), asked, limits)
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
