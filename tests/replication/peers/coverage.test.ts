/** The requests to a peer before a placement group is given up to it. */
import test from 'ava'
import { startOf } from '../../../engine/cursor.js'
import * as v from '../../../engine/checks/schema.js'
import { limitsWith } from '../../../engine/limits.js'
import { Topology } from '../../../engine/topology/topology.js'
import { systemPorts } from '../../../node/system.js'
import type { CacheContext } from '../../../replication/contexts.js'
import { Coverage, type PeerClient } from '../../../replication/peers/peer-client.js'
import { peerRequestWithin, type PeerRequest } from '../../../replication/peers/peer-protocol.js'
import { CommittedCursors } from '../../../storage/committed-cursors.js'
import type { ShardSet } from '../../../storage/shard-set.js'

const limits = limitsWith({
  maxItemsPerRequest: 10,
  maxKeysPerGet: 10,
  maxCursorsPerCommit: 10,
  maxShardsPerCollection: 10
})
const SHARDS = 4
const CONSUMER_GROUPS = 7

type Covers = Extract<PeerRequest, { op: 'covers' }>

test('however many cursors a group has, each request names a few (SPEC R7)', async t => {
  const cursors = new CommittedCursors({ limits, onMoved: () => {}, onEvent: () => {} })
  for (let shard = 0; shard < SHARDS; shard++) {
    for (let i = 0; i < CONSUMER_GROUPS; i++) cursors.commit(`g${i}`, startOf(shard))
  }
  const asked: Covers[] = []
  const coverage = new Coverage(
    {
      topology: new Topology({ shards: SHARDS, groups: 1 }),
      limits,
      ports: systemPorts,
      self: { id: 'a', incarnation: 1 }
    } as unknown as CacheContext,
    {
      life: (id: string) => ({ id, incarnation: 7 }),
      ask: async (_: unknown, op: string, request: Omit<Covers, 'op' | 'cache' | 'to'>) => {
        const whole = { op, cache: 'prices', to: 7, ...request }
        asked.push(v.parse(peerRequestWithin(limits), whole) as Covers)
        return { lacking: request.cursors.map(([shard]) => shard) }
      }
    } as unknown as PeerClient,
    { at: () => ({ state: 'resident' }), known: () => new Map(), cursors } as unknown as ShardSet
  )
  t.deepEqual(await coverage.lacking('b', await coverage.contentOf(0)), [0, 1, 2, 3])
  t.deepEqual(asked.flatMap(({ shards }) => shards.map(([shard]) => shard)), [0, 1, 2, 3])
  t.deepEqual(asked.flatMap(request => request.cursors), cursors.of([0, 1, 2, 3]))
  for (const request of asked) {
    t.true(request.shards.length + request.cursors.length <= limits.maxItemsPerRequest)
  }
})
